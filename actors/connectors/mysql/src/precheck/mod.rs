//! Checks before anything is changed.

mod flashback;
mod foreign_keys;
mod grants;
mod ledger;
mod log;
mod managed_retention;
mod objects;
mod pair;
mod privileges;
mod run;
mod visibility;

pub use flashback::undo_retention;
pub use grants::{GrantLine, GrantScope, Grants};
pub use privileges::account_name;
pub use run::{run, run_destination, run_source};
pub use visibility::{HiddenPrograms, PROGRAMS_KEY, hidden_programs};
