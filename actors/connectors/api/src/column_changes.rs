//! Detects schema changes of a source that logs no DDL.

use std::collections::BTreeSet;

use async_trait::async_trait;
use oms_core::{Failure, TableName, TableNameMapping};

use crate::{SchemaChange, SchemaEffect};

/// Compares the columns of a project's tables at the source and the destination.
#[async_trait]
pub trait ColumnChanges: Send + Sync {
    /// Computes the outstanding changes of these tables from the current state of both catalogs: after an interrupted change, its
    /// remaining statements. Tables that were altered in any other way are omitted. Read-only.
    ///
    /// # Errors
    /// `OMS-DST-0010` for an added column that only the user can add.
    async fn plan(&self, tables: &[TableNameMapping]) -> Result<ColumnPlan, Failure>;

    /// Under `incremental.ddl: follow`, returns the selected tables and views with their last schema changes. Every change that was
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
    /// Its last change of each effect. One that is gone has a removal in place of a change of its definition.
    pub changes: Vec<SchemaChange>,
    /// It is a view.
    pub is_view: bool,
    /// It was dropped or renamed.
    pub is_gone: bool,
    /// Why its changes are not captured, with the remedy.
    pub obstacle: Option<String>,
}

impl CapturedTable {
    /// Its last change with this effect.
    pub fn last(&self, effect: SchemaEffect) -> Option<&SchemaChange> {
        self.changes.iter().find(|change| change.effect == effect)
    }

    /// Its last change after which the destination's table cannot follow.
    pub fn redefinition(&self) -> Option<&SchemaChange> {
        self.last(SchemaEffect::Removal)
            .or(self.last(SchemaEffect::Definition))
    }
}

/// The column changes to apply at the destination.
#[derive(Clone, Debug, Default)]
pub struct ColumnPlan {
    /// The session settings that the statements expect.
    pub settings: Vec<&'static str>,
    /// In the order in which they are made.
    pub changes: Vec<ColumnChange>,
}

/// The kind of change to a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnChangeKind {
    /// It is added.
    Add,
    /// It is dropped.
    Drop,
    /// Its type takes more values, and keeps those that it has.
    Widen,
}

/// One change of a column at the destination.
#[derive(Clone, Debug)]
pub struct ColumnChange {
    /// Its table at the source.
    pub source: TableName,
    /// Its table at the destination.
    pub table: TableName,
    /// Its name there.
    pub column: String,
    /// The kind of change.
    pub kind: ColumnChangeKind,
    /// Unless it is added, a number that no other change of the project has. Such a change stays listed after it was made.
    pub number: Option<u64>,
    /// No rows may be applied between them.
    pub statements: Vec<String>,
    /// The attributes of the source's column that the destination's column lacks.
    pub losses: Vec<String>,
}
