//! Builds test rows from the extreme values and defaults of a plan's column types, to be inserted into a scratch table.

use std::collections::BTreeMap;

use oms_core::{ColumnType, TableName};

use super::MigrationPlan;
use crate::{
    ColumnDefinition, Construct, DataType, DefaultValue, Flavor, TableDefinition,
    definition::{column_clause, default_clause},
    syntax::identifier,
};

/// A column type whose extreme values are written and read back, or a default that is inserted.
#[derive(Clone, Debug)]
pub struct ValueTrial {
    /// Nullable, and without a name. It has a default if that is what is tried.
    column: ColumnDefinition,
    /// The columns that it stands for, with their names at the destination.
    pub columns: Vec<String>,
}

/// A value as it is written, and as [`ValueTrial::selection`] must print it.
struct ExtremeValue {
    literal: String,
    printed: String,
}

impl ValueTrial {
    /// One for each distinct type and default of a plan's tables.
    pub fn of(plan: &MigrationPlan) -> Vec<Self> {
        let mut trials: BTreeMap<String, Self> = BTreeMap::new();
        for object in &plan.objects {
            let Some(table) = &object.definition else {
                continue;
            };
            let name = TableName::new(&object.record.name.database, &object.record.name.table);
            for column in table.columns.iter().filter(|c| c.generated.is_none()) {
                let plain = plain(table, column);
                let default = column.default.clone().filter(stands_alone);
                let with_default = default.map(|default| ColumnDefinition {
                    default: Some(default),
                    ..plain.clone()
                });
                for tried in with_default.into_iter().chain([plain]) {
                    let trial = trials.entry(column_clause(&tried, Flavor::MySql));
                    let trial = trial.or_insert_with(|| Self {
                        column: tried,
                        columns: Vec::new(),
                    });
                    trial.columns.push(format!("{name}.{}", identifier(&column.name)));
                }
            }
        }
        let trials = trials.into_values();
        trials.filter(|trial| !trial.literals().is_empty()).collect()
    }

    /// Whether the trial tests a default.
    pub fn is_default(&self) -> bool {
        self.column.default.is_some()
    }

    /// The construct that it needs.
    pub fn construct(&self) -> Option<Construct> {
        let construct = match self.column.ty.is_large() {
            true => Construct::LargeDefault,
            false => Construct::ExpressionDefault,
        };
        matches!(self.column.default, Some(DefaultValue::Expression(_))).then_some(construct)
    }

    /// Whether servers of the family may differ in it. MySQL and MariaDB define the ranges of the types, and what a literal means.
    pub fn varies_in(&self, flavor: Flavor) -> bool {
        flavor == Flavor::OceanBase || self.construct().is_some()
    }

    /// The type and default, for people.
    pub fn label(&self) -> String {
        let ty = match &self.column.ty {
            DataType::Enum(_) => "enum".to_owned(),
            DataType::Set(_) => "set".to_owned(),
            other => other.to_string(),
        };
        match &self.column.default {
            Some(default) => format!("{ty} {}", default_clause(default)),
            None => ty,
        }
    }

    /// The trial's column in a scratch table.
    pub fn column(&self, name: &str) -> ColumnDefinition {
        ColumnDefinition {
            name: name.to_owned(),
            ..self.column.clone()
        }
    }

    /// The literals to insert, one for each row. A literal default is also written out, for comparison.
    pub fn literals(&self) -> Vec<String> {
        match &self.column.default {
            None => extremes(&self.column).into_iter().map(|e| e.literal).collect(),
            Some(DefaultValue::Now(_) | DefaultValue::Expression(_)) => vec!["DEFAULT".to_owned()],
            Some(literal) => {
                let clause = default_clause(literal);
                let written = clause.strip_prefix("DEFAULT ").unwrap_or(&clause);
                vec!["DEFAULT".to_owned(), written.to_owned()]
            }
        }
    }

    /// The expression that reads the column of this plain name.
    pub fn selection(&self, name: &str) -> String {
        match &self.column.ty {
            DataType::Bit(_) | DataType::Enum(_) | DataType::Set(_) => format!("CAST({name} AS UNSIGNED)"),
            ty if ty.is_binary() => format!("HEX({name})"),
            _ => name.to_owned(),
        }
    }

    /// Describes the first value that has changed, given what was read for the [`Self::literals`].
    pub fn change(&self, read: &[&str]) -> Option<String> {
        let shown = |text: &str| match text.chars().count() {
            0..=70 => format!("{text:?}"),
            count => format!("{count} characters"),
        };
        if self.is_default() {
            let (given, written) = (read.first()?, read.get(1)?);
            let is_changed = self.literals().len() > 1 && given != written;
            return is_changed.then(|| format!("it gives {}", shown(given)));
        }
        let is_real = matches!(self.column.ty, DataType::Real { .. });
        for (at, extreme) in extremes(&self.column).iter().enumerate() {
            let found = read.get(at).copied().unwrap_or_default();
            let is_same = match is_real {
                true => found.parse::<f64>().ok() == extreme.printed.parse::<f64>().ok(),
                false => found == extreme.printed,
            };
            if !is_same {
                return Some(format!("{} is read back as {}", extreme.literal, shown(found)));
            }
        }
        None
    }
}

/// A default that names a column or a sequence cannot be inserted apart from its table.
fn stands_alone(default: &DefaultValue) -> bool {
    match default {
        DefaultValue::Null => false,
        DefaultValue::Expression(text) => !text.contains('`'),
        _ => true,
    }
}

