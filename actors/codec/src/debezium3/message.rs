//! Encodes the keys and values of Debezium 3 change events, and builds their schemas.

use oms_core::{Key, Row, TableName, TableSchema};

use super::{envelope, postgres::shows_old_row};
use crate::{
    CodecError, EncodeOutcome, Encoding, MessageSettings, TablePlan,
    connect::{MessageSchemas, Schema, SchemaKind, ValueWriter},
    format::{
        EnvelopeInput, EnvelopeResult, RowImages,
        upstream::{MessagePart, head},
    },
    table_plan::ColumnPlan,
};

/// Kafka's limit on the length of a topic's name.
const MAX_TOPIC_LENGTH: usize = 249;

/// Debezium's topic for a name: `_` for each UTF-16 unit that Kafka does not allow, and at most 249 characters.
pub fn sanitized_topic(name: &str) -> String {
    let allowed = |c: &char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let sanitized = |unit: u16| char::from_u32(unit.into()).filter(allowed).unwrap_or('_');
    name.encode_utf16()
        .map(sanitized)
        .take(MAX_TOPIC_LENGTH)
        .collect()
}

/// The start of the names of a table's schemas.
pub(crate) fn schema_prefix(settings: &MessageSettings, table: &TableName) -> String {
    sanitized_topic(&format!("{}.{}.{}", settings.server, table.database, table.table))
}

/// The columns of the message key: the primary key, else the first unique key of NOT NULL columns. Prefixes count as
/// whole columns.
pub(crate) fn key_columns(table: &TableSchema) -> Vec<usize> {
    let required = |i: &usize| table.columns.get(*i).is_some_and(|c| !c.nullable);
    let columns = |key: &Key| {
        key.parts
            .iter()
            .map(|part| part.column.filter(required))
            .collect::<Option<Vec<_>>>()
    };
    let listed = || table.keys.iter().find_map(columns);
    table.declared_key().or_else(listed).unwrap_or_default()
}

/// The serialized schemas of a table's keys and values; empty for a part that carries none.
pub(crate) fn schemas(plan: &TablePlan, settings: &MessageSettings) -> MessageSchemas {
    let prefix = schema_prefix(settings, plan.name());
    let record = |suffix: &str, columns: &mut dyn Iterator<Item = &ColumnPlan>| {
        let field =
            |c: &ColumnPlan| Some((c.column.name.clone(), plan.mappings.get(c.index)?.schema.clone()));
        Schema::named(
            SchemaKind::Struct(columns.filter_map(field).collect()),
            format!("{prefix}.{suffix}"),
            None,
        )
    };
    let key = (!plan.sharding.is_empty()).then(|| record("Key", &mut key_plans(plan)));
    let row = record("Value", &mut plan.sent()).optional(true);
    let time = || Schema::new(SchemaKind::Int64).optional(true);
    let fields = [
        ("before", row.clone()),
        ("after", row.clone()),
        ("source", envelope::source_schema(settings)),
        ("transaction", envelope::transaction_schema()),
        ("op", Schema::new(SchemaKind::Text)),
        ("ts_ms", time()),
        ("ts_us", time()),
        ("ts_ns", time()),
    ];
    let fields = fields.map(|(name, schema)| (name.to_owned(), schema)).into();
    let value = match settings.flat() {
        Some(flat) => super::flat::value_schema(row.clone(), flat, settings),
        None => Schema::named(SchemaKind::Struct(fields), format!("{prefix}.Envelope"), Some(2)),
    };
    if settings.encoding == Encoding::Avro {
        return MessageSchemas::avro(key.as_ref(), &value);
    }
    let mut schemas = MessageSchemas::json(key.as_ref().filter(|_| settings.debezium.key_schema), &value);
    if settings.flat().is_some() {
        schemas.null_value = MessageSchemas::json(None, &row).value;
    }
    if !settings.debezium.value_schema {
        schemas.value.clear();
    }
    schemas
}

/// Appends the value of a change event.
pub(crate) fn value(input: &EnvelopeInput<'_>, out: &mut Vec<u8>) -> EnvelopeResult {
    let Some(images) = RowImages::from_change(input.change) else {
        return Ok(EncodeOutcome::Nothing);
    };
    if let Some(flat) = input.settings.flat() {
        return super::flat::value(input, flat, &images, out);
    }
    let table = images.table;
    let wrapped = head(table, MessagePart::Value, out);
    let mut writer = ValueWriter::new(out, table.encoding);
    writer.in_snapshot = images.full;
    writer.open();
    let before = images
        .before
        .filter(|row| images.after.is_none() || shows_old_row(table, row));
    for (label, row, is_new) in [
        (&b"\"before\":"[..], before, false),
        (b"\"after\":", images.after, true),
    ] {
        writer.field(label);
        match row {
            None => writer.null(),
            Some(row) => {
                writer.some();
                write_struct(table, table.sent(), row, is_new, &mut writer)?;
            }
        }
    }
    envelope::write_after_rows(input, &images, &mut writer);
    writer.close();
    if wrapped {
        out.push(b'}');
    }
    Ok(EncodeOutcome::Message)
}

/// Writes the payload of a row's key. It is spelled alike in snapshot rows and changes, or compaction would keep both.
pub(crate) fn key(table: &TablePlan, row: &Row, writer: &mut ValueWriter<'_>) -> Result<(), CodecError> {
    write_struct(table, key_plans(table), row, false, writer)
}

fn key_plans(table: &TablePlan) -> impl Iterator<Item = &ColumnPlan> {
    table.sharding.iter().filter_map(|i| table.columns.get(*i))
}

pub(super) fn write_struct<'a>(
    table: &TablePlan,
    columns: impl Iterator<Item = &'a ColumnPlan>,
    row: &Row,
    is_new: bool,
    writer: &mut ValueWriter<'_>,
) -> Result<(), CodecError> {
    writer.open();
    for (column, mapping) in columns.filter_map(|c| Some((c, table.mappings.get(c.index)?))) {
        writer.field(&column.label);
        let value = row.get(column.index);
        if !(is_new && value.is_absent() && mapping.write_placeholder(writer)) {
            mapping.write(table, column, value, writer)?;
        }
    }
    writer.close();
    Ok(())
}
