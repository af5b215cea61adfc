//! The PostgreSQL dialect of the SQL that is shown to users.

use oms_charset::Charsets;
use oms_core::{ColumnType, RowCondition, SqlDialect, TableName, Value, enum_label, set_labels};

use crate::{
    sql,
    types::{TypeKind, to_text},
};

/// Setting the replication role needs a privilege, so it is set only where a trigger, foreign key or rule could act.
const BEGIN: &str = "SET client_encoding = 'UTF8';\n\
    BEGIN;\n\
    SET LOCAL TimeZone = 'UTC';\n\
    SELECT set_config('session_replication_role', 'replica', true) WHERE current_setting('session_replication_role') <> 'replica' \
    AND EXISTS (SELECT 1 FROM pg_trigger WHERE tgenabled = 'O' UNION ALL SELECT 1 FROM pg_rewrite \
    WHERE ev_enabled = 'O' AND rulename <> '_RETURN' AND ev_class <> 'pg_settings'::regclass);";

/// PostgreSQL's SQL.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PostgresSql;

impl SqlDialect for PostgresSql {
    fn begin(&self) -> &'static str {
        BEGIN
    }

    fn commit(&self) -> &'static str {
        "COMMIT;"
    }

    fn identifier(&self, name: &str) -> String {
        sql::identifier(name)
    }

    fn table(&self, name: &TableName) -> String {
        sql::table(name)
    }

    fn string(&self, text: &str) -> String {
        sql::string(text)
    }

    fn literal(
        &self,
        from: &ColumnType,
        to: &ColumnType,
        value: Value<'_>,
        _: &dyn Charsets,
    ) -> Result<String, &'static str> {
        let labels = enum_label(from, value)
            .map(str::to_owned)
            .or_else(|| Some(set_labels(from, value)?.join(",")));
        let kind = match to {
            ColumnType::Bit { bits } => TypeKind::Bit(*bits),
            ColumnType::Blob { .. } => TypeKind::Bytes,
            ColumnType::Geometry { kind } if kind == "point" => TypeKind::Point,
            ColumnType::Geometry { .. } => TypeKind::PostGis,
            ColumnType::Float => TypeKind::Float,
            ColumnType::Json if !value.is_null() => {
                return Err("the column may be jsonb or an array, whose literals differ");
            }
            _ => TypeKind::Text(None),
        };
        let text = match (labels, value) {
            (Some(labels), _) => Some(labels),
            (None, Value::Text(bytes))
                if !bytes.is_ascii() && from.charset().is_some_and(|c| !oms_charset::is_utf8_family(c)) =>
            {
                return Err("the text is not UTF-8");
            }
            (None, _) => to_text(&kind, value)?,
        };
        Ok(text.map_or_else(|| "NULL".to_owned(), |text| sql::string(&text)))
    }

    fn key_condition(
        &self,
        column: &str,
        ty: &ColumnType,
        value: Value<'_>,
        charsets: &dyn Charsets,
    ) -> Result<String, &'static str> {
        Ok(format!(
            "{} = {}",
            sql::identifier(column),
            self.literal(ty, ty, value, charsets)?
        ))
    }

    fn exact_condition(
        &self,
        column: &str,
        ty: &ColumnType,
        value: Value<'_>,
        charsets: &dyn Charsets,
    ) -> Result<String, &'static str> {
        let (name, literal) = (sql::identifier(column), self.literal(ty, ty, value, charsets)?);
        Ok(match value {
            Value::Null => format!("{name} IS NULL"),
            // Not every type that is presented as text has `=`.
            Value::Text(_) if !matches!(ty, ColumnType::Char { .. }) => {
                format!("{name} IS NOT NULL AND concat({name}) COLLATE \"C\" = {literal}")
            }
            _ => format!("{name} = {literal}"),
        })
    }

    fn insert(&self, table: &TableName, columns: &str, values: &str) -> String {
        let table = sql::table(table);
        format!("INSERT INTO {table} ({columns}) OVERRIDING SYSTEM VALUE VALUES ({values});")
    }

    fn delete_some(&self, table: &TableName, condition: &str, rows: u64) -> String {
        let table = sql::table(table);
        format!(
            "DELETE FROM {table} WHERE (tableoid, ctid) IN (SELECT tableoid, ctid FROM {table} WHERE {condition} LIMIT {rows});"
        )
    }

    fn row_condition(&self, condition: &RowCondition) -> String {
        row_condition(condition)
    }
}

/// A row filter in two-valued logic.
pub(crate) fn row_condition(condition: &RowCondition) -> String {
    condition.to_sql(sql::identifier, |inner| format!("({inner}) IS NOT TRUE"))
}
