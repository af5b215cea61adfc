//! The SQL of the MySQL family that is shown to users: values and correction statements.

mod literal;

use oms_charset::Charsets;
use oms_core::{ColumnType, RowCondition, SqlDialect, TableName, Value};
use oms_sql::quote_identifier;

use crate::snapshot::sql_condition;
use literal::{hexadecimal, literal, quoted};

/// Correction statements are UTF-8, their times are in UTC, zero is a value, and nothing may be cut off silently.
/// The variable keeps triggers with [`TRIGGER_GUARD`](crate::catalog::TRIGGER_GUARD) from firing.
const BEGIN: &str = "SET NAMES utf8mb4;\n\
    SET SESSION time_zone = '+00:00', SESSION sql_mode = 'STRICT_ALL_TABLES,ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO';\n\
    SET foreign_key_checks = 0, @omsnode_writes = 1;\n\
    START TRANSACTION;";

/// The user may go on with the session.
const COMMIT: &str = "COMMIT;\nSET foreign_key_checks = 1, @omsnode_writes = NULL;";

/// The SQL of MySQL, MariaDB and OceanBase.
#[derive(Clone, Copy, Debug)]
pub struct MysqlSql;

impl SqlDialect for MysqlSql {
    fn begin(&self) -> &'static str {
        BEGIN
    }

    fn commit(&self) -> &'static str {
        COMMIT
    }

    fn identifier(&self, name: &str) -> String {
        quote_identifier(name)
    }

    fn table(&self, name: &TableName) -> String {
        name.to_string()
    }

    fn string(&self, text: &str) -> String {
        quoted(text)
    }

    fn literal(
        &self,
        from: &ColumnType,
        to: &ColumnType,
        value: Value<'_>,
        charsets: &dyn Charsets,
    ) -> Result<String, &'static str> {
        literal(from, to, value, charsets)
    }

    fn key_condition(
        &self,
        column: &str,
        ty: &ColumnType,
        value: Value<'_>,
        charsets: &dyn Charsets,
    ) -> Result<String, &'static str> {
        // Members by number: seekdb 1.4 cannot look up their labels in an index.
        let value = match value {
            Value::Enum(number) => number.to_string(),
            Value::Set(bits) => bits.to_string(),
            _ => literal(ty, ty, value, charsets)?,
        };
        Ok(format!("{} = {value}", quote_identifier(column)))
    }

    fn exact_condition(
        &self,
        column: &str,
        ty: &ColumnType,
        value: Value<'_>,
        charsets: &dyn Charsets,
    ) -> Result<String, &'static str> {
        let column = quote_identifier(column);
        let has_bytes = |bytes: &[u8]| {
            let digits = hexadecimal(bytes);
            format!("HEX({column}) = {}", digits.strip_prefix('X').unwrap_or(&digits))
        };
        let is_text = matches!(
            ty,
            ColumnType::Char { .. } | ColumnType::VarChar { .. } | ColumnType::Text { .. }
        );
        Ok(match value {
            Value::Null => format!("{column} IS NULL"),
            Value::Text(bytes) if is_text => has_bytes(bytes),
            Value::Bytes(bytes) | Value::Geometry(bytes) => has_bytes(bytes),
            Value::Enum(number) => format!("CAST({column} AS UNSIGNED) = {number}"),
            Value::Set(bits) => format!("CAST({column} AS UNSIGNED) = {bits}"),
            Value::Json(_) => format!("{column} = CAST({} AS JSON)", literal(ty, ty, value, charsets)?),
            _ => format!("{column} = {}", literal(ty, ty, value, charsets)?),
        })
    }

    fn insert(&self, table: &TableName, columns: &str, values: &str) -> String {
        format!("INSERT INTO {table} ({columns}) VALUES ({values});")
    }

    fn delete_some(&self, table: &TableName, condition: &str, rows: u64) -> String {
        format!("DELETE FROM {table} WHERE {condition} LIMIT {rows};")
    }

    fn row_condition(&self, condition: &RowCondition) -> String {
        sql_condition(condition)
    }
}
