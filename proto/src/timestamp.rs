//! Serializes and parses timestamps in files: RFC 3339 with a zone, or whole seconds since 1970.

use std::fmt;

use prost_types::Timestamp;
use serde::{Deserializer, Serializer, de};

const EXPECTED: &str =
    "a time as 2026-01-31T08:30:00+08:00 or 2026-01-31T00:30:00Z, or whole seconds since 1970";

/// 0 stands for no time.
pub(crate) fn is_unset(ms: &i64) -> bool {
    *ms == 0
}

/// Parses a time as milliseconds since 1970; `None` if it is invalid or has no zone.
fn parse(text: &str) -> Option<i64> {
    let text = text.trim();
    if let Ok(seconds) = text.parse::<i64>() {
        return seconds.checked_mul(1_000);
    }
    let (_, of_day) = text.split_once(['T', 't', ' '])?;
    let zoned = of_day.ends_with(['Z', 'z']) || of_day.contains(['+', '-']);
    let at: Timestamp = zoned.then(|| text.parse().ok())??;
    at.seconds
        .checked_mul(1_000)?
        .checked_add(i64::from(at.nanos) / 1_000_000)
}

pub(crate) fn serialize<S: Serializer>(ms: &i64, serializer: S) -> Result<S::Ok, S::Error> {
    let at = Timestamp {
        seconds: ms.div_euclid(1_000),
        nanos: i32::try_from(ms.rem_euclid(1_000)).unwrap_or_default() * 1_000_000,
    };
    serializer.collect_str(&at)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
    deserializer.deserialize_any(TimestampVisitor)
}

struct TimestampVisitor;

impl de::Visitor<'_> for TimestampVisitor {
    type Value = i64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(EXPECTED)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<i64, E> {
        // As an option without a value: its default.
        if text.is_empty() {
            return Ok(0);
        }
        parse(text).ok_or_else(|| E::invalid_value(de::Unexpected::Str(text), &self))
    }

    fn visit_i64<E: de::Error>(self, seconds: i64) -> Result<i64, E> {
        let ms = seconds.checked_mul(1_000);
        ms.ok_or_else(|| E::invalid_value(de::Unexpected::Signed(seconds), &self))
    }

    fn visit_u64<E: de::Error>(self, seconds: u64) -> Result<i64, E> {
        let signed = i64::try_from(seconds).ok().and_then(|s| s.checked_mul(1_000));
        signed.ok_or_else(|| E::invalid_value(de::Unexpected::Unsigned(seconds), &self))
    }
}

#[cfg(test)]
mod tests {
    use crate::v1::IncrementalOptions;

    fn read(value: &str) -> Result<i64, String> {
        let text = format!("{{\"start_at\": {value}}}");
        serde_json::from_str::<IncrementalOptions>(&text)
            .map(|o| o.start_at)
            .map_err(|e| e.to_string())
    }

    #[test]
    fn times_are_read_with_their_zone_and_written_back() {
        let at = 1_769_819_400_000;
        for text in [
            "\"2026-01-31T00:30:00Z\"",
            "\"2026-01-31T08:30:00+08:00\"",
            "\"2026-01-30 19:30:00-05:00\"",
            "1769819400",
            "\"1769819400\"",
        ] {
            assert_eq!(read(text), Ok(at), "{text}");
        }
        assert_eq!(read("\"2026-01-31T00:30:00.25Z\""), Ok(at + 250));
        for text in [
            "\"2026-01-31T00:30:00\"",
            "\"2026-01-31\"",
            "\"yesterday\"",
            "true",
        ] {
            let refused = read(text).unwrap_err();
            assert!(
                refused.contains("a time as 2026-01-31T08:30:00+08:00"),
                "{refused}"
            );
        }
        let options = IncrementalOptions {
            start_at: at + 250,
            ..Default::default()
        };
        let text = serde_json::to_string(&options).unwrap();
        assert!(text.contains("2026-01-31T00:30:00.25"), "{text}");
        assert_eq!(
            serde_json::from_str::<IncrementalOptions>(&text).unwrap(),
            options
        );
        assert!(
            !serde_json::to_string(&IncrementalOptions::default())
                .unwrap()
                .contains("start_at")
        );
    }
}
