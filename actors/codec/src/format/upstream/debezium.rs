//! Encodes messages as Debezium itself does.

use oms_core::Row;

use crate::{
    Change, CodecError, Dialect, EncodeOutcome, Encoding, TablePlan,
    connect::ValueWriter,
    debezium3,
    format::{EnvelopeInput, EnvelopeResult, RowImages},
    json,
    value::connect,
};

/// The release whose messages these are, which they name.
pub(crate) const VERSION: &str = "3.5.0.Final";

pub(crate) fn debezium(input: &EnvelopeInput<'_>, out: &mut Vec<u8>) -> EnvelopeResult {
    let Some(images) = RowImages::from_change(input.change) else {
        return Ok(EncodeOutcome::Nothing);
    };
    let table = images.table;
    let wrapped = head(table, MessagePart::Value, out);
    let mut value_writer = ValueWriter::new(out, table.encoding);
    value_writer.open();
    for (label, row) in [
        (&b"\"before\":"[..], images.before),
        (b"\"after\":", images.after),
    ] {
        value_writer.field(label);
        match row {
            None => value_writer.null(),
            Some(row) => {
                value_writer.some();
                struct_of(table, table.sent(), row, &mut value_writer)?;
            }
        }
    }
    after_rows(input, &images, &mut value_writer);
    value_writer.close();
    if wrapped {
        out.push(b'}');
    }
    Ok(EncodeOutcome::Message)
}

/// Writes the members of the envelope that follow the row images.
fn after_rows(input: &EnvelopeInput<'_>, images: &RowImages<'_>, value_writer: &mut ValueWriter<'_>) {
    source(input, images, value_writer);
    value_writer.field(b"\"transaction\":");
    value_writer.null();
    value_writer.field(b"\"op\":");
    value_writer.text(match input.change {
        Change::Full { .. } => "r",
        Change::Update { .. } => "u",
        Change::Delete { .. } => "d",
        Change::Truncate { .. } => "t",
        _ => "c",
    });
    times(input.metadata.processed_ms, value_writer);
}

fn source(input: &EnvelopeInput<'_>, images: &RowImages<'_>, value_writer: &mut ValueWriter<'_>) {
    let (settings, metadata) = (input.settings, input.metadata);
    let name = images.table.name();
    let transaction = metadata.transaction.filter(|_| !images.full);
    let event_ms = metadata.event_seconds.saturating_mul(1_000);
    value_writer.field(b"\"source\":");
    value_writer.open();
    value_writer.field(b"\"version\":");
    value_writer.text(VERSION);
    value_writer.field(b"\"connector\":");
    value_writer.text(settings.connector());
    value_writer.field(b"\"name\":");
    value_writer.text(&settings.server);
    value_writer.field(b"\"ts_ms\":");
    value_writer.integer(event_ms);
    value_writer.field(b"\"snapshot\":");
    value_writer.first();
    value_writer.text(if images.full { "true" } else { "false" });
    value_writer.field(b"\"db\":");
    value_writer.text(&name.database);
    value_writer.field(b"\"sequence\":");
    value_writer.null();
    value_writer.field(b"\"ts_us\":");
    value_writer.some();
    value_writer.integer(event_ms.saturating_mul(1_000));
    value_writer.field(b"\"ts_ns\":");
    value_writer.some();
    value_writer.integer(event_ms.saturating_mul(1_000_000));
    value_writer.field(b"\"table\":");
    value_writer.some();
    value_writer.text(&name.table);
    value_writer.field(b"\"server_id\":");
    value_writer.integer(transaction.and_then(server_id).unwrap_or_default());
    value_writer.field(b"\"gtid\":");
    match transaction {
        None => value_writer.null(),
        Some(transaction) => {
            value_writer.some();
            value_writer.text(transaction);
        }
    }
    value_writer.field(b"\"file\":");
    value_writer.text(metadata.file.unwrap_or_default());
    value_writer.field(b"\"pos\":");
    value_writer.integer(i64::try_from(metadata.offset).unwrap_or(i64::MAX));
    value_writer.field(b"\"row\":");
    value_writer.integer(i64::from(metadata.ordinal.saturating_sub(1).min(i32::MAX as u32)));
    value_writer.field(b"\"thread\":");
    value_writer.null();
    value_writer.field(b"\"query\":");
    value_writer.null();
    value_writer.close();
}

