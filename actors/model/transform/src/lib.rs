//! Row filters, column mapping and merged tables. Each is a view of a [`oms_core::Source`], so full import, incremental
//! synchronization and verification see the same rows.
//!
//! * [`TransformedSource`] has only the selected rows, columns and changes; [`Condition`] is the language of row
//!   filters;
//! * [`MergedSource`] shows several tables as one.

mod condition;
mod merge;
mod shape;

pub use condition::{ComputedColumn, Condition, ExpressionError, FilterRules, SourceFacts, check_syntax};
pub use merge::{MergedSource, MergedTables, common_backfill, merge_problems, merged_schema};
pub use shape::{
    AddedColumn, ChangeKinds, CompiledTransform, FilterCounters, FilterCounts, TableTransform,
    TableTransforms, TransformedSource, added_column_type,
};
