//! Builds [`ErrorInfo`] and renders it for people. The server and the command line share this rendering.

mod advice;
mod sentence;
#[cfg(test)]
mod tests;

use oms_types::{ErrorCode, ErrorFields};

use crate::v1::{ErrorInfo, FailureFields};
pub use advice::with_project;

/// Characters of a server's text that are kept as a field.
const SERVER_MESSAGE_CHARACTERS: usize = 512;

/// A longer position, such as the GTID set of many servers, stays in the message only.
const POSITION_BYTES: usize = 512;

impl ErrorInfo {
    /// An error with its fields. The end follows from the code.
    pub fn new(code: ErrorCode, message: String, fields: &ErrorFields, failed_at_ms: i64) -> Self {
        Self {
            code: code.as_str().to_owned(),
            message,
            failed_at_ms,
            fields: None,
        }
        .with_fields(fields)
    }

    /// Replaces its fields. They stay absent if nothing is known.
    pub fn with_fields(mut self, fields: &ErrorFields) -> Self {
        let end = ErrorCode::find(&self.code).and_then(ErrorCode::end);
        let fields = FailureFields {
            end: end.unwrap_or_default().to_owned(),
            database: fields.database.clone(),
            table: fields.table.clone(),
            column: fields.column.clone(),
            position: match fields.position.len() <= POSITION_BYTES {
                true => fields.position.clone(),
                false => String::new(),
            },
            server_code: fields.server_code.clone(),
            server_message: fields
                .server_message
                .chars()
                .take(SERVER_MESSAGE_CHARACTERS)
                .collect(),
        };
        self.fields = (fields != FailureFields::default()).then(|| Box::new(fields));
        self
    }

    /// Sets the table, named as at the source, and keeps the other fields.
    pub fn about_table(mut self, database: &str, table: &str) -> Self {
        let fields = self.fields.get_or_insert_default();
        database.clone_into(&mut fields.database);
        table.clone_into(&mut fields.table);
        self
    }
}
