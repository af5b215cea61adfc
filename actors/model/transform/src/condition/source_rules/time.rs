//! Dates and times in quotes, as the source reads them.

use oms_core::{CivilDate, CivilDateTime};

use super::{
    SourceChecker,
    operand::{Class, Operand},
};
use crate::condition::{
    check::constant,
    expression::{Conversion, Expression},
    syntax::Node,
    temporal,
    value::{ScalarValue, ValueType},
};

const MICROS: i64 = 1_000_000;
/// No zone is further from UTC, and none changes its offset twice within that time.
const DAY_SECONDS: i64 = 86_400;

impl SourceChecker<'_> {
    /// The two sides of the comparison of a date or time with a text in quotes.
    pub(super) fn with_time_constant(
        &mut self,
        node: &Node,
        left: Operand,
        text: &str,
    ) -> Option<(Expression, Expression)> {
        let ty = left.value.ty;
        let value = match left.class {
            Class::Time => match temporal::time(text) {
                Some(time) => ScalarValue::Time(time),
                None => return self.refuse(node, "a time is written 'HH:mm:ss'"),
            },
            Class::Date => ScalarValue::Date(self.date(node, text)?),
            Class::Timestamp => ScalarValue::Instant(self.timestamp(node, text)?),
            Class::Instant => ScalarValue::DateTime(self.instant_in_utc(node, text)?),
            _ => ScalarValue::DateTime(self.date_time(node, text)?),
        };

        let conversion = (ty == ValueType::Instant).then_some(Conversion::ZeroFirst);
        Some((
            self.types.converted(left.value, conversion)?,
            constant(node.at, ty, value),
        ))
    }

    fn date_time(&mut self, node: &Node, text: &str) -> Option<CivilDateTime> {
        let is_complete = |at: &CivilDateTime| at.date.year > 0 && at.date.month > 0 && at.date.day > 0;
        match temporal::date_time(text) {
            Some((at, _)) if is_complete(&at) => Some(at),
            Some((at, _)) if at == CivilDateTime::default() && !self.is_postgres() => Some(at),
            _ => self.refuse(
                node,
                "a date is written 'yyyy-MM-dd' or 'yyyy-MM-dd HH:mm:ss', and must exist",
            ),
        }
    }

    /// Servers differ in whether they drop a time of day that is compared with a date.
    fn date(&mut self, node: &Node, text: &str) -> Option<CivilDate> {
        let at = self.date_time(node, text)?;
        if (at.hour, at.minute, at.second, at.micros) != (0, 0, 0, 0) {
            return self.refuse(node, "compare a DATE with a date that has no time of day");
        }
        Some(at.date)
    }

    /// As [`Conversion::ZeroFirst`] gives the column's values.
    fn timestamp(&mut self, node: &Node, text: &str) -> Option<i64> {
        let local = self.date_time(node, text)?;
        if local == CivilDateTime::default() {
            return Some(i64::MIN);
        }
        self.in_source_zone(node, local)
    }

    fn instant_in_utc(&mut self, node: &Node, text: &str) -> Option<CivilDateTime> {
        let micros = match temporal::split_zone(text) {
            Some((local, minutes)) => {
                let local = self.date_time(node, local)?.to_epoch_micros();
                local.map(|micros| micros - minutes * 60 * MICROS)
            }
            None => {
                let local = self.date_time(node, text)?;
                Some(self.in_source_zone(node, local)?)
            }
        };

        let utc = micros.and_then(CivilDateTime::from_epoch_micros);
        utc.or_else(|| self.refuse(node, "the time is out of range"))
    }

    /// The microseconds since 1970 at which the source's clocks show this time.
    fn in_source_zone(&mut self, node: &Node, local: CivilDateTime) -> Option<i64> {
        let Some(local) = local.to_epoch_micros() else {
            return self.refuse(node, "the time is out of range");
        };
        let seconds = local.div_euclid(MICROS);

        let mut offsets = vec![
            self.utc_offset(node, seconds - DAY_SECONDS)?,
            self.utc_offset(node, seconds + DAY_SECONDS)?,
        ];
        offsets.dedup();

        let mut fitting = Vec::new();
        for offset in offsets {
            if self.utc_offset(node, seconds - offset)? == offset {
                fitting.push(offset);
            }
        }
        match fitting[..] {
            [offset] => Some(local - offset * MICROS),
            _ => self.refuse(
                node,
                "the source's time zone skips or repeats this time: choose one before or after",
            ),
        }
    }

    fn utc_offset(&mut self, node: &Node, seconds: i64) -> Option<i64> {
        let answer = self.inquiry.utc_offset(seconds)?;
        answer.or_else(|| self.refuse(node, "the source does not tell the offset of its time zone"))
    }
}
