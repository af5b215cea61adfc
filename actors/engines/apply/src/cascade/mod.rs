//! Reproduces the foreign key actions that the source does not log: `node/docs/design/foreign-keys.md`.

mod actions;
mod scope;

pub(crate) use actions::CascadeActions;
pub use scope::CascadeScope;
