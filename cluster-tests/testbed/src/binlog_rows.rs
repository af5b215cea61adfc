//! Reads written rows from a server's binary log, with the driver's decoder and none of the product's code.

use std::collections::BTreeMap;

use anyhow::{Context, bail};
use futures::TryStreamExt;
use mysql_async::{
    BinlogStreamRequest, Conn, Value,
    binlog::{
        events::{EventData, OptionalMetadataField, TableMapEvent},
        row::BinlogRow,
        value::BinlogValue,
    },
    consts::ColumnType,
    prelude::Queryable,
};

use crate::Server;

/// Values as text by column name; NULL is `NULL`.
pub type NamedRow = BTreeMap<String, String>;

/// Every row that an INSERT or UPDATE has left in the database, with its table, from the start of the binary log.
///
/// Needs `binlog_row_metadata=FULL`. Fails on types other than integers, decimals, strings and ENUM.
pub async fn binlog_rows(server: &Server, database: &str) -> anyhow::Result<Vec<(String, NamedRow)>> {
    let mut connection = Conn::from_url(format!("{}?prefer_socket=false", server.url())).await?;
    connection.query_drop("SET @mariadb_slave_capability = 4").await?;
    let request = BinlogStreamRequest::new(7).with_pos(4).with_non_blocking();
    let mut stream = connection.get_binlog_stream(request).await?;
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

fn named(table: &TableMapEvent<'_>, row: &BinlogRow) -> anyhow::Result<NamedRow> {
    let mut enums: Vec<Vec<String>> = Vec::new();
    for field in table.iter_optional_meta() {
        if let OptionalMetadataField::EnumStrValue(columns) = field? {
            for members in columns.iter_values() {
                let members = members?;
                let labels = members.values().iter().map(|m| m.value().into_owned());
                enums.push(std::iter::once(String::new()).chain(labels).collect());
            }
        }
    }
    let mut enums = enums.into_iter();
    let mut named = NamedRow::new();
    for (at, column) in row.columns_ref().iter().enumerate() {
        let is_enum = column.column_type() == ColumnType::MYSQL_TYPE_ENUM;
        let labels = is_enum.then(|| enums.next().unwrap_or_default());
        let text = match (row.as_ref(at), labels) {
            (Some(BinlogValue::Value(Value::NULL)), _) => "NULL".to_owned(),
            (Some(BinlogValue::Value(Value::Int(index))), Some(labels)) => labels
                .get(usize::try_from(*index)?)
                .context("no such ENUM member")?
                .clone(),
            (Some(BinlogValue::Value(Value::Int(number))), None) => number.to_string(),
            (Some(BinlogValue::Value(Value::UInt(number))), None) => number.to_string(),
            (Some(BinlogValue::Value(Value::Bytes(bytes))), None) => {
                String::from_utf8_lossy(bytes).into_owned()
            }
            (other, _) => bail!("column {} has an unsupported value: {other:?}", column.name_str()),
        };
        named.insert(column.name_str().into_owned(), text);
    }
    Ok(named)
}
