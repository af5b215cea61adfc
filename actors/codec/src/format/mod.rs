//! Message envelopes, one file per format family.

mod canal;
mod dataworks;
mod debezium;
mod default;
mod maxwell;
mod shareplex;
pub(crate) mod upstream;

use oms_core::Row;

use crate::{
    Change, ChangeMetadata, CodecError, EncodeOutcome, MessageSettings, TablePlan, json, number, temporal,
    value::{ValueForm, ValueOptions, ValueStyle, sheet},
};

pub(crate) use canal::canal;
pub(crate) use dataworks::dataworks;
pub(crate) use debezium::debezium;
pub(crate) use default::default;
pub(crate) use maxwell::maxwell;
pub(crate) use shareplex::shareplex;

/// The arguments of every envelope writer.
pub(crate) struct EnvelopeInput<'a> {
    pub(crate) settings: &'a MessageSettings,
    pub(crate) metadata: &'a ChangeMetadata<'a>,
    pub(crate) change: &'a Change<'a>,
}

/// The before and after images of a row change of any kind.
pub(crate) struct RowImages<'a> {
    pub(crate) table: &'a TablePlan,
    pub(crate) before: Option<&'a Row>,
    pub(crate) after: Option<&'a Row>,
    pub(crate) full: bool,
}

impl<'a> RowImages<'a> {
    /// The images of a change; `None` for what is not of a row.
    pub(crate) fn from_change(change: &Change<'a>) -> Option<Self> {
        let (table, before, after, full) = match *change {
            Change::Full { table, row } => (table, None, Some(row), true),
            Change::Insert { table, after } => (table, None, Some(after), false),
            Change::Update { table, before, after } => (table, Some(before), Some(after), false),
            Change::Delete { table, before } => (table, Some(before), None, false),
            Change::Truncate { table } => (table, None, None, false),
            Change::Ddl(_) | Change::Heartbeat => return None,
        };
        Some(Self {
            table,
            before,
            after,
            full,
        })
    }

    /// The row after the change, of a delete the one before it.
    pub(crate) fn latest(&self) -> Option<&'a Row> {
        self.after.or(self.before)
    }

    pub(crate) fn value_options(&self, style: ValueStyle, settings: &MessageSettings) -> ValueOptions {
        ValueOptions {
            style,
            full: self.full,
            unchanged: settings.unchanged,
        }
    }

    /// Appends the values of the key, joined, escaped for the inside of a JSON string.
    pub(crate) fn key_joined(&self, out: &mut Vec<u8>) -> Result<(), CodecError> {
        let Some(row) = self.latest() else { return Ok(()) };
        for (i, &column) in self.table.key.iter().enumerate() {
            if i > 0 {
                json::raw("\\u0001", out);
            }
            if let Some(plan) = self.table.columns.get(column) {
                sheet(
                    self.table,
                    plan,
                    row.get(column),
                    ValueForm::Escaped { full: self.full },
                    out,
                )?;
            }
        }
        Ok(())
    }
}

/// Seconds as a JSON string.
pub(crate) fn seconds_text(seconds: i64, out: &mut Vec<u8>) {
    out.push(b'"');
    number::signed(seconds, out);
    out.push(b'"');
}

/// Seconds as a number of milliseconds.
pub(crate) fn as_ms(seconds: i64, out: &mut Vec<u8>) {
    number::signed(seconds.saturating_mul(1_000), out);
}

/// The sequence as text; the word `null` in quotes where there is none.
pub(crate) fn scn(metadata: &ChangeMetadata<'_>, out: &mut Vec<u8>) {
    out.push(b'"');
    match metadata.sequence {
        Some(sequence) => number::unsigned(sequence.get(), out),
        None => json::raw("null", out),
    }
    out.push(b'"');
}

/// A time of SharePlex.
pub(crate) fn zoned(seconds: i64, settings: &MessageSettings, out: &mut Vec<u8>) {
    out.push(b'"');
    temporal::zoned_seconds(seconds, settings.zone_seconds, out);
    out.push(b'"');
}

/// A row or `null`.
pub(crate) fn optional_row(
    table: &TablePlan,
    row: Option<&Row>,
    options: ValueOptions,
    out: &mut Vec<u8>,
) -> Result<(), CodecError> {
    match row {
        Some(row) => crate::value::row(table, row, options, out),
        None => {
            json::raw("null", out);
            Ok(())
        }
    }
}

/// The result of every envelope writer.
pub(crate) type EnvelopeResult = Result<EncodeOutcome, CodecError>;
