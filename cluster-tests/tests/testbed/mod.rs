//! The test servers and their tools.

mod content;
mod server_kinds;
mod testbed_binary;
