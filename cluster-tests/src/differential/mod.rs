//! The differential test: replicates random statement histories between real servers (`node/docs/design/fuzzing.md`).
//!
//! A seed gives a schema, rows, DDL and session settings. Each history must end with both sides equal by the testbed's own
//! judge, or with a stop that names its cause.

mod catalog;
mod ddl;
mod dml;
mod history;
mod key;
pub mod life;
mod run;
mod types;

pub use key::RandomKey;
pub use run::{HistoryOutcome, OutcomeCounts, run};
