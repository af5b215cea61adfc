//! Comparisons of one key column, in the forms of which the optimizers make index ranges.

use oms_core::{Column, ColumnType, Failure, Value};

use super::literal;
use crate::{catalog::quoted, connection::Flavor};

/// The most values that an ENUM or SET may have if they are to be listed. MariaDB makes a subquery of a longer list.
const MAX_LISTED_VALUES: u64 = 999;

/// A direction in key order, in which every column ascends however its index stores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Ascending,
    Descending,
}

/// Whether a comparison also holds for its bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BoundKind {
    Inclusive,
    Exclusive,
}

/// A column of a table's row key.
///
/// MySQL, MariaDB and OceanBase make no range of `<` or `>` on an ENUM or SET, so the matching values are listed instead.
#[derive(Clone, Debug)]
pub(super) struct KeyColumn<'t> {
    pub(super) column: &'t Column,
    pub(super) is_descending: bool,
    /// The number of members of an ENUM or SET.
    pub(super) members: usize,
    /// The least magnitude of a FLOAT that may be beyond its declared range.
    pub(super) float_limit: f32,
    flavor: Flavor,
}

/// The number by which a value of an ENUM or SET is ordered.
pub(super) fn member_number(value: Value<'_>) -> Option<u64> {
    match value {
        Value::Enum(number) => Some(number.into()),
        Value::Set(bits) => Some(bits),
        _ => None,
    }
}

impl<'t> KeyColumn<'t> {
    pub(super) fn new(column: &'t Column, flavor: Flavor) -> Self {
        let members = match &column.ty {
            ColumnType::Enum { members, .. } | ColumnType::Set { members, .. } => members.len(),
            _ => 0,
        };
        Self {
            column,
            is_descending: false,
            members,
            float_limit: 1.0,
            flavor,
        }
    }

    /// The quoted name.
    pub(super) fn name(&self) -> String {
        quoted(&self.column.name)
    }

