//! The mapping from a source table's name to its destination table's name.

use crate::TableName;

/// A source table and its destination table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableNameMapping {
    /// At the source.
    pub source: TableName,
    /// At the destination.
    pub destination: TableName,
}
