//! Detects schema changes of a source that logs no DDL.

use async_trait::async_trait;
use oms_core::{Failure, Position, TableName, TableNameMapping};

/// Compares the columns of a project's tables at the source and the destination.
#[async_trait]
pub trait ColumnChanges: Send + Sync {
    /// Computes the outstanding changes of these tables from the current state of both catalogs: after an interrupted change, its
    /// remaining statements. Tables that were altered in any other way are omitted. Read-only.
    ///
    /// # Errors
    /// `OMS-DST-0010` for an added column that only the user can add.
    async fn plan(&self, tables: &[TableNameMapping]) -> Result<ColumnPlan, Failure>;

    /// Under `incremental.ddl: follow`, returns the selected tables with their last schema changes. Every change that was
    /// committed before the call is included. A name may appear as dropped, and after that as a new table.
    ///
    /// # Errors
    /// A transient one if the Store has not seen the present catalog for some time.
    async fn captured_tables(&self) -> Result<Vec<CapturedTable>, Failure>;

    /// Returns the first of these tables that was altered other than by adding or dropping columns, with a phrase that
    /// follows its name in a message. The log reveals the same change later, so this serves only to explain a schema
    /// mismatch.
    async fn redefined(&self, tables: &[TableName]) -> Result<Option<(TableName, String)>, Failure>;
}

/// A table whose definition the Store watches. Each position is after the change that it stands for.
#[derive(Clone, Debug)]
pub struct CapturedTable {
    /// At the source.
    pub name: TableName,
    /// Its last change after which its rows at the destination cannot follow: it was created, dropped, renamed or altered.
    pub redefined_at: Option<Position>,
    /// That change, as a phrase that follows its name.
    pub how: String,
    /// Its last change of defaults, indexes or constraints after which its rows still replicate.
    pub adjusted_at: Option<Position>,
    /// When a column was last added or dropped.
    pub columns_changed_at: Option<Position>,
    /// It was dropped or renamed.
    pub is_gone: bool,
    /// Why its changes are not captured, with the remedy.
    pub obstacle: Option<String>,
}

/// The column changes to apply at the destination.
#[derive(Clone, Debug, Default)]
pub struct ColumnPlan {
    /// The session settings that the statements expect.
    pub settings: Vec<&'static str>,
    /// In the order in which they are made.
    pub changes: Vec<ColumnChange>,
}

/// One column to add or drop at the destination.
#[derive(Clone, Debug)]
pub struct ColumnChange {
    /// Its table at the source.
    pub source: TableName,
    /// Its table at the destination.
    pub table: TableName,
    /// Its name there.
    pub column: String,
    /// Of a dropped column, a number that no other column of the project has. It is listed for ever, with statements whenever
    /// the destination has a column of its name.
    pub dropped: Option<u64>,
    /// No rows may be applied between them.
    pub statements: Vec<String>,
    /// What the destination's column lacks of the source's.
    pub losses: Vec<String>,
}
