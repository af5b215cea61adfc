//! Database-specific formatting of the SQL that is shown to users.

use oms_charset::Charsets;

use crate::{ColumnType, RowCondition, TableName, Value};

/// Formats identifiers, literals and the few clauses that differ between database products. Pure.
///
/// Literals are exact: executed after [`SqlDialect::begin`], they store exactly the given value. An error says why a
/// value has no literal, and never contains the value.
pub trait SqlDialect: Send + Sync {
    /// The statements that begin a transaction of corrections. As for replicated rows, foreign keys neither act nor are checked.
    fn begin(&self) -> &'static str;

    /// The statements that commit it.
    fn commit(&self) -> &'static str;

    /// The quoted name of a column.
    fn identifier(&self, name: &str) -> String;

    /// The quoted name of a table.
    fn table(&self, name: &TableName) -> String;

    /// A string literal.
    fn string(&self, text: &str) -> String;

    /// The literal of a value of a column of type `from`, for a column of type `to`.
    fn literal(
        &self,
        from: &ColumnType,
        to: &ColumnType,
        value: Value<'_>,
        charsets: &dyn Charsets,
    ) -> Result<String, &'static str>;

    /// A condition that finds this value of a key column through its index.
    fn key_condition(
        &self,
        column: &str,
        ty: &ColumnType,
        value: Value<'_>,
        charsets: &dyn Charsets,
    ) -> Result<String, &'static str>;

    /// A condition that is true for exactly this value, NULL included, whatever the column's collation.
    fn exact_condition(
        &self,
        column: &str,
        ty: &ColumnType,
        value: Value<'_>,
        charsets: &dyn Charsets,
    ) -> Result<String, &'static str>;

    /// A statement that inserts a row with exactly these literals. Both lists are separated by commas.
    fn insert(&self, table: &TableName, columns: &str, values: &str) -> String;

    /// A statement that deletes `rows` of the rows that match a condition.
    fn delete_some(&self, table: &TableName, condition: &str, rows: u64) -> String;

    /// A row filter as it is sent to the server.
    fn row_condition(&self, condition: &RowCondition) -> String;
}
