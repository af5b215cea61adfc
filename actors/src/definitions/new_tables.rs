//! Reports tables that a whole database or a pattern covers, but that were created after a project which does not replicate DDL.

use std::{collections::BTreeSet, time::Duration};

use oms_connector::DataSource;
use oms_core::{Failure, ObjectType, TableName};
use oms_meta::{LISTED_TABLE_STATES, MetaCommand};
use oms_plan::{NewTables, spec_of, table_name};
use oms_proto::{
    meta::{ProjectRecord, ReportNewTables},
    v1::ObjectName,
};
use tokio::time::Instant;

use crate::{Context, Metadata};

/// The shortest pause between two reads of the catalog.
const MIN_PAUSE: Duration = Duration::from_secs(10);
/// A pause is this many times as long as the read before it.
const PAUSE_FACTOR: u32 = 100;
/// The longest pause: a read may have been slow only because the source was unreachable.
const MAX_PAUSE: Duration = Duration::from_secs(600);

/// Compares the source's catalog with a project's tables.
pub(crate) struct NewTableWatch {
    pub(crate) metadata: Metadata,
    pub(crate) source: DataSource,
    pub(crate) selection: NewTables,
}

impl NewTableWatch {
    /// Runs until it is dropped. While the catalog cannot be read, the last report stands.
    pub(crate) async fn run(&self, context: &Context) -> ! {
        loop {
            let began = Instant::now();
            let pause = match self.report(context).await {
                Ok(()) => began.elapsed().saturating_mul(PAUSE_FACTOR),
                Err(failure) => {
                    tracing::debug!(component = %context.id, "looking for new tables: {failure}");
                    MIN_PAUSE
                }
            };
            tokio::time::sleep(pause.clamp(MIN_PAUSE, MAX_PAUSE)).await;
        }
    }

    async fn report(&self, context: &Context) -> Result<(), Failure> {
        let present = present_tables(&self.source, &self.selection).await?;

        let state = self.metadata.state()?;
        let id = context.id.project().as_str();
        let Some(project) = state.project(id) else {
            return Ok(());
        };

        let tables = unreplicated(&present, &self.selection, project);
        if project.public.as_ref().is_some_and(|p| p.new_tables == tables) {
            return Ok(());
        }

        let report = ReportNewTables {
            project: id.to_owned(),
            epoch: context.epoch.0,
            tables,
        };
        self.metadata.propose(MetaCommand::ReportNewTables(report)).await
    }
}

/// Reads the source's catalog now, and returns the project's new tables. A project that replicates DDL has none.
pub(crate) async fn new_tables(
    source: &DataSource,
    project: &ProjectRecord,
) -> Result<Vec<ObjectName>, Failure> {
    let spec = spec_of(project);
    if spec.replicates_ddl() || source.capabilities().cells {
        return Ok(Vec::new());
    }

    let selection = NewTables::of(&spec)?;
    let present = present_tables(source, &selection).await?;
    Ok(unreplicated(&present, &selection, project))
}

async fn present_tables(source: &DataSource, selection: &NewTables) -> Result<BTreeSet<TableName>, Failure> {
    let listed = if selection.has_database_patterns() {
        source.user_databases().await?
    } else {
        Vec::new()
    };
    let databases = Vec::from_iter(selection.databases(&listed).into_keys());
    if databases.is_empty() {
        return Ok(BTreeSet::new());
    }

    let objects = source.as_source()?.catalog().objects(&databases).await?;
    let tables = objects
        .into_values()
        .flatten()
        .filter(|o| o.object_type == ObjectType::Table);
    Ok(tables.map(|o| o.name).collect())
}

fn unreplicated(
    present: &BTreeSet<TableName>,
    selection: &NewTables,
    project: &ProjectRecord,
) -> Vec<ObjectName> {
    let listed: BTreeSet<TableName> = project
        .selection
        .iter()
        .filter_map(|o| o.source.as_ref())
        .map(table_name)
        .collect();

    present
        .iter()
        .filter(|name| !listed.contains(*name) && selection.destination(name).is_some())
        .take(LISTED_TABLE_STATES)
        .map(|name| ObjectName {
            database: name.database.clone(),
            table: name.table.clone(),
        })
        .collect()
}
