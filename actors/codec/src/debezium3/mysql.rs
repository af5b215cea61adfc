//! Column schemas and value encodings of Debezium's MySQL and MariaDB connectors.

use oms_core::{CivilDateTime, Column, ColumnType, Value};

use super::{
    BinaryMode, DebeziumSettings, DecimalMode, UnsignedBigintMode,
    spelling::compact_json,
    times::{TimeUnit, write_instant},
    values::{binary_schema, decimal_schema, write_binary, write_decimal},
};
use crate::{
    CodecError, TablePlan, ValueLoss,
    connect::{Schema, SchemaKind, ValueWriter, column_schema},
    loss::{DOUBLE_PRECISION, applicable},
    number::FloatValue,
    table_plan::ColumnPlan,
    temporal::FractionStyle,
    value::{declared_fraction, no_such_member, present},
};

/// The representation of a MySQL column's values.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MysqlForm {
    /// No setting changes it.
    Fixed,
    Decimal(DecimalMode),
    UnsignedDecimal,
    /// `FLOAT(M,D)`, which is widened to 64 bits.
    WideFloat,
    /// YEAR, whose zero Debezium takes for 2000 in snapshots and for 1900 in changes.
    AdjustedYear,
    Binary(BinaryMode),
    Date {
        unit: TimeUnit,
        adjusted: bool,
    },
    Time(TimeUnit),
    DateTime {
        unit: TimeUnit,
        adjusted: bool,
    },
}

impl MysqlForm {
    pub(crate) fn new(column: &Column, settings: &DebeziumSettings) -> (Schema, Self) {
        let adjusted = !settings.keep_early_years;
        match column.ty {
            ColumnType::Decimal { precision, scale, .. } => (
                decimal_schema(settings.decimals, precision.into(), scale.into()),
                Self::Decimal(settings.decimals),
            ),
            ColumnType::Integer {
                bytes: 8,
                unsigned: true,
            } if settings.unsigned_bigint == UnsignedBigintMode::Precise => {
                (decimal_schema(DecimalMode::Precise, 20, 0), Self::UnsignedDecimal)
            }
            ColumnType::Float if column.declared.scaled_float => {
                (Schema::new(SchemaKind::Double), Self::WideFloat)
            }
            ColumnType::Binary { .. } | ColumnType::VarBinary { .. } | ColumnType::Blob { .. } => {
                (binary_schema(settings.binary), Self::Binary(settings.binary))
            }
            ColumnType::Year if adjusted => (column_schema(&column.ty), Self::AdjustedYear),
            ColumnType::Date => {
                let unit = TimeUnit::of_timestamp(settings.times, 0);
                (unit.date_schema(), Self::Date { unit, adjusted })
            }
            ColumnType::Time { fraction } => {
                let unit = TimeUnit::of_time(settings.times, fraction);
                (unit.time_schema(), Self::Time(unit))
            }
            ColumnType::DateTime { fraction } => {
                let unit = TimeUnit::of_timestamp(settings.times, fraction);
                (unit.timestamp_schema(), Self::DateTime { unit, adjusted })
            }
            _ => (column_schema(&column.ty), Self::Fixed),
        }
    }

    /// The ways in which it can change a value of its column's type.
    pub(crate) fn losses(self, ty: &ColumnType) -> Vec<ValueLoss> {
        match (self, ty) {
            (Self::Decimal(DecimalMode::Double), ColumnType::Decimal { precision, .. }) => applicable([(
                ValueLoss::DecimalAsDouble,
                usize::from(*precision) > DOUBLE_PRECISION,
            )]),
            (
                Self::Fixed,
                ColumnType::Integer {
                    bytes: 8,
                    unsigned: true,
                },
            ) => vec![ValueLoss::UnsignedAsNegative],
            (Self::Fixed, ColumnType::Timestamp { .. }) => vec![ValueLoss::InvalidDate],
            (Self::AdjustedYear, _) => vec![ValueLoss::EarlyYear],
            (Self::Date { adjusted, .. }, _) => {
                applicable([(ValueLoss::InvalidDate, true), (ValueLoss::EarlyYear, adjusted)])
            }
            (Self::Time(unit), ColumnType::Time { fraction }) => applicable([
                (ValueLoss::Microseconds, unit.cuts(*fraction)),
                (ValueLoss::TimeOutsideDay, !unit.holds_time(-1)),
                (ValueLoss::EndOfDay, unit == TimeUnit::Iso),
            ]),
            (Self::DateTime { unit, adjusted }, ColumnType::DateTime { fraction }) => applicable([
                (ValueLoss::InvalidDate, true),
                (ValueLoss::EarlyYear, adjusted),
                (ValueLoss::Microseconds, unit.cuts(*fraction)),
                (ValueLoss::NanosecondOverflow, unit == TimeUnit::Nanos),
            ]),
            _ => Vec::new(),
        }
    }

