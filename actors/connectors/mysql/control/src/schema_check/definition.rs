//! Compares a destination table with the converted definition of its source table.

use std::collections::{BTreeMap, BTreeSet};

use mysql_async::prelude::Queryable as _;
use oms_core::{ColumnType, Failure, TableName, TableSchema};
use oms_mysql::connection::catalog_failure;
use oms_schema::{
    ColumnDefinition, DefaultValue, SchemaDifference, TableDefinition, compatible, differences,
};

use super::ServerSession;

/// Descriptions of how a destination table differs from its expected definition.
#[derive(Debug, Default)]
pub(super) struct TableDifferences {
    /// A statement of the application would fail, succeed or store something where it does not at the source.
    pub(super) harmful: Vec<String>,
    /// Wider types, other collations, further columns.
    pub(super) harmless: Vec<String>,
}

/// A column's default and ON UPDATE setting, as `information_schema` prints them.
#[derive(Debug)]
pub(super) struct ColumnDefault {
    /// Without quotes; `None`: none, or NULL.
    value: Option<String>,
    on_update: bool,
}

/// A table's column defaults, by lower-case column name.
pub(super) type ColumnDefaults = BTreeMap<String, ColumnDefault>;

/// The defaults of all tables in the databases of these, by one query for each database.
pub(super) async fn defaults(
    server: &mut ServerSession,
    tables: &[TableName],
) -> Result<BTreeMap<TableName, ColumnDefaults>, Failure> {
    const QUERY: &str = "SELECT table_name AS a, column_name AS b, column_default AS c, extra AS d \
                         FROM information_schema.columns WHERE table_schema = ?";
    type DefaultRow = (String, String, Option<Vec<u8>>, Option<String>);
    let mut all: BTreeMap<TableName, ColumnDefaults> = BTreeMap::new();
    for database in tables
        .iter()
        .map(|t| t.database.as_str())
        .collect::<BTreeSet<_>>()
    {
        let rows = server
            .conn
            .exec::<mysql_async::Row, _, _>(QUERY, (database,))
            .await;
        let rows = rows.map_err(|e| catalog_failure(e, server.side).context("reading defaults"))?;
        for row in rows {
            let Ok((table, column, value, extra)) = mysql_async::from_row_opt::<DefaultRow>(row) else {
                continue;
            };
            let mut value = value.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
            if server.is_mariadb() {
                // It prints SQL.
                let unquoted = |v: String| {
                    v.strip_prefix('\'')
                        .and_then(|v| v.strip_suffix('\''))
                        .unwrap_or(&v)
                        .to_owned()
                };
                value = value.filter(|v| v != "NULL").map(unquoted);
            }
            let on_update = extra.is_some_and(|extra| extra.to_lowercase().contains("on update"));
            let columns = all.entry(TableName::new(database, table)).or_default();
            columns.insert(column.to_lowercase(), ColumnDefault { value, on_update });
        }
    }
    Ok(all)
}

/// Compares a table with the definition that it should have.
pub(super) fn compare(
    (definition, wanted): (&TableDefinition, &TableSchema),
    existing: &TableSchema,
    defaults: Option<&ColumnDefaults>,
) -> TableDifferences {
    let (wanted, existing) = (comparable(wanted), comparable(existing));
    let mut found = TableDifferences::default();
    let unfit = compatible(&wanted, &existing);
    found
        .harmful
        .extend(unfit.iter().map(|d| format!("`{}`: {}", d.object, d.reason)));
    // Columns and keys apart, because a key may have the name of a column.
    let without_keys = |table: &TableSchema| TableSchema {
        keys: Vec::new(),
        ..table.clone()
    };
    let of_columns = differences(&without_keys(&wanted), &without_keys(&existing));
    for difference in differences(&wanted, &existing) {
        let column = |table: &TableSchema| {
            let column = table
                .column_index(&difference.object)
                .and_then(|i| table.columns.get(i));
            column.map(|c| (c.nullable, c.generated.is_some()))
        };
        let description = match difference.object.as_str() {
            "" => difference.reason.clone(),
            object => format!("`{object}`: {}", reason(&difference, &wanted, &existing)),
        };
        if !of_columns.contains(&difference) {
            found.harmful.push(description);
        } else if unfit.iter().all(|d| d.object != difference.object) {
            let ours = column(&wanted);
            let list = if ours.is_some() && ours != column(&existing) {
                &mut found.harmful
            } else {
                &mut found.harmless
            };
            list.push(description);
        }
    }
    for (column, typed) in definition.columns.iter().zip(&wanted.columns) {
        let there = defaults.and_then(|all| all.get(&column.name.to_lowercase()));
        let why = there.and_then(|there| default_difference(column, &typed.ty, there));
        found
            .harmful
            .extend(why.map(|why| format!("`{}`: {why}", column.name)));
    }
    found
}

