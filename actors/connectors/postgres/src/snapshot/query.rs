//! The queries for the rows of one table.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Failure, KeyOrder, RowCondition, TableName, TableSchema, codes};

use super::table_key::{Direction, TableKey};
use crate::{
    catalog::{Attribute, Table},
    schema::value_policy::ValuePolicy,
    sql,
    types::{Substitution, TypeKind},
};

/// A query, and how its columns are read.
pub(super) struct SelectStatement {
    pub(super) table: TableName,
    pub(super) sql: String,
    pub(super) kinds: Vec<(TypeKind, Substitution)>,
}

/// Builds queries for the columns and the key that a [`TableSchema`] names.
pub(super) struct TableQuery {
    table: TableName,
    from: String,
    columns: Vec<Attribute>,
    pub(super) key: TableKey,
    /// By `attnum`.
    substitutions: BTreeMap<i16, Substitution>,
    /// Schemas with the operators of the key's types, each after a comma. Without them `>` on `citext` would compare as `text`
    /// while ORDER BY does not, and chunks would miss rows.
    pub(super) search_path: String,
}

pub(super) fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}

fn clause(conditions: &[String]) -> String {
    match conditions {
        [] => String::new(),
        _ => format!(" WHERE ({})", conditions.join(") AND (")),
    }
}

impl TableQuery {
    /// # Errors
    /// `OMS-SCHEMA-0005` when the table no longer has such columns.
    pub(super) fn new(table: &Table, schema: &TableSchema, policy: &ValuePolicy) -> Result<Self, Failure> {
        let columns = schema.columns.iter().map(|wanted| {
            let found = table
                .columns
                .iter()
                .find(|c| c.name == wanted.name && c.ty.kind.column_type() == wanted.ty);
            found.cloned().ok_or_else(|| {
                Failure::new(
                    codes::schema::DEFINITION_DIFFERS,
                    format!("{}: column `{}` was dropped or changed", schema.name, wanted.name),
                )
            })
        });
        let columns: Vec<Attribute> = columns.collect::<Result<_, _>>()?;
        let places = schema.row_key_columns().unwrap_or_default();
        let key: Vec<Attribute> = places.iter().filter_map(|at| columns.get(*at).cloned()).collect();
        let schemas: BTreeSet<&str> = key
            .iter()
            .filter(|c| c.ty.schema != "pg_catalog" && !matches!(c.ty.kind, TypeKind::Enum(_)))
            .map(|c| c.ty.schema.as_str())
            .collect();
        let search_path = schemas
            .into_iter()
            .map(|schema| format!(", {}", sql::identifier(schema)))
            .collect();
        let substitutions = columns
            .iter()
            .enumerate()
            .map(|(at, column)| (column.number, policy.substitution(schema, at, &column.ty.kind)))
            .collect();
        Ok(Self {
            substitutions,
            table: schema.name.clone(),
            from: table.own_rows(),
            columns,
            key: TableKey::new(table, key),
            search_path,
        })
    }

    fn select(&self, columns: &[Attribute], rest: &str) -> SelectStatement {
        let names = list(columns.iter().map(|column| {
            let name = sql::identifier(&column.name);
            match column.ty.kind {
                TypeKind::LargeObject => {
                    let contents = sql::large_object(&format!("{}.{name}", sql::table(&self.table)));
                    format!("{contents} AS {name}")
                }
                _ => name,
            }
        }));
        let substitution = |column: &Attribute| {
            self.substitutions
                .get(&column.number)
                .copied()
                .unwrap_or_default()
        };
        SelectStatement {
            table: self.table.clone(),
            sql: format!("SELECT {names} FROM {}{rest}", self.from),
            kinds: columns
                .iter()
                .map(|column| (column.ty.kind.clone(), substitution(column)))
                .collect(),
        }
    }

    /// Whether the server evaluates a filter as omsnode does: a boolean or `money` is a number only here, and a composite whose
    /// fields are all NULL is NULL only there.
    pub(super) fn can_evaluate(&self, condition: &RowCondition) -> bool {
        match condition {
            RowCondition::Compare { column, .. } | RowCondition::IsNull(column) => {
                self.columns.iter().any(|c| {
                    c.name == *column
                        && !self
                            .substitutions
                            .get(&c.number)
                            .is_some_and(|rule| rule.is_active())
                        && matches!(
                            c.ty.kind,
                            TypeKind::Integer(_)
                                | TypeKind::Numeric { .. }
                                | TypeKind::Date
                                | TypeKind::Timestamp(_)
                                | TypeKind::TimestampTz(_)
                        )
                })
            }
            RowCondition::And(parts) | RowCondition::Or(parts) => {
                parts.iter().all(|part| self.can_evaluate(part))
            }
            RowCondition::Not(inner) => self.can_evaluate(inner),
        }
    }

    pub(super) fn rows(&self, conditions: &[String], order: KeyOrder) -> SelectStatement {
        let order = match order {
            KeyOrder::Ordered if !self.key.columns.is_empty() => {
                self.key.order_by(0..self.key.columns.len(), Direction::Ascending)
            }
            _ => String::new(),
        };
        self.select(&self.columns, &(clause(conditions) + &order))
    }

    /// The key that follows `skip` others among those that meet the conditions.
    pub(super) fn key_at(&self, conditions: &[String], order: &str, skip: u64) -> SelectStatement {
        let skip = skip.min(i64::MAX.unsigned_abs());
        let rest = format!("{}{order} LIMIT 1 OFFSET {skip}", clause(conditions));
        self.select(&self.key.columns, &rest)
    }

    pub(super) fn count(&self) -> String {
        format!("SELECT count(*) FROM {}", self.from)
    }
}
