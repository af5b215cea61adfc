//! Checks before anything is changed.

mod flashback;
mod foreign_keys;
mod grants;
mod ledger;
mod log;
mod objects;
mod pair;
mod privileges;
mod replicas;
mod run;
mod visibility;

pub use flashback::undo_retention;
pub use grants::{GrantLine, GrantScope, Grants};
pub(crate) use log::check_filters;
pub use privileges::account_name;
pub use replicas::check_replicas;
pub use run::{run, run_destination, run_source};
pub use visibility::{HiddenPrograms, PROGRAMS_KEY, hidden_programs};
