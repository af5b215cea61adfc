//! Detects schema changes of a source that logs no DDL.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use oms_core::{Failure, TableName};
use oms_schema::ColumnHistory;

use crate::{SchemaChange, SchemaEffect};

/// The schema changes that capture has found by comparing the source's catalog.
#[async_trait]
pub trait ColumnChanges: Send + Sync {
    /// Returns the changes of columns since capture began, of the tables that can follow them in place. Read-only.
    async fn column_histories(&self) -> Result<BTreeMap<TableName, ColumnHistory>, Failure>;

    /// Returns the selected tables and views with their last schema changes. Every change that was
    /// committed before the call is included. A name may appear as dropped, and after that as a new table.
    ///
    /// # Errors
    /// A transient one if the Store has not seen the present catalog for some time.
    async fn captured_tables(&self) -> Result<Vec<CapturedTable>, Failure>;

    /// Captures these tables by their present definitions from now on, whatever has changed. They must be rebuilt from a later
    /// position. Under `incremental.ddl: follow` the Store does that by itself. Idempotent.
    async fn accept(&self, tables: &BTreeSet<TableName>) -> Result<(), Failure>;

    /// Returns why a copy of this new or changed table would lack data, so that it needs the user's decision. Read-only.
    async fn copy_obstacle(&self, table: &TableName) -> Result<Option<Failure>, Failure>;

    /// Whether the Store has taken these tables into its capture.
    async fn captures(&self, tables: &[TableName]) -> Result<bool, Failure>;

    /// Returns the first of these tables that was altered other than by adding or dropping columns, with a phrase that
    /// follows its name in a message. The log reveals the same change later, so this serves only to explain a schema
    /// mismatch.
    async fn redefined(&self, tables: &[TableName]) -> Result<Option<(TableName, String)>, Failure>;
}

/// A table or view whose definition the Store watches.
#[derive(Clone, Debug)]
pub struct CapturedTable {
    /// At the source.
    pub name: TableName,
    /// The table's last change of each effect. A table that is gone has a removal in place of a change of its definition.
    pub changes: Vec<SchemaChange>,
    /// The object is a view.
    pub is_view: bool,
    /// The table was dropped or renamed.
    pub is_gone: bool,
    /// The name that the table got, if it is gone by a rename.
    pub renamed_to: Option<TableName>,
    /// Why the table's changes are not captured, with the remedy.
    pub obstacle: Option<String>,
}

impl CapturedTable {
    /// The table's last change with this effect.
    pub fn last(&self, effect: SchemaEffect) -> Option<&SchemaChange> {
        self.changes.iter().find(|change| change.effect == effect)
    }

    /// The table's last change after which the destination's table cannot follow.
    pub fn redefinition(&self) -> Option<&SchemaChange> {
        self.last(SchemaEffect::Removal)
            .or(self.last(SchemaEffect::Definition))
    }
}