/// The reason of a difference, with plain words in place of two types.
fn reason(difference: &SchemaDifference, wanted: &TableSchema, existing: &TableSchema) -> String {
    let ty = |table: &TableSchema| {
        Some(
            table
                .columns
                .get(table.column_index(&difference.object)?)?
                .ty
                .clone(),
        )
    };
    match (ty(wanted), ty(existing)) {
        (Some(a), Some(b)) if difference.reason.contains('{') => match a.collation().zip(b.collation()) {
            Some((a, b)) if a != b => format!("collation {b} instead of {a}"),
            _ => "a wider type".to_owned(),
        },
        _ => difference.reason.clone(),
    }
}

/// With members as every catalogue can print them. What they really are is seen from rows ([`super::members`]).
fn comparable(table: &TableSchema) -> TableSchema {
    let mut table = table.clone();
    for column in &mut table.columns {
        if let ColumnType::Enum { members, .. } | ColumnType::Set { members, .. } = &mut column.ty {
            for member in members {
                member.retain(|c| c != '?' && c <= '\u{FFFF}');
            }
        }
    }
    table
}

fn default_difference(
    column: &ColumnDefinition,
    ty: &ColumnType,
    there: &ColumnDefault,
) -> Option<&'static str> {
    if column.generated.is_some() || column.auto_increment {
        return None;
    }
    if column.on_update_now.is_some() != there.on_update {
        return Some("ON UPDATE CURRENT_TIMESTAMP at one side only");
    }
    let wanted = column.default.as_ref().filter(|default| match default {
        DefaultValue::Null => false,
        DefaultValue::Expression(text) => !text.eq_ignore_ascii_case("null"),
        _ => true,
    });
    match (wanted, there.value.as_deref()) {
        (None, Some(value)) if !value.eq_ignore_ascii_case("null") => {
            Some("a default at the destination only")
        }
        (Some(_), None) => Some("no default at the destination"),
        (Some(DefaultValue::Text(wanted) | DefaultValue::Number(wanted)), Some(value)) => {
            literals_differ(ty, wanted, value).then_some("another default at the destination")
        }
        _ => None,
    }
}

/// Whether two printed literals certainly differ. Servers print floats, bytes, instants and escapes each in their own way.
fn literals_differ(ty: &ColumnType, a: &str, b: &str) -> bool {
    let is_plain =
        |text: &str| !text.contains(|c: char| c.is_control() || c > '\u{FFFF}' || "?'\\".contains(c));
    match ty {
        ColumnType::Integer { .. } | ColumnType::Decimal { .. } => {
            matches!((a.parse::<f64>(), b.parse::<f64>()), (Ok(a), Ok(b)) if a != b)
        }
        ColumnType::Date | ColumnType::DateTime { .. } | ColumnType::Time { .. } => {
            let whole = |text: &str| text.split('.').next().map(str::to_owned);
            whole(a) != whole(b)
        }
        // Its members are bytes.
        ColumnType::Enum { charset, .. } if charset == "binary" => false,
        ColumnType::Char { .. } | ColumnType::VarChar { .. } | ColumnType::Enum { .. } => {
            is_plain(a) && is_plain(b) && a.trim_end() != b.trim_end()
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table_with(columns: &str) -> (TableDefinition, TableSchema) {
        let definition =
            TableDefinition::parse(&format!("CREATE TABLE `t` ({columns}) DEFAULT CHARSET=utf8mb4")).unwrap();
        let schema = definition
            .to_schema(TableName::new("d", "t"), &|c| format!("{c}_bin"))
            .unwrap();
        (definition, schema)
    }

    #[test]
    fn what_an_application_would_notice_is_harmful() {
        let (definition, wanted) = table_with("`a` int NOT NULL, `b` varchar(9), UNIQUE KEY `b` (`b`)");
        for (columns, harmful, harmless) in [
            ("`a` int NOT NULL, `b` varchar(9), UNIQUE KEY `x` (`b`)", 0, 0),
            (
                "`a` bigint NOT NULL, `b` varchar(9), `c` int, UNIQUE KEY `b` (`b`)",
                0,
                2,
            ),
            ("`a` int NOT NULL, `b` varchar(8), UNIQUE KEY `b` (`b`)", 1, 0),
            ("`a` int, `b` varchar(9)", 2, 0),
        ] {
            let found = compare((&definition, &wanted), &table_with(columns).1, None);
            assert_eq!(
                (found.harmful.len(), found.harmless.len()),
                (harmful, harmless),
                "{found:?}"
            );
        }
    }
}
