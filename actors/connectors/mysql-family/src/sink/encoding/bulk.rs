//! Inserts many rows as the parameters of one prepared INSERT (MariaDB's `COM_STMT_BULK_EXECUTE`, from 10.2).
//!
//! This saves the server from parsing text, which is a quarter of its work for narrow rows. The statement is an
//! ordinary INSERT in strict mode, so a bad row is an error, and any other problem shows as a count that differs from
//! the number of rows. Both are handled as for LOAD DATA ([`super::load`]): the insert is rolled back, and the rows are
//! sent again as ordinary statements, which report the cause.

use oms_core::{CivilDateTime, ColumnType, Failure, Row, Value};

use super::{
    form::ParameterFormat,
    load::LARGEST_ROW,
    plan::{ColumnPlan, TablePlan, TextPath},
    value,
};
use crate::wire::BulkParameters;

/// Bytes of parameters that are sent together.
const LARGEST_PART: usize = 1 << 20;
/// Most parameters of a prepared statement.
const MAX_COLUMNS: usize = 65_535;

/// The INSERT statement for bulk execution, and the encoding of its parameters.
#[derive(Debug)]
pub(crate) struct BulkInsert {
    pub(crate) sql: Vec<u8>,
    kinds: Vec<ParameterType>,
}

/// The parameter type of all values of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ParameterType {
    Signed,
    Unsigned,
    DateTime,
    Text,
}

impl ParameterType {
    fn for_column(column: &ColumnPlan) -> Self {
        match (&*column.from, &*column.to) {
            (ColumnType::Integer { unsigned, .. }, ColumnType::Integer { .. }) if *unsigned => Self::Unsigned,
            (ColumnType::Integer { .. }, ColumnType::Integer { .. }) => Self::Signed,
            (ColumnType::DateTime { .. }, ColumnType::DateTime { .. }) => Self::DateTime,
            _ => Self::Text,
        }
    }

    /// The protocol's number of the type, and its flags.
    fn code(self) -> [u8; 2] {
        match self {
            Self::Signed => [8, 0],
            Self::Unsigned => [8, 0x80],
            Self::DateTime => [12, 0],
            Self::Text => [253, 0],
        }
    }
}

impl BulkInsert {
    /// Prepares the INSERT of a table that LOAD DATA can write too. `None` if parameters cannot carry its rows exactly.
    pub(crate) fn new(target: &[u8], columns: &[ColumnPlan]) -> Option<Self> {
        // Parameters are UTF-8, and characters of another set would be converted.
        let converted = |column: &ColumnPlan| matches!(column.text, TextPath::Introducer(..));
        if columns.is_empty() || columns.len() > MAX_COLUMNS || columns.iter().any(converted) {
            return None;
        }

        let mut sql = b"INSERT INTO ".to_vec();
        sql.extend_from_slice(target);
        for (i, column) in columns.iter().enumerate() {
            sql.extend_from_slice(if i == 0 { b" (" } else { b"," });
            sql.extend_from_slice(&column.name);
        }
        sql.extend_from_slice(b") VALUES (?");
        sql.extend(b",?".repeat(columns.len() - 1));
        sql.push(b')');
        Some(Self {
            sql,
            kinds: columns.iter().map(ParameterType::for_column).collect(),
        })
    }

