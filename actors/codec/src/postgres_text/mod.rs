//! Parses the text in which PostgreSQL prints values that no [`oms_core::ColumnType`] holds.
//!
//! The text is that of a session with `DateStyle` ISO, `IntervalStyle` ISO 8601, `bytea_output` hex and the locale C.

pub(crate) mod array;
pub(crate) mod calendar;
pub(crate) mod geometry;
pub(crate) mod hstore;
pub(crate) mod interval;
pub(crate) mod numeric;

/// The bytes of hexadecimal digits.
pub(crate) fn from_hex(digits: &str) -> Option<Vec<u8>> {
    let (pairs, []) = digits.as_bytes().as_chunks::<2>() else {
        return None;
    };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let byte = |[high, low]: &[u8; 2]| u8::try_from(digit(*high)? * 16 + digit(*low)?).ok();
    pairs.iter().map(byte).collect()
}

/// A string up to its closing quote, without its backslashes, and the text after that quote.
fn unquoted(text: &str) -> Option<(String, &str)> {
    let (mut string, mut rest) = (String::new(), text.chars());
    loop {
        match rest.next()? {
            '"' => return Some((string, rest.as_str())),
            '\\' => string.push(rest.next()?),
            other => string.push(other),
        }
    }
}
