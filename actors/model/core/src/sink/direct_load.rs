//! Direct load: a whole table is written into a staging table, past the destination's transactions, and then swapped in.

use async_trait::async_trait;

use crate::{ChunkReceipt, ColumnType, Failure, Row, TableSchema};

/// Loads tables directly under one claim, one at a time ([`Claim::direct_loader`](crate::Claim::direct_loader)).
#[async_trait]
pub trait DirectLoader: Send + Sync {
    /// Creates the staging table of an empty table and starts its load with `threads` server threads. A table is begun at most
    /// once under a claim.
    ///
    /// # Errors
    /// `OMS-IMPORT-0008` with the reason why the table cannot be loaded directly.
    async fn begin(&self, table: u32, threads: usize) -> Result<Box<dyn StagingTable>, Failure>;

    /// Ends the loads of this claim and of earlier ones, in any state. Afterwards each of their tables either has all
    /// rows and its chunk checkpoints, or is untouched and stays so. Must be called after every [`DirectLoader::begin`].
    ///
    /// # Errors
    /// `OMS-APPLY-0004`; `OMS-IMPORT-0009` while a replaced table holds rows.
    async fn settle(&self) -> Result<(), Failure>;
}

/// A running load. Dropping it leaves the table untouched.
#[async_trait]
pub trait StagingTable: Send {
    /// Sends rows, which have the source table's schema. After an error the load must be dropped.
    async fn write(&mut self, rows: &[Row]) -> Result<(), Failure>;

    /// Ends the load, checks that every row was stored, and replaces the table. [`DirectLoader::settle`] then makes `receipts` its
    /// chunk checkpoints. After an error the table may have been replaced or not.
    async fn swap(self: Box<Self>, receipts: &[ChunkReceipt]) -> Result<(), Failure>;
}

/// Returns why a table's columns prevent a direct load, if they do.
pub fn direct_load_obstacle(table: &TableSchema) -> Option<String> {
    table.columns.iter().find_map(|column| {
        let kind = match column.ty {
            // The server would store the text of a document as an opaque value.
            ColumnType::Json => "JSON",
            ColumnType::Geometry { .. } => "spatial",
            _ if column.generated.is_some() => "generated",
            _ => return None,
        };
        Some(format!("it has the {kind} column `{}`", column.name))
    })
}
