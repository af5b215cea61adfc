//! The structured part of an error.

use serde::{Deserialize, Serialize};

/// The table, column, position and server error of a failure. A field is empty if it does not apply or is not known.
///
/// No field holds row values or secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ErrorFields {
    /// The table's database, named as at the source.
    pub database: String,
    /// The table, named as at the source.
    pub table: String,
    /// The column, named as at the end that reports the error.
    pub column: String,
    /// In the source's own notation, such as a GTID or an LSN.
    pub position: String,
    /// The database server's error number or SQLSTATE.
    pub server_code: String,
    /// The database server's text.
    pub server_message: String,
}

impl ErrorFields {
    /// Whether no field is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
