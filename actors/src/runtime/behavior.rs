//! The trait that every component implements.

use async_trait::async_trait;
use oms_core::Failure;

use crate::Context;

/// The outcome of a run that ended without an error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunCompletion {
    /// All work is done; one line about the result.
    Done(String),
    /// The run was asked to stop and has stopped.
    Stopped,
}

/// The work of one component.
///
/// `run` may be called again after it ended with an error, and must then determine from durable state alone where to
/// resume. It must watch [`Context::cancel`] and return soon after cancellation. Dropping the future must leave no
/// partial write that a later run cannot repair.
///
/// ```text
/// run ─┬─ Ok(Done) ─────▶ completed
///  ▲   ├─ Ok(Stopped) ──▶ stopped
///  │   └─ Err or panic ─┬─▶ failed
///  └────── back-off ────┘   (the restart policy decides)
/// ```
#[async_trait]
pub trait Behavior: Send + Sync + 'static {
    /// Runs until done, cancelled or failed.
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure>;

    /// Deletes all of the component's state (files, its own rows at a destination). Called only while the component is
    /// not running. Must be idempotent.
    async fn remove(&self, context: &Context) -> Result<(), Failure>;

    /// Describes for the user what is left over, and where, if removal is abandoned.
    fn keeps(&self, context: &Context) -> String {
        format!("what {} keeps", context.id)
    }
}
