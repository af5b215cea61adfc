//! Entries of a database's catalogue: tables, views and other objects.

use crate::TableName;

/// The type of a catalogue entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObjectType {
    /// A base table.
    Table,
    /// A view.
    View,
    /// Anything else, in the server's words (`SEQUENCE`, `SYSTEM VERSIONED`, ...).
    Other(String),
}

/// A table, view or similar.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CatalogObject {
    /// The object's name.
    pub name: TableName,
    /// The kind of object.
    pub object_type: ObjectType,
    /// Storage engine; empty for views.
    pub engine: String,
    /// The server's estimate of the number of rows.
    pub estimated_rows: u64,
    /// The server's estimate of the bytes of data.
    pub estimated_bytes: u64,
    /// Default collation; empty for views.
    pub collation: String,
    /// Options as the server lists them, for example `partitioned`.
    pub options: String,
    /// Comment.
    pub comment: String,
}
