//! Identifiers, epochs and other small value types shared by every omsnode crate.
//!
//! This crate depends on nothing of ours. Whatever two crates must agree on without knowing each
//! other (a component's name, an epoch, an error code) is defined here once.

mod component;
mod end_names;
mod epoch;
mod error_code;
mod error_fields;
mod id;

pub use component::{ComponentKind, StepKind};
pub use end_names::swap_end_names;
pub use epoch::{ClaimNumber, Epoch};
pub use error_code::{Disposition, ErrorCode, catalogue, codes};
pub use error_fields::ErrorFields;
pub use id::{ComponentId, DataSourceId, IdError, NodeId, ProjectId};

/// The target of the spans that are exported as traces. They have the level TRACE, so logs leave them out.
pub const TRACES: &str = "oms_traces";
