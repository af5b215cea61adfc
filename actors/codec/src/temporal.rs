//! Formats dates and times.

pub(crate) use oms_core::time_text::{FractionStyle, date, date_time, time};
use oms_core::{CivilDate, CivilDateTime};

use crate::number;

/// Appends a number with at least so many digits.
pub(crate) fn padded(value: u64, digits: u32, out: &mut Vec<u8>) {
    let mut bound = 1u64;
    for _ in 1..digits {
        bound = bound.saturating_mul(10);
    }
    while value < bound && bound > 1 {
        out.push(b'0');
        bound /= 10;
    }
    number::unsigned(value, out);
}

/// `<seconds>[.f]` since 1970 of an instant in microseconds.
pub(crate) fn unix_seconds(micros: i64, out: &mut Vec<u8>) {
    if micros < 0 {
        out.push(b'-');
    }
    let micros = micros.unsigned_abs();
    number::unsigned(micros / 1_000_000, out);
    oms_core::time_text::fraction((micros % 1_000_000) as u32, FractionStyle::Trimmed, out);
}

/// Days from 1970-01-01 to a date; `None` where the calendar does not have it.
pub(crate) fn epoch_days(date: CivilDate) -> Option<i64> {
    if !date.exists() {
        return None;
    }
    let at = CivilDateTime {
        date,
        ..CivilDateTime::default()
    };
    at.to_epoch_micros()
        .map(|micros| micros.div_euclid(86_400_000_000))
}

/// `YYYY-MM-DDTHH:mm:ss` of Unix seconds in a zone; the epoch where the year has more than four digits.
pub(crate) fn zoned_seconds(seconds: i64, zone_seconds: i32, out: &mut Vec<u8>) {
    let micros = seconds
        .saturating_add(i64::from(zone_seconds))
        .saturating_mul(1_000_000);
    let at = CivilDateTime::from_epoch_micros(micros)
        .or_else(|| CivilDateTime::from_epoch_micros(0))
        .unwrap_or_default();
    date_time(at, b'T', FractionStyle::Digits(0), out);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(f: impl FnOnce(&mut Vec<u8>)) -> String {
        let mut out = Vec::new();
        f(&mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn spans_and_instants() {
        let t = |micros, form| text(|o| time(oms_core::Duration(micros), form, o));
        assert_eq!(t(37_230_250_000, FractionStyle::Trimmed), "10:20:30.25");
        assert_eq!(t(-3_020_399_000_001, FractionStyle::Trimmed), "-838:59:59.000001");
        assert_eq!(t(1_000_000, FractionStyle::Digits(3)), "00:00:01.000");
        assert_eq!(text(|o| unix_seconds(1_709_605_230_120_000, o)), "1709605230.12");
        assert_eq!(text(|o| unix_seconds(-1_500_000, o)), "-1.5");
        assert_eq!(
            text(|o| zoned_seconds(1_709_605_230, 28_800, o)),
            "2024-03-05T10:20:30"
        );
    }

    #[test]
    fn impossible_dates_are_none() {
        let d = |year, month, day| CivilDate { year, month, day };
        assert_eq!(epoch_days(d(2024, 3, 5)), Some(19_787));
        assert_eq!(epoch_days(d(1969, 12, 31)), Some(-1));
        assert_eq!(epoch_days(d(2024, 2, 29)), Some(19_782));
        assert_eq!(epoch_days(d(2023, 2, 29)), None);
        assert_eq!(epoch_days(d(2024, 0, 1)), None);
        assert_eq!(epoch_days(d(0, 0, 0)), None);
        assert_eq!(text(|o| date(d(0, 0, 0), o)), "0000-00-00");
    }
}
