//! Selects and decodes whole rows in a destination's session. It uses the text protocol, so that queries can share a round trip.

use mysql_async::Value as Wire;
use oms_core::{Column, ColumnType, Failure, Row, RowBuilder};

use crate::{
    connection::Side,
    snapshot::{image, image_list},
};

/// The select list that [`decode`] reads, for the table `t`.
pub(super) fn select_list(columns: &[Column]) -> String {
    let selected = |column: &Column| {
        let value = image_list(std::slice::from_ref(column), "t");
        match column.ty {
            // The session would convert the text to UTF-8.
            ColumnType::Char { .. } | ColumnType::VarChar { .. } | ColumnType::Text { .. }
                if !column.ty.charset().is_some_and(oms_charset::is_utf8_family) =>
            {
                format!("CAST({value} AS BINARY)")
            }
            // The server would print six digits of a FLOAT, or the declared scale.
            ColumnType::Float | ColumnType::Double => format!("{value}*1e0"),
            _ => value,
        }
    };
    columns.iter().map(selected).collect::<Vec<_>>().join(",")
}

pub(super) fn decode(columns: &[Column], rows: Vec<mysql_async::Row>) -> Result<Vec<Row>, Failure> {
    let mut builder = RowBuilder::new();
    let decoded = |mut row: mysql_async::Row| {
        for (index, column) in columns.iter().enumerate() {
            if let Some(Wire::Bytes(text)) = row.as_ref(index)
                && let Some(value) = binary_value(&column.ty, text)
            {
                row.place(index, value);
            }
        }
        image(&mut builder, columns, &row, 0, Side::Destination)
    };
    rows.into_iter().map(decoded).collect()
}

/// The value as the binary protocol has it. `None` if that is the text itself, or if the text is not of this type.
fn binary_value(ty: &ColumnType, text: &[u8]) -> Option<Wire> {
    use ColumnType as T;
    let text = || std::str::from_utf8(text).ok();
    Some(match ty {
        T::Integer { .. } | T::Year | T::Enum { .. } | T::Set { .. } => {
            let text = text()?;
            text.parse()
                .map(Wire::UInt)
                .or_else(|_| text.parse().map(Wire::Int))
                .ok()?
        }
        T::Float => Wire::Float(text()?.parse::<f64>().ok()? as f32),
        T::Double => Wire::Double(text()?.parse().ok()?),

        T::Date | T::DateTime { .. } | T::Timestamp { .. } => {
            let text = text()?;
            let (date, time) = text.split_once(' ').unwrap_or((text, "0:0:0"));
            let (year, month, day) = numbers(date, '-')?;
            let (hour, minute, second, micros) = time_of(time)?;
            Wire::Date(year, month, day, hour.try_into().ok()?, minute, second, micros)
        }
        T::Time { .. } => {
            let text = text()?;
            let (hours, minutes, seconds, micros) = time_of(text.trim_start_matches('-'))?;
            Wire::Time(
                text.starts_with('-'),
                u32::from(hours / 24),
                (hours % 24) as u8,
                minutes,
                seconds,
                micros,
            )
        }
        _ => return None,
    })
}

fn numbers(text: &str, separator: char) -> Option<(u16, u8, u8)> {
    let mut parts = text.splitn(3, separator);
    Some((
        parts.next()?.parse().ok()?,
        parts.next()?.parse().ok()?,
        parts.next()?.parse().ok()?,
    ))
}

fn time_of(text: &str) -> Option<(u16, u8, u8, u32)> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let (hours, minutes, seconds) = numbers(whole, ':')?;
    Some((hours, minutes, seconds, format!("{fraction:0<6}").parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_become_the_values_of_the_binary_protocol() {
        let moment = ColumnType::DateTime { fraction: 3 };
        let span = ColumnType::Time { fraction: 1 };
        for (ty, text, value) in [
            (&ColumnType::Year, "0000", Some(Wire::UInt(0))),
            (&ColumnType::Float, "0.10000000149011612", Some(Wire::Float(0.1))),
            (
                &ColumnType::Date,
                "0000-00-00",
                Some(Wire::Date(0, 0, 0, 0, 0, 0, 0)),
            ),
            (
                &moment,
                "2024-02-29 23:59:58.010",
                Some(Wire::Date(2024, 2, 29, 23, 59, 58, 10_000)),
            ),
            (
                &span,
                "-838:59:58.5",
                Some(Wire::Time(true, 34, 22, 59, 58, 500_000)),
            ),
            (&span, "-00:00:00.1", Some(Wire::Time(true, 0, 0, 0, 0, 100_000))),
            (&moment, "yesterday", None),
            (&ColumnType::Json, "1", None),
        ] {
            assert_eq!(binary_value(ty, text.as_bytes()), value, "{text}");
        }
    }
}
