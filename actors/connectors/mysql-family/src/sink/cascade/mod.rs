//! Reproduces the referential actions of foreign keys with explicit statements: `node/docs/design/foreign-keys.md`.
//!
//! The destination's own foreign keys cannot be used for this: they may be missing until the switchover, and enabling
//! their actions also enables their checks.

mod action;
mod children;
mod direct;
mod execute;
mod plan;
mod ranges;
#[cfg(test)]
pub(super) mod tests;
mod variants;

pub(super) use execute::{add_without_reads, note_written_keys, write};
pub(super) use plan::CascadePlan;
