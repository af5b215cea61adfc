//! Rebuilds destination tables from the source's current definitions, through shadow tables.

use async_trait::async_trait;
use oms_core::{DdlExecutor, Failure, TableName, TableNameMapping};
use oms_proto::meta::ProjectRecord;
use serde::{Deserialize, Serialize};

/// Characters of a table's name that the names derived from it keep.
const NAME_CHARACTERS: usize = 40;

/// A table that is replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RebuiltTable {
    /// The table's names at both ends.
    pub names: TableNameMapping,
    /// The source no longer has it: it is dropped and gets no shadow table.
    pub is_dropped: bool,
}

impl RebuiltTable {
    /// The table that is filled beside it.
    pub fn shadow(&self) -> TableName {
        self.auxiliary_name("new")
    }

    /// The table's name between the swap and its removal.
    pub fn retired(&self) -> TableName {
        self.auxiliary_name("old")
    }

    fn auxiliary_name(&self, role: &str) -> TableName {
        let TableName { database, table } = &self.names.destination;
        let start: String = table.chars().take(NAME_CHARACTERS).collect();
        let hash = oms_plan::server_id(table);
        // A name must not end with a space.
        TableName::new(database, format!("_omsnode_{role}_{start}_{hash:08x}"))
    }
}

/// A foreign key of a table that stays, to one that is replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptForeignKey {
    /// The foreign key's table at the destination.
    pub table: TableName,
    /// The foreign key's name.
    pub name: String,
    /// Creates it.
    pub statement: String,
}

/// Creates shadow tables and swaps them in. All DDL goes through the caller's fenced session. Every method may be repeated
/// after an interruption, once that session has [settled](DdlExecutor::settle). Returned strings are warnings for
/// the component's log.
#[async_trait]
pub trait TableRebuilder: Send + Sync {
    /// Returns the session settings that the statements expect.
    async fn settings(&self) -> Result<Vec<&'static str>, Failure>;

    /// Creates empty shadow tables from the source's present definitions, without foreign keys.
    ///
    /// # Errors
    /// With [`Failure::table`] if a definition cannot be converted or is refused, or if replacing a table would drop its triggers.
    async fn create_shadows(
        &self,
        project: &ProjectRecord,
        tables: &[RebuiltTable],
        session: &mut dyn DdlExecutor,
    ) -> Result<Vec<String>, Failure>;

    /// Converts the present definitions of tables that have one destination, and returns the first difference between them in
    /// columns or unique keys. Column order is ignored. Read-only.
    async fn merge_problem(
        &self,
        project: &ProjectRecord,
        tables: &[TableNameMapping],
    ) -> Result<Option<String>, Failure>;

    /// Drops the shadow tables that exist.
    async fn drop_shadows(
        &self,
        tables: &[RebuiltTable],
        session: &mut dyn DdlExecutor,
    ) -> Result<(), Failure>;

    /// Reads the foreign keys that [`TableRebuilder::swap`] drops from other tables. The caller stores them before that.
    ///
    /// # Errors
    /// With [`Failure::table`] if a table has got a trigger during its copy.
    async fn referring_keys(&self, tables: &[RebuiltTable]) -> Result<Vec<KeptForeignKey>, Failure>;

    /// Replaces each table with its shadow table, so that a reader always finds one of the two. Then creates the `kept` foreign
    /// keys and those that the source has on and to these tables. A key that is refused is a warning.
    async fn swap(
        &self,
        project: &ProjectRecord,
        tables: &[RebuiltTable],
        kept: &[KeptForeignKey],
        session: &mut dyn DdlExecutor,
    ) -> Result<Vec<String>, Failure>;

    /// Replaces views with their current definitions, in dependency order, and drops those with
    /// [`RebuiltTable::is_dropped`] that the source does not have. One that schema migration skips is left as it is.
    ///
    /// # Errors
    /// With [`Failure::table`] if one cannot be converted or is refused.
    async fn replace_views(
        &self,
        project: &ProjectRecord,
        views: &[RebuiltTable],
        session: &mut dyn DdlExecutor,
    ) -> Result<Vec<String>, Failure>;
}
