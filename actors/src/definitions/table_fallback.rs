//! What DDL replication falls back on when it cannot execute a statement: a rebuild or the parking of single tables.

use std::collections::BTreeSet;

use async_trait::async_trait;
use oms_connector::SchemaChange;
use oms_core::{ErrorCode, Failure, Position, TableName, codes};

use super::parsed_ddl::ParsedDdl;

/// Takes single tables out of the main stream, to copy them again or to park them. Such a table is *detached*.
///
/// Tables are named as at the source. The synchronous methods answer from memory, and show every change that an
/// asynchronous one has completed. Such a change is durable, so the caller may then close the statement that caused it.
#[async_trait]
pub(crate) trait TableFallback: Send + Sync {
    /// The tables and views that the main stream leaves out.
    fn detached(&self) -> BTreeSet<TableName>;

    /// The detached tables, without views, each with its name at the destination.
    fn detached_tables(&self) -> Vec<(TableName, TableName)>;

    /// Whether the table has a row filter or a projection, which a rename could make ineffective.
    fn is_filtered(&self, name: &TableName) -> bool;

    /// Whether the user has requested a rebuild of the table after a position.
    fn is_rebuilt_after(&self, name: &TableName, at: &Position) -> bool;

    /// Whether the user has requested copies of all the change's tables after it.
    fn were_requested_after(&self, change: &SchemaChange) -> bool;

    /// Why these tables would not be rebuilt without asking; `None` if they would be. Changes nothing.
    ///
    /// # Errors
    /// Those of reading the project, and transient ones of the source.
    async fn rebuild_obstacle(&self, tables: &BTreeSet<TableName>) -> Result<Option<String>, Failure>;

    /// Schedules a comparison or a rebuild of the change's tables, or parks them, and returns `None`. If none of these is
    /// allowed, returns why they are not rebuilt, and the caller must stop the project.
    ///
    /// # Errors
    /// Those of the source and of storing the tables' states.
    async fn take_over(
        &self,
        change: &SchemaChange,
        refusal: SchemaChangeRefusal,
    ) -> Result<Option<String>, Failure>;

    /// Schedules a copy of those of the source's `present` tables that are selected, but whose CREATE is in no captured log.
    /// A table that the destination has already is left alone.
    ///
    /// # Errors
    /// Those of the destination and of storing the tables' states.
    async fn copy_missed(&self, present: Vec<TableName>) -> Result<(), Failure>;
}

/// Why a schema change is not executed at the destination.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SchemaChangeRefusal {
    pub(crate) code: ErrorCode,
    /// Why a rebuild would not help, or is not safe.
    pub(crate) obstacle: Option<&'static str>,
}

impl SchemaChangeRefusal {
    /// The obstacle of DROP DATABASE: a mistake at the source must not destroy the destination's copy too.
    pub(crate) const DROPPED_DATABASE: &'static str =
        "the tables of a dropped database are only dropped on request";

    /// The obstacle of a rename after which the source still has the rows, and the project would not.
    pub(crate) const LEFT_SELECTION: &'static str =
        "a table that leaves the selection is only dropped on request";

    /// The refusal of a logged statement that has no error of its own.
    pub(crate) fn from_ddl(ddl: &ParsedDdl, is_selected: impl Fn(&TableName) -> bool) -> Self {
        let obstacle = match ddl.drops_database() {
            true => Some(Self::DROPPED_DATABASE),
            false => ddl.renames_out_of(is_selected).then_some(Self::LEFT_SELECTION),
        };
        Self {
            obstacle,
            ..Self::default()
        }
    }
}

impl Default for SchemaChangeRefusal {
    fn default() -> Self {
        Self {
            code: codes::apply::TABLE_NOT_STREAMING,
            obstacle: None,
        }
    }
}
