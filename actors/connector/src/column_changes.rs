//! Detects added and dropped columns for a source that logs no DDL.

use async_trait::async_trait;
use oms_core::{Failure, TableName};

/// Compares the columns of a project's tables at the source and the destination.
#[async_trait]
pub trait ColumnChanges: Send + Sync {
    /// Computes the outstanding changes from the current state of both catalogs: after an interrupted change, its
    /// remaining statements. Tables that were altered in any other way are omitted. Read-only.
    ///
    /// # Errors
    /// `OMS-DST-0010` for an added column that only the user can add.
    async fn plan(&self) -> Result<ColumnPlan, Failure>;

    /// Returns the first of these tables that was altered other than by adding or dropping columns, with a phrase that
    /// follows its name in a message. The log reveals the same change later, so this serves only to explain a schema
    /// mismatch.
    async fn redefined(&self, tables: &[TableName]) -> Result<Option<(TableName, String)>, Failure>;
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
