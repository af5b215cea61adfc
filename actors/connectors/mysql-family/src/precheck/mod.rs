//! Prechecks: read-only checks of source and destination before a project changes anything.

mod durability;
mod foreign_keys;
mod grants;
mod invalid_dates;
mod ledger;
mod log;
mod objects;
mod oceanbase_privileges;
mod pair;
mod privileges;
mod replicas;
mod run;
mod system_views;
mod visibility;

pub use grants::{GrantLine, GrantScope, Grants};
pub(crate) use log::check_filters;
pub use oceanbase_privileges::NEWER_OCEANBASE_PRIVILEGES;
pub use privileges::{account_name, check_hidden_tables};
pub use replicas::check_replicas;
pub use run::{run, run_destination, run_source};
pub use system_views::MEMSTORE_QUERIES;
pub use visibility::{HiddenPrograms, hidden_programs};
