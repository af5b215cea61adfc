//! Intervals in Debezium's two representations.

use super::calendar::fraction_micros;

/// The fields of an `interval`, each with its own sign.
#[derive(Default)]
struct IntervalFields<'a> {
    years: i64,
    months: i64,
    days: i64,
    hours: i64,
    minutes: i64,
    /// With their fraction, as the server prints them.
    seconds: Option<&'a str>,
}

/// Parses `P1Y2M3DT4H5M6.7S`, of which any field may be missing.
fn fields(text: &str) -> Option<IntervalFields<'_>> {
    let text = text.strip_prefix('P')?;
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let mut fields = IntervalFields::default();
    for (part, is_time) in [(date, false), (time, true)] {
        for field in part.split_inclusive(|c: char| c.is_ascii_uppercase()) {
            let (number, unit) = field.split_at_checked(field.len() - 1)?;
            match (unit, is_time) {
                ("Y", false) => fields.years = number.parse().ok()?,
                ("M", false) => fields.months = number.parse().ok()?,
                ("D", false) => fields.days = number.parse().ok()?,
                ("H", true) => fields.hours = number.parse().ok()?,
                ("M", true) => fields.minutes = number.parse().ok()?,
                ("S", true) => fields.seconds = Some(number),
                _ => return None,
            }
        }
    }
    Some(fields)
}

/// The interval's microseconds, with 30.4375 days in a month. The floating-point steps are Debezium's, so that both
/// round alike.
pub(crate) fn micros(text: &str) -> Option<i64> {
    match text {
        "infinity" => return Some(i64::MAX),
        "-infinity" => return Some(i64::MIN),
        _ => {}
    }
    let fields = fields(text)?;
    let seconds = fields.seconds.unwrap_or("0");
    let sign = if seconds.starts_with('-') { -1.0 } else { 1.0 };
    let unsigned = seconds.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
    let seconds = sign * (whole.parse::<f64>().ok()? + fraction_micros(fraction)? as f64 / 1e6);
    let days = (fields.years as f64 * 12.0 + fields.months as f64) * (365.25 / 12.0) + fields.days as f64;
    let minutes = (days * 24.0 + fields.hours as f64) * 60.0 + fields.minutes as f64;
    Some(((minutes * 60.0 + seconds) * 1e6) as i64)
}

/// Whether [`micros`] is the interval's exact length: it has no months, and the floats have not rounded it.
pub(crate) fn is_exact_in_micros(text: &str) -> bool {
    let exact = || -> Option<i128> {
        let fields = fields(text).filter(|fields| fields.years == 0 && fields.months == 0)?;
        let seconds = fields.seconds.unwrap_or("0");
        let sign = if seconds.starts_with('-') { -1 } else { 1 };
        let unsigned = seconds.trim_start_matches('-');
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, "0"));

        let rest =
            i128::from(whole.parse::<i64>().ok()?) * 1_000_000 + i128::from(fraction_micros(fraction)?);
        let hours = i128::from(fields.days) * 24 + i128::from(fields.hours);
        Some((hours * 60 + i128::from(fields.minutes)) * 60_000_000 + sign * rest)
    };
    text.ends_with("infinity") || exact() == micros(text).map(i128::from)
}

/// The interval's ISO 8601 text with every field.
pub(crate) fn iso_text(text: &str) -> Option<String> {
    if text.ends_with("infinity") {
        return Some(text.to_owned());
    }
    let IntervalFields {
        years,
        months,
        days,
        hours,
        minutes,
        seconds,
    } = fields(text)?;
    let seconds = seconds.unwrap_or("0");
    Some(format!("P{years}Y{months}M{days}DT{hours}H{minutes}M{seconds}S"))
}
