//! Normalizes a literal default to the value that the source stores. Servers differ in this, so the destination is
//! given the source's stored value.

use oms_core::Duration;

use super::{StatementContext, instant, time_text};
use crate::{ColumnDefinition, DataType, DefaultValue, Flavor};

impl StatementContext {
    /// Rewrites the default that the statement gives a column as the source stores it: in UTC, and with no more digits of a second
    /// than the type has.
    pub(crate) fn default_as_stored(&self, column: &mut ColumnDefinition) {
        self.default_in_utc(column);
        let Some(DefaultValue::Text(text)) = &column.default else {
            return;
        };
        let written = text.rsplit_once('.').map_or(0, |(_, fraction)| fraction.len());
        let stored = match column.ty {
            // Outside of strict mode MySQL takes an empty default of such a column, and drops it.
            _ if self.flavor == Flavor::MySql && column.ty.is_large() && text.is_empty() => {
                column.default = None;
                return;
            }
            DataType::DateTime(digits) | DataType::Timestamp(digits) if written > digits.into() => {
                instant(text).and_then(|at| time_text(self.with_digits(at, digits), digits))
            }
            DataType::Time(digits) if written > digits.into() => self.duration(text, digits),
            _ => None,
        };
        if let Some(stored) = stored {
            column.default = Some(DefaultValue::Text(stored));
        }
    }

    /// Microseconds with so many digits of a second, rounded or cut off as the session does.
    pub(crate) fn with_digits(&self, micros: i64, digits: u8) -> i64 {
        let unit = 10_i64.pow(6_u32.saturating_sub(digits.into()));
        let half = if self.cuts_fractions() { 0 } else { unit / 2 };
        micros.saturating_add(half).div_euclid(unit).saturating_mul(unit)
    }

    /// `-12:34:56.789` with so many digits.
    fn duration(&self, text: &str, digits: u8) -> Option<String> {
        let Duration(span) = oms_core::time_text::parse_time(text)?;
        let stored = Duration(span.signum() * self.with_digits(span.abs(), digits));
        Some(format!("{stored:.0$}", usize::from(digits)))
    }
}
