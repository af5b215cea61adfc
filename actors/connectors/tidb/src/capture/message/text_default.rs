//! Converts the defaults that older TiCDC sends as text, whatever the column's type.
//!
//! A row that is older than an added column does not store it. Before 6.5.9, 7.1.5, 7.5.2 and 8.0 TiCDC then takes the default
//! as TiDB has recorded it (pingcap/tiflow v6.1.7, `cdc/entry/mounter.go`, `getDefaultOrZeroValue`).

/// Precedes the label of an ENUM, or the labels of a SET, in an image. No number begins with it.
pub(crate) const LABEL: u8 = b'\'';

pub(super) fn label(text: &str) -> Vec<u8> {
    [&[LABEL][..], text.as_bytes()].concat()
}

/// The number of a BIT default, which is recorded as bytes. `None`: JSON has replaced some that are not UTF-8.
pub(super) fn bits(text: &str) -> Option<Vec<u8>> {
    let is_intact = text.len() <= 8 && !text.contains(char::REPLACEMENT_CHARACTER);
    let number = text
        .bytes()
        .fold(0u64, |number, byte| (number << 8) | u64::from(byte));
    is_intact.then(|| number.to_string().into_bytes())
}

/// Whether a text begins like a number. The decoder checks the rest.
pub(super) fn is_number(text: &str) -> bool {
    text.starts_with(|c: char| c == '-' || c.is_ascii_digit())
}
