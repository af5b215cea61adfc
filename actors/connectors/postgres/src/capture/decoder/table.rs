//! The table metadata that the decoder needs.

use std::sync::Arc;

use oms_core::{BackfillValues, ColumnComparison, RowBuilder, TableName, TableSchema, Value};
use serde::{Deserialize, Serialize};

use crate::{
    capture::slot::FormerDefinition,
    catalog::Table,
    schema::value_policy::ValuePolicy,
    types::{Substitution, TypeKind},
};

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct DecodedTable {
    pub(super) name: TableName,
    pub(super) columns: Vec<DecodedColumn>,
    /// The definition is that after all commits before this LSN.
    pub(super) read_at: u64,
    /// Changes before this LSN may have other columns. They are decoded without the values that cannot be determined.
    #[serde(default)]
    pub(super) redefined_at: u64,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct DecodedColumn {
    pub(super) name: String,
    /// The column's type and modifier.
    pub(super) ty: (u32, i32),
    pub(super) kind: TypeKind,
    #[serde(default)]
    pub(super) comparison: ColumnComparison,
    /// Not stored with the definition: the project's rules may change.
    #[serde(skip)]
    pub(super) substitution: Substitution,
    pub(super) is_generated: bool,
    #[serde(default)]
    pub(super) is_key: bool,
    /// The column's names before [`DecodedTable::redefined_at`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) former_names: Vec<String>,
    /// As [`crate::catalog::Attribute::in_older_rows`].
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "present"
    )]
    pub(super) in_older_rows: Option<Option<String>>,
}

/// Keeps `null` apart from a missing field.
fn present<'de, D: serde::Deserializer<'de>, T: Deserialize<'de>>(field: D) -> Result<Option<T>, D::Error> {
    T::deserialize(field).map(Some)
}

impl DecodedTable {
    pub(crate) fn from_table(table: &Table, read_at: u64, former: Option<&FormerDefinition>) -> Self {
        let (key, names) = (table.row_key(), || former.iter().flat_map(|former| &former.names));
        let columns = table.columns.iter().map(|column| DecodedColumn {
            name: column.name.clone(),
            ty: (column.type_oid, column.modifier),
            kind: column.ty.kind.clone(),
            comparison: column.comparison(),
            substitution: Substitution::default(),
            is_generated: column.generated.is_some(),
            is_key: key.is_some_and(|key| key.parts.iter().any(|(number, _)| *number == column.number)),
            former_names: names()
                .filter(|(number, _)| *number == column.number)
                .map(|(_, name)| name.clone())
                .collect(),
            in_older_rows: column
                .in_older_rows()
                .or(former
                    .filter(|former| former.added.contains(&column.number))
                    .map(|_| None))
                .map(|text| text.map(str::to_owned)),
        });
        Self {
            name: table.name().clone(),
            columns: columns.collect(),
            read_at,
            redefined_at: former.map_or(0, |former| former.until),
        }
    }

    /// The table with the project's present rules for values. `schema` is one that it [is](Self::is).
    pub(crate) fn with_policy(&self, schema: &TableSchema, policy: &ValuePolicy) -> Arc<Self> {
        let mut table = self.clone();
        for (at, column) in table.columns.iter_mut().enumerate() {
            column.substitution = policy.substitution(schema, at, &column.kind);
        }
        Arc::new(table)
    }

    /// As [`oms_core::Comparisons::column`]. A filter would see the values that a rule puts in the place of the source's.
    pub(crate) fn comparison(
        &self,
        schema: &TableSchema,
        at: usize,
        policy: &ValuePolicy,
    ) -> Option<ColumnComparison> {
        let name = &schema.columns.get(at)?.name;
        let column = self.columns.iter().find(|column| column.name == *name)?;

        let is_replaced = policy.substitution(schema, at, &column.kind).is_active();
        (!is_replaced).then_some(column.comparison)
    }

    /// As [`oms_core::Source::backfill_values`].
    pub(crate) fn backfill_values(&self) -> BackfillValues {
        let value = |column: &DecodedColumn| {
            let mut row = RowBuilder::new();
            row.begin(1);
            match column.in_older_rows.as_ref()? {
                Some(text) => {
                    column
                        .substitution
                        .push(&mut row, &column.kind, text.as_bytes(), &mut Vec::new())
                }
                None => row.push(Value::Null),
            }
            Some(((self.name.clone(), column.name.clone()), row.finish().ok()?))
        };
        self.columns.iter().filter_map(value).collect()
    }

    /// Whether the table's rows have these columns.
    pub(crate) fn is(&self, schema: &TableSchema) -> bool {
        let ours = self
            .columns
            .iter()
            .map(|column| (&column.name, column.kind.column_type()));
        ours.eq(schema
            .columns
            .iter()
            .map(|column| (&column.name, column.ty.clone())))
    }
}