    /// Whether Debezium reads the value as NULL, such as a date that the calendar does not have.
    #[inline]
    pub(crate) fn is_invalid(self, value: Value<'_>, in_snapshot: bool) -> bool {
        match value {
            Value::Timestamp(0) => in_snapshot,
            Value::Time(span) => matches!(self, Self::Time(unit) if !unit.holds_time(span.0)),
            Value::Date(date) => !date.exists(),
            Value::DateTime(at) => !at.date.exists(),
            _ => false,
        }
    }

    /// Writes a value that is not NULL. An invalid one is the start of 1970.
    #[inline]
    pub(crate) fn write(
        self,
        plan: &TablePlan,
        column: &ColumnPlan,
        value: Value<'_>,
        writer: &mut ValueWriter<'_>,
    ) -> Result<(), CodecError> {
        let written = match (self, value) {
            (Self::Decimal(mode), Value::Decimal(digits)) => write_decimal(mode, digits, writer),
            (Self::UnsignedDecimal, Value::UInt(v)) => {
                write_decimal(DecimalMode::Precise, itoa::Buffer::new().format(v), writer)
            }
            (Self::UnsignedDecimal, Value::Int(v)) => {
                write_decimal(DecimalMode::Precise, itoa::Buffer::new().format(v), writer)
            }
            (Self::WideFloat, Value::Float(v)) => writer.float(FloatValue::Double(v.into())).then_some(()),
            (Self::WideFloat, Value::Double(v)) => writer.float(FloatValue::Double(v)).then_some(()),
            (Self::Binary(mode), Value::Bytes(bytes)) => return write_binary(mode, bytes, writer),
            (Self::Date { unit, adjusted }, Value::Date(date)) => {
                let at = CivilDateTime {
                    date,
                    ..CivilDateTime::default()
                };
                unit.write_date(epoch_micros(at, adjusted), writer)
            }
            (Self::Time(unit), Value::Time(span)) => {
                unit.write_time(if unit.holds_time(span.0) { span.0 } else { 0 }, writer)
            }
            (Self::DateTime { unit, adjusted }, Value::DateTime(at)) => {
                unit.write_timestamp(epoch_micros(at, adjusted), writer)
            }
            (Self::AdjustedYear, Value::Year(0)) => {
                writer.integer(if writer.in_snapshot { 2_000 } else { 1_900 });
                Some(())
            }
            (Self::Fixed, Value::Json(document)) if !writer.in_snapshot => {
                writer.text(&compact_json(&oms_core::json::unmarked(document)));
                Some(())
            }
            (Self::Fixed, Value::Timestamp(micros)) if writer.in_snapshot => {
                write_instant(micros, FractionStyle::Trimmed, writer)
            }
            (Self::Fixed, Value::Timestamp(micros)) => {
                write_instant(micros, FractionStyle::Digits(declared_fraction(column)), writer)
            }
            _ => return present(plan, column, value, writer),
        };
        written.ok_or_else(|| no_such_member(plan, column))
    }
}

/// With `adjusted`, years below 100 are read as two-digit years, as `enable.time.adjuster` has it.
fn epoch_micros(mut at: CivilDateTime, adjusted: bool) -> i64 {
    if !at.date.exists() {
        return 0;
    }
    match at.date.year {
        0..=69 if adjusted => at.date.year += 2_000,
        70..=99 if adjusted => at.date.year += 1_900,
        _ => {}
    }
    at.to_epoch_micros().unwrap_or_default()
}
