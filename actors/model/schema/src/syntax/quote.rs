//! Quotes identifiers and string literals.

pub(crate) use oms_sql::quote_identifier as identifier;

/// A text literal that every server reads the same way while backslashes escape (which is the
/// case unless the SQL mode says `NO_BACKSLASH_ESCAPES`).
pub(crate) fn text(value: &str) -> String {
    let mut out = String::with_capacity(value.len() + 2);
    out.push('\'');
    for c in value.chars() {
        match c {
            '\'' => out.push_str("''"),
            '\\' => out.push_str("\\\\"),
            '\0' => out.push_str("\\0"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\u{1a}' => out.push_str("\\Z"),
            other => out.push(other),
        }
    }
    out.push('\'');
    out
}
