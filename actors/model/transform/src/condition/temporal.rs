//! Conversions between strings and date and time values.

use oms_core::{CivilDate, CivilDateTime};

/// Minutes east of Greenwich of a TIMESTAMP literal without a zone, under OMS's rules.
pub(super) const DEFAULT_ZONE_MINUTES: i64 = 8 * 60;

fn number<T: std::str::FromStr>(text: &str, least: usize, most: usize) -> Option<T> {
    let fits = (least..=most).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_digit());
    fits.then(|| text.parse().ok()).flatten()
}

/// `2024-02-29`. Days, months and years may be zero, as the servers allow.
pub(super) fn date(text: &str) -> Option<CivilDate> {
    let mut parts = text.split('-');
    let (year, month, day) = (parts.next()?, parts.next()?, parts.next()?);
    if parts.next().is_some() {
        return None;
    }
    let year: u16 = number(year, 4, 4)?;
    let (month, day): (u8, u8) = (number(month, 1, 2)?, number(day, 1, 2)?);
    let date = CivilDate { year, month, day };
    // A month of zero has as many days as January.
    let complete = CivilDate {
        year,
        month: month.max(1),
        day: day.max(1),
    };
    complete.exists().then_some(date)
}

/// `10:20:30.5`: hours, minutes, seconds and microseconds.
fn clock(text: &str) -> Option<(u64, u8, u8, u32)> {
    let mut parts = text.split(':');
    let (hour, minute, rest) = (parts.next()?, parts.next()?, parts.next());
    if parts.next().is_some() {
        return None;
    }
    let (second, fraction) = match rest {
        None => ("0", ""),
        Some(rest) => rest.split_once('.').unwrap_or((rest, "")),
    };
    let (hour, minute, second): (u64, u8, u8) =
        (number(hour, 1, 3)?, number(minute, 1, 2)?, number(second, 1, 2)?);
    let micros = match fraction {
        "" => 0,
        digits => number::<u32>(digits, 1, 6)? * 10_u32.pow(6 - digits.len() as u32),
    };
    (minute < 60 && second < 60).then_some((hour, minute, second, micros))
}

/// A date, or a date and a time. The second says whether there was a time.
pub(super) fn date_time(text: &str) -> Option<(CivilDateTime, bool)> {
    let text = text.trim_matches(' ');
    let Some((day, time)) = text.split_once([' ', 'T']) else {
        let date = date(text)?;
        let midnight = CivilDateTime {
            date,
            ..CivilDateTime::default()
        };
        return Some((midnight, false));
    };
    let (hour, minute, second, micros) = clock(time.trim_start_matches(' '))?;
    let civil = CivilDateTime {
        date: date(day)?,
        hour: u8::try_from(hour).ok().filter(|h| *h < 24)?,
        minute,
        second,
        micros,
    };
    Some((civil, true))
}

/// `-838:59:59.000000`, in microseconds.
pub(super) fn time(text: &str) -> Option<i64> {
    let text = text.trim_matches(' ');
    let (negative, digits) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text),
    };
    let (hour, minute, second, micros) = clock(digits)?;
    if hour > 838 {
        return None;
    }
    let seconds = i64::try_from(hour).ok()? * 3_600 + i64::from(minute) * 60 + i64::from(second);
    let all = seconds * 1_000_000 + i64::from(micros);
    Some(if negative { -all } else { all })
}

/// `Z`, `UTC` or `+08:00`, in minutes.
fn zone(text: &str) -> Option<i64> {
    if ["Z", "UTC"].iter().any(|z| z.eq_ignore_ascii_case(text)) {
        return Some(0);
    }
    let (sign, rest) = match text.split_at_checked(1)? {
        ("+", rest) => (1, rest),
        ("-", rest) => (-1, rest),
        _ => return None,
    };
    let (hours, minutes) = rest.split_once(':')?;
    let (hours, minutes): (i64, i64) = (number(hours, 1, 2)?, number(minutes, 2, 2)?);
    (hours <= 14 && minutes < 60).then_some(sign * (hours * 60 + minutes))
}

/// The date and time of a text that ends in a zone as PostgreSQL writes or reads it, and the zone in minutes.
pub(super) fn split_zone(text: &str) -> Option<(&str, i64)> {
    let clock = text.find(':')?;
    let start = clock + text[clock..].find(['+', '-', 'Z', 'U'])?;
    let (local, name) = text.split_at(start);

    let minutes = zone(name).or_else(|| zone(&format!("{name}:00")))?;
    Some((local, minutes))
}

/// `2024-02-29 10:20:30 +08:00`, as microseconds since the epoch. Without a zone: +08:00.
pub(super) fn instant(text: &str) -> Option<i64> {
    let text = text.trim_matches(' ');
    let (local, minutes) = match text.rsplit_once(' ').map(|(before, z)| (before, zone(z))) {
        Some((before, Some(minutes))) => (before, minutes),
        _ => (text, DEFAULT_ZONE_MINUTES),
    };
    let (civil, _) = date_time(local)?;
    if civil == CivilDateTime::default() {
        // The zero timestamp, which has no zone.
        return Some(0);
    }
    let utc = civil.to_epoch_micros()?;
    utc.checked_sub(minutes * 60_000_000)
}

/// The text of a time. Without `digits` the fraction is shown if there is one.
pub(super) fn show(value: impl std::fmt::Display, digits: Option<u8>) -> String {
    match digits.map(usize::from) {
        Some(digits) => format!("{value:.digits$}"),
        None => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zones_and_calendars() {
        let noon = 1_709_164_800_000_000;
        for (text, expected) in [
            ("2024-02-29 00:00:00 Z", Some(noon)),
            ("2024-02-29 00:00:00 UTC", Some(noon)),
            ("2024-02-29 08:00:00", Some(noon)),
            ("2024-02-29 08:00:00 +08:00", Some(noon)),
            ("2024-02-28 19:00:00 -05:00", Some(noon)),
            ("2024-02-29 00:00:00.000001 +00:00", Some(noon + 1)),
            ("2024-02-29", Some(noon - 8 * 3_600_000_000)),
            ("2024-02-29 UTC", Some(noon)),
            ("0000-00-00 00:00:00", Some(0)),
            ("2023-02-29 00:00:00 Z", None),
            ("2024-02-29 24:00:00", None),
            ("2024-02-29 00:00:00 CET", None),
            ("2024-00-01", None),
        ] {
            assert_eq!(instant(text), expected, "{text}");
        }
        assert_eq!(time("-838:59:59.5"), Some(-3_020_399_500_000));
        assert_eq!(time("839:00:00"), None);
        assert_eq!(date("2024-13-01"), None);
        assert_eq!(show(oms_core::Duration(-1_500_000), None), "-00:00:01.500000");
    }
}
