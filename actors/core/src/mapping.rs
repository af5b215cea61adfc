//! Where a table goes.

use crate::TableName;

/// A source table and its destination table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mapping {
    /// At the source.
    pub source: TableName,
    /// At the destination.
    pub destination: TableName,
}
