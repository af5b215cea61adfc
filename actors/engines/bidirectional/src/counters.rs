//! Arithmetic on counter columns, in which NULL counts as 0. Pure.

use bigdecimal::{BigDecimal, Zero as _};
use oms_core::{Failure, Row, RowBuilder, Value};

use crate::{convert::push_number, damaged, table::SiteTable};

/// One number for each of a table's counters.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Counts(pub(crate) Vec<BigDecimal>);

impl Counts {
    pub(crate) fn of(table: &SiteTable, row: Option<&Row>) -> Self {
        let number = |at: &usize| match row.map(|row| row.get(*at)) {
            Some(Value::Int(n)) => n.into(),
            Some(Value::UInt(n)) => n.into(),
            Some(Value::Decimal(digits)) => digits.parse().unwrap_or_default(),
            _ => BigDecimal::zero(),
        };
        Self(table.counters.iter().map(number).collect())
    }

    /// The increments that an insert or update adds.
    pub(crate) fn between(table: &SiteTable, before: Option<&Row>, after: &Row) -> Self {
        let pairs = Self::of(table, Some(after))
            .0
            .into_iter()
            .zip(Self::of(table, before).0);
        Self(pairs.map(|(new, old)| new - old).collect())
    }

    pub(crate) fn is_zero(&self) -> bool {
        self.0.iter().all(BigDecimal::is_zero)
    }

    pub(crate) fn plus(mut self, other: &Self) -> Self {
        self.0
            .iter_mut()
            .zip(&other.0)
            .for_each(|(sum, more)| *sum += more);
        self
    }

    /// The row with these counters. A 0 is NULL where `written` has that.
    pub(crate) fn assign(&self, table: &SiteTable, row: &Row, written: &Row) -> Result<Row, Failure> {
        let mut out = RowBuilder::new();
        out.begin(row.len() as u16);
        for (at, column) in table.schema.columns.iter().enumerate() {
            match table
                .counters
                .iter()
                .zip(&self.0)
                .find(|(counter, _)| **counter == at)
            {
                Some((_, sum)) if sum.is_zero() && written.get(at).is_null() => out.push(Value::Null),
                Some((_, sum)) => push_number(&mut out, sum, &column.ty),
                None => out.push_cell(row.cell(at)),
            }
        }
        out.finish().map_err(damaged)
    }
}
