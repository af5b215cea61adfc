//! Parsers for `SHOW CREATE` output and for DDL written by clients.

mod cursor;
mod database;
mod ddl;
mod equivalence;
mod expression;
mod operations;
mod options;
mod partition;
mod quote;
mod sequence;
mod text_call;
mod time_zone;
mod token;
mod view;
mod view_functions;
mod view_tables;

pub(crate) use ddl::{parse_ddl, tier_of, without_modes};
pub(crate) use equivalence::compare_expressions;
pub use equivalence::{Equivalence, comparable};
pub(crate) use expression::{
    as_literal, call_name, enclose_match_columns, has_full_text_search, has_function, rename_columns,
    replace_columns, strip_introducers, unwrap_parentheses, words,
};
pub(crate) use operations::{compares_strings, is_only_argument_of, json_decimals_as_text, operations};
pub(crate) use quote::{identifier, text};
pub(crate) use sequence::rename_sequences;
pub(crate) use text_call::{replace_text_calls, text_arguments};
pub(crate) use time_zone::{ZoneDependence, uses_time_zone};
