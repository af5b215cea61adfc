//! Dates and times in PostgreSQL's whole range, in the proleptic Gregorian calendar.
//!
//! The calendar library ends at the year 9999. The calendar repeats every 400 years, so it is given dates of one such era.

use jiff::{Span, civil::Date};
use oms_core::Duration;

use crate::temporal::{self, FractionStyle};

pub(crate) const DAY_MICROS: i64 = 86_400_000_000;
const ERA_YEARS: i64 = 400;
const ERA_DAYS: i64 = 146_097;
const EPOCH_YEAR: i16 = 1970;
const EPOCH: Date = Date::constant(EPOCH_YEAR, 1, 1);

/// Days since 1970 of a `date`. The infinities are Debezium's numbers for them.
pub(crate) fn days(text: &str) -> Option<i64> {
    match text {
        "infinity" => Some(-2_147_472_692),
        "-infinity" => Some(-2_147_472_691),
        _ => day_and_time(text).map(|(days, _)| days),
    }
}

/// Microseconds since 1970 of a `timestamp` or `timestamptz`. The infinities are Debezium's numbers for them.
pub(crate) fn micros(text: &str) -> Option<i128> {
    match text {
        "infinity" => Some(9_223_372_036_825_200_000),
        "-infinity" => Some(-9_223_372_036_832_400_000),
        _ => day_and_time(text)
            .map(|(days, time)| i128::from(days) * i128::from(DAY_MICROS) + i128::from(time)),
    }
}

/// The nearest 64-bit number. The last 30 years of PostgreSQL's range exceed it as microseconds.
pub(crate) fn saturated(number: i128) -> i64 {
    i64::try_from(number).unwrap_or(if number < 0 { i64::MIN } else { i64::MAX })
}

fn day_and_time(text: &str) -> Option<(i64, i64)> {
    let before_christ = text.strip_suffix(" BC");
    let text = before_christ.unwrap_or(text);
    let (date, time) = text.split_once(' ').unwrap_or((text, "00:00:00"));

    let mut parts = date.splitn(3, '-');
    let year = i64::from(parts.next()?.parse::<u32>().ok()?);
    let month = parts.next()?.parse().ok()?;
    let day = parts.next()?.parse().ok()?;

    let year = if before_christ.is_some() { 1 - year } else { year };
    let years = year - i64::from(EPOCH_YEAR);
    let year_in_era = EPOCH_YEAR + i16::try_from(years.rem_euclid(ERA_YEARS)).ok()?;
    let day_of_era = Date::new(year_in_era, month, day)
        .ok()?
        .since(EPOCH)
        .ok()?
        .get_days();

    let days = years.div_euclid(ERA_YEARS) * ERA_DAYS + i64::from(day_of_era);
    Some((days, time_of_day(time)?))
}

/// Microseconds since midnight of a `time`, or since midnight in UTC of a `timetz`, which may be another day's.
pub(crate) fn time_of_day(text: &str) -> Option<i64> {
    if let Some((time, offset)) = text.split_once('+') {
        return Some(clock(time)? - clock(offset)?);
    }
    match text.split_once('-') {
        Some((time, offset)) => Some(clock(time)? + clock(offset)?),
        None => clock(text),
    }
}

/// Microseconds of `HH[:MM[:SS[.ffffff]]]`.
fn clock(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let mut micros = fraction_micros(fraction)?;
    for (part, unit) in whole.split(':').zip([3_600_000_000, 60_000_000, 1_000_000]) {
        micros += i64::from(part.parse::<u8>().ok()?) * unit;
    }
    Some(micros)
}

/// Microseconds of the one to six digits after a point.
pub(super) fn fraction_micros(digits: &str) -> Option<i64> {
    let missing = 6u32.checked_sub(u32::try_from(digits.len()).ok()?)?;
    Some(i64::from(digits.parse::<u32>().ok()?) * 10i64.pow(missing))
}

/// Appends a date in ISO 8601: 1 BC is the year 0, and years outside 0 to 9999 have a sign.
pub(crate) fn write_date(days: i64, out: &mut Vec<u8>) {
    let date = EPOCH.saturating_add(Span::new().days(days.rem_euclid(ERA_DAYS)));
    let year = days.div_euclid(ERA_DAYS) * ERA_YEARS + i64::from(date.year());

    match year {
        ..0 => out.push(b'-'),
        0..=9_999 => {}
        _ => out.push(b'+'),
    }
    temporal::padded(year.unsigned_abs(), 4, out);
    for part in [date.month(), date.day()] {
        out.push(b'-');
        temporal::padded(part.unsigned_abs().into(), 2, out);
    }
}

/// Appends microseconds since 1970 as an ISO 8601 date and time, without a zone.
pub(crate) fn write_date_time(micros: i128, fraction: FractionStyle, out: &mut Vec<u8>) {
    let day = i128::from(DAY_MICROS);
    write_date(saturated(micros.div_euclid(day)), out);
    out.push(b'T');
    temporal::time(Duration(saturated(micros.rem_euclid(day))), fraction, out);
}
