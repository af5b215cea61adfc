//! Formats a count with its singular or plural noun, for summaries.

use std::fmt::Display;

/// `1 table`, `2 tables`.
pub fn counted(number: impl Display, singular: &str) -> String {
    match number.to_string().as_str() {
        "1" => format!("1 {singular}"),
        number => format!("{number} {singular}s"),
    }
}
