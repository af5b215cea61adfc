//! Reports schema changes from the publication's record, for `incremental.ddl: columns` and `follow`.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use oms_connector::{CapturedTable, ColumnChanges};
use oms_core::{Failure, ProjectId, TableName, codes};
use oms_plan::{
    options::values::{column_name, keeps_references},
    spec_of, transforms,
};
use oms_proto::meta::ProjectRecord;
use oms_schema::ColumnHistory;

use crate::{
    capture::slot::Slot,
    catalog::{self, OidContents},
    database::PostgresDatabase,
};

pub(crate) struct ProjectColumns {
    pub(crate) source: PostgresDatabase,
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
        Ok(Slot::for_project(&id))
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

    async fn captured_tables(&self) -> Result<Vec<CapturedTable>, Failure> {
        self.slot()?.captured_tables(&self.source.session().await?).await
    }

    async fn accept(&self, tables: &BTreeSet<TableName>) -> Result<(), Failure> {
        self.slot()?.accept(&self.source.session().await?, tables).await
    }

    // As the precheck, which such a table has not passed. A new one is usually empty still.
    async fn copy_obstacle(&self, table: &TableName) -> Result<Option<Failure>, Failure> {
        let spec = spec_of(&self.project);
        if keeps_references(&spec) {
            return Ok(None);
        }
        let shape = transforms(&spec, &self.project.selection)
            .remove(table)
            .unwrap_or_default();
        let (session, mut unnamed) = (self.source.session().await?, Vec::new());
        for column in catalog::oid_columns(&session).await? {
            let is_omitted = shape.omitted.contains(&column.name)
                || !shape.columns.is_empty() && !shape.columns.contains(&column.name);
            if column.table == *table
                && !is_omitted
                && !session.values.is_large_object(table, &column.name)
                && column.contents(&session).await? != OidContents::Numbers
            {
                unnamed.push(column_name(table, &column.name));
            }
        }
        Ok((!unnamed.is_empty()).then(|| {
            let detail = format!(
                "`values.large_objects` lacks {}; pause the project, add that, resume, and `omsnode project rebuild` the table once the lag is gone",
                unnamed.join(",")
            );
            Failure::new(codes::src::LARGE_OBJECTS_NOT_NAMED, detail)
        }))
    }

    async fn captures(&self, tables: &[TableName]) -> Result<bool, Failure> {
        self.slot()?.captures(&self.source.session().await?, tables).await
    }

    async fn column_histories(&self) -> Result<BTreeMap<TableName, ColumnHistory>, Failure> {
        self.slot()?.column_histories(&self.source.session().await?).await
    }
}
