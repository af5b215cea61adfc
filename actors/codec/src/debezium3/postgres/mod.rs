//! Column schemas and value encodings of Debezium's PostgreSQL connector.

mod defaults;
mod notes;
mod placeholder;
mod scalar;
mod types;

use std::str::from_utf8;

use oms_core::{PostgresColumn, PostgresType, Row, Value};

pub use self::notes::{postgres_example, postgres_notes};
use self::{placeholder::ToastPlaceholder, scalar::ScalarForm};
use super::{DebeziumSettings, DecimalMode, IntervalMode, times::TimeUnit};
use crate::{
    CodecError, TablePlan, ValueLoss,
    connect::{Schema, SchemaKind, ValueWriter},
    loss::{DOUBLE_PRECISION, applicable},
    postgres_text::array,
    table_plan::ColumnPlan,
    value::no_such_member,
};

/// The representation of a PostgreSQL column's values.
#[derive(Debug)]
pub(crate) struct PostgresForm {
    scalar: ScalarForm,
    /// For an array: whether its elements are optional.
    elements: Option<bool>,
    /// The text of the schema's default, and the form that writes it.
    default: Option<(ScalarForm, String)>,
    pub(super) placeholder: Option<ToastPlaceholder>,
}

impl PostgresForm {
    pub(super) fn new(column: &PostgresColumn, settings: &DebeziumSettings) -> (Schema, Self) {
        let ty = &column.ty;
        let (schema, scalar) = types::scalar(ty, settings).unwrap_or_else(types::plain_text);
        let elements = ty.is_array.then(|| types::has_optional_elements(ty));
        let schema = match elements {
            Some(optional) => Schema::new(SchemaKind::Array(Box::new(schema.optional(optional)))),
            None => schema,
        };
        let form = Self {
            scalar,
            elements,
            default: defaults::schema_default(column, scalar).map(|(form, text)| (form, text.to_owned())),
            placeholder: ToastPlaceholder::new(ty, scalar, elements, &settings.unavailable_value),
        };
        (schema, form)
    }

    /// The ways in which it can change a value of its column's type.
    pub(super) fn losses(&self, ty: &PostgresType) -> Vec<ValueLoss> {
        let mut losses = match self.scalar {
            ScalarForm::Decimal {
                mode: DecimalMode::Double,
                ..
            } => {
                let is_long = types::precision(ty).is_none_or(|digits| digits > DOUBLE_PRECISION);
                applicable([(ValueLoss::DecimalAsDouble, is_long)])
            }
            ScalarForm::Money {
                mode: DecimalMode::Double,
                ..
            } => vec![ValueLoss::DecimalAsDouble],
            ScalarForm::Time(unit) => applicable([
                (ValueLoss::Microseconds, unit.cuts(types::fraction(ty))),
                (ValueLoss::EndOfDay, unit == TimeUnit::Iso),
            ]),
            ScalarForm::Timestamp(unit) => {
                applicable([(ValueLoss::Microseconds, unit.cuts(types::fraction(ty)))])
            }
            ScalarForm::ZonedTime => vec![ValueLoss::ZoneOffset],
            ScalarForm::Interval(IntervalMode::Numeric) => vec![ValueLoss::IntervalAsNumber],
            ScalarForm::Bits => applicable([(ValueLoss::LeadingZeroBits, ty.name == "varbit")]),
            _ => Vec::new(),
        };

        let may_replace = ty.is_array
            || matches!(
                self.scalar,
                ScalarForm::Decimal { .. } | ScalarForm::Timestamp(_) | ScalarForm::Binary(_)
            );
        losses.extend(may_replace.then_some(ValueLoss::OutsideSchema));
        losses
    }

    /// Writes the default of the column's schema. `None` if it has none.
    pub(super) fn write_default(&self, writer: &mut ValueWriter<'_>) -> Option<()> {
        let (form, text) = self.default.as_ref()?;
        form.write_text(text, writer)
    }

    /// Writes what Debezium puts into a required field without a value. `has_default`: the schema has one.
    pub(super) fn write_fallback(&self, has_default: bool, writer: &mut ValueWriter<'_>) -> Option<()> {
        match self.elements {
            _ if has_default => self.write_default(writer),
            Some(_) => self.write_array("{}", writer),
            None => self.scalar.write_zero(writer),
        }
    }

    /// Whether there is a value, and the schema can hold it.
    #[inline]
    pub(super) fn holds(&self, value: Value<'_>) -> bool {
        match (value, self.elements) {
            (Value::Null | Value::Absent, _) => false,
            (Value::Text(text), None) => self.scalar.holds(text),
            (Value::Text(text), Some(optional))
                if !optional || matches!(self.scalar, ScalarForm::Decimal { .. }) =>
            {
                let elements = from_utf8(text).ok().and_then(array::elements).unwrap_or_default();
                elements.iter().all(|element| match element {
                    Some(text) => self.scalar.holds(text.as_bytes()),
                    None => optional,
                })
            }
            _ => true,
        }
    }

    /// Whether a message has another value in the place of this one, which is not NULL.
    pub(super) fn replaces(&self, value: Value<'_>) -> bool {
        match (value, self.elements) {
            (Value::Null | Value::Absent, _) => false,
            (Value::Text(text), Some(_)) => !array::is_list(text) || !self.holds(value),
            _ => !self.holds(value) || self.scalar.overflows(value),
        }
    }

    /// Writes a value that the schema [holds](Self::holds). `None` if the type has no such value.
    #[inline]
    pub(super) fn write(&self, value: Value<'_>, writer: &mut ValueWriter<'_>) -> Option<()> {
        match (self.elements, value) {
            (None, _) => self.scalar.write(value, writer),
            (Some(_), Value::Text(text)) => self.write_array(from_utf8(text).ok()?, writer),
            (Some(_), _) => None,
        }
    }

    fn write_array(&self, text: &str, writer: &mut ValueWriter<'_>) -> Option<()> {
        writer.array(&array::elements(text)?, |element, writer| {
            let Some(text) = element else {
                writer.null();
                return Some(());
            };
            if self.elements == Some(true) {
                writer.some();
            }
            self.scalar.write_text(text, writer)
        })
    }
}

/// The error for a value that could not be written.
pub(super) fn invalid_value(plan: &TablePlan, column: &ColumnPlan, value: Value<'_>) -> CodecError {
    match value {
        Value::Text(bytes) if from_utf8(bytes).is_err() => CodecError::NotText {
            table: plan.name().clone(),
            column: column.column.name.clone(),
            charset: "UTF-8".to_owned(),
        },
        _ => no_such_member(plan, column),
    }
}

/// Whether an update shows its old row. From PostgreSQL it does not unless the log has more of it than the key.
pub(super) fn shows_old_row(plan: &TablePlan, before: &Row) -> bool {
    let first = plan.columns.first();
    let Some(declared) = first.and_then(|c| c.column.declared.postgres.as_deref()) else {
        return true;
    };
    let is_other = |c: &&ColumnPlan| c.column.declared.postgres.is_some() && !plan.key.contains(&c.index);
    let mut others = plan.columns.iter().filter(is_other).peekable();
    if others.peek().is_none() {
        return declared.logs_old_row;
    }
    others.any(|c| !before.get(c.index).is_absent())
}
