//! The texts of JSON's decimals, times and opaque values.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use num_bigint::BigInt;

use crate::decode::key::{self, ColumnValue};
use crate::decode::wire::Cursor;

/// A decimal is printed with the scale that it states, unless that is negative. A quotient stores more digits, which are rounded.
pub(super) fn decimal(mut cursor: Cursor<'_>) -> Option<String> {
    let _precision = cursor.u16().ok()?;
    let stated_scale = i32::from(cursor.u16().ok()?.cast_signed());
    let descriptor = cursor.u32().ok()?;
    let (value, stored_scale) = key::read_scaled(descriptor, &mut cursor).ok()?;

    if stated_scale < 0 {
        return Some(key::trimmed_digits(&value, stored_scale));
    }
    if !key::is_decimal_size(0, stated_scale) {
        return None;
    }

    let factor = BigInt::from(10_u32).pow(stated_scale.abs_diff(stored_scale));
    let rescaled = if stated_scale >= stored_scale {
        value * factor
    } else {
        let magnitude = (value.magnitude() + factor.magnitude() / 2_u32) / factor.magnitude();
        BigInt::from_biguint(value.sign(), magnitude)
    };
    Some(key::plain_digits(&rescaled, stated_scale))
}

/// A date or time in quotes. A time always has six places.
pub(super) fn temporal(value: &ColumnValue) -> Option<String> {
    match *value {
        ColumnValue::Date { year, month, day } => Some(format!("\"{year:04}-{month:02}-{day:02}\"")),
        ColumnValue::DateTime {
            year,
            month,
            day,
            hour,
            minute,
            second,
            microsecond,
        } => Some(format!(
            "\"{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}.{microsecond:06}\""
        )),
        ColumnValue::Time { micros } => {
            let sign = if micros < 0 { "-" } else { "" };
            let seconds = micros.unsigned_abs() / 1_000_000;
            let fraction = micros.unsigned_abs() % 1_000_000;
            Some(format!(
                "\"{sign}{:02}:{:02}:{:02}.{fraction:06}\"",
                seconds / 3600,
                seconds / 60 % 60,
                seconds % 60
            ))
        }
        _ => None,
    }
}

/// Bytes of a binary string or a `BIT`, in Base64 after MySQL's number of their type.
pub(super) fn opaque(mut cursor: Cursor<'_>) -> Option<String> {
    let _kind = cursor.byte().ok()?;
    let stored_type = u16::from_le_bytes(cursor.fixed().ok()?);
    let length = u64::from_le_bytes(cursor.fixed().ok()?);
    let bytes = cursor.take(length).ok()?;

    let mysql_type = match stored_type {
        22 => 253,
        23 => 254,
        24 => 15,
        27 => 249,
        28 => 252,
        29 => 250,
        30 => 251,
        31 => 16,
        _ => return None,
    };
    Some(format!("\"base64:type{mysql_type}:{}\"", STANDARD.encode(bytes)))
}
