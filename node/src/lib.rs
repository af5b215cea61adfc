//! The daemon: API services, controller, node agent and the wiring of connectors.
//!
//! Every node runs the same [`Daemon`]. It opens the metadata (consensus over a key-value engine),
//! serves the API, and runs two loops over the replicated state: the *controller*, which on the
//! leader proposes what should happen next, and the *agent*, which starts and stops the components
//! that the state assigns to this node. The replicated log is the only channel between them.

mod agent;
mod api;
mod cluster;
mod daemon;
mod failure_report;
mod http;
mod metadata;
mod observability;
mod ocp;
mod registry;
mod security;

pub use crate::http::has_console;
pub use cluster::join::JoinOptions;
pub use cluster::recovery::{RecoverySummary, force_recover, restore_backup};
pub use daemon::{Daemon, DaemonError, StopReason};
pub use observability::monitoring::{MetricDescription, metric_descriptions};
pub use registry::CONNECTORS;
pub use security::trust::issue_credentials;