/// The column's type and character set, without what only pads printed numbers.
fn plain(table: &TableDefinition, column: &ColumnDefinition) -> ColumnDefinition {
    let mut plain = ColumnDefinition::new("", column.ty.clone());
    match &mut plain.ty {
        DataType::Integer { width, zerofill, .. } => (*width, *zerofill) = (None, false),
        DataType::Decimal { zerofill, .. } | DataType::Real { zerofill, .. } => *zerofill = false,
        _ => {}
    }
    if column.ty.is_character() {
        (plain.charset, plain.collation) = match column.charset.is_some() || column.collation.is_some() {
            true => (column.charset.clone(), column.collation.clone()),
            false => (table.options.charset.clone(), table.options.collation.clone()),
        };
    }
    plain
}

/// None for a type without exact limits.
fn extremes(column: &ColumnDefinition) -> Vec<ExtremeValue> {
    let number = |text: String| ExtremeValue {
        literal: text.clone(),
        printed: text,
    };
    let quoted = |text: String| ExtremeValue {
        literal: format!("'{text}'"),
        printed: text,
    };
    let signed = |most: String, unsigned: bool| {
        let least = (!unsigned).then(|| number(format!("-{most}")));
        least.into_iter().chain([number(most)]).collect::<Vec<_>>()
    };
    let times = |fraction: u8, values: &[(&str, &str)]| {
        let point = if fraction > 0 { "." } else { "" };
        let values = values.iter();
        values
            .map(|(whole, digit)| quoted(format!("{whole}{point}{}", digit.repeat(usize::from(fraction)))))
            .collect::<Vec<_>>()
    };
    let names = column.charset.as_ref().or(column.collation.as_ref());
    let widest = match names.is_some_and(|name| name.starts_with("utf8mb4")) {
        true => "\u{1f600}",
        false => "z",
    };
    let characters = |count: u32| ExtremeValue {
        literal: format!("REPEAT('{widest}', {count})"),
        printed: widest.repeat(count as usize),
    };
    let bytes = |count: u32| ExtremeValue {
        literal: format!("REPEAT(x'FF', {count})"),
        printed: "FF".repeat(count as usize),
    };
    // The larger tiers are limited by packets and settings, which other prechecks look at.
    let capacity = |tier: u8| if tier <= 1 { 255u32 } else { 65_535 };
    let ones = |bits: usize| number(((1u128 << bits.min(64)) - 1).to_string());
    match &column.ty {
        DataType::Integer { .. } => match column.ty.to_column_type("", "") {
            Some(ColumnType::Integer {
                bytes: size,
                unsigned,
            }) => {
                let bits = usize::from(size) * 8;
                match unsigned {
                    true => vec![ones(bits)],
                    false => vec![number(format!("-{}", 1u128 << (bits - 1))), ones(bits - 1)],
                }
            }
            _ => Vec::new(),
        },
        DataType::Decimal {
            precision,
            scale,
            unsigned,
            ..
        } => {
            let mut most = match precision.saturating_sub(*scale) {
                0 => "0".to_owned(),
                digits => "9".repeat(usize::from(digits)),
            };
            if *scale > 0 {
                most.push('.');
                most.push_str(&"9".repeat(usize::from(*scale)));
            }
            signed(most, *unsigned)
        }
        DataType::Real {
            double,
            digits: None,
            unsigned,
            ..
        } => {
            let (most, smallest) = match *double {
                true => ("1.7976931348623157e308", "2.2250738585072014e-308"),
                false => ("3.40282e38", "1.17549e-38"),
            };
            let mut all = signed(most.to_owned(), *unsigned);
            all.push(number(smallest.to_owned()));
            all
        }
        DataType::Bit(bits) => vec![ones(usize::from(*bits))],
        DataType::Year => vec![number("1901".to_owned()), number("2155".to_owned())],
        DataType::Date => times(0, &[("0001-01-01", ""), ("9999-12-31", ""), ("0000-00-00", "")]),
        DataType::Time(fraction) => times(*fraction, &[("-838:59:59", "0"), ("838:59:59", "0")]),
        DataType::DateTime(fraction) => times(
            *fraction,
            &[
                ("0001-01-01 00:00:00", "0"),
                ("9999-12-31 23:59:59", "9"),
                ("0000-00-00 00:00:00", "0"),
            ],
        ),
        DataType::Timestamp(fraction) => times(
            *fraction,
            &[
                ("1970-01-01 00:00:01", "0"),
                ("2038-01-19 03:14:07", "9"),
                ("0000-00-00 00:00:00", "0"),
            ],
        ),
        DataType::Char(length) | DataType::VarChar(length) => vec![characters(*length)],
        DataType::Text(tier) => vec![characters(capacity(*tier) / 4)],
        DataType::Binary(length) | DataType::VarBinary(length) => vec![bytes(*length)],
        DataType::Blob(tier) => vec![bytes(capacity(*tier))],
        DataType::Enum(members) => vec![number(members.len().to_string())],
        DataType::Set(members) => vec![ones(members.len())],
        DataType::Json => vec![quoted(i64::MIN.to_string()), quoted(u64::MAX.to_string())],
        DataType::Real { .. }
        | DataType::Geometry(_)
        | DataType::Vector(_)
        | DataType::Uuid
        | DataType::Inet4
        | DataType::Inet6 => Vec::new(),
    }
}
