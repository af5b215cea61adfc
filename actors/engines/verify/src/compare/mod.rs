//! Comparison rules: row equality and key ordering across the source and the destination.

mod column_rule;
mod digest_plan;
mod key_order;
mod key_rule;
mod normal_form;
mod table_rule;

pub(crate) use column_rule::{ColumnRule, ComparisonForm};
pub(crate) use key_rule::KeyRule;
pub(crate) use oms_charset::is_utf8_family;
pub use oms_charset::{Charsets, Utf8Charsets};
pub(crate) use table_rule::{RowDigest, TableRule};

/// Whether two values of JSON columns have the same content.
pub fn is_same_document(a: &str, b: &str) -> bool {
    oms_core::json::canonical(a, true).is_some_and(|a| oms_core::json::canonical(b, true) == Some(a))
}

#[cfg(test)]
mod tests;
