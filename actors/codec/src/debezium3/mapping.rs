//! Maps a column to its schema, the representation of its values, and its default.

use oms_core::{Column, Value};

use super::{
    defaults::write_default,
    mysql::MysqlForm,
    postgres::{PostgresForm, invalid_value},
};
use crate::{
    CodecError, Encoding, MessageSettings, TablePlan, ValueLoss,
    connect::{Schema, ValueWriter},
    table_plan::ColumnPlan,
};

/// The schema and representation of one column.
#[derive(Debug)]
pub(crate) struct ColumnMapping {
    pub(crate) schema: Schema,
    form: ColumnForm,
    /// The default in the messages' encoding.
    default: Option<Vec<u8>>,
    optional: bool,
    keep_nulls: bool,
}

/// The representation of a column's values, by the connector that defines it.
#[derive(Debug)]
enum ColumnForm {
    Mysql(MysqlForm),
    Postgres(Box<PostgresForm>),
}

impl ColumnMapping {
    pub(crate) fn new(plan: &TablePlan, column: &ColumnPlan, settings: &MessageSettings) -> Self {
        let (schema, form) = match &column.column.declared.postgres {
            Some(declared) => {
                let (schema, form) = PostgresForm::new(declared, &settings.debezium);
                (schema, ColumnForm::Postgres(Box::new(form)))
            }
            None => {
                let (schema, form) = MysqlForm::new(&column.column, &settings.debezium);
                (schema, ColumnForm::Mysql(form))
            }
        };
        let default = |encoding| {
            let mut out = Vec::new();
            let writer = &mut ValueWriter::new(&mut out, encoding);
            match &form {
                ColumnForm::Mysql(form) => write_default(*form, plan, column, writer)?,
                ColumnForm::Postgres(form) => form.write_default(writer)?,
            }
            Some(out)
        };
        let optional = column.column.nullable;
        let mut schema = schema.optional(optional);
        if let Some(json) = default(Encoding::Json) {
            schema = schema.with_default(String::from_utf8_lossy(&json));
        }
        Self {
            schema,
            default: default(settings.encoding),
            form,
            optional,
            keep_nulls: settings.debezium.keep_nulls,
        }
    }

    /// Whether NULL is written as the column's default.
    pub(crate) fn hides_null(&self) -> bool {
        self.optional && !self.keep_nulls && self.default.is_some()
    }

    /// The ways in which a value of the column can be changed.
    pub(crate) fn losses(&self, column: &Column) -> Vec<ValueLoss> {
        let mut losses = match (&self.form, &column.declared.postgres) {
            (ColumnForm::Mysql(form), _) => form.losses(&column.ty),
            (ColumnForm::Postgres(form), Some(declared)) => form.losses(&declared.ty),
            (ColumnForm::Postgres(_), None) => Vec::new(),
        };
        losses.extend(self.hides_null().then_some(ValueLoss::NullAsDefault));
        losses
    }

    /// Writes one value of the column.
    #[inline]
    pub(crate) fn write(
        &self,
        plan: &TablePlan,
        column: &ColumnPlan,
        value: Value<'_>,
        writer: &mut ValueWriter<'_>,
    ) -> Result<(), CodecError> {
        match &self.form {
            ColumnForm::Postgres(form) => {
                let written = if form.holds(value) {
                    self.some(writer);
                    form.write(value, writer)
                } else if self.optional {
                    self.null(plan, writer);
                    Some(())
                } else {
                    form.write_fallback(self.default.is_some(), writer)
                };
                written.ok_or_else(|| invalid_value(plan, column, value))?;
            }
            ColumnForm::Mysql(form) => match value {
                Value::Null if self.optional => self.null(plan, writer),
                Value::Null | Value::Absent if self.optional || !writer.is_avro() => {
                    self.explicit_null(writer)
                }
                Value::Null | Value::Absent => {
                    return Err(CodecError::RequiredAbsent {
                        table: plan.name().clone(),
                        column: column.column.name.clone(),
                    });
                }
                _ if self.optional && form.is_invalid(value, writer.in_snapshot) => self.null(plan, writer),
                _ if form.is_invalid(value, false) && self.write_default(plan, writer) => {}
                _ => {
                    self.some(writer);
                    form.write(plan, column, value, writer)?;
                }
            },
        }
        Ok(())
    }

    /// Writes the placeholder for an unchanged value that the log lacks. Returns whether the column has one.
    pub(crate) fn write_placeholder(&self, writer: &mut ValueWriter<'_>) -> bool {
        let ColumnForm::Postgres(form) = &self.form else {
            return false;
        };
        form.placeholder.as_ref().is_some_and(|placeholder| {
            self.some(writer);
            placeholder.write(writer).is_some()
        })
    }

    /// Whether the schema cannot hold the value, so that another is written.
    pub(crate) fn replaces(&self, value: Value<'_>) -> bool {
        let ColumnForm::Postgres(form) = &self.form else {
            return false;
        };
        form.replaces(value) || !self.optional && matches!(value, Value::Null)
    }

    /// Writes NULL as Kafka Connect's converters do: as the default, if there is one.
    fn null(&self, plan: &TablePlan, writer: &mut ValueWriter<'_>) {
        if self.keep_nulls || !self.write_default(plan, writer) {
            self.explicit_null(writer);
        }
    }

    /// Writes the default. `false` if there is none.
    fn write_default(&self, plan: &TablePlan, writer: &mut ValueWriter<'_>) -> bool {
        // The header of a changed key is JSON even in Avro topics.
        let fits = writer.is_avro() == (plan.encoding == Encoding::Avro);
        let Some(default) = self.default.as_ref().filter(|_| fits) else {
            return false;
        };
        self.some(writer);
        writer.out.extend_from_slice(default);
        true
    }

    fn explicit_null(&self, writer: &mut ValueWriter<'_>) {
        // In Avro the type of the default is the union's first branch, and null the second.
        if self.default.is_some() && writer.is_avro() {
            writer.some();
        } else {
            writer.null();
        }
    }

    /// Writes the union branch of a value that follows.
    fn some(&self, writer: &mut ValueWriter<'_>) {
        match (self.optional, &self.default) {
            (false, _) => {}
            (true, Some(_)) => writer.first(),
            (true, None) => writer.some(),
        }
    }
}
