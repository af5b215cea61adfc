//! Prechecks: what is checked, and what is found.

mod item;
mod keys;
mod plan;

pub use item::{PrecheckItem, PrecheckSide, PrecheckStatus, are_connected, listed};
pub use keys::PRECHECK_KEYS;
pub use plan::{PrecheckPlan, PrecheckSteps, Projection};
