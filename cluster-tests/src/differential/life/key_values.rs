//! Gives the values of generated key columns one spelling, whether they come from a query, a binary log or a message.

use anyhow::{Context, bail};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use jiff::Timestamp;
use oms_testbed::NamedRow;

use super::defaults::exact_number;
use crate::differential::key::key_column_type;

const ZERO_DATE: &str = "0000-00-00";
const MICROSECONDS_PER_SECOND: i64 = 1_000_000;

/// Where a row was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    /// In a session with the time zone UTC.
    Query,
    BinaryLog,
    DefaultMessage,
    /// With decimals as strings.
    DebeziumMessage,
}

/// The row with its key columns and floating-point numbers in the common spelling.
pub(super) fn normalized(mut row: NamedRow, encoding: Encoding) -> anyhow::Result<NamedRow> {
    for (name, value) in &mut row {
        if let Some(ty) = key_column_type(name) {
            *value = normalized_value(ty, value, encoding).with_context(|| format!("{name} is {value:?}"))?;
        } else if let Some(number) = exact_number(name, value)? {
            *value = number;
        }
    }
    Ok(row)
}

fn normalized_value(ty: &str, value: &str, encoding: Encoding) -> anyhow::Result<String> {
    use Encoding::*;
    Ok(match (ty, encoding) {
        ("int", _) => value.parse::<i64>()?.to_string(),
        ("decimal" | "double" | "real", _) => value.parse::<f64>()?.to_string(),
        // A query shows six digits.
        ("float", _) => format!("{:.5e}", value.parse::<f64>()?),

        ("varbinary" | "blob", _) => bytes(value, encoding)?,
        // Logs leave the padding out.
        ("binary", _) => bytes(value, encoding)?.trim_end_matches('\0').to_owned(),
        ("bit", DebeziumMessage) => {
            significant_bits(&bytes(value, encoding)?.chars().rev().collect::<String>())
        }
        ("bit", _) => significant_bits(&bytes(value, encoding)?),

        ("date", DebeziumMessage) => since_epoch(value.parse::<i64>()? * 86_400 * MICROSECONDS_PER_SECOND)?,
        ("datetime", DebeziumMessage) => since_epoch(value.parse::<i64>()? * 1_000)?,
        ("timestamp", DebeziumMessage) => since_epoch(value.parse::<Timestamp>()?.as_microsecond())?,
        ("timestamp", BinaryLog | DefaultMessage) if !value.starts_with(ZERO_DATE) => {
            since_epoch(microseconds(value)?)?
        }
        ("date" | "datetime" | "timestamp", _) => shortest_time(value),

        ("time", DebeziumMessage) => value.to_owned(),
        ("time", _) => duration(value)?.to_string(),
        _ => value.to_owned(),
    })
}

/// Bytes as a query shows them. The generator's values stay distinct, although they are not all UTF-8.
fn bytes(value: &str, encoding: Encoding) -> anyhow::Result<String> {
    let bytes: Vec<u8> = match encoding {
        Encoding::Query | Encoding::BinaryLog => return Ok(value.to_owned()),
        // Avro's.
        _ if value.starts_with('[') => serde_json::from_str(value)?,
        _ => STANDARD.decode(value)?,
    };
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn significant_bits(big_endian: &str) -> String {
    big_endian.trim_start_matches('\0').to_owned()
}

/// The epoch itself stands for the zero date, and the generator never writes it.
fn since_epoch(microseconds: i64) -> anyhow::Result<String> {
    if microseconds == 0 {
        return Ok(ZERO_DATE.to_owned());
    }

    // The last day of 9999 is beyond a `Timestamp`.
    let epoch = jiff::civil::date(1970, 1, 1).at(0, 0, 0, 0);
    let time = epoch.checked_add(jiff::SignedDuration::from_micros(microseconds))?;
    Ok(shortest_time(&time.to_string().replace('T', " ")))
}

/// Without trailing zeros in the fraction, and without the time at midnight.
fn shortest_time(time: &str) -> String {
    let time = match time.contains('.') {
        true => time.trim_end_matches('0').trim_end_matches('.'),
        false => time,
    };
    time.trim_end_matches(" 00:00:00").to_owned()
}

/// Of seconds that are not negative and may have a fraction.
fn microseconds(seconds: &str) -> anyhow::Result<i64> {
    let (whole, fraction) = seconds.split_once('.').unwrap_or((seconds, ""));
    Ok(format!("{whole}{fraction:0<6}").parse()?)
}

/// The microseconds of a TIME.
fn duration(time: &str) -> anyhow::Result<i64> {
    let parts: Vec<&str> = time.trim_start_matches('-').split(':').collect();
    let [hours, minutes, seconds] = parts.as_slice() else {
        bail!("not a time");
    };

    let minutes = 60 * hours.parse::<i64>()? + minutes.parse::<i64>()?;
    let length = 60 * minutes * MICROSECONDS_PER_SECOND + microseconds(seconds)?;
    Ok(if time.starts_with('-') { -length } else { length })
}

#[cfg(test)]
mod tests {
    use super::{Encoding::*, *};

    #[test]
    fn every_encoding_of_a_value_has_one_spelling_that_no_other_value_has() {
        let values = [
            (
                "date",
                ["0000-00-00", "0000-00-00 00:00:00.000000", "0000-00-00", "0"],
            ),
            (
                "date",
                [
                    "9999-12-31",
                    "9999-12-31 00:00:00.000000",
                    "9999-12-31",
                    "2932896",
                ],
            ),
            (
                "timestamp",
                [
                    "1970-01-02 00:00:10.500",
                    "86410.500000",
                    "86410.5",
                    "1970-01-02T00:00:10.5Z",
                ],
            ),
            (
                "time",
                ["-01:00:00.50", "-1:00:00.500000", "-01:00:00.5", "-3600500000"],
            ),
            ("bit", ["\0\u{5}", "\0\u{5}", "BQ==", "[5,0]"]),
            ("varbinary", ["", "", "", "[]"]),
            ("varbinary", ["\0", "\0", "AA==", "[0]"]),
            ("float", ["123457", "123456.79", "123456.8", "123456.7890625"]),
        ];

        let mut seen = Vec::new();
        for (ty, encoded) in values {
            let mut spellings: Vec<String> = [Query, BinaryLog, DefaultMessage, DebeziumMessage]
                .into_iter()
                .zip(encoded)
                .map(|(encoding, value)| normalized_value(ty, value, encoding).unwrap())
                .collect();
            spellings.dedup();

            assert_eq!(spellings.len(), 1, "{ty}: {spellings:?}");
            assert!(!seen.contains(&spellings), "{ty}: {spellings:?}");
            seen.push(spellings);
        }
    }
}
