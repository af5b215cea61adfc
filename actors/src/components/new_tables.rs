//! Reports tables that a whole database or a pattern covers, but that were created after a project which does not follow DDL.

use std::{collections::BTreeSet, convert::Infallible, time::Duration};

use oms_connector::DataSource;
use oms_core::{Failure, ObjectType, TableName};
use oms_meta::{LISTED_TABLE_STATES, MetaCommand};
use oms_plan::{NewTables, table_name};
use oms_proto::{Feature, meta::ReportNewTables, v1::ObjectName};
use oms_schema::OnlineTable;
use tokio::time::Instant;

use crate::{Context, Metadata};

/// The least pause between two looks at the catalog, and how many times as long as a look it is.
const PAUSE: Duration = Duration::from_secs(10);
const PAUSE_FACTOR: u32 = 100;
/// After a look that took long because the source was unreachable, too.
const LONGEST_PAUSE: Duration = Duration::from_secs(600);

/// Compares the source's catalog with a project's tables.
pub(crate) struct NewTableWatch {
    pub(crate) metadata: Metadata,
    pub(crate) source: DataSource,
    pub(crate) selection: NewTables,
}

impl NewTableWatch {
    /// Runs until it is dropped. While the catalog cannot be read, the last report stands.
    pub(super) async fn run(&self, context: &Context) -> Infallible {
        loop {
            let began = Instant::now();
            let pause = match self.report(context).await {
                Ok(()) => began.elapsed().saturating_mul(PAUSE_FACTOR),
                Err(failure) => {
                    tracing::debug!(component = %context.id, "looking for new tables: {failure}");
                    PAUSE
                }
            };
            tokio::time::sleep(pause.clamp(PAUSE, LONGEST_PAUSE)).await;
        }
    }

    async fn report(&self, context: &Context) -> Result<(), Failure> {
        let listed = match self.selection.has_database_patterns() {
            true => self.source.user_databases().await?,
            false => Vec::new(),
        };
        let databases = Vec::from_iter(self.selection.databases(&listed).into_keys());
        let mut present = BTreeSet::new();
        if !databases.is_empty() {
            let objects = self.source.as_source()?.catalog().objects(&databases).await?;
            let tables = objects
                .into_values()
                .flatten()
                .filter(|o| o.object_type == ObjectType::Table);
            present.extend(tables.map(|o| o.name));
        }
        let (state, id) = (self.metadata.state()?, context.id.project().as_str());
        let Some(project) = state.project(id).filter(|_| state.supports(Feature::TableStates)) else {
            return Ok(());
        };
        let listed: BTreeSet<TableName> = project
            .selection
            .iter()
            .filter_map(|o| o.source.as_ref())
            .map(table_name)
            .collect();
        let is_new = |name: &&TableName| {
            !listed.contains(name)
                && self.selection.destination(name).is_some()
                && !OnlineTable::is_among(name, &present)
        };
        let shown = |name: &TableName| ObjectName {
            database: name.database.clone(),
            table: name.table.clone(),
        };
        let tables: Vec<ObjectName> = present
            .iter()
            .filter(is_new)
            .take(LISTED_TABLE_STATES)
            .map(shown)
            .collect();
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
