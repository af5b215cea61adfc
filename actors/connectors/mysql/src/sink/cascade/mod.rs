//! Reproducing the actions of foreign keys with statements of our own: `node/docs/design/foreign-keys.md`.
//!
//! The destination's own keys are of no use for it: they may be missing until the switchover, and to let them act is to let
//! them check, too.

mod action;
mod execute;
mod plan;
mod variants;

pub(super) use execute::{note, write};
pub(super) use plan::CascadePlan;
