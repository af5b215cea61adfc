//! A table's row key, and the conditions by which its index finds ranges and single keys.

use std::ops::Range;

use oms_core::{ChunkRange, Failure, KeyAccess, Row, TableName, Value, codes};

use super::query::list;
use crate::{
    catalog::{Attribute, PartOrder, Table},
    sql,
    types::{TypeKind, to_text},
};

/// A direction in key order, in which every column ascends however its index stores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Ascending,
    Descending,
}

/// The columns that a reader's caller names as the key. They are empty for a table without one.
pub(super) struct TableKey {
    table: TableName,
    pub(super) columns: Vec<Attribute>,
    /// The order of each column in the key's index.
    orders: Vec<PartOrder>,
    /// Whether a unique index has these columns.
    pub(super) is_indexed: bool,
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

impl TableKey {
    pub(super) fn new(table: &Table, columns: Vec<Attribute>) -> Self {
        let numbers: Vec<i16> = columns.iter().map(|column| column.number).collect();
        let orders = table.key_orders(&numbers);
        Self {
            table: table.name().clone(),
            is_indexed: orders.is_some(),
            orders: orders.unwrap_or_else(|| vec![PartOrder::default(); columns.len()]),
            columns,
        }
    }

    pub(super) fn access(&self) -> KeyAccess {
        if self.orders.iter().all(PartOrder::has_ranges) {
            KeyAccess::Ranges
        } else {
            KeyAccess::Lookups
        }
    }

    /// Divides the columns into runs of neighbours that the index stores in one direction.
    ///
    /// # Errors
    /// `OMS-IMPORT-0003` for a table without a key.
    pub(super) fn runs(&self) -> Result<Vec<Range<usize>>, Failure> {
        if self.columns.is_empty() {
            return Err(Failure::new(
                codes::import::KEY_NOT_USABLE,
                format!("{} has no key", self.table),
            ));
        }

        let mut runs = Vec::new();
        let mut start = 0;
        for run in self.orders.chunk_by(|a, b| a.is_descending == b.is_descending) {
            runs.push(start..start + run.len());
            start += run.len();
        }
        Ok(runs)
    }

    /// The ORDER BY clause for some of the columns. The planner would sort if it had casts, or NULL at another end than the index.
    pub(super) fn order_by(&self, columns: Range<usize>, direction: Direction) -> String {
        let parts = self.columns.iter().zip(&self.orders);
        let terms = parts
            .take(columns.end)
            .skip(columns.start)
            .map(|(column, order)| {
                let has_default_nulls = order.has_nulls_first == order.is_descending;
                let suffix = match direction {
                    Direction::Ascending if has_default_nulls => "",
                    Direction::Ascending => " NULLS FIRST",
                    Direction::Descending if has_default_nulls => " DESC",
                    Direction::Descending => " DESC NULLS LAST",
                };
                sql::identifier(&column.name) + suffix
            });
        format!(" ORDER BY {}", list(terms))
    }

    /// Compares some of the columns, as a row, with their values in a key.
    pub(super) fn compare(
        &self,
        columns: Range<usize>,
        operator: &str,
        key: &Row,
    ) -> Result<String, Failure> {
        let values = self.literals(key);
        let values = values.as_ref().and_then(|values| values.get(columns.clone()));
        let Some((columns, values)) = self.columns.get(columns).zip(values) else {
            let message = format!("{}: the end of a chunk is no value of its key", self.table);
            return Err(Failure::new(codes::schema::DEFINITION_DIFFERS, message));
        };
        Ok(format!(
            "({}) {operator} ({})",
            list(columns.iter().map(compared)),
            values.join(", ")
        ))
    }

    /// The conditions for the keys that equal `key` in these columns.
    pub(super) fn equal_in(&self, columns: Range<usize>, key: &Row) -> Result<Vec<String>, Failure> {
        columns.map(|at| self.compare(at..at + 1, "=", key)).collect()
    }

    /// The conditions for the keys of a range.
    pub(super) fn within(&self, range: &ChunkRange) -> Result<Vec<String>, Failure> {
        let mut bounds = Vec::new();
        for (bound, operator) in [(&range.after, ">"), (&range.through, "<=")] {
            if let Some(key) = bound {
                bounds.push(self.compare(0..self.columns.len(), operator, key)?);
            }
        }
        if bounds.is_empty() || self.columns.len() < 2 {
            return Ok(bounds);
        }

        // An index scan for `(a, b) <= (1, 5)` goes on to the last entry with `a = 1`. So the comparisons of rows only filter,
        // which IS TRUE enforces, and comparisons of single columns find the entries.
        Ok(vec![
            self.index_ranges(range)?,
            format!("({}) IS TRUE", bounds.join(" AND ")),
        ])
    }

    /// A condition that holds for at least the keys of a range that has a bound. From `(1, 7)` to `(4, 2)` it is
    /// `a > 1 AND a < 4 OR a = 1 AND b > 7 OR a = 4 AND b <= 2`.
    fn index_ranges(&self, range: &ChunkRange) -> Result<String, Failure> {
        let last = self.columns.len().saturating_sub(1);
        let common = match (&range.after, &range.through) {
            (Some(after), Some(through)) => (0..last)
                .take_while(|at| after.cell(*at) == through.cell(*at))
                .count(),
            _ => 0,
        };

        let mut between = Vec::new();
        let mut alternatives = Vec::new();
        for at in common..=last {
            let upper = if at == last { "<=" } else { "<" };
            for (bound, operator) in [(&range.after, ">"), (&range.through, upper)] {
                let Some(key) = bound else { continue };
                let mut terms = self.equal_in(0..at, key)?;
                terms.push(self.compare(at..at + 1, operator, key)?);

                if at == common {
                    between.append(&mut terms);
                } else {
                    alternatives.push(terms.join(" AND "));
                }
            }
        }
        alternatives.insert(0, between.join(" AND "));
        Ok(alternatives.join(" OR "))
    }

    /// The condition for the rows with these keys.
    pub(super) fn among(&self, keys: &[Row]) -> String {
        let rows = keys.iter().filter_map(|key| self.literals(key));
        let values = list(rows.map(|values| format!("({})", values.join(", "))));
        let parts = self.columns.iter().zip(&self.orders);
        let names = list(parts.map(|(column, order)| compared(column) + &order.collate_clause()));

        match self.columns.len() {
            _ if values.is_empty() => "false".to_owned(),
            1 => format!("{names} IN ({values})"),
            // A list of rows would become nested ORs, which exhaust the server's stack.
            _ => format!("({names}) IN (VALUES {values})"),
        }
    }

    /// `None` if a column cannot have its value.
    fn literals(&self, key: &Row) -> Option<Vec<String>> {
        let values = self.columns.iter().zip(key.iter());
        values.map(|(column, value)| literal(column, value)).collect()
    }
}
