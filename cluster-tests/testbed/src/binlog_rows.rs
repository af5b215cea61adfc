//! Reads written rows from a server's binary log, with the driver's decoder and none of the product's code.

use std::collections::BTreeMap;

use anyhow::{Context, bail};
use futures::TryStreamExt;
use mysql_async::{
    BinlogStreamRequest, Column, Conn, Value,
    binlog::{
        events::{EventData, OptionalMetadataField, TableMapEvent},
        row::BinlogRow,
        value::BinlogValue,
    },
    consts::{ColumnFlags, ColumnType},
    prelude::Queryable,
};

use crate::Server;

/// Values as text by column name; NULL is `NULL`.
pub type NamedRow = BTreeMap<String, String>;

/// Every row that an INSERT or UPDATE has left in the database, with its table, from the start of the binary log.
///
/// Needs `binlog_row_metadata=FULL`. A TIMESTAMP is given as seconds since 1970. Fails on JSON.
pub async fn binlog_rows(server: &Server, database: &str) -> anyhow::Result<Vec<(String, NamedRow)>> {
    let mut stream = whole_log(server).await?;
    let mut written = Vec::new();
    while let Some(event) = stream.try_next().await? {
        // Only rows events: the driver cannot parse all others of MariaDB.
        if !matches!(event.header().event_type_raw(), 23 | 24 | 30 | 31) {
            continue;
        }
        let Some(EventData::RowsEvent(rows)) = event.read_data()? else {
            continue;
        };
        let table = stream
            .get_tme(rows.table_id())
            .context("rows without a table map")?;
        if table.database_name() != database {
            continue;
        }
        for images in rows.rows(table) {
            if let (_, Some(after)) = images? {
                written.push((table.table_name().into_owned(), named(table, &after)?));
            }
        }
    }
    Ok(written)
}

async fn whole_log(server: &Server) -> anyhow::Result<mysql_async::BinlogStream> {
    let mut connection = Conn::from_url(format!("{}?prefer_socket=false", server.url())).await?;
    connection.query_drop("SET @mariadb_slave_capability = 4").await?;
    let request = BinlogStreamRequest::new(7).with_pos(4).with_non_blocking();
    Ok(connection.get_binlog_stream(request).await?)
}

/// An event of the binary log that removes rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoggedRemoval {
    /// A row of this table that its transaction has deleted, and not written again.
    Row(String, NamedRow),
    /// A TRUNCATE, DROP TABLE or RENAME TABLE.
    Statement(String),
}

/// The removals in a database, from the start of the binary log. `key` identifies a row. Otherwise as [`binlog_rows`].
pub async fn binlog_removals(
    server: &Server,
    database: &str,
    key: fn(&NamedRow) -> Vec<String>,
) -> anyhow::Result<Vec<LoggedRemoval>> {
    const QUERY: u8 = 2;
    const COMMIT: u8 = 16;

    let mut stream = whole_log(server).await?;
    let mut removals = Vec::new();
    let mut deleted = BTreeMap::new();
    while let Some(event) = stream.try_next().await? {
        match event.header().event_type_raw() {
            COMMIT => {
                let rows = std::mem::take(&mut deleted).into_iter();
                removals.extend(rows.map(|((table, _), row)| LoggedRemoval::Row(table, row)));
            }
            // The driver cannot parse MariaDB's event, whose end is the statement.
            QUERY => {
                let text = String::from_utf8_lossy(event.data());
                let text = text.rsplit('\0').next().unwrap_or_default();
                let removes = ["TRUNCATE TABLE", "DROP TABLE", "RENAME TABLE"]
                    .iter()
                    .any(|words| text.contains(words));
                if removes && text.contains(&format!("`{database}`")) {
                    removals.push(LoggedRemoval::Statement(text.to_owned()));
                }
            }
            23..=25 | 30..=32 => {
                let Some(EventData::RowsEvent(rows)) = event.read_data()? else {
                    continue;
                };
                let table = stream
                    .get_tme(rows.table_id())
                    .context("rows without a table map")?;
                for images in rows.rows(table).filter(|_| table.database_name() == database) {
                    let name = table.table_name().into_owned();
                    match images? {
                        (_, Some(after)) => drop(deleted.remove(&(name, key(&named(table, &after)?)))),
                        (Some(before), None) => {
                            let row = named(table, &before)?;
                            deleted.insert((name, key(&row)), row);
                        }
                        (None, None) => {}
                    }
                }
            }
            _ => {}
        }
    }
    Ok(removals)
}

fn named(table: &TableMapEvent<'_>, row: &BinlogRow) -> anyhow::Result<NamedRow> {
    let mut enums: Vec<Vec<String>> = Vec::new();
    let mut sets: Vec<Vec<String>> = Vec::new();
    for field in table.iter_optional_meta() {
        match field? {
            OptionalMetadataField::EnumStrValue(columns) => {
                for members in columns.iter_values() {
                    let members = members?;
                    let labels = members.values().iter().map(|m| m.value().into_owned());
                    enums.push(std::iter::once(String::new()).chain(labels).collect());
                }
            }
            OptionalMetadataField::SetStrValue(columns) => {
                for members in columns.iter_values() {
                    sets.push(members?.values().iter().map(|m| m.value().into_owned()).collect());
                }
            }
            _ => {}
        }
    }

    let mut enums = enums.into_iter();
    let mut sets = sets.into_iter();
    let mut named = NamedRow::new();
    for (at, column) in row.columns_ref().iter().enumerate() {
        let labels = match column.column_type() {
            ColumnType::MYSQL_TYPE_ENUM => Some(enums.next().unwrap_or_default()),
            ColumnType::MYSQL_TYPE_SET => Some(sets.next().unwrap_or_default()),
            _ => None,
        };
        let text = match (row.as_ref(at), labels) {
            (Some(BinlogValue::Value(Value::NULL)), _) => "NULL".to_owned(),
            (Some(BinlogValue::Value(Value::Int(index))), Some(labels)) => labels
                .get(usize::try_from(*index)?)
                .context("no such ENUM member")?
                .clone(),
            (Some(BinlogValue::Value(Value::Bytes(bits))), Some(labels)) => set_members(bits, &labels),
            // The driver does not extend the sign of three bytes.
            (Some(BinlogValue::Value(Value::Int(number))), None) if is_signed_mediumint(column) => {
                ((number << 40) >> 40).to_string()
            }
            (Some(BinlogValue::Value(value)), None) => text(value),
            (other, _) => bail!("column {} has an unsupported value: {other:?}", column.name_str()),
        };
        named.insert(column.name_str().into_owned(), text);
    }
    Ok(named)
}

fn is_signed_mediumint(column: &Column) -> bool {
    column.column_type() == ColumnType::MYSQL_TYPE_INT24
        && !column.flags().contains(ColumnFlags::UNSIGNED_FLAG)
}

fn set_members(bits: &[u8], labels: &[String]) -> String {
    let is_member = |at: &usize| bits.get(at / 8).is_some_and(|byte| (byte >> (at % 8)) & 1 == 1);
    let members: Vec<&str> = (0..labels.len())
        .filter(is_member)
        .map(|at| labels[at].as_str())
        .collect();
    members.join(",")
}

fn text(value: &Value) -> String {
    match value {
        Value::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        other => other.as_sql(true).trim_matches('\'').to_owned(),
    }
}
