//! Schemas and values of dates and times in each `time.precision.mode`.

use oms_core::{CivilDateTime, Duration};

use super::TimeMode;
use crate::{
    connect::{Schema, SchemaKind, ValueWriter},
    temporal::{self, FractionStyle},
};

const DAY_MICROS: i64 = 86_400_000_000;

/// The unit in which a column's dates or times are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeUnit {
    Millis,
    Micros,
    Nanos,
    /// Milliseconds under Kafka Connect's names.
    Connect,
    Iso,
}

impl TimeUnit {
    /// The unit of a date, or of a timestamp with so many fractional digits.
    pub(crate) fn of_timestamp(mode: TimeMode, fraction: u8) -> Self {
        match mode {
            TimeMode::Adaptive | TimeMode::AdaptiveTimeMicroseconds if fraction <= 3 => Self::Millis,
            TimeMode::Adaptive | TimeMode::AdaptiveTimeMicroseconds | TimeMode::Microseconds => Self::Micros,
            TimeMode::Nanoseconds => Self::Nanos,
            TimeMode::Connect => Self::Connect,
            TimeMode::IsoString => Self::Iso,
        }
    }

    /// The unit of a time with so many fractional digits.
    pub(crate) fn of_time(mode: TimeMode, fraction: u8) -> Self {
        match mode {
            TimeMode::AdaptiveTimeMicroseconds => Self::Micros,
            _ => Self::of_timestamp(mode, fraction),
        }
    }

    fn schema(self, kind: SchemaKind, noun: &str) -> Schema {
        let (kind, prefix) = match self {
            Self::Millis => (kind, "io.debezium.time."),
            Self::Micros => (SchemaKind::Int64, "io.debezium.time.Micro"),
            Self::Nanos => (SchemaKind::Int64, "io.debezium.time.Nano"),
            Self::Connect => (kind, "org.apache.kafka.connect.data."),
            Self::Iso => (SchemaKind::Text, "io.debezium.time.Iso"),
        };
        Schema::named(kind, format!("{prefix}{noun}"), Some(1))
    }

    pub(crate) fn date_schema(self) -> Schema {
        match self {
            Self::Connect | Self::Iso => self.schema(SchemaKind::Int32, "Date"),
            Self::Millis | Self::Micros | Self::Nanos => Self::Millis.schema(SchemaKind::Int32, "Date"),
        }
    }

    pub(crate) fn time_schema(self) -> Schema {
        self.schema(SchemaKind::Int32, "Time")
    }

    pub(crate) fn timestamp_schema(self) -> Schema {
        self.schema(SchemaKind::Int64, "Timestamp")
    }

    /// Writes the date that begins so many microseconds after 1970. `None` if its text has no four-digit year.
    pub(crate) fn write_date(self, micros: i64, writer: &mut ValueWriter<'_>) -> Option<()> {
        if self == Self::Connect && writer.in_header {
            return write_in_header(micros, writer);
        }
        if self != Self::Iso {
            writer.integer(micros.div_euclid(DAY_MICROS));
            return Some(());
        }
        let at = CivilDateTime::from_epoch_micros(micros)?;
        in_utc(writer, |out| temporal::date(at.date, out))
    }

    /// Whether the unit drops digits of a time with so many fractional digits.
    pub(crate) fn cuts(self, fraction: u8) -> bool {
        matches!(self, Self::Millis | Self::Connect) && fraction > 3
    }

    /// Whether the unit has a value for a time: some take only times of day.
    pub(crate) fn holds_time(self, micros: i64) -> bool {
        matches!(self, Self::Micros | Self::Nanos) || (0..=DAY_MICROS).contains(&micros)
    }

    /// Writes microseconds since midnight. `None` if the unit's type cannot hold them.
    pub(crate) fn write_time(self, micros: i64, writer: &mut ValueWriter<'_>) -> Option<()> {
        match self {
            Self::Connect if writer.in_header => write_in_header(micros, writer)?,
            Self::Millis | Self::Connect => writer.integer(i64::from(i32::try_from(micros / 1_000).ok()?)),
            Self::Micros => writer.integer(micros),
            Self::Nanos => writer.integer(micros.checked_mul(1_000)?),
            Self::Iso => {
                let of_day = Duration(micros.rem_euclid(DAY_MICROS));
                in_utc(writer, |out| temporal::time(of_day, FractionStyle::Trimmed, out))?;
            }
        }
        Some(())
    }

    /// Writes microseconds since 1970. `None` if the unit's type cannot hold them.
    pub(crate) fn write_timestamp(self, micros: i64, writer: &mut ValueWriter<'_>) -> Option<()> {
        match self {
            Self::Connect if writer.in_header => write_in_header(micros, writer)?,
            Self::Millis | Self::Connect => writer.integer(micros.div_euclid(1_000)),
            Self::Micros => writer.integer(micros),
            // Debezium's numbers wrap outside the years 1678 to 2262.
            Self::Nanos => writer.integer(micros.wrapping_mul(1_000)),
            Self::Iso => write_instant(micros, FractionStyle::Trimmed, writer)?,
        }
        Some(())
    }
}

/// Kafka Connect's header converter chooses the form of a date, time or timestamp by its value.
fn write_in_header(micros: i64, writer: &mut ValueWriter<'_>) -> Option<()> {
    let at = CivilDateTime::from_epoch_micros(micros)?;
    if micros < DAY_MICROS {
        temporal::time(
            Duration(micros.rem_euclid(DAY_MICROS)),
            FractionStyle::Digits(3),
            writer.out,
        );
    } else if micros.div_euclid(1_000) % (DAY_MICROS / 1_000) == 0 {
        temporal::date(at.date, writer.out);
        return Some(());
    } else {
        temporal::date_time(at, b'T', FractionStyle::Digits(3), writer.out);
    }
    writer.out.push(b'Z');
    Some(())
}

/// Writes microseconds since 1970 as ISO 8601 text in UTC.
pub(crate) fn write_instant(
    micros: i64,
    fraction: FractionStyle,
    writer: &mut ValueWriter<'_>,
) -> Option<()> {
    let at = CivilDateTime::from_epoch_micros(micros)?;
    in_utc(writer, |out| temporal::date_time(at, b'T', fraction, out))
}

/// Writes the text that `write` appends, and `Z`.
pub(crate) fn in_utc(writer: &mut ValueWriter<'_>, write: impl FnOnce(&mut Vec<u8>)) -> Option<()> {
    let written = writer.text_by(|_, out| {
        write(out);
        out.push(b'Z');
        Ok(())
    });
    written.ok()
}
