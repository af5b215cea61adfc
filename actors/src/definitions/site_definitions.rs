//! Tracks the definitions of a site's tables along its own log, for the history of active-active replication.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_bidirectional::{SiteDetails, TableDetails};
use oms_connector::{SchemaReader, SourceFacts};
use oms_core::{CapturedTables, Failure, LoggedDdl, Source, TableName, TableSchema, UNSEEN_WRITES};
use oms_schema::{DdlStatement, SchemaTracker};
use serde::{Deserialize, Serialize};

use super::{
    ParsedDdl,
    baseline::databases_of,
    site_details::{AddedColumns, on_update_columns, ties},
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
        self.schemas
            .keys()
            .map(|name| (name.clone(), self.table_details(name)))
            .collect()
    }

    fn table_details(&self, name: &TableName) -> TableDetails {
        let definition = self.parsed.as_ref().and_then(|(_, tracker)| tracker.table(name));
        TableDetails {
            ties: definition.map(ties),
            added: self.added.of(name),
            on_update: definition.map(on_update_columns).unwrap_or_default(),
        }
    }

    /// The tables and views that a statement changes. If it does not say, these are all tables that it may change.
    fn changed_by(&self, ddl: &ParsedDdl) -> BTreeSet<TableName> {
        let known = self.schemas.keys();
        match ddl.changed_objects(known.clone()) {
            Some(changed) => changed,
            None => known.filter(|name| ddl.may_change(name)).cloned().collect(),
        }
    }

    /// Notes the columns that a statement adds or renames.
    fn track_added_columns(&mut self, statement: &DdlStatement) {
        self.added
            .apply(statement, |table| match self.schemas.get(table) {
                Some(schema) => schema.columns.iter().map(|column| column.name.clone()).collect(),
                None => Vec::new(),
            });
    }

    /// Applies a statement to the tracker. If that fails, the tracker forgets the `changed` tables.
    fn track(&mut self, ddl: &ParsedDdl, changed: &BTreeSet<TableName>) {
        let Some((_, tracker)) = &mut self.parsed else {
            return;
        };
        if let Some(statement) = &ddl.statement
            && tracker.apply(statement, &ddl.context).is_ok()
        {
            return;
        }

        for name in changed {
            tracker.forget(name);
        }
    }

    fn tracked_schema(&self, name: &TableName) -> Option<TableSchema> {
        let (facts, tracker) = self.parsed.as_ref()?;
        tracker
            .table(name)?
            .to_schema(name.clone(), &|charset| facts.traits.default_collation(charset))
            .ok()
    }

    fn forget_dropped_columns(&mut self) {
        self.added.retain(|table, column| {
            self.schemas
                .get(table)
                .is_some_and(|schema| schema.column_index(column).is_some())
        });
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

        let mut names = only.clone().unwrap_or_default();
        let mut parsed = None;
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
        let facts = definitions.parsed.as_ref().map(|(facts, _)| facts);
        let ddl = ParsedDdl::new(ddl, facts);
        let changed = definitions.changed_by(&ddl);

        if let Some(statement) = &ddl.statement {
            definitions.track_added_columns(statement);
        }
        definitions.track(&ddl, &changed);

        let moves_rows =
            ddl.may_remove() || ddl.truncates() || ddl.logged.statement.starts_with(UNSEEN_WRITES);
        let drops = ddl.drops_tables() || ddl.drops_database();

        let mut suspects = Vec::new();
        for name in changed.into_iter().filter(|name| self.selects(name)) {
            definitions.schemas.remove(&name);

            let mut schema = definitions.tracked_schema(&name);
            if schema.is_none() && !drops {
                schema = self.present(&name).await?;
            }
            let Some(schema) = schema else {
                continue;
            };

            if moves_rows {
                suspects.push(name.clone());
            }
            definitions.schemas.insert(name, Arc::new(schema));
        }

        definitions.forget_dropped_columns();
        Ok(suspects)
    }

    /// `None` for a view or a table that is gone. If later DDL has changed the table, the decoder refuses its rows.
    async fn present(&self, name: &TableName) -> Result<Option<TableSchema>, Failure> {
        match self.server.load_tables(std::slice::from_ref(name)).await {
            Ok(mut loaded) => Ok(loaded.pop()),
            Err(failure) if failure.is_transient() => Err(failure),
            Err(_) => Ok(None),
        }
    }
}
