//! The daemon: API services, controller, node agent and the wiring of connectors.
//!
//! Every node runs the same [`Daemon`]. It opens the metadata (consensus over a key-value engine),
//! serves the API, and runs two loops over the replicated state: the *controller*, which on the
//! leader proposes what should happen next, and the *agent*, which starts and stops the components
//! that the state assigns to this node. The replicated log is the only channel between them.

mod access;
mod actions;
mod agent;
mod alerts;
mod api;
mod backup;
mod controller;
mod daemon;
mod data_dir;
mod durable_file;
mod ending;
mod failure_report;
mod guard;
mod health;
mod heartbeat;
mod http;
mod identity;
mod join;
mod leadership;
mod lease;
mod leftovers;
mod liveness;
mod load;
mod membership;
mod metadata;
mod monitoring;
mod observer;
mod ocp;
mod peer;
mod primaries;
mod readiness;
mod recovery;
mod registry;
mod removal;
mod reporter;
mod request_body;
mod secrets;
mod server;
mod shard_agent;
mod trust;
mod wiring;

pub use crate::http::has_console;
pub use access::LOCAL_TOKEN_FILE;
pub use daemon::{Daemon, DaemonError, StopReason};
pub use join::JoinOptions;
pub use monitoring::{MetricDescription, metric_descriptions};
pub use recovery::{RecoverySummary, force_recover, restore_backup};
pub use registry::CONNECTORS;
pub use trust::issue_credentials;