pub(crate) fn times(ms: i64, value_writer: &mut ValueWriter<'_>) {
    for (label, times) in [
        (&b"\"ts_ms\":"[..], 1),
        (b"\"ts_us\":", 1_000),
        (b"\"ts_ns\":", 1_000_000),
    ] {
        value_writer.field(label);
        value_writer.some();
        value_writer.integer(ms.saturating_mul(times));
    }
}

/// The server that MariaDB's name of a transaction holds: `domain-server-sequence`.
fn server_id(transaction: &str) -> Option<i64> {
    let mut parts = transaction.split('-').map(str::parse::<u64>);
    match (parts.next(), parts.next(), parts.next(), parts.next()) {
        (Some(Ok(_)), Some(Ok(server)), Some(Ok(_)), None) => i64::try_from(server).ok(),
        _ => None,
    }
}

/// The part of a message to write: its key or its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessagePart {
    /// The whole key as a message has it.
    Key,
    /// The key without what may change while its values do not: its schema, or the schema's number.
    KeyValues(Encoding),
    /// The content.
    Value,
}

/// Writes the schema or schema id that precedes a payload. Returns whether a closing brace must follow the payload.
pub(crate) fn head(table: &TablePlan, part: MessagePart, out: &mut Vec<u8>) -> bool {
    let Some(schemas) = &table.schemas else {
        return false;
    };
    let (schema, number) = match part {
        MessagePart::Key => (&schemas.key, table.registered.0),
        MessagePart::Value => (&schemas.value, table.registered.1),
        MessagePart::KeyValues(_) => return false,
    };
    if table.encoding == Encoding::Avro {
        out.push(0);
        out.extend_from_slice(&number.to_be_bytes());
        return false;
    }
    if schema.is_empty() {
        return false;
    }
    json::raw("{\"schema\":", out);
    json::raw(schema, out);
    json::raw(",\"payload\":", out);
    true
}

/// Appends the key of a row; nothing if the table has none.
pub(crate) fn debezium_key(
    table: &TablePlan,
    row: &Row,
    part: MessagePart,
    out: &mut Vec<u8>,
) -> Result<(), CodecError> {
    if table.sharding.is_empty() {
        return Ok(());
    }
    let columns = table.sharding.iter().filter_map(|i| table.columns.get(*i));
    if let Some(missing) = columns.clone().find(|c| row.get(c.index).is_absent()) {
        return Err(missing.key_absent(table));
    }
    let start = out.len();
    let wrapped = head(table, part, out);
    let encoding = match part {
        MessagePart::KeyValues(encoding) => encoding,
        _ => table.encoding,
    };
    let value_writer = &mut ValueWriter::new(out, encoding);
    if table.dialect == Dialect::Debezium3 {
        value_writer.in_header = part != MessagePart::Key;
        debezium3::key(table, row, value_writer)?;
        if encoding == Encoding::Json {
            debezium3::escape_surrogates(start, out);
        }
    } else {
        struct_of(table, columns, row, value_writer)?;
    }
    if wrapped {
        out.push(b'}');
    }
    Ok(())
}

fn struct_of<'a>(
    table: &TablePlan,
    columns: impl Iterator<Item = &'a crate::table_plan::ColumnPlan>,
    row: &Row,
    value_writer: &mut ValueWriter<'_>,
) -> Result<(), CodecError> {
    value_writer.open();
    for column in columns {
        value_writer.field(&column.label);
        connect(table, column, row.get(column.index), value_writer)?;
    }
    value_writer.close();
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn servers_are_those_of_mariadb() {
        assert_eq!(super::server_id("0-77-20"), Some(77));
        assert_eq!(super::server_id("3e11fa47-71ca-11e1-9e33-c80aa9429562:23"), None);
    }
}
