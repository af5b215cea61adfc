//! Node configuration: TOML file < environment < flags.
//!
//! Every key has a default, so that a node starts without any file. A misspelt setting must not be silently without
//! effect: unknown keys of the file are refused, unknown variables are reported.

mod load;
mod login_requirement;
mod running_node;
mod settings;

pub use load::{ConfigError, ConfigSources, load};
pub use login_requirement::LoginRequirement;
pub use running_node::{ADDRESS_FILE, AddressFile, LOCAL_TOKEN_FILE, running_address};
pub use settings::{ConsoleConfig, NodeConfig, TelemetryConfig};
