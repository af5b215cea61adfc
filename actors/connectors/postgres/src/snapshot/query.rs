//! The queries for the rows of one table.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{ChunkRange, Failure, KeyOrder, Row, RowCondition, TableName, TableSchema, Value, codes};

use crate::{
    catalog::{Attribute, Table},
    schema::value_policy::ValuePolicy,
    sql,
    types::{Substitution, TypeKind, to_text},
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
    key: Vec<Attribute>,
    /// By `attnum`.
    substitutions: BTreeMap<i16, Substitution>,
    /// Schemas with the operators of the key's types, each after a comma. Without them `>` on `citext` would compare as `text`
    /// while ORDER BY does not, and chunks would miss rows.
    pub(super) search_path: String,
}

fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}

fn clause(conditions: &[String]) -> String {
    match conditions {
        [] => String::new(),
        _ => format!(" WHERE ({})", conditions.join(") AND (")),
    }
}

/// A key column in comparisons. A domain over an enum has no operators of its own.
fn compared(column: &Attribute) -> String {
    match column.ty.domains.is_empty() {
        true => sql::identifier(&column.name),
        false => format!("{}::{}", sql::identifier(&column.name), column.ty.cast()),
    }
}

/// `None`: the column cannot have the value.
fn literal(column: &Attribute, value: Value<'_>) -> Option<String> {
    let text = to_text(&column.ty.kind, value).ok()??;
    let is_uuid = || {
        text.len() == 36
            && text.bytes().enumerate().all(|(at, b)| {
                if [8, 13, 18, 23].contains(&at) {
                    b == b'-'
                } else {
                    b.is_ascii_hexdigit()
                }
            })
    };
    match (&column.ty.kind, value) {
        // Without a cast, so that a number beyond the column's range is merely not found.
        (TypeKind::Integer(_), Value::Int(_)) => Some(text),
        (TypeKind::Uuid, _) if !is_uuid() => None,
        (TypeKind::Enum(labels), _) if !labels.contains(&text) => None,
        _ => Some(format!("{}::{}", sql::string(&text), column.ty.cast())),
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
            key,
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

    fn key_names(&self) -> String {
        list(self.key.iter().map(compared))
    }

    fn key_values(&self, key: &Row) -> Option<String> {
        let values: Option<Vec<String>> = self
            .key
            .iter()
            .zip(key.iter())
            .map(|(column, value)| literal(column, value))
            .collect();
        Some(format!("({})", values?.join(", ")))
    }

    fn order(&self, direction: &str) -> String {
        format!(
            " ORDER BY {}",
            list(self.key.iter().map(|column| compared(column) + direction))
        )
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

    /// The conditions of a range.
    pub(super) fn within(&self, range: &ChunkRange) -> Result<Vec<String>, Failure> {
        let bounds = [(&range.after, ">"), (&range.through, "<=")].into_iter();
        bounds
            .filter_map(|(key, operator)| Some((key.as_ref()?, operator)))
            .map(|(key, operator)| {
                let unfit = || {
                    Failure::new(
                        codes::schema::DEFINITION_DIFFERS,
                        format!("{}: the end of a chunk is no value of its key", self.table),
                    )
                };
                Ok(format!(
                    "({}) {operator} {}",
                    self.key_names(),
                    self.key_values(key).ok_or_else(unfit)?
                ))
            })
            .collect()
    }

    /// The condition for rows with these keys.
    pub(super) fn among(&self, keys: &[Row]) -> String {
        let values = list(keys.iter().filter_map(|key| self.key_values(key)));
        match (values.is_empty(), self.key.len()) {
            (true, _) => "false".to_owned(),
            (_, 1) => format!("{} IN ({values})", self.key_names()),
            // A list of rows would become nested ORs, which exhaust the server's stack.
            _ => format!("({}) IN (VALUES {values})", self.key_names()),
        }
    }

    pub(super) fn rows(&self, conditions: &[String], order: KeyOrder) -> SelectStatement {
        let order = match order {
            KeyOrder::Ordered if !self.key.is_empty() => self.order(""),
            _ => String::new(),
        };
        self.select(&self.columns, &(clause(conditions) + &order))
    }

    /// The key that follows `skip` others after `after`.
    pub(super) fn key_at(
        &self,
        after: Option<&Row>,
        direction: &str,
        skip: u64,
    ) -> Result<SelectStatement, Failure> {
        if self.key.is_empty() {
            return Err(Failure::new(
                codes::import::KEY_NOT_USABLE,
                format!("{} has no key", self.table),
            ));
        }
        let conditions = self.within(&ChunkRange {
            after: after.cloned(),
            through: None,
        })?;
        let skip = skip.min(i64::MAX.unsigned_abs());
        Ok(self.select(
            &self.key,
            &format!(
                "{}{} LIMIT 1 OFFSET {skip}",
                clause(&conditions),
                self.order(direction)
            ),
        ))
    }

    pub(super) fn count(&self) -> String {
        format!("SELECT count(*) FROM {}", self.from)
    }
}
