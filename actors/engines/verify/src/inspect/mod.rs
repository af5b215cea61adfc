//! Inspection of recorded differences: current row values and correction statements.

mod inspector;
mod statement;

pub use inspector::{ColumnValues, InspectedDifference, Inspector, KeyValue};
