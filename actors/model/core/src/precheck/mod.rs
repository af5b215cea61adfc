//! Prechecks, which run before a project starts: their input, item keys and results.

mod item;
mod keys;
mod old_rows;
mod plan;

pub use item::{PrecheckItem, PrecheckSide, PrecheckStatus, are_connected, listed};
pub use keys::PrecheckKey;
pub use old_rows::OldRowNeeds;
pub use plan::{PrecheckPlan, PrecheckSteps, Projection};
