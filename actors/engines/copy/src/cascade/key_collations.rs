//! Decides for which values the destination finds every child that the source's foreign key matches. No I/O.

use oms_core::{Row, TableName, Value};

/// Collations of UTF-8 under which two texts of printable ASCII are equal exactly if they differ at most in case.
const CASE_INSENSITIVE: [&str; 8] = [
    "general_ci",
    "general_nopad_ci",
    "unicode_ci",
    "unicode_520_ci",
    "0900_ai_ci",
    "0900_as_ci",
    "uca1400_ai_ci",
    "uca1400_nopad_ai_ci",
];
/// Collations of UTF-8 under which they are equal only if their bytes are.
const CASE_SENSITIVE: [&str; 4] = ["bin", "nopad_bin", "0900_bin", "0900_as_cs"];

/// The values for which a lookup at the destination finds all rows that the source takes for equal. It may find more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LookupCoverage {
    AllValues,
    /// Both the value that is looked up and those in the column must pass [`is_plain_ascii`].
    PlainAscii,
    Unknown,
}

/// Compares the collations of a column at the two ends. Only two collations are alike in different products.
pub(crate) fn coverage(
    source: Option<&str>,
    destination: Option<&str>,
    is_same_product: bool,
) -> LookupCoverage {
    let (from, to) = (source.map(without_charset), destination.map(without_charset));
    if from == to && from.is_none_or(|name| is_same_product || matches!(name, "general_ci" | "bin")) {
        return LookupCoverage::AllValues;
    }
    let is_in = |names: &[&str], collation: Option<&str>| {
        collation.is_some_and(|name| name.starts_with("utf8") && names.contains(&without_charset(name)))
    };
    if is_in(&CASE_SENSITIVE, source)
        || (is_in(&CASE_INSENSITIVE, source) && is_in(&CASE_INSENSITIVE, destination))
    {
        LookupCoverage::PlainAscii
    } else {
        LookupCoverage::Unknown
    }
}

fn without_charset(collation: &str) -> &str {
    collation.split_once('_').map_or(collation, |(_, rest)| rest)
}

/// Whether the texts in these columns are printable ASCII without a trailing space, which only some collations ignore.
pub(crate) fn is_plain_ascii(row: &Row, columns: &[usize]) -> bool {
    columns.iter().all(|column| match row.get(*column) {
        Value::Text(text) => text.iter().all(|byte| matches!(byte, b' '..=b'~')) && !text.ends_with(b" "),
        _ => true,
    })
}

/// The reason, for people, why a value that fails [`is_plain_ascii`] ends a copy by chunks.
pub(crate) fn non_ascii_reason(table: &TableName) -> String {
    format!(
        "a foreign key of {table} has a value that is not plain ASCII, and may compare otherwise at the destination"
    )
}

#[cfg(test)]
mod tests {
    use oms_core::RowBuilder;

    use super::{LookupCoverage::*, *};

    #[test]
    fn collations_that_differ_cover_ascii_if_the_destination_ignores_as_much() {
        for (source, destination, expected) in [
            ("utf8_general_ci", "utf8mb4_general_ci", AllValues),
            ("utf8mb4_0900_ai_ci", "utf8mb4_general_ci", PlainAscii),
            ("utf8mb4_0900_ai_ci", "utf8mb4_0900_ai_ci", PlainAscii),
            ("utf8mb4_0900_as_cs", "utf8mb4_bin", PlainAscii),
            ("utf8mb4_0900_ai_ci", "utf8mb4_bin", Unknown),
            ("utf8mb4_0900_ai_ci", "utf8mb4_turkish_ci", Unknown),
            ("utf8mb4_danish_ci", "utf8mb4_general_ci", Unknown),
            ("utf16_unicode_ci", "utf16_general_ci", Unknown),
        ] {
            assert_eq!(
                coverage(Some(source), Some(destination), false),
                expected,
                "{source} to {destination}"
            );
        }
        assert_eq!(coverage(None, None, false), AllValues);
    }

    #[test]
    fn plain_ascii_has_no_accent_control_character_or_trailing_space() {
        let is_plain = |text: &str| {
            let row = RowBuilder::build([Value::Null, Value::Text(text.as_bytes())].into_iter()).unwrap();
            is_plain_ascii(&row, &[0, 1])
        };
        assert!(is_plain("123E4567-e89b-12d3-a456-426614174000") && is_plain("") && is_plain("a b"));
        assert!(!is_plain("é") && !is_plain("a\u{1}") && !is_plain("a "));
    }
}
