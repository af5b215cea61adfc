//! The trait that checks, without writing, which values a destination's columns accept.

use crate::{Column, Failure, TableName, Value};

/// The rules by which a destination's sink refuses values. Pure.
pub trait ValueRules: Send + Sync {
    /// Returns the rule for values of the source's column `from` in the column `to` of `table`, which need not exist yet.
    ///
    /// # Errors
    /// `OMS-DST-0008` if no value of `from` could be written to `to`.
    fn column(&self, table: &TableName, from: &Column, to: &Column) -> Result<Box<dyn ColumnRule>, Failure>;
}

/// Checks the values of one source column against its destination column.
pub trait ColumnRule: Send + Sync {
    /// Whether values may be refused for a reason that the two definitions do not show.
    fn has_hidden_limits(&self) -> bool;

    /// Returns why writing this value would stop a project, or `None` if it would not. The reason never contains the value.
    fn refusal(&self, value: Value<'_>) -> Option<&'static str>;
}
