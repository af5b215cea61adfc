//! A table's row key, and the conditions for its ranges.

use std::ops::Range;

use oms_core::{ChunkRange, Column, ColumnType, Failure, Key, KeyAccess, Row, TableSchema, Value, codes};

use super::key_column::{BoundKind, Direction, KeyColumn};
use crate::{
    catalog::{ColumnLimits, IndexLayout, quoted},
    connection::Flavor,
};

/// The row key of a table, with the layout of its index.
///
/// The layout decides the form and the cost of queries, but never which rows a range holds: stored chunk bounds, and those
/// of another server, stay valid.
#[derive(Clone, Debug)]
pub(super) struct TableKey<'t> {
    pub(super) table: &'t TableSchema,
    pub(super) index: &'t Key,
    pub(super) parts: Vec<KeyColumn<'t>>,
    is_hash: bool,
    /// Whether the layout has shown an index on exactly these columns.
    has_index: bool,
}

impl<'t> TableKey<'t> {
    /// The key as far as the schema describes it.
    ///
    /// # Errors
    /// `OMS-IMPORT-0003` if the table has no key with a reliable order.
    pub(super) fn new(table: &'t TableSchema, flavor: Flavor) -> Result<Self, Failure> {
        let index = table
            .row_key()
            .ok_or_else(|| unusable(table, "the table has no key".to_owned()))?;

        let mut parts = Vec::with_capacity(index.parts.len());
        for column in index
            .parts
            .iter()
            .filter_map(|part| table.columns.get(part.column?))
        {
            if matches!(column.ty, ColumnType::Json | ColumnType::Geometry { .. }) {
                let reason = format!(
                    "key {} has column {} whose order is not reliable",
                    quoted(&index.name),
                    quoted(&column.name)
                );
                return Err(unusable(table, reason));
            }
            parts.push(KeyColumn::new(column, flavor));
        }
        Ok(Self {
            table,
            index,
            parts,
            is_hash: false,
            has_index: false,
        })
    }

    pub(super) fn set_layout(&mut self, layout: &IndexLayout) {
        let names = self.parts.iter().map(|part| &part.column.name);
        self.has_index = names.eq(&layout.columns);
        self.is_hash = layout.is_hash;

        for part in &mut self.parts {
            part.is_descending = layout.descending.contains(&part.column.name);
        }
    }

    pub(super) fn set_limits(&mut self, limits: &ColumnLimits) {
        for part in &mut self.parts {
            if let Some(members) = limits.members.get(&part.column.name) {
                part.members = part.members.max(*members);
            }
            if let Some(limit) = limits.floats.get(&part.column.name) {
                part.float_limit = *limit;
            }
        }
    }

