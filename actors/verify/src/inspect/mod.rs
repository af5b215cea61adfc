//! Recorded differences, read again: values and correction statements.

mod inspector;
mod statement;

pub use inspector::{ColumnValues, InspectedDifference, Inspector, KeyValue};