    /// The rows, in parts that a packet of `max_packet` bytes holds; `None` when one of them has to go by a statement.
    ///
    /// # Errors
    /// A row does not match the table's columns.
    pub(crate) fn parts(
        &self,
        plan: &TablePlan,
        rows: &[Row],
        max_packet: usize,
    ) -> Result<Option<Vec<BulkParameters>>, Failure> {
        let max_bytes = LARGEST_PART.min(max_packet / 4);
        let mut parts = Vec::new();
        let mut part = self.empty_part(rows, max_bytes);
        let mut text = Vec::new();

        for (index, row) in rows.iter().enumerate() {
            plan.rules.check_shape(row)?;
            if row.size() > LARGEST_ROW.min(max_bytes) {
                return Ok(None);
            }
            if part.rows.len() + row.size() > max_bytes && part.count > 0 {
                let next = self.empty_part(rows.get(index..).unwrap_or_default(), max_bytes);
                parts.push(std::mem::replace(&mut part, next));
            }

            for (column, kind) in plan.columns.iter().zip(&self.kinds) {
                if !write(&mut part.rows, *kind, column, row.get(column.source), &mut text) {
                    return Ok(None);
                }
            }
            part.count += 1;
        }
        parts.push(part);
        Ok(Some(parts))
    }

    /// An empty part, with capacity for as many of these rows as it can take.
    fn empty_part(&self, rows: &[Row], max_bytes: usize) -> BulkParameters {
        let size: usize = rows.iter().map(Row::size).sum();
        BulkParameters {
            types: self.kinds.iter().map(|kind| kind.code()).collect(),
            rows: Vec::with_capacity(size.min(max_bytes) + 1024),
            count: 0,
        }
    }
}

/// Appends a value after its indicator. `false`: it cannot be sent as this type of parameter.
fn write(
    out: &mut Vec<u8>,
    kind: ParameterType,
    column: &ColumnPlan,
    value: Value<'_>,
    text: &mut Vec<u8>,
) -> bool {
    const INDICATOR_VALUE: u8 = 0;
    const INDICATOR_NULL: u8 = 1;
    if matches!(value, Value::Null) {
        out.push(INDICATOR_NULL);
        return true;
    }

    out.push(INDICATOR_VALUE);
    match (kind, value) {
        // An out-of-range value is an error in strict mode.
        (ParameterType::Signed, Value::Int(v)) => out.extend_from_slice(&v.to_le_bytes()),
        (ParameterType::Unsigned, Value::UInt(v)) => out.extend_from_slice(&v.to_le_bytes()),
        (ParameterType::DateTime, Value::DateTime(v)) => {
            let ColumnType::DateTime { fraction } = &*column.to else {
                return false;
            };
            match value::checked_date_time(v, *fraction) {
                Ok(v) => date_time(out, v),
                Err(_) => return false,
            }
        }
        (ParameterType::Text, value) => {
            text.clear();
            // `Ok(true)`: the value needs the relaxed SQL mode.
            if value::write_as::<ParameterFormat>(text, column, value) != Ok(false) {
                return false;
            }
            length(out, text.len());
            out.extend_from_slice(text);
        }
        _ => return false,
    }
    true
}

fn date_time(out: &mut Vec<u8>, value: CivilDateTime) {
    let [low, high] = value.date.year.to_le_bytes();
    out.extend_from_slice(&[
        11,
        low,
        high,
        value.date.month,
        value.date.day,
        value.hour,
        value.minute,
        value.second,
    ]);
    out.extend_from_slice(&value.micros.to_le_bytes());
}

/// Appends a length as the protocol encodes it.
fn length(out: &mut Vec<u8>, length: usize) {
    let bytes = (length as u64).to_le_bytes();
    let (mark, used) = match length {
        0..=250 => (None, 1),
        251..=0xffff => (Some(0xfc), 2),
        0x1_0000..=0xff_ffff => (Some(0xfd), 3),
        _ => (Some(0xfe), 8),
    };
    out.extend(mark);
    out.extend_from_slice(bytes.get(..used).unwrap_or(&bytes));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::bytes_reader::BytesReader;

    #[test]
    fn lengths_are_read_as_they_were_written() {
        for n in [0, 1, 250, 251, 252, 0xffff, 0x1_0000, 0xff_ffff, 0x100_0000] {
            let mut out = Vec::new();
            length(&mut out, n);
            let mut r = BytesReader::new(&out);
            assert_eq!(r.lenenc(), Ok(n as u64));
            assert!(r.is_empty(), "{n}");
        }
    }
}
