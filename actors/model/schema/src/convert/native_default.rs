//! Keeps the constant default of a TEXT or BLOB column at OceanBase, which allows none there, by making it VARCHAR or VARBINARY.

use oms_core::ColumnType;

use super::{loss::Loss, report::ConversionReport, table::ConversionContext};
use crate::{ColumnDefinition, DataType, DefaultValue, DestinationTraits, Flavor, TableName, syntax};

/// The characters that such columns of one table share. It is the longest VARCHAR.
const SHARED_LENGTH: u32 = 262_144;
/// The characters of all columns of a table. OceanBase allows 393,216; the rest is for columns that the application adds.
const TABLE_LENGTH: u32 = 327_680;
/// No column of unlimited length gets a lower limit.
const MIN_LIMIT: u32 = 16_384;
/// A limit is at least so many times the longest present value.
const HEADROOM: u64 = 4;

impl DestinationTraits {
    /// Whether TEXT, BLOB and JSON columns can have no default, but long VARCHAR columns can.
    pub fn lacks_large_defaults(&self) -> bool {
        self.flavor == Flavor::OceanBase
            && !self.supports.literal_default_on_large
            && !self.supports.expression_default_on_large
    }
}

/// The length of the longest value of a TEXT or BLOB column.
fn capacity(column: &ColumnDefinition) -> Option<u32> {
    match column.ty {
        DataType::Text(1) | DataType::Blob(1) => Some(255),
        DataType::Text(2) | DataType::Blob(2) => Some(65_535),
        DataType::Text(_) | DataType::Blob(_) => Some(u32::MAX),
        _ => None,
    }
}

fn constant_default(column: &ColumnDefinition) -> Option<DefaultValue> {
    match column.default.as_ref()? {
        DefaultValue::Expression(text) => syntax::as_literal(text),
        DefaultValue::Null | DefaultValue::Now(_) => None,
        literal => Some(literal.clone()),
    }
}

/// `None`: the column keeps its type.
fn length(work: &ConversionContext<'_>, converted: &ColumnDefinition) -> Option<u32> {
    let (name, needed) = (&converted.name, capacity(converted)?);
    // An existing column has decided it, whatever the source's rows and default are by now.
    if let Some(existing) = work
        .existing
        .and_then(|table| table.columns.get(table.column_index(name)?))
    {
        return match existing.ty {
            ColumnType::VarChar { length, .. } | ColumnType::VarBinary { length } => {
                Some(length).filter(|length| *length >= needed.min(MIN_LIMIT))
            }
            _ => None,
        };
    }
    if !work.options.native_defaults || constant_default(converted).is_none() {
        return None;
    }
    let columns = || work.table.columns.iter();
    let declared = columns().map(|column| match column.ty {
        DataType::Char(length) | DataType::VarChar(length) | DataType::VarBinary(length) => length,
        _ => 0,
    });
    let mut room = declared
        .fold(TABLE_LENGTH, u32::saturating_sub)
        .min(SHARED_LENGTH);
    let mut unlimited = 0;
    for column in columns() {
        match constant_default(column).and(capacity(column)) {
            Some(u32::MAX) => unlimited += 1,
            Some(_) if column.name == *name => return (needed <= room).then_some(needed),
            Some(other) => room = room.checked_sub(other).unwrap_or(room),
            None => {}
        }
    }
    let longest = work
        .options
        .longest_values
        .get(&TableName::new(work.database, &work.table.name))?;
    room.checked_div(unlimited)
        .filter(|limit| *limit >= MIN_LIMIT && u64::from(*limit) / HEADROOM >= *longest)
}

/// Changes the column's type if that lets it keep its default.
pub(super) fn convert(
    work: &ConversionContext<'_>,
    column: &mut ColumnDefinition,
    label: &str,
    report: &mut ConversionReport,
) {
    let Some(length) = length(work, column).filter(|_| work.destination.lacks_large_defaults()) else {
        return;
    };
    let ty = match column.ty {
        DataType::Blob(_) => DataType::VarBinary(length),
        _ => DataType::VarChar(length),
    };
    let (from, to) = (column.ty.to_string(), ty.to_string());
    match Some(length) < capacity(column) {
        true => report.loses(
            Loss::TextLength,
            label,
            "type, to keep its default; a longer value is refused",
            from,
            to,
        ),
        false => report.changed(label, "type, to keep its default", from, to),
    }
    column.default = constant_default(column).or(column.default.take());
    column.ty = ty;
}
