//! Finds in the changefeed the tables that clients other than omsnode have written.
//!
//! Every transaction of a sink changes the fence table, so a commit is omsnode's exactly if a row of the fence has its TSO. The
//! changefeed shows that, unless its filter leaves the fence out. Then TiDB is asked for the fence before and after the commit.

use std::collections::{BTreeMap, BTreeSet};

use mysql_async::Error;
use oms_connector::ForeignWrites;
use oms_core::{Capture as _, CapturedTables, Failure, Position, ProjectId, TableName};
use oms_mysql_family::{
    connection::{Conn, Endpoint, NOT_FOUND_ERRORS, Side, failure},
    sink::{FENCE_TABLE, META_DATABASE},
};

use crate::{
    capture::{
        TopicCapture,
        changefeed::Changefeed,
        continuity,
        decoder::{ddl::concerns, folded, split},
        entry::{EntryKind, FieldReader},
    },
    source::open,
    tso,
};

/// Commits without a marker that wait for a sign that the changefeed has markers.
const MAX_UNMARKED_COMMITS: usize = 1_000;

/// As [`oms_connector::SourceDatabase::written_by_others`].
pub(crate) async fn find_foreign_writes(
    endpoint: &Endpoint,
    changefeed: &Changefeed,
    project: &ProjectId,
    tables: &[TableName],
    since: &Position,
) -> Result<ForeignWrites, Failure> {
    let since = tso::from_position(since)?;
    continuity::check(changefeed, since).await?;
    let mut conn = open(endpoint).await?;
    let end = tso::current(&mut conn).await?;
    let mut scan = CommitScan::new(project.family(), tables);
    let captured = CapturedTables::these(tables.iter().cloned().chain([scan.fence.clone()]));
    let spill_dir = std::env::temp_dir();
    let mut capture =
        TopicCapture::start(changefeed, endpoint.clone(), &captured, spill_dir, since.clone()).await?;
    let mut written: BTreeSet<TableName> = BTreeSet::new();
    loop {
        let record = capture.next().await?;
        scan.take(&record.payload)?;
        let Some(until) = record.position else { continue };
        let at = tso::from_position(&until)?.tso;
        scan.commit(at);
        if at >= end || scan.unmarked.len() >= MAX_UNMARKED_COMMITS {
            for (commit, changed) in std::mem::take(&mut scan.unmarked) {
                if changed.is_subset(&written) {
                    continue;
                }
                if scan.has_markers || !is_own_commit(&mut conn, project.family(), commit).await? {
                    written.extend(changed);
                }
            }
        }
        if at >= end {
            return Ok(ForeignWrites {
                written: written.into_iter().collect(),
                untraced: Vec::new(),
                redefined: Ok(scan.redefined.into_iter().collect()),
                until,
            });
        }
    }
}

/// Whether the rows of the topology's components in the fence changed at this TSO.
async fn is_own_commit(conn: &mut Conn, family: &str, commit: u64) -> Result<bool, Failure> {
    let before = fence_rows(conn, family, commit.saturating_sub(1)).await?;
    Ok(before != fence_rows(conn, family, commit).await?)
}

async fn fence_rows(conn: &mut Conn, family: &str, at: u64) -> Result<Vec<Vec<u8>>, Failure> {
    let failed = |error: Error| tso::explain_failure(failure(error, Side::Source), at);
    let set = conn.query_drop(format!("SET @@tidb_snapshot = '{at}'")).await;
    set.map_err(failed)?;
    let query = format!(
        "SELECT CONCAT_WS(' ', component, lane, epoch, claim, turn) FROM {META_DATABASE}.{FENCE_TABLE} \
         WHERE component >= '{family}' AND component < '{family}~' ORDER BY component, lane"
    );
    let rows: Result<Vec<Vec<u8>>, Error> = conn.query(query).await;
    match rows {
        // The fence was created later.
        Err(Error::Server(refusal)) if NOT_FOUND_ERRORS.contains(&refusal.code) => Ok(Vec::new()),
        rows => rows.map_err(failed),
    }
}

