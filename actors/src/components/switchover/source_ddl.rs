//! Finds the tables that other clients' DDL has changed, emptied or dropped at the source since its writes were stopped.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use oms_connector::DataSource;
use oms_core::{DDL_MARKER, Failure, LoggedDdl, Source, TableName};
use oms_plan::{NewTables, all_mappings, spec_of, table_name};
use oms_proto::v1::{ProjectState, SourceWatch, WrittenTable};
use tokio::time::{Instant, sleep};

use super::source_watch::SourceWatcher;
use crate::{definitions::ParsedDdl, switchover_ends::SwitchoverDatabases, table_sync::present_tables};

/// The pause between two listings of the tables is so many times as long as a listing, and at least this long.
const LISTING_FACTOR: u32 = 100;
const LISTING_PAUSE: Duration = Duration::from_secs(10);

/// Whether a logged statement may be about an object of the project, or create one. Polling passes on the whole tenant's DDL,
/// whereas the decoders of logs select it themselves.
pub(super) async fn concerns_project(
    ends: &SwitchoverDatabases,
    log: &Arc<dyn Source>,
    ddl: &LoggedDdl,
) -> Result<bool, Failure> {
    let reader = ends.source.as_source()?.schema_reader(log.clone());
    let Some(reader) = reader.filter(|_| ends.source.capabilities().net_changes) else {
        return Ok(true);
    };
    let parsed = ParsedDdl::new(ddl.clone(), Some(&reader.facts().await?));

    let record = &ends.scope.record;
    let objects = record
        .selection
        .iter()
        .filter_map(|object| object.source.as_ref());
    let objects: Vec<TableName> = objects.map(table_name).collect();
    let new_tables = NewTables::of(&spec_of(record))?;

    Ok(parsed.may_concern(&objects, |name| new_tables.destination(name).is_some()))
}

/// The tables that a logged statement may change, unless omsnode has executed it.
pub(super) async fn changed_by_others(
    database: &DataSource,
    log: &Arc<dyn Source>,
    ddl: &LoggedDdl,
    tables: &[TableName],
) -> Result<Vec<TableName>, Failure> {
    if ddl.statement.contains(DDL_MARKER) {
        return Ok(Vec::new());
    }
    let Some(reader) = database.as_source()?.schema_reader(log.clone()) else {
        return Ok(ddl.context.truncated.clone());
    };
    let facts = reader.facts().await?;
    let parsed = ParsedDdl::new(ddl.clone(), Some(&facts));
    // The log has it without the marker. The listing finds the tables that stay away.
    if parsed.drops_tables() {
        return Ok(Vec::new());
    }
    Ok(tables
        .iter()
        .filter(|table| parsed.may_change(table))
        .cloned()
        .collect())
}

impl SourceWatcher<'_> {
    /// Reports the tables that are missing in two successive listings: the reverse project's own DDL and its list of tables do not
    /// change together. It returns only a failure of the metadata.
    pub(super) async fn report_missing_tables(&self) -> Failure {
        let mut suspected: BTreeSet<TableName> = BTreeSet::new();
        let mut reported: BTreeSet<TableName> = BTreeSet::new();
        let mut pause = LISTING_PAUSE;
        loop {
            sleep(pause).await;
            let began = Instant::now();
            // The reader of the log meets the same failures, and reports them.
            let Ok(missing) = Box::pin(self.missing_tables()).await else {
                continue;
            };
            pause = began
                .elapsed()
                .saturating_mul(LISTING_FACTOR)
                .clamp(LISTING_PAUSE, LISTING_PAUSE * 30);
            let confirmed: BTreeSet<TableName> = missing.intersection(&suspected).cloned().collect();
            let written: Vec<WrittenTable> = confirmed
                .difference(&reported)
                .map(|table| WrittenTable {
                    table: table.to_string(),
                    position: "an unknown position".to_owned(),
                    found_at_ms: 0,
                    by_ddl: true,
                })
                .collect();
            (suspected, reported) = (missing, confirmed);
            if written.is_empty() {
                continue;
            }
            let found = SourceWatch {
                written,
                ..Default::default()
            };
            if let Err(failure) = self.report(found).await {
                return failure;
            }
        }
    }

    /// The tables at the old database to which the reverse project applies changes now.
    fn streaming_tables(&self) -> Result<Vec<TableName>, Failure> {
        let state = self.metadata.state()?;
        let reverse = self.reverse(&state);
        let Some((record, project)) = reverse.and_then(|r| Some((r, r.public.as_ref()?))) else {
            return Ok(Vec::new());
        };
        if project.state() != ProjectState::Running || project.unlisted_table_states > 0 {
            return Ok(Vec::new());
        }
        let others = project
            .table_states
            .iter()
            .filter_map(|status| status.table.as_ref());
        let others: BTreeSet<TableName> = others.map(|n| TableName::new(&n.database, &n.table)).collect();
        let streaming = all_mappings(record)
            .into_iter()
            .filter(|m| !others.contains(&m.source));
        Ok(streaming.map(|m| m.destination).collect())
    }

    async fn missing_tables(&self) -> Result<BTreeSet<TableName>, Failure> {
        let (database, tables) = (self.database()?, self.streaming_tables()?);
        let databases: BTreeSet<String> = tables.iter().map(|table| table.database.clone()).collect();
        let databases = Vec::from_iter(databases);
        let listed = database.as_source()?.catalog().objects(&databases).await?;
        let listed: BTreeSet<TableName> = listed.into_values().flatten().map(|object| object.name).collect();
        let (reader, mut missing) = (database.reader()?, BTreeSet::new());
        for table in tables {
            // The server may list it in other letter case.
            if !listed.contains(&table)
                && present_tables(&*reader, std::slice::from_ref(&table))
                    .await?
                    .is_empty()
            {
                missing.insert(table);
            }
        }
        Ok(missing)
    }
}
