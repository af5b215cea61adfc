//! Nodes, voters, leadership and recovery.

pub(crate) mod leadership;
pub(crate) mod node;
pub(crate) mod recovery;
mod token;
pub(crate) mod view;
pub(crate) mod voters;
