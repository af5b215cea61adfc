//! Encodes messages as Maxwell itself does.

use oms_core::Row;

use super::canal::{columns, images_differ};
use crate::{
    Change, CodecError, EncodeOutcome, TablePlan,
    format::{EnvelopeInput, EnvelopeResult, RowImages},
    json, number,
    value::maxwell as write,
};

pub(crate) fn maxwell(input: &EnvelopeInput<'_>, out: &mut Vec<u8>) -> EnvelopeResult {
    let (metadata, change) = (input.metadata, input.change);
    // Maxwell sends DDL only if asked to, with definitions in a form of its own.
    let Some(images) = RowImages::from_change(change) else {
        return Ok(EncodeOutcome::Nothing);
    };
    let Some(latest) = images.latest() else {
        return Ok(EncodeOutcome::Nothing);
    };
    let table = images.table;
    json::raw("{\"database\":", out);
    out.extend_from_slice(&table.text.database);
    json::raw(",\"table\":", out);
    out.extend_from_slice(&table.text.table);
    json::raw(",\"type\":\"", out);
    json::raw(
        match change {
            Change::Full { .. } => "bootstrap-insert",
            Change::Update { .. } => "update",
            Change::Delete { .. } => "delete",
            _ => "insert",
        },
        out,
    );
    json::raw("\",\"ts\":", out);
    number::signed(metadata.event_seconds, out);
    if let Some(number) = metadata.unique_id.filter(|_| !images.full) {
        json::raw(",\"xid\":", out);
        json::raw(number, out);
        if metadata.last {
            json::raw(",\"commit\":true", out);
        }
    }
    json::raw(",\"data\":", out);
    let carried = |row: &Row, index: usize| !row.get(index).is_absent();
    columns(
        table,
        |c| carried(latest, c.index),
        out,
        |c, out| write(table, c, latest.get(c.index), out),
    )?;
    if let (Some(before), Some(after)) = (images.before, images.after)
        && table.sent().any(|c| images_differ(before, after, c.index))
    {
        json::raw(",\"old\":", out);
        let changed = |c: &crate::table_plan::ColumnPlan| images_differ(before, after, c.index);
        columns(table, changed, out, |c, out| {
            write(table, c, before.get(c.index), out)
        })?;
    }
    out.push(b'}');
    Ok(EncodeOutcome::Message)
}

/// Appends the key of a row: the names of its table, and the columns of its key.
pub(crate) fn maxwell_key(table: &TablePlan, row: &Row, out: &mut Vec<u8>) -> Result<(), CodecError> {
    json::raw("{\"database\":", out);
    out.extend_from_slice(&table.text.database);
    json::raw(",\"table\":", out);
    out.extend_from_slice(&table.text.table);
    for column in table.key.iter().filter_map(|i| table.columns.get(*i)) {
        json::raw(",\"pk.", out);
        json::escape(&column.column.name.to_lowercase(), out);
        json::raw("\":", out);
        let value = row.get(column.index);
        if value.is_absent() {
            return Err(column.key_absent(table));
        }
        write(table, column, value, out)?;
    }
    out.push(b'}');
    Ok(())
}
