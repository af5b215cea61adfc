//! Comparison rules: row equality and key ordering across the source and the destination.

mod column_rule;
mod digest_plan;
mod json;
mod key_order;
mod key_rule;
mod normal_form;
mod table_rule;

pub(crate) use column_rule::{ColumnRule, ComparisonForm};
pub(crate) use key_rule::KeyRule;
pub(crate) use oms_charset::is_utf8_family;
pub use oms_charset::{Charsets, Utf8Charsets};
pub(crate) use table_rule::{RowDigest, TableRule};

#[cfg(test)]
mod tests;
