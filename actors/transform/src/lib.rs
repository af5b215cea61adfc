//! Row filters, column mapping and merged tables. Each is a view of a [`oms_core::Source`], so full import, incremental
//! synchronization and verification see the same rows.
//!
//! * [`ShapedSource`] has only the selected rows, columns and changes; [`Condition`] is the language of row filters;
//! * [`MergedSource`] shows several tables as one.

mod condition;
mod merge;
mod shape;

pub use condition::{Computed, Condition, Mistake, check_syntax, uses_like};
pub use merge::{MergedSource, MergedTables, merge_problems};
pub use shape::{
    AddedColumn, ChangeKinds, LeftOut, LeftOutCounts, Shape, ShapedSource, TableChoices, TableShape,
    added_column_type,
};
