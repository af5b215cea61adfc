//! Encodes flat messages as Canal itself does.

use crate::{
    Change, CodecError, EncodeOutcome, TablePlan,
    format::{EnvelopeInput, EnvelopeResult, RowImages, as_ms},
    json, number,
    table_plan::ColumnPlan,
    value::{canal as write, canal_type},
};

/// Members are in the order of their names, as Canal's serializer has it.
pub(crate) fn canal(input: &EnvelopeInput<'_>, out: &mut Vec<u8>) -> EnvelopeResult {
    let (metadata, change) = (input.metadata, input.change);
    let ends = |ddl: bool, out: &mut Vec<u8>| {
        json::raw(",\"es\":", out);
        as_ms(metadata.event_seconds, out);
        json::raw(",\"gtid\":\"\",\"id\":", out);
        json::raw(metadata.unique_id.unwrap_or("0"), out);
        json::raw(
            if ddl {
                ",\"isDdl\":true"
            } else {
                ",\"isDdl\":false"
            },
            out,
        );
    };
    if let Change::Ddl(ddl) = change {
        json::raw("{\"data\":null,\"database\":", out);
        json::string(ddl.database, out);
        ends(true, out);
        json::raw(",\"mysqlType\":null,\"old\":null,\"pkNames\":null,\"sql\":", out);
        json::string(ddl.text(), out);
        json::raw(",\"sqlType\":null,\"table\":", out);
        json::string(ddl.table.unwrap_or_default(), out);
        json::raw(",\"ts\":", out);
        number::signed(metadata.processed_ms, out);
        json::raw(",\"type\":", out);
        json::string(ddl.kind.event_name(), out);
        out.push(b'}');
        return Ok(EncodeOutcome::Message);
    }
    let Some(images) = RowImages::from_change(change) else {
        return Ok(EncodeOutcome::Nothing);
    };
    let table = images.table;
    let Some(latest) = images.latest() else {
        return Ok(EncodeOutcome::Nothing);
    };
    json::raw("{\"data\":[", out);
    columns(
        table,
        |_| true,
        out,
        |c, out| write(table, c, latest.get(c.index), out),
    )?;
    json::raw("],\"database\":", out);
    out.extend_from_slice(&table.text.database);
    ends(false, out);
    json::raw(",\"mysqlType\":", out);
    out.extend_from_slice(&table.text.mysql_types);
    json::raw(",\"old\":", out);
    match (images.before, images.after) {
        (Some(before), Some(after)) => {
            out.push(b'[');
            let changed = |c: &ColumnPlan| images_differ(before, after, c.index);
            columns(table, changed, out, |c, out| {
                write(table, c, before.get(c.index), out)
            })?;
            out.push(b']');
        }
        _ => json::raw("null", out),
    }
    json::raw(",\"pkNames\":", out);
    // Another key than the primary one does not count.
    if !table.schema.keys.iter().any(|key| key.primary) {
        json::raw("null", out);
    } else {
        out.extend_from_slice(&table.text.key_names);
    }
    json::raw(",\"sql\":\"\",\"sqlType\":", out);
    columns(
        table,
        |_| true,
        out,
        |c, out| {
            number::signed(i64::from(canal_type(&c.column.ty, latest.get(c.index))), out);
            Ok(())
        },
    )?;
    json::raw(",\"table\":", out);
    out.extend_from_slice(&table.text.table);
    json::raw(",\"ts\":", out);
    number::signed(metadata.processed_ms, out);
    json::raw(",\"type\":\"", out);
    json::raw(
        match change {
            Change::Update { .. } => "UPDATE",
            Change::Delete { .. } => "DELETE",
            _ => "INSERT",
        },
        out,
    );
    json::raw("\"}", out);
    Ok(EncodeOutcome::Message)
}

/// Whether a column is known to have changed.
pub(super) fn images_differ(before: &oms_core::Row, after: &oms_core::Row, index: usize) -> bool {
    before.cell(index) != after.cell(index) && !before.get(index).is_absent() && !after.get(index).is_absent()
}

/// Appends `{"column":…}` of the wanted columns.
pub(super) fn columns(
    table: &TablePlan,
    wanted: impl Fn(&ColumnPlan) -> bool,
    out: &mut Vec<u8>,
    mut each: impl FnMut(&ColumnPlan, &mut Vec<u8>) -> Result<(), CodecError>,
) -> Result<(), CodecError> {
    out.push(b'{');
    for (i, column) in table.sent().filter(|c| wanted(c)).enumerate() {
        if i > 0 {
            out.push(b',');
        }
        out.extend_from_slice(&column.label);
        each(column, out)?;
    }
    out.push(b'}');
    Ok(())
}