    pub(super) fn columns(&self) -> Vec<&'t Column> {
        self.parts.iter().map(|part| part.column).collect()
    }

    /// Whether a condition may list the values of an ENUM or SET.
    pub(super) fn has_members(&self) -> bool {
        self.parts.iter().any(|part| part.greatest_member().is_some())
    }

    /// The number of leading columns by which the index finds ranges.
    pub(super) fn ranged_columns(&self) -> usize {
        if self.is_hash {
            return 0;
        }
        self.parts.iter().take_while(|part| part.has_ranges()).count()
    }

    /// Whether the index finds the range between any two keys.
    pub(super) fn is_fully_ranged(&self) -> bool {
        self.ranged_columns() == self.parts.len()
    }

    /// Whether the server is known to have an index that finds each key as a range.
    pub(super) fn has_ranged_index(&self) -> bool {
        self.has_index && self.is_fully_ranged()
    }

    pub(super) fn access(&self) -> KeyAccess {
        if self.ranged_columns() > 0 {
            KeyAccess::Ranges
        } else if self.is_hash && !self.table.engine.eq_ignore_ascii_case("MEMORY") {
            // MariaDB's index for long unique values only checks writes.
            KeyAccess::FullScan
        } else {
            KeyAccess::Lookups
        }
    }

    /// Divides the first `columns` columns into runs of neighbours that the index stores in one direction.
    pub(super) fn runs(&self, columns: usize) -> Vec<Range<usize>> {
        let mut runs = Vec::new();
        let mut start = 0;
        for run in self.parts.chunk_by(|a, b| a.is_descending == b.is_descending) {
            if start < columns {
                runs.push(start..columns.min(start + run.len()));
            }
            start += run.len();
        }
        runs
    }

    /// Whether neither a forward nor a backward scan of the index gives key order.
    pub(super) fn has_mixed_directions(&self) -> bool {
        self.runs(self.parts.len()).len() > 1
    }

    /// The ORDER BY clause for key order or its reverse. With mixed directions, the server sorts.
    pub(super) fn order_by(&self, direction: Direction) -> String {
        let suffix = match direction {
            Direction::Ascending => "",
            Direction::Descending => " DESC",
        };
        let terms: Vec<String> = self.parts.iter().map(|part| part.name() + suffix).collect();
        format!(" ORDER BY {}", terms.join(", "))
    }

    /// The ORDER BY clause of the index scan in which the run of this column has this direction. The server never sorts.
    pub(super) fn scan_order(&self, column: usize, direction: Direction) -> String {
        match (self.parts.first(), self.parts.get(column)) {
            // MySQL 8 scans such an index backwards only if no other column is named. A server that then gave the other
            // columns in another order would change the sizes of chunks, and nothing else.
            (Some(first), Some(wanted)) if self.has_mixed_directions() => {
                let is_opposite = first.is_descending != wanted.is_descending;
                let descends = (direction == Direction::Descending) != is_opposite;
                format!(
                    " ORDER BY {}{}",
                    first.name(),
                    if descends { " DESC" } else { "" }
                )
            }
            _ => self.order_by(direction),
        }
    }

    /// # Errors
    /// `OMS-IMPORT-0003` unless the row has one value for each key column.
    pub(super) fn check(&self, key: &Row) -> Result<(), Failure> {
        if key.len() == self.parts.len() {
            return Ok(());
        }
        let reason = format!(
            "a key has {} values for {} key columns",
            key.len(),
            self.parts.len()
        );
        Err(unusable(self.table, reason))
    }

    /// The conditions for the keys that equal `key` in the first `columns` columns.
    pub(super) fn with_prefix(&self, key: &Row, columns: usize) -> Result<Vec<String>, Failure> {
        let prefix = self.parts.iter().zip(key.iter()).take(columns);
        prefix.map(|(part, value)| part.range_of(value)).collect()
    }

    /// The condition for the keys that follow `key` in a direction, compared in some of the columns. It has no row
    /// constructors, for which MySQL uses no index: `(a >= 1 AND (a > 1 OR (a = 1 AND (b > 2))))`.
    pub(super) fn beyond(
        &self,
        key: &Row,
        columns: Range<usize>,
        direction: Direction,
        bound: BoundKind,
    ) -> Result<String, Failure> {
        let part = self
            .parts
            .get(columns.start)
            .filter(|_| columns.start < key.len());
        let part = part.ok_or_else(|| unusable(self.table, "a bound does not fit the key".to_owned()))?;
        let value = key.get(columns.start);
        if columns.len() <= 1 {
            let condition = part.beyond(value, direction, bound)?;
            return Ok(format!("({})", condition.as_deref().unwrap_or("FALSE")));
        }

        let rest = self.beyond(key, columns.start + 1..columns.end, direction, bound)?;
        let Some(further) = part.beyond(value, direction, BoundKind::Exclusive)? else {
            return Ok(format!("({} AND {rest})", part.range_of(value)?));
        };

        let either = format!("({further} OR ({} AND {rest}))", part.compare("=", value)?);
        if part.listed_number(value).is_some() {
            return Ok(either);
        }
        let reached = match direction {
            Direction::Ascending => part.compare(">=", value)?,
            Direction::Descending => part.compare("<=", value)?,
        };
        Ok(format!("({reached} AND {either})"))
    }

    /// The condition `> key`, on the columns from `first` on.
    pub(super) fn after(&self, key: &Row, first: usize) -> Result<String, Failure> {
        self.check(key)?;
        self.beyond(key, first..key.len(), Direction::Ascending, BoundKind::Exclusive)
    }

    /// The condition `<= key`, on the columns from `first` on.
    fn through(&self, key: &Row, first: usize) -> Result<String, Failure> {
        self.check(key)?;
        self.beyond(key, first..key.len(), Direction::Descending, BoundKind::Inclusive)
    }

    /// The conditions for the keys strictly between two others that are not less than a guess, or, descending, less than it.
    /// The guess may be the beginning of a key.
    pub(super) fn near(
        &self,
        after: &Row,
        before: &Row,
        guess: &Row,
        direction: Direction,
    ) -> Result<Vec<String>, Failure> {
        self.check(before)?;
        let bound = match direction {
            Direction::Ascending => BoundKind::Inclusive,
            Direction::Descending => BoundKind::Exclusive,
        };
        Ok(vec![
            self.after(after, 0)?,
            self.beyond(
                before,
                0..before.len(),
                Direction::Descending,
                BoundKind::Exclusive,
            )?,
            self.beyond(guess, 0..guess.len(), direction, bound)?,
        ])
    }

    /// The conditions for the keys of a range.
    pub(super) fn within(&self, range: &ChunkRange) -> Result<Vec<String>, Failure> {
        match (&range.after, &range.through) {
            (None, None) => Ok(Vec::new()),
            (Some(after), None) => Ok(vec![self.after(after, 0)?]),
            (None, Some(through)) => Ok(vec![self.through(through, 0)?]),
            (Some(after), Some(through)) => self.between(after, through),
        }
    }

    fn between(&self, after: &Row, through: &Row) -> Result<Vec<String>, Failure> {
        self.check(after)?;
        self.check(through)?;
        if let Some(condition) = self.between_integers(after, through) {
            return Ok(vec![condition]);
        }
        if !self.has_members() {
            return Ok(vec![self.after(after, 0)?, self.through(through, 0)?]);
        }

        // OceanBase does not intersect two lists of members, so each column gets at most one.
        let last = self.parts.len().saturating_sub(1);
        let first = (0..last)
            .take_while(|at| after.cell(*at) == through.cell(*at))
            .count();
        let mut conditions = self.with_prefix(after, first)?;
        match self.between_members(after, through, first)? {
            Some(condition) => conditions.push(condition),
            None => conditions.extend([self.after(after, first)?, self.through(through, first)?]),
        }
        Ok(conditions)
    }

    /// The range on the columns from `first` on. `None` unless that column's values are listed, and ascend between the bounds.
    fn between_members(&self, after: &Row, through: &Row, first: usize) -> Result<Option<String>, Failure> {
        let Some(part) = self.parts.get(first) else {
            return Ok(None);
        };
        let numbers = part
            .listed_number(after.get(first))
            .zip(part.listed_number(through.get(first)));
        let Some((low, high)) = numbers.filter(|(low, high)| low < high) else {
            return Ok(None);
        };
        if first + 1 == self.parts.len() {
            return Ok(part.one_of(low + 1..=high));
        }

        let name = part.name();
        let mut alternatives = vec![format!("{name} = {low} AND {}", self.after(after, first + 1)?)];
        alternatives.extend(part.one_of(low + 1..high));
        alternatives.push(format!(
            "{name} = {high} AND {}",
            self.through(through, first + 1)?
        ));
        Ok(Some(format!("({})", alternatives.join(" OR "))))
    }

    /// The range of a key of one integer as one condition. Servers evaluate it again for each row that they find by index,
    /// and a checksum takes 3 % less with one condition than with two.
    fn between_integers(&self, after: &Row, through: &Row) -> Option<String> {
        let [part] = self.parts.as_slice() else {
            return None;
        };
        let limits = match (after.get(0), through.get(0)) {
            (Value::Int(after), Value::Int(through)) => format!("{} AND {through}", after.checked_add(1)?),
            (Value::UInt(after), Value::UInt(through)) => format!("{} AND {through}", after.checked_add(1)?),
            _ => return None,
        };
        let is_integer = matches!(part.column.ty, ColumnType::Integer { .. });
        is_integer.then(|| format!("({} BETWEEN {limits})", part.name()))
    }
}

fn unusable(table: &TableSchema, reason: String) -> Failure {
    Failure::new(codes::import::KEY_NOT_USABLE, reason).context(&table.name)
}
