//! Tracks the definitions of a site's tables along its own log, for the history of active-active replication.

use std::{collections::BTreeMap, sync::Arc};

use oms_bidirectional::{SiteDetails, TableDetails};
use oms_connector::{SchemaReader, SourceFacts};
use oms_core::{CapturedTables, Failure, LoggedDdl, Source, TableName, TableSchema, UNSEEN_WRITES};
use oms_schema::{DdlStatement, SchemaTracker};
use serde::{Deserialize, Serialize};

use super::{
    ParsedDdl,
    baseline::databases_of,
    site_details::{AddedColumns, ties},
};

/// A site's replicated tables at a position of its log.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SiteDefinitions {
    #[serde(with = "super::archive::pairs")]
    pub(crate) schemas: BTreeMap<TableName, Arc<TableSchema>>,
    parsed: Option<(SourceFacts, SchemaTracker)>,
    #[serde(default)]
    added: AddedColumns,
}

impl SiteDefinitions {
    pub(crate) fn details(&self) -> SiteDetails {
        let details_of = |name: &TableName| {
            let definition = self.parsed.as_ref().and_then(|(_, tracker)| tracker.table(name));
            let details = TableDetails {
                ties: definition.map(ties),
                added: self.added.of(name),
            };
            (name.clone(), details)
        };
        self.schemas.keys().map(details_of).collect()
    }
}

/// Reads and updates [`SiteDefinitions`].
pub(crate) struct SiteCatalog {
    pub(crate) server: Arc<dyn Source>,
    pub(crate) schema: Option<Arc<dyn SchemaReader>>,
    pub(crate) selection: CapturedTables,
}

impl SiteCatalog {
    fn selects(&self, name: &TableName) -> bool {
        match &self.selection {
            CapturedTables::These(names) => names.contains(name),
            CapturedTables::Selected { selects, .. } => selects(name),
        }
    }

    /// The present definitions.
    pub(crate) async fn read(&self) -> Result<SiteDefinitions, Failure> {
        let (databases, only) = match &self.selection {
            CapturedTables::Selected { databases, .. } => (databases.to_vec(), None),
            CapturedTables::These(names) => {
                let names = names.iter().cloned().collect();
                (databases_of(&names), Some(names))
            }
        };
        let (mut names, mut parsed) = (only.clone().unwrap_or_default(), None);
        if let Some(schema) = &self.schema {
            let read = schema.read_source(&databases, only.as_ref()).await?;
            names.extend(read.tracker.tables().map(|(name, _)| name));
            names.extend(read.unreadable.into_iter().map(|(name, _)| name));
            parsed = Some((schema.facts().await?, read.tracker));
        }
        let names: Vec<TableName> = names.into_iter().filter(|name| self.selects(name)).collect();
        let schemas = self.server.load_tables(&names).await?.into_iter().map(Arc::new);
        Ok(SiteDefinitions {
            schemas: names.into_iter().zip(schemas).collect(),
            parsed,
            added: AddedColumns::default(),
        })
    }

    /// Applies a statement. Returns the tables whose rows it may have removed or moved, which their history does not show.
    pub(crate) async fn apply(
        &self,
        definitions: &mut SiteDefinitions,
        ddl: LoggedDdl,
    ) -> Result<Vec<TableName>, Failure> {
        let SiteDefinitions {
            schemas,
            parsed,
            added,
        } = definitions;
        let ddl = ParsedDdl::new(ddl, parsed.as_ref().map(|(facts, _)| facts));
        let changed = ddl.changed_objects(schemas.keys()).unwrap_or_else(|| {
            schemas
                .keys()
                .filter(|name| ddl.may_change(name))
                .cloned()
                .collect()
        });
        if let Some(statement) = &ddl.statement {
            added.apply(statement, |table| {
                let columns = schemas.get(table).into_iter().flat_map(|schema| &schema.columns);
                columns.map(|column| column.name.clone()).collect()
            });
        }
        if let Some((_, tracker)) = parsed
            && ddl
                .statement
                .as_ref()
                .is_none_or(|statement| tracker.apply(statement, &ddl.context).is_err())
        {
            changed.iter().for_each(|name| tracker.forget(name));
        }
        let moves_rows = ddl.may_remove()
            || matches!(ddl.statement, Some(DdlStatement::TruncateTable { .. }))
            || ddl.logged.statement.starts_with(UNSEEN_WRITES);
        let mut suspects = Vec::new();
        for name in changed.into_iter().filter(|name| self.selects(name)) {
            let tracked = parsed.as_ref().and_then(|(facts, tracker)| {
                tracker
                    .table(&name)?
                    .to_schema(name.clone(), &|charset| facts.traits.default_collation(charset))
                    .ok()
            });
            schemas.remove(&name);
            let schema = match tracked {
                None if !ddl.drops_tables() && !ddl.drops_database() => self.present(&name).await?,
                tracked => tracked,
            };
            if let Some(schema) = schema {
                suspects.extend(moves_rows.then(|| name.clone()));
                schemas.insert(name, Arc::new(schema));
            }
        }

        added.retain(|table, column| {
            schemas
                .get(table)
                .is_some_and(|schema| schema.column_index(column).is_some())
        });
        Ok(suspects)
    }

    /// `None` for a view or a table that is gone. If later DDL has changed the table, the decoder refuses its rows.
    async fn present(&self, name: &TableName) -> Result<Option<TableSchema>, Failure> {
        match self.server.load_tables(std::slice::from_ref(name)).await {
            Err(failure) if failure.is_transient() => Err(failure),
            loaded => Ok(loaded.unwrap_or_default().pop()),
        }
    }
}
