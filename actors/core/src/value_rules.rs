//! The values that a destination's columns take, known without writing any.

use crate::{Column, Failure, TableName, Value};

/// The rules by which a destination's sink refuses values. Pure.
pub trait ValueRules: Send + Sync {
    /// Returns the rule for values of the source's column `from` in the column `to` of `table`, which need not exist yet.
    ///
    /// # Errors
    /// `OMS-DST-0008` if no value of the one could be written to the other.
    fn column(&self, table: &TableName, from: &Column, to: &Column) -> Result<Box<dyn ColumnRule>, Failure>;
}

/// The rule of one pair of columns.
pub trait ColumnRule: Send + Sync {
    /// Whether values may be refused for a reason that the two definitions do not show.
    fn has_hidden_limits(&self) -> bool;

    /// Why writing this value would stop a project, or `None` if it would not. The reason never contains the value.
    fn refusal(&self, value: Value<'_>) -> Option<&'static str>;
}
