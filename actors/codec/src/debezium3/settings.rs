//! The connector settings that shape Debezium's messages.

use super::FlatSettings;

/// The settings of the dialect `debezium_3`. The defaults are Debezium's and Kafka Connect's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DebeziumSettings {
    /// `decimal.handling.mode`.
    pub decimals: DecimalMode,
    /// `time.precision.mode`.
    pub times: TimeMode,
    /// `bigint.unsigned.handling.mode`.
    pub unsigned_bigint: UnsignedBigintMode,
    /// `binary.handling.mode`.
    pub binary: BinaryMode,
    /// `interval.handling.mode`.
    pub intervals: IntervalMode,
    /// Whether TRUNCATE has an event.
    pub send_truncates: bool,
    /// `provide.transaction.metadata`.
    pub transaction_metadata: bool,
    /// `unavailable.value.placeholder`.
    pub unavailable_value: String,
    /// `key.converter.schemas.enable`.
    pub key_schema: bool,
    /// `value.converter.schemas.enable`.
    pub value_schema: bool,
    /// The opposite of the converters' `replace.null.with.default`.
    pub keep_nulls: bool,
    /// The opposite of `enable.time.adjuster`.
    pub keep_early_years: bool,
    /// The transformation `ExtractNewRecordState`.
    pub flat: Option<FlatSettings>,
}

impl Default for DebeziumSettings {
    fn default() -> Self {
        Self {
            decimals: DecimalMode::Precise,
            times: TimeMode::AdaptiveTimeMicroseconds,
            unsigned_bigint: UnsignedBigintMode::Long,
            binary: BinaryMode::Bytes,
            intervals: IntervalMode::Numeric,
            send_truncates: false,
            transaction_metadata: false,
            unavailable_value: "__debezium_unavailable_value".to_owned(),
            key_schema: true,
            value_schema: true,
            keep_nulls: false,
            keep_early_years: false,
            flat: None,
        }
    }
}

/// The representation of exact numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecimalMode {
    /// The unscaled value as bytes.
    Precise,
    /// The nearest 64-bit float.
    Double,
    /// The digits as text.
    String,
}

/// The representation of dates and times without a zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeMode {
    /// Milliseconds or microseconds, by the column's precision.
    Adaptive,
    /// As `Adaptive`, but TIME is always in microseconds.
    AdaptiveTimeMicroseconds,
    /// Kafka Connect's types, in milliseconds.
    Connect,
    /// ISO 8601 text.
    IsoString,
    /// Microseconds.
    Microseconds,
    /// Nanoseconds.
    Nanoseconds,
}

/// The representation of BIGINT UNSIGNED.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnsignedBigintMode {
    /// A signed 64-bit integer.
    Long,
    /// A decimal without fraction.
    Precise,
}

/// The representation of byte strings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BinaryMode {
    /// Kafka Connect's bytes.
    Bytes,
    /// Base64 text.
    Base64,
    /// Base64 text in the alphabet for URLs.
    Base64UrlSafe,
    /// Hexadecimal text.
    Hex,
}

/// The representation of PostgreSQL's intervals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IntervalMode {
    /// Microseconds.
    Numeric,
    /// An ISO 8601 duration.
    String,
}
