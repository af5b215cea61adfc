//! The `omsnode` command: the daemon (`omsnode start`) and the client of its API.
//!
//! Data goes to standard output, everything else to standard error, and both go through one module.
//! Commands are implemented in `commands`, one file per noun; the exit codes are [`Exit`].
//! [`parse_spec`] reads a project's spec file and never panics, whatever the bytes are.

#[cfg(feature = "daemon")]
mod allocator;
mod app;
mod client;
mod column_mapping;
mod commands;
mod confirm;
mod connection;
mod connection_flags;
mod connection_url;
mod credentials;
mod debezium;
mod error;
mod exit;
mod help;
mod local_node;
mod login;
mod named;
mod object_list;
mod output;
mod password;
mod process_list;
mod signals;
mod spec;
mod statements;
mod text_file;
mod timeout;
mod watch;

pub use app::{command_line, run};
pub use exit::Exit;
pub use object_list::{ObjectList, ObjectListError, parse_object_list, write_object_list};
pub use spec::{SpecError, parse_group_spec, parse_spec};
pub use statements::{StatementError, split_statements};
