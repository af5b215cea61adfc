//! Replicates added and dropped columns, for `incremental.ddl: columns`.

use std::collections::BTreeMap;

use async_trait::async_trait;
use oms_connector::{ColumnChanges, ColumnPlan};
use oms_core::{Failure, ProjectId, TableName, codes};
use oms_mysql_control::{ColumnHistory, MysqlFamilyDestination};
use oms_plan::{all_mappings, spec_of};
use oms_proto::meta::ProjectRecord;

use crate::{database::PostgresDatabase, schema, slot::Slot};

pub(crate) struct ProjectColumns {
    pub(crate) source: PostgresDatabase,
    pub(crate) destination: MysqlFamilyDestination,
    pub(crate) project: ProjectRecord,
}

impl ProjectColumns {
    fn slot(&self) -> Result<Slot, Failure> {
        let id = self
            .project
            .public
            .as_ref()
            .and_then(|project| project.id.parse::<ProjectId>().ok());
        let id = id.ok_or_else(|| Failure::new(codes::api::INTERNAL, "the project's record has no id"))?;
        Ok(Slot::of(&id))
    }
}

#[async_trait]
impl ColumnChanges for ProjectColumns {
    async fn redefined(&self, tables: &[TableName]) -> Result<Option<(TableName, String)>, Failure> {
        let all = self
            .slot()?
            .redefined_tables(&self.source.session().await?)
            .await?;
        Ok(all.into_iter().find(|(table, _)| tables.contains(table)))
    }

    async fn plan(&self) -> Result<ColumnPlan, Failure> {
        let moved = all_mappings(&self.project);
        let mut tables = BTreeMap::new();
        for altered in self.slot()?.altered_tables(&self.source.session().await?).await? {
            if moved.iter().any(|mapping| mapping.source == altered.name) {
                let added = altered
                    .added
                    .iter()
                    .map(|column| (column.name.clone(), schema::in_older_rows(column)));
                tables.insert(
                    altered.name,
                    ColumnHistory {
                        added: added.collect(),
                        dropped: altered.dropped,
                    },
                );
            }
        }
        if tables.is_empty() {
            return Ok(ColumnPlan::default());
        }
        let selection: Vec<_> = self
            .project
            .selection
            .iter()
            .filter(|object| !object.view && !object.gone)
            .cloned()
            .collect();
        self.destination
            .column_plan(&self.source, (&spec_of(&self.project), &selection), &tables)
            .await
    }
}
