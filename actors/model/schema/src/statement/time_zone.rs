//! Time literals in a statement that are interpreted in its session's time zone.

use oms_core::CivilDateTime;

use super::{AlterClause, ColumnSpec, DdlStatement, StatementContext, TableElement};
use crate::{ColumnDefinition, DataType, DefaultValue, PartitionDefinition, PartitionValues, syntax};

impl DdlStatement {
    /// The texts that may be times in the session's time zone: defaults of TIMESTAMP columns, and arguments of
    /// `UNIX_TIMESTAMP` in partition bounds. [`StatementContext::instants`] says what they mean.
    pub fn local_times(&self) -> Vec<String> {
        let mut defaults: Vec<&DefaultValue> = Vec::new();
        let mut partitions: Vec<&PartitionDefinition> = Vec::new();
        match self {
            Self::CreateTable(create) => {
                for element in &create.elements {
                    if let TableElement::Column(spec) = element {
                        defaults.extend(timestamp_default(spec));
                    }
                }
                partitions.extend(create.partitioning.iter().flat_map(|p| &p.definitions));
            }
            Self::AlterTable(alter) => {
                for clause in &alter.clauses {
                    match clause {
                        AlterClause::AddColumn { spec, .. }
                        | AlterClause::ModifyColumn { spec, .. }
                        | AlterClause::ChangeColumn { spec, .. } => defaults.extend(timestamp_default(spec)),
                        AlterClause::SetDefault { value, .. } => defaults.extend(value),
                        other => partitions.extend(other.new_partitions()),
                    }
                }
            }
            _ => {}
        }
        let defaults = defaults.into_iter().filter_map(written_time).map(str::to_owned);
        let bounds = partitions.into_iter().flat_map(PartitionDefinition::bounds);
        defaults
            .chain(bounds.flat_map(|bound| syntax::text_arguments(bound, UNIX_TIMESTAMP)))
            .collect()
    }
}

/// The function by which a partition bound depends on the time zone.
pub(crate) const UNIX_TIMESTAMP: &str = "unix_timestamp";

impl AlterClause {
    /// The partitions that it defines.
    pub(crate) fn new_partitions(&self) -> &[PartitionDefinition] {
        match self {
            Self::PartitionBy(partitioning) => &partitioning.definitions,
            Self::AddPartitions { definitions, .. } => definitions,
            Self::ReorganizePartitions { into, .. } => into,
            _ => &[],
        }
    }
}

impl PartitionDefinition {
    /// The expressions that say which rows it holds.
    pub(crate) fn bounds(&self) -> &[String] {
        match &self.values {
            PartitionValues::LessThan(items) | PartitionValues::In(items) => items,
            _ => &[],
        }
    }
}

fn timestamp_default(spec: &ColumnSpec) -> Option<&DefaultValue> {
    let is_timestamp = matches!(spec.column.ty, DataType::Timestamp(_));
    spec.column.default.as_ref().filter(|_| is_timestamp)
}

/// The text of a literal default, unless it is the zero time, which is the same in every zone.
pub(crate) fn written_time(default: &DefaultValue) -> Option<&str> {
    match default {
        DefaultValue::Text(text) | DefaultValue::Number(text) => {
            text.bytes().any(|b| matches!(b, b'1'..=b'9')).then_some(text)
        }
        _ => None,
    }
}

/// An instant in microseconds since the epoch as a time in UTC, with so many digits of a second's fraction.
pub(crate) fn time_text(micros: i64, digits: u8) -> Option<String> {
    let time = CivilDateTime::from_epoch_micros(micros)?;
    Some(format!("{time:.0$}", usize::from(digits)))
}

/// Microseconds since the epoch of `2001-02-03`, `2001-02-03 04:05:06.789` or `20010203040506` in UTC.
pub(crate) fn instant(text: &str) -> Option<i64> {
    oms_core::time_text::parse_date_time(text)?.to_epoch_micros()
}

impl StatementContext {
    /// Rewrites the default that the statement gives a TIMESTAMP column in UTC, in which definitions are kept.
    pub(super) fn default_in_utc(&self, column: &mut ColumnDefinition) {
        if let DataType::Timestamp(digits) = column.ty
            && let Some(text) = column.default.as_ref().and_then(written_time)
            && let Some(utc) = self
                .instants
                .get(text)
                .and_then(|at| time_text(self.with_digits(*at, digits), digits))
        {
            column.default = Some(DefaultValue::Text(utc));
        }
    }

    /// Replaces `UNIX_TIMESTAMP('…')` in partition bounds by the number that it was in the session.
    pub(crate) fn evaluate_bounds(&self, partitions: &mut [PartitionDefinition]) {
        let seconds = |text: &str| Some(self.instants.get(text)?.div_euclid(1_000_000).to_string());
        for partition in partitions {
            if let PartitionValues::LessThan(items) | PartitionValues::In(items) = &mut partition.values {
                for item in items {
                    *item = syntax::replace_text_calls(item, UNIX_TIMESTAMP, &seconds);
                }
            }
        }
    }
}
