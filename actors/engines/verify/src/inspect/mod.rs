//! Inspection of recorded differences: current row values and correction statements.

mod inspector;
mod script;
mod statement;

pub use inspector::{ColumnValues, InspectedDifference, Inspector, KeyValue};
pub use script::CorrectionScript;
pub use statement::Correction;
