//! Health, offered actions, alerts and metrics.

pub(crate) mod actions;
pub(crate) mod alerts;
pub(crate) mod health;
pub(crate) mod monitoring;
