//! Converts TIMESTAMP values, which TiCDC prints in its own time zone, to UTC.

use jiff::{
    civil::DateTime,
    tz::{Offset, TimeZone},
};

use super::ParseError;

/// A zone by its IANA name, or by an offset such as `+08:00`.
pub(crate) fn parse_zone(name: &str) -> Option<TimeZone> {
    let Some(digits) = name.strip_prefix(['+', '-']) else {
        return match name.eq_ignore_ascii_case("UTC") {
            true => Some(TimeZone::UTC),
            false => TimeZone::get(name).ok().filter(|zone| !zone.is_unknown()),
        };
    };
    let (hours, minutes) = digits.split_once(':')?;
    let hours = hours.parse::<u8>().ok().filter(|hours| *hours <= 14)?;
    let minutes = minutes.parse::<u8>().ok().filter(|minutes| *minutes < 60)?;
    let seconds = i32::from(hours) * 3_600 + i32::from(minutes) * 60;
    let offset = Offset::from_seconds(if name.starts_with('-') { -seconds } else { seconds });
    offset.ok().map(TimeZone::fixed)
}

/// Converts a local time to UTC. `None`: the zone's clocks show it twice, or never.
pub(super) fn to_utc(local: &str, zone: &TimeZone) -> Result<Option<String>, ParseError> {
    if local.starts_with("0000-00-00") {
        return Ok(Some(local.to_owned()));
    }
    let local: DateTime = local.parse().map_err(|_| "a TIMESTAMP is no date and time")?;
    let instant = zone.to_ambiguous_timestamp(local).unambiguous().ok();
    Ok(instant.map(|at| at.strftime("%Y-%m-%d %H:%M:%S%.6f").to_string()))
}
