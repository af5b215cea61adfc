//! Encodes messages in OMS's formats Default and DefaultExtendColumnType.

use oms_core::Row;

use super::{EnvelopeInput, EnvelopeResult, RowImages, seconds_text};
use crate::{
    Change, CodecError, DbType, EncodeOutcome, Format, Unchanged, json, number,
    value::{ValueOptions, ValueStyle, open_row},
};

pub(crate) fn default(input: &EnvelopeInput<'_>, out: &mut Vec<u8>) -> EnvelopeResult {
    let EnvelopeInput {
        settings,
        metadata,
        change,
    } = input;
    let typed = settings.format == Format::DefaultWithSchema;
    let db_type = settings.db_type.upper();
    let sequence = |out: &mut Vec<u8>| match metadata.sequence {
        Some(sequence) => number::unsigned(sequence.get(), out),
        None => json::raw("null", out),
    };
    if let Some(images) = RowImages::from_change(change) {
        let table = images.table;
        let options = images.value_options(ValueStyle::Sheet, settings);
        json::raw("{\"prevStruct\":", out);
        // Under PostgreSQL's default replica identity an update logs only the old key, and `null` would pass for an old value.
        let unchanged = match (settings.db_type, images.after) {
            (DbType::Postgresql, Some(_)) => Unchanged::Omit,
            _ => options.unchanged,
        };
        image(
            &images,
            images.before,
            ValueOptions { unchanged, ..options },
            typed,
            out,
        )?;
        json::raw(",\"postStruct\":", out);
        image(&images, images.after, options, typed, out)?;
        json::raw(",\"allMetaData\":{\"checkpoint\":", out);
        if images.full {
            out.push(b'"');
            scan_place(&images, out)?;
            out.push(b'"');
        } else {
            seconds_text(metadata.checkpoint_seconds, out);
        }
        json::raw(",\"record_primary_key\":", out);
        out.extend_from_slice(&table.text.key_joined);
        json::raw(",\"record_primary_value\":\"", out);
        images.key_joined(out)?;
        json::raw("\",\"source_identity\":", out);
        json::optional(metadata.stream, out);
        json::raw(",\"dbType\":", out);
        json::string(db_type, out);
        if !images.full {
            json::raw(",\"storeDataSequence\":", out);
            sequence(out);
        }
        json::raw(",\"table_name\":", out);
        out.extend_from_slice(&table.text.table);
        json::raw(",\"db\":", out);
        out.extend_from_slice(&table.text.tenant_database);
        if !images.full {
            json::raw(",\"timestamp\":", out);
            seconds_text(metadata.event_seconds, out);
            json::raw(",\"uniqueId\":", out);
            json::optional(metadata.unique_id, out);
            json::raw(",\"transId\":", out);
            json::optional(metadata.transaction, out);
            json::raw(",\"clusterId\":", out);
            json::optional(metadata.cluster, out);
            json::raw(",\"ddlType\":null", out);
        }
        json::raw("},\"recordType\":\"", out);
        json::raw(
            match change {
                Change::Full { .. } => "ROW",
                Change::Update { .. } => "UPDATE",
                Change::Delete { .. } => "DELETE",
                _ => "INSERT",
            },
            out,
        );
        json::raw("\"}", out);
        return Ok(EncodeOutcome::Message);
    }
    let Change::Ddl(ddl) = change else {
        json::raw(
            "{\"prevStruct\":null,\"postStruct\":null,\"allMetaData\":{\"checkpoint\":",
            out,
        );
        seconds_text(metadata.checkpoint_seconds, out);
        json::raw(",\"dbType\":", out);
        json::string(db_type, out);
        json::raw(",\"storeDataSequence\":", out);
        sequence(out);
        json::raw(",\"db\":null,\"timestamp\":", out);
        seconds_text(metadata.event_seconds, out);
        json::raw(",\"uniqueId\":null,\"transId\":null,\"clusterId\":", out);
        json::optional(metadata.cluster, out);
        json::raw(
            ",\"ddlType\":null,\"record_primary_key\":null,\"source_identity\":",
            out,
        );
        json::optional(metadata.stream, out);
        json::raw(
            ",\"record_primary_value\":null,\"table_name\":null},\"recordType\":\"HEARTBEAT\"}",
            out,
        );
        return Ok(EncodeOutcome::Message);
    };
    json::raw("{\"prevStruct\":null,\"postStruct\":{\"ddl\":", out);
    json::string(ddl.text(), out);
    if typed {
        json::raw(",\"__light_type\":{\"ddl\":{\"schemaType\":\"VAR_STRING\"}}", out);
    }
    json::raw("},\"allMetaData\":{\"checkpoint\":", out);
    seconds_text(metadata.checkpoint_seconds, out);
    json::raw(",\"dbType\":", out);
    json::string(db_type, out);
    json::raw(",\"storeDataSequence\":", out);
    sequence(out);
    json::raw(",\"db\":", out);
    json::string(ddl.database, out);
    json::raw(",\"timestamp\":", out);
    seconds_text(metadata.event_seconds, out);
    json::raw(",\"uniqueId\":", out);
    json::optional(metadata.unique_id, out);
    json::raw(",\"ddlType\":", out);
    json::string(ddl.kind.default_name(), out);
    json::raw(",\"record_primary_key\":null,\"source_identity\":", out);
    json::optional(metadata.stream, out);
    json::raw(",\"record_primary_value\":null,\"table_name\":", out);
    json::optional(ddl.table, out);
    json::raw("},\"recordType\":\"DDL\"}", out);
    Ok(EncodeOutcome::Message)
}

fn image(
    images: &RowImages<'_>,
    row: Option<&Row>,
    options: ValueOptions,
    typed: bool,
    out: &mut Vec<u8>,
) -> Result<(), CodecError> {
    let Some(row) = row else {
        json::raw("null", out);
        return Ok(());
    };
    let any = open_row(images.table, row, options, out)?;
    if typed {
        if any {
            out.push(b',');
        }
        out.extend_from_slice(&images.table.text.light_type);
    }
    out.push(b'}');
    Ok(())
}

/// `key=value,…`: how far the scan has come.
fn scan_place(images: &RowImages<'_>, out: &mut Vec<u8>) -> Result<(), CodecError> {
    let Some(row) = images.after else { return Ok(()) };
    let table = images.table;
    for (i, &column) in table.key.iter().enumerate() {
        if i > 0 {
            out.push(b',');
        }
        if let Some(plan) = table.columns.get(column) {
            json::escape(&plan.column.name, out);
            out.push(b'=');
            let form = crate::value::ValueForm::Escaped { full: true };
            crate::value::sheet(table, plan, row.get(column), form, out)?;
        }
    }
    Ok(())
}
