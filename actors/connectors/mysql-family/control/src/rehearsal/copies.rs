//! Empty scratch copies of a plan's tables, on which an application's statements are tried.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Failure, TableName};
use oms_mysql_family::connection::{Endpoint, Side};
use oms_schema::{DestinationTraits, MigrationPlan, TableDefinition};

use super::{scratch::ScratchTable, scratch_session};
use crate::{
    server::{ServerSession, StatementResult},
    traits::dialect,
};

/// Creates each copy on demand. If it is dropped before [`Self::remove`], a task removes them.
pub(crate) struct ScratchCopies {
    destination: Endpoint,
    server: ServerSession,
    base: ScratchTable,
    /// The copy's name and definition, by the table's name at the destination in lower case.
    tables: BTreeMap<String, (TableName, TableDefinition)>,
    /// The scratch tables that may exist.
    created: BTreeSet<TableName>,
}

fn folded(name: &TableName) -> String {
    name.to_string().to_lowercase()
}

impl ScratchCopies {
    /// # Errors
    /// `OMS-DST-0005` if the account may not create and drop scratch tables.
    pub(crate) async fn open(destination: &Endpoint, plan: MigrationPlan) -> Result<Self, Failure> {
        let mut server = scratch_session(destination).await?;
        let traits = DestinationTraits::new(dialect(server.info.flavor), BTreeMap::new(), BTreeSet::new());
        for setting in traits.session_statements() {
            server.execute(setting).await?.ok();
        }
        let database = plan
            .objects
            .first()
            .map_or("", |object| &object.record.name.database);
        let base = ScratchTable::reserve(
            &mut server,
            oms_plan::server_id(&format!("statements {database}")),
        )
        .await?;
        let mut tables = BTreeMap::new();
        for (number, object) in plan.objects.into_iter().enumerate() {
            if let Some(mut definition) = object.definition {
                // A foreign key would refer to a table of the user.
                definition.foreign_keys.clear();
                definition.checks.clear();
                let name = TableName::new(object.record.name.database, object.record.name.table);
                tables.insert(folded(&name), (base.numbered(number), definition));
            }
        }
        Ok(Self {
            destination: destination.clone(),
            server,
            base,
            tables,
            created: BTreeSet::new(),
        })
    }

    /// The name of a table's copy, if the plan has the table.
    pub(crate) fn name_of(&self, table: &TableName) -> Option<&TableName> {
        self.tables.get(&folded(table)).map(|(name, _)| name)
    }

    /// Creates a table's copy, unless it exists.
    pub(crate) async fn create(&mut self, table: &TableName) -> StatementResult<()> {
        match self.tables.get(&folded(table)) {
            Some((name, definition)) if self.created.insert(name.clone()) => {
                self.server
                    .execute(&definition.to_sql(name, dialect(self.server.info.flavor)))
                    .await
            }
            _ => Ok(Ok(())),
        }
    }

    /// Gives the name of a scratch table for one DDL statement: a new copy of this table if the plan has it, else an unused name.
    pub(crate) async fn disposable(&mut self, table: Option<&TableName>) -> Result<TableName, Failure> {
        self.base.remove(&mut self.server).await?;
        let name = self.base.name.clone();
        self.created.insert(name.clone());
        if let Some((_, definition)) = table.and_then(|table| self.tables.get(&folded(table))) {
            // If it is refused, the statement finds no table and is reported as not checked.
            self.server
                .execute(&definition.to_sql(&name, dialect(self.server.info.flavor)))
                .await?
                .ok();
        }
        Ok(name)
    }

    /// Puts the tables' names in place of those of their copies.
    pub(crate) fn restore_names(&self, message: &str) -> String {
        let copies = self
            .tables
            .values()
            .filter(|(name, _)| self.created.contains(name));
        copies.fold(message.to_owned(), |text, (name, definition)| {
            text.replace(&name.table, &definition.name)
        })
    }

    pub(crate) async fn remove(mut self) -> Result<(), Failure> {
        remove_all(&mut self.server, &mut self.created).await
    }
}

async fn remove_all(server: &mut ServerSession, names: &mut BTreeSet<TableName>) -> Result<(), Failure> {
    while let Some(name) = names.first().cloned() {
        ScratchTable { name }.remove(server).await?;
        names.pop_first();
    }
    Ok(())
}

impl Drop for ScratchCopies {
    fn drop(&mut self) {
        let (destination, mut names) = (self.destination.clone(), std::mem::take(&mut self.created));
        // If this fails, a later rehearsal finds the tables abandoned.
        if !names.is_empty()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(Box::pin(async move {
                remove_all(
                    &mut ServerSession::open(&destination, Side::Destination).await?,
                    &mut names,
                )
                .await
            }));
        }
    }
}
