//! Reads from the capture's loop which commits have changed some tables, and where only a scan can tell.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_core::{
    CapturedTables, Failure, LayoutHistory as _, LogEvent, Position, Source as _, TableMap, TableName,
};
use oms_mysql_family::connection::Endpoint;
use oms_plan::RowNeeds;

use crate::{OceanBaseSource, RedoLogAccess, scn};

/// The commits that are kept, each counted once for every table that it has changed. The rest is left to the next read.
const MAX_COMMITS: usize = 400_000;

/// The writes to one table.
#[derive(Debug, Default)]
pub(super) struct TableWrites {
    /// The SCNs of the transactions that have changed it.
    pub(super) commits: BTreeSet<u64>,
    /// The SCN after which it may have had others, which the log has not given.
    pub(super) scan_after: Option<u64>,
}

/// The writes after a position.
#[derive(Debug)]
pub(super) struct CapturedWrites {
    pub(super) tables: BTreeMap<TableName, TableWrites>,
    /// The SCN up to which they are known.
    pub(super) until: u64,
}

impl CapturedWrites {
    /// Reads from `since` towards the SCN `to`. It may end a little later, or earlier in a long backlog.
    ///
    /// # Errors
    /// Transient ones. What the loop refuses to read is left to scans.
    pub(super) async fn read(
        endpoint: &Endpoint,
        redo_log: &RedoLogAccess,
        tables: &[TableName],
        since: &Position,
        to: u64,
    ) -> Result<Self, Failure> {
        let from = scn::from_position(since)?.scn;
        let unread = |name: &TableName| {
            let writes = TableWrites {
                commits: BTreeSet::new(),
                scan_after: Some(from),
            };
            (name.clone(), writes)
        };
        let mut writes = Self {
            tables: tables.iter().map(unread).collect(),
            until: from,
        };

        match Box::pin(writes.capture(endpoint, redo_log, since, to)).await {
            Ok(()) => {}
            Err(failure) if failure.is_transient() => return Err(failure),
            Err(failure) => {
                tracing::info!(code = %failure.code(), "the writes of others are searched by scans");
                for table in writes.tables.values_mut() {
                    table.scan_after.get_or_insert(writes.until);
                }
                writes.until = writes.until.max(to);
            }
        }
        Ok(writes)
    }

    /// Runs the loop for the tables that no DDL has redefined since the position.
    async fn capture(
        &mut self,
        endpoint: &Endpoint,
        redo_log: &RedoLogAccess,
        since: &Position,
        to: u64,
    ) -> Result<(), Failure> {
        let all = source_of(endpoint, redo_log, self.tables.keys().cloned().collect());
        let (unchanged, start) = all.unchanged_since(since).await?;
        if unchanged.is_empty() {
            self.until = to;
            return Ok(());
        }
        for name in &unchanged {
            if let Some(table) = self.tables.get_mut(name) {
                table.scan_after = None;
            }
        }

        let names: Vec<TableName> = unchanged.into_iter().collect();
        let source = source_of(endpoint, redo_log, names.clone());
        let schemas = source.load_tables(&names).await?;
        let map = Arc::new(TableMap::new(schemas.into_iter().map(Arc::new).collect()));
        let mut decoder = source.decoder(map.clone(), &start)?;
        let mut capture = source.open_capture(&start).await?;

        let mut events = Vec::new();
        let mut changed = BTreeSet::new();
        let mut is_cycle = false;
        let mut kept = 0;

        while self.until < to && kept < MAX_COMMITS {
            let record = capture.next().await?;
            decoder.decode(&record, &mut events)?;

            for event in events.drain(..) {
                match event {
                    LogEvent::Begin { id } => is_cycle = id.is_none(),
                    LogEvent::Row(change) => {
                        changed.insert(change.table);
                    }
                    LogEvent::Abort => changed.clear(),
                    LogEvent::Commit { position, .. } => {
                        let end = scn::from_position(&position)?.scn;
                        kept += changed.len();
                        for table in std::mem::take(&mut changed) {
                            if let Some(schema) = map.get(table) {
                                self.note_change(&schema.name, end, is_cycle);
                            }
                        }
                        self.until = end;
                    }
                    LogEvent::Heartbeat { position, .. } => self.until = scn::from_position(&position)?.scn,
                    LogEvent::Ddl(_) | LogEvent::Coordinates(_) | LogEvent::Note(_) => {}
                }
            }
        }
        Ok(())
    }

    /// Notes that a transaction or polling cycle from [`Self::until`] to `end` has changed a table. A cycle names no commits.
    fn note_change(&mut self, name: &TableName, end: u64, is_cycle: bool) {
        let Some(table) = self.tables.get_mut(name) else {
            return;
        };

        if is_cycle {
            table.scan_after.get_or_insert(self.until);
        } else {
            table.commits.insert(end);
        }
    }
}

/// A source that waits for no log, and asks for few of the values that the log lacks.
fn source_of(endpoint: &Endpoint, redo_log: &RedoLogAccess, tables: Vec<TableName>) -> OceanBaseSource {
    let source = OceanBaseSource::new(endpoint.clone(), CapturedTables::these(tables));
    if *redo_log.at(endpoint) == RedoLogAccess::Off {
        return source;
    }

    let mut needs = RowNeeds::default();
    needs.allows_omissions = true;
    source
        .with_redo_log(redo_log.clone())
        .with_transactions(std::env::temp_dir())
        .content_with_net_changes(true)
        .with_row_needs(needs)
}