/// Sorts the entries of captured records into commits with and without the topology's marker.
struct CommitScan<'a> {
    family: &'a str,
    fence: TableName,
    /// The tables, by lower-case name.
    tables: BTreeMap<TableName, &'a TableName>,
    /// The tables that the commit under way has changed, and whether it has the marker.
    open: BTreeSet<TableName>,
    is_marked: bool,
    /// The changefeed's filter includes the fence.
    has_markers: bool,
    /// The TSOs of commits without the marker, with their tables.
    unmarked: Vec<(u64, BTreeSet<TableName>)>,
    /// No reverse project executes DDL at TiDB.
    redefined: BTreeSet<TableName>,
}

impl<'a> CommitScan<'a> {
    fn new(family: &'a str, tables: &'a [TableName]) -> Self {
        Self {
            family,
            fence: TableName::new(META_DATABASE, FENCE_TABLE),
            tables: tables.iter().map(|name| (folded(name), name)).collect(),
            open: BTreeSet::new(),
            is_marked: false,
            has_markers: false,
            unmarked: Vec::new(),
            redefined: BTreeSet::new(),
        }
    }

    /// Takes the entries of a record.
    fn take(&mut self, payload: &[u8]) -> Result<(), Failure> {
        let mut entries = FieldReader(payload);
        while !entries.is_empty() {
            let (kind, mut fields) = split(entries.bytes()?)?;
            if kind == EntryKind::Foreign {
                continue;
            }
            let name = folded(&TableName::new(fields.text()?, fields.text()?));
            if kind == EntryKind::Ddl {
                let statement = fields.text()?;
                for (ours, table) in &self.tables {
                    if concerns(&name, statement, ours) {
                        self.redefined.insert(TableName::clone(table));
                    }
                }
            } else if name == self.fence {
                self.has_markers = true;
                let mut image = FieldReader(fields.bytes()?);
                while !image.is_empty() {
                    let (column, value) = (image.text()?, image.value()?.unwrap_or_default());
                    self.is_marked |= column == "component" && value.starts_with(self.family.as_bytes());
                }
            } else if let Some(table) = self.tables.get(&name) {
                self.open.insert(TableName::clone(table));
            }
        }
        Ok(())
    }

    /// Ends the commit under way, if there is one.
    fn commit(&mut self, tso: u64) {
        let changed = std::mem::take(&mut self.open);
        if !std::mem::take(&mut self.is_marked) && !changed.is_empty() {
            self.unmarked.push((tso, changed));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::{
        entry,
        message::{RowEvent, RowImage},
    };

    fn insert(database: &str, table: &str, component: &str) -> Vec<u8> {
        let row = RowEvent {
            table: TableName::new(database, table),
            before: None,
            after: Some(RowImage::from([(
                "component".to_owned(),
                Some(component.as_bytes().to_vec()),
            )])),
            as_sent: Default::default(),
            may_move: false,
            is_incomplete: false,
        };
        entry::of_row(&row).remove(0)
    }

    fn commit(scan: &mut CommitScan<'_>, tso: u64, entries: &[Vec<u8>]) {
        // A record each, as in a large transaction.
        for one in entries {
            let mut payload = Vec::new();
            entry::put(&mut payload, one);
            scan.take(&payload).unwrap();
        }
        scan.commit(tso);
    }

    #[test]
    fn only_a_marker_of_the_topology_makes_a_commit_its_own() {
        let tables = [TableName::new("shop", "Orders"), TableName::new("shop", "seats")];
        let mut scan = CommitScan::new("p_one", &tables);
        let marker = |component| insert(META_DATABASE, FENCE_TABLE, component);
        let (order, seat) = (insert("shop", "orders", "p_one"), insert("shop", "seats", ""));
        commit(&mut scan, 1, &[order.clone(), entry::of_foreign_table()]);
        assert!(!scan.has_markers);
        commit(&mut scan, 2, &[order, marker("p_oner1.incr-sync"), seat.clone()]);
        commit(&mut scan, 3, &[marker("p_two.incr-sync"), seat]);
        commit(&mut scan, 4, &[entry::of_ddl(&tables[1], "TRUNCATE TABLE seats")]);
        let only = |at: usize| BTreeSet::from([tables[at].clone()]);
        assert!(scan.has_markers);
        assert_eq!(scan.unmarked, [(1, only(0)), (3, only(1))]);
        assert_eq!(scan.redefined, only(1));
    }
}
