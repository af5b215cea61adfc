//! All that the state machine knows of earlier releases. Their Raft entries must replay to the state that they gave then.

mod former_defaults;
mod migration;
mod rules;
pub(crate) mod sub_projects;

pub(crate) use rules::OldRule;
