//! Encodes messages in the format DataWorks 2.0.

use oms_core::Row;

use super::{EnvelopeInput, EnvelopeResult, RowImages, as_ms, scn};
use crate::{
    Change, CodecError, DdlKind, EncodeOutcome, json, number,
    value::{ValueOptions, ValueStyle, row},
};

pub(crate) fn dataworks(input: &EnvelopeInput<'_>, out: &mut Vec<u8>) -> EnvelopeResult {
    let EnvelopeInput {
        settings,
        metadata,
        change,
    } = input;
    if let Change::Ddl(ddl) = change
        && matches!(ddl.kind, DdlKind::CommentOnTable | DdlKind::TruncatePartition)
    {
        return Ok(EncodeOutcome::Nothing);
    }
    json::raw("{\"version\":\"2.0\",\"schema\":{\"source\":{\"dbType\":", out);
    json::string(settings.db_type.lower(), out);
    json::raw(",\"dbVersion\":null,\"dbName\":", out);
    let images = RowImages::from_change(change);
    match (&images, change) {
        (Some(images), _) => out.extend_from_slice(&images.table.text.database),
        (None, Change::Ddl(ddl)) => json::string(ddl.database, out),
        _ => json::raw("null", out),
    }
    json::raw(",\"schema\":null,\"table\":", out);
    match (&images, change) {
        (Some(images), _) => out.extend_from_slice(&images.table.text.table),
        (None, Change::Ddl(ddl)) => json::optional(ddl.table, out),
        _ => json::raw("null", out),
    }
    json::raw("},\"column\":", out);
    if let Some(images) = &images {
        let table = images.table;
        out.extend_from_slice(&table.text.typed_columns);
        json::raw(",\"pk\":", out);
        out.extend_from_slice(&table.text.key_names);
        let options = images.value_options(ValueStyle::Plain, settings);
        json::raw("},\"payload\":{\"before\":", out);
        image(images, images.before, options, out)?;
        json::raw(",\"after\":", out);
        image(images, images.after, options, out)?;
    } else {
        json::raw(
            "null,\"pk\":null},\"payload\":{\"before\":null,\"after\":null",
            out,
        );
    }
    json::raw(",\"op\":\"", out);
    json::raw(
        match change {
            Change::Full { .. } | Change::Insert { .. } => "INSERT",
            Change::Update { .. } => "UPDATE",
            Change::Delete { .. } => "DELETE",
            Change::Truncate { .. } => DdlKind::TruncateTable.event_name(),
            Change::Ddl(ddl) => ddl.kind.event_name(),
            Change::Heartbeat => "HEARTBEAT",
        },
        out,
    );
    json::raw("\",\"timestamp\":{\"eventTime\":", out);
    as_ms(metadata.event_seconds, out);
    json::raw(",\"systemTime\":", out);
    number::signed(metadata.processed_ms, out);
    json::raw(",\"checkpointTime\":", out);
    number::signed(metadata.checkpoint_seconds, out);
    json::raw("},\"ddl\":", out);
    if let Change::Ddl(ddl) = change {
        json::raw("{\"text\":", out);
        json::string(ddl.text(), out);
        out.push(b'}');
    } else {
        json::raw("null", out);
    }
    json::raw(",\"scn\":", out);
    let numbered = match change {
        Change::Heartbeat => true,
        Change::Full { .. } | Change::Ddl(_) => false,
        _ => settings.dataworks_sequence,
    };
    if numbered {
        scn(metadata, out);
    } else {
        json::raw("\"null\"", out);
    }
    json::raw("},\"extend\":{", out);
    // Only data belong to a business system.
    if let Some(business) = &settings.business
        && images.is_some()
    {
        json::raw("\"load_fm\":", out);
        json::string(business, out);
    }
    json::raw("}}", out);
    Ok(EncodeOutcome::Message)
}

fn image(
    images: &RowImages<'_>,
    image: Option<&Row>,
    options: ValueOptions,
    out: &mut Vec<u8>,
) -> Result<(), CodecError> {
    match image {
        Some(image) => {
            json::raw("{\"data\":", out);
            row(images.table, image, options, out)?;
            out.push(b'}');
        }
        None => json::raw("null", out),
    }
    Ok(())
}
