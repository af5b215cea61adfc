//! Checks before anything is changed.

mod foreign_keys;
mod grants;
mod keys;
mod ledger;
mod log;
mod moments;
mod objects;
mod pair;
mod plan;
mod privileges;
mod run;
mod visibility;

pub use grants::{GrantLine, GrantScope, Grants};
pub use keys::KEYS;
pub use moments::undo_retention;
pub use plan::{PrecheckPlan, Seen, Steps};
pub use privileges::account_name;
pub use run::{run, run_source};
pub use visibility::{HiddenPrograms, PROGRAMS_KEY, hidden_programs};
