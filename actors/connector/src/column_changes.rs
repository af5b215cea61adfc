//! Added and dropped columns of a source that logs no DDL.

use async_trait::async_trait;
use oms_core::{Failure, TableName};

/// Compares the columns of a project's tables at both ends.
#[async_trait]
pub trait ColumnChanges: Send + Sync {
    /// What is left to do, by the state of both catalogues: after an interrupted change, its remaining statements. Tables that
    /// were changed in another way are left out. Changes nothing.
    ///
    /// # Errors
    /// `OMS-DST-0010` for an added column that only the user can add.
    async fn plan(&self) -> Result<ColumnPlan, Failure>;

    /// The first of these tables that was changed in another way, with words that continue its name. The log tells the same
    /// later, so this only explains definitions that do not fit.
    async fn redefined(&self, tables: &[TableName]) -> Result<Option<(TableName, String)>, Failure>;
}

/// Changes of the destination.
#[derive(Clone, Debug, Default)]
pub struct ColumnPlan {
    /// The session settings that the statements expect.
    pub settings: Vec<&'static str>,
    /// In the order in which they are made.
    pub changes: Vec<ColumnChange>,
}

/// One column.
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
