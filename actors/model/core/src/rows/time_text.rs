//! Dates and times as SQL text. `Display` writes as many digits of a second as its precision says; without one, six or none.

use std::fmt;

use crate::{CivilDate, CivilDateTime, Duration};

/// How a fraction of a second is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FractionStyle {
    /// Without zeros at its end, and not at all if it is zero.
    Trimmed,
    /// With exactly so many digits, 0 to 6; no point for none.
    Digits(u8),
}

fn two(value: u8) -> [u8; 2] {
    [b'0' + value / 10 % 10, b'0' + value % 10]
}

/// Appends the point and the digits of a fraction of a second.
pub fn fraction(mut micros: u32, style: FractionStyle, out: &mut Vec<u8>) {
    let mut text = [b'0'; 6];
    for digit in text.iter_mut().rev() {
        *digit += (micros % 10) as u8;
        micros /= 10;
    }
    let digits = match style {
        FractionStyle::Digits(digits) => digits.into(),
        FractionStyle::Trimmed => text
            .iter()
            .rposition(|digit| *digit != b'0')
            .map_or(0, |last| last + 1),
    };
    if digits > 0 {
        out.push(b'.');
        out.extend_from_slice(text.get(..digits).unwrap_or(&text));
    }
}

/// Appends `YYYY-MM-DD`: zero and partial dates as they are.
pub fn date(date: CivilDate, out: &mut Vec<u8>) {
    let [[a, b], [c, d], [e, f], [g, h]] = [
        (date.year / 100) as u8,
        (date.year % 100) as u8,
        date.month,
        date.day,
    ]
    .map(two);
    out.extend_from_slice(&[a, b, c, d, b'-', e, f, b'-', g, h]);
}

fn clock(parts: [u8; 3], out: &mut Vec<u8>) {
    let [[a, b], [c, d], [e, f]] = parts.map(two);
    out.extend_from_slice(&[a, b, b':', c, d, b':', e, f]);
}

/// Appends a date, a separator and a time of day.
pub fn date_time(at: CivilDateTime, separator: u8, style: FractionStyle, out: &mut Vec<u8>) {
    date(at.date, out);
    out.push(separator);
    clock([at.hour, at.minute, at.second], out);
    fraction(at.micros, style, out);
}

/// Appends `HH:mm:ss` with as many digits of hours as there are, and a sign if it is negative.
pub fn time(span: Duration, style: FractionStyle, out: &mut Vec<u8>) {
    let seconds = span.0.unsigned_abs() / 1_000_000;
    let hours = seconds / 3_600;
    if span.0 < 0 {
        out.push(b'-');
    }
    if hours >= 100 {
        out.extend_from_slice((hours / 100).to_string().as_bytes());
    }
    clock(
        [hours % 100, seconds / 60 % 60, seconds % 60].map(|part| part as u8),
        out,
    );
    fraction((span.0.unsigned_abs() % 1_000_000) as u32, style, out);
}

fn display(
    f: &mut fmt::Formatter<'_>,
    has_fraction: bool,
    write: impl FnOnce(FractionStyle, &mut Vec<u8>),
) -> fmt::Result {
    let mut text = Vec::new();
    write(
        FractionStyle::Digits(f.precision().unwrap_or(if has_fraction { 6 } else { 0 }) as u8),
        &mut text,
    );
    f.write_str(&String::from_utf8_lossy(&text))
}

impl fmt::Display for CivilDate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        display(f, false, |_, out| date(*self, out))
    }
}

impl fmt::Display for CivilDateTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        display(f, self.micros != 0, |style, out| {
            date_time(*self, b' ', style, out)
        })
    }
}

impl fmt::Display for Duration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        display(f, self.0 % 1_000_000 != 0, |style, out| time(*self, style, out))
    }
}

/// Splits off the fraction of a second, in microseconds.
fn split_micros(text: &str) -> Option<(&str, u32)> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    Some((whole, format!("{fraction:0<6}").get(..6)?.parse().ok()?))
}

/// Parses a literal that a server has accepted: `2001-02-03`, `2001/2/3 04:05:06.789`, `20010203040506` or `0`.
pub fn parse_date_time(text: &str) -> Option<CivilDateTime> {
    let (whole, micros) = split_micros(text)?;
    let mut parts: Vec<&str> = whole.split(|c: char| !c.is_ascii_digit()).collect();
    if parts.len() == 1 && whole != "0" {
        parts = [0..4, 4..6, 6..8, 8..10, 10..12, 12..14]
            .into_iter()
            .filter_map(|at| whole.get(at))
            .collect();
    }
    let part = |at: usize| parts.get(at).map_or(Some(0), |part| part.parse::<u8>().ok());
    Some(CivilDateTime {
        date: CivilDate {
            year: parts.first()?.parse().ok()?,
            month: part(1)?,
            day: part(2)?,
        },
        hour: part(3)?,
        minute: part(4)?,
        second: part(5)?,
        micros,
    })
}

/// Parses a literal that a server has accepted: `-838:59:59.5`, `10:20` or `102030`.
pub fn parse_time(clock: &str) -> Option<Duration> {
    let (whole, micros) = split_micros(clock.trim_start_matches('-'))?;
    let parts = whole
        .split(':')
        .map(|part| part.parse::<u32>().ok().map(i64::from));
    let seconds = match *parts.collect::<Option<Vec<_>>>()?.as_slice() {
        [packed] => packed / 10_000 * 3_600 + packed / 100 % 100 * 60 + packed % 100,
        [hours, minutes] => hours * 3_600 + minutes * 60,
        [hours, minutes, seconds] => hours * 3_600 + minutes * 60 + seconds,
        _ => return None,
    };
    let micros = seconds.checked_mul(1_000_000)?.checked_add(micros.into())?;
    Some(Duration(if clock.starts_with('-') { -micros } else { micros }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literals_are_printed_with_the_wanted_digits() {
        assert_eq!(
            format!("{:.6}", Duration(-3_020_399_000_000)),
            "-838:59:59.000000"
        );
        assert_eq!(Duration(-1).to_string(), "-00:00:00.000001");
        assert_eq!(parse_time("1002030").unwrap().to_string(), "100:20:30");
        assert_eq!(
            format!("{:.3}", parse_date_time("2024-05-00").unwrap()),
            "2024-05-00 00:00:00.000"
        );
        assert_eq!(
            parse_date_time("09870203040506.5").unwrap().to_string(),
            "0987-02-03 04:05:06.500000"
        );
        assert_eq!(parse_date_time("0"), Some(CivilDateTime::default()));
    }
}
