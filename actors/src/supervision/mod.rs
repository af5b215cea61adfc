//! The supervision tree: a root, a supervisor for each component, and under it a worker for each run.

mod connection_limit;
mod error_streak;
mod host;
mod policy;
mod supervisor;
mod task;
mod wait_report;
mod watchdog;
mod worker;

pub use connection_limit::ConnectionLimit;
pub use host::{ComponentHost, HostError};
pub use policy::RestartPolicy;
pub(crate) use task::TaskSupervisor;
pub(crate) use wait_report::WaitReporter;