    /// The greatest value of an ENUM or SET. `None` for other types, and at TiDB, where they are compared like those.
    pub(super) fn greatest_member(&self) -> Option<Value<'static>> {
        match self.column.ty {
            _ if self.flavor == Flavor::TiDb => None,
            ColumnType::Enum { .. } => Some(Value::Enum(u16::try_from(self.members).unwrap_or(u16::MAX))),
            ColumnType::Set { .. } => Some(Value::Set(u64::MAX >> (64 - self.members.clamp(1, 64)))),
            _ => None,
        }
    }

    fn greatest_number(&self) -> Option<u64> {
        self.greatest_member().and_then(member_number)
    }

    /// Whether [`Self::beyond`] gives an index range.
    pub(super) fn has_ranges(&self) -> bool {
        self.greatest_number()
            .is_none_or(|greatest| greatest < MAX_LISTED_VALUES)
    }

    /// The number of a value of an ENUM or SET whose values are listed.
    pub(super) fn listed_number(&self, value: Value<'_>) -> Option<u64> {
        let number = member_number(value)?;
        (number.max(self.greatest_number()?) < MAX_LISTED_VALUES).then_some(number)
    }

    /// The condition for the values that follow `value` in a direction. `None` if the type has no such value.
    pub(super) fn beyond(
        &self,
        value: Value<'_>,
        direction: Direction,
        bound: BoundKind,
    ) -> Result<Option<String>, Failure> {
        if let Some((number, greatest)) = self.listed_number(value).zip(self.greatest_number()) {
            let own = (bound == BoundKind::Inclusive).then_some(number);
            return Ok(match direction {
                Direction::Ascending => self.one_of(own.into_iter().chain(number + 1..=greatest)),
                Direction::Descending => self.one_of((0..number).chain(own)),
            });
        }

        let is_greatest = member_number(value).is_some_and(|number| Some(number) == self.greatest_number());
        let operator = match (direction, bound) {
            (Direction::Ascending, BoundKind::Exclusive) if is_greatest => return Ok(None),
            (Direction::Ascending, BoundKind::Exclusive) => ">",
            (Direction::Ascending, BoundKind::Inclusive) => ">=",
            (Direction::Descending, BoundKind::Exclusive) => "<",
            (Direction::Descending, BoundKind::Inclusive) => "<=",
        };
        self.compare(operator, value).map(Some)
    }

    /// The condition for these numbers of an ENUM or SET. `None` if there are none.
    pub(super) fn one_of(&self, numbers: impl Iterator<Item = u64>) -> Option<String> {
        let numbers: Vec<u64> = numbers.collect();
        match numbers.as_slice() {
            [] => None,
            [only] => Some(self.range_of_member(*only)),
            _ => {
                let list: Vec<String> = numbers.iter().map(u64::to_string).collect();
                Some(format!("{} IN ({})", self.name(), list.join(", ")))
            }
        }
    }

    /// Equality as a range of one value. With `=`, MySQL and MariaDB take the column for a constant, and may then sort all
    /// rows of that value, or read them from the first on.
    pub(super) fn range_of(&self, value: Value<'_>) -> Result<String, Failure> {
        match member_number(value) {
            Some(number) => Ok(self.range_of_member(number)),
            None if self.folds_constants() => Ok(format!(
                "{} AND {}",
                self.compare(">=", value)?,
                self.compare("<=", value)?
            )),
            None => self.compare("=", value),
        }
    }

    fn range_of_member(&self, number: u64) -> String {
        let name = self.name();
        if !self.folds_constants() {
            return format!("{name} = {number}");
        }

        // A list of one value would become `=`.
        if self.flavor == Flavor::Mysql {
            return format!("{name} IN ({number}, {number})");
        }

        // MariaDB also sees through a repeated value. These two lists have only that value in common.
        let others = (0..=2).filter(|other| *other != number).take(2);
        let lists: Vec<String> = others
            .map(|other| format!("{name} IN ({number}, {other})"))
            .collect();
        lists.join(" AND ")
    }

    fn folds_constants(&self) -> bool {
        matches!(self.flavor, Flavor::Mysql | Flavor::MariaDb)
    }

    /// The condition that looks a value up.
    pub(super) fn equals(&self, value: Value<'_>) -> Result<String, Failure> {
        match value {
            // MySQL and MariaDB compare a SET as a signed number, and OceanBase as an unsigned one.
            Value::Set(bits) if bits.cast_signed() < 0 => {
                Ok(format!("{} IN ({bits}, {})", self.name(), bits.cast_signed()))
            }
            _ => self.compare("=", value),
        }
    }

    /// Whether [`Self::equals`] has one form for all values, so that they can share a list.
    pub(super) fn has_uniform_equality(&self) -> bool {
        !matches!(self.column.ty, ColumnType::Float | ColumnType::Set { .. })
    }

    /// Compares the column with a value by an SQL operator.
    ///
    /// FLOAT(M,D) rounds its extremes to a power of ten that is out of its own range: FLOAT(10,2) holds 99999999.99 as 1e8.
    /// MySQL's optimizer assumes that no row has such a value, and leaves rows out. It does not judge an expression.
    pub(super) fn compare(&self, operator: &str, value: Value<'_>) -> Result<String, Failure> {
        let mut sql = self.name();
        if let Value::Float(number) = value
            && number.abs() >= self.float_limit
            && format!("{:e}", number.abs()).starts_with("1e")
        {
            sql.push_str(" + 0e0");
        }

        let mut constant = String::new();
        literal::push(&mut constant, self.column, value)?;
        if self.flavor == Flavor::OceanBase && self.column.declared.scaled_float {
            // OceanBase uses no index to compare a FLOAT(M,D) with a DOUBLE.
            constant = format!("CAST({constant} AS FLOAT)");
        }
        Ok(format!("{sql} {operator} {constant}"))
    }
}
