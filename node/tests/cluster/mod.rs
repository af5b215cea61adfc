//! Cluster tests: the nodes run in one process, each on its own runtime, which can be torn down like a process.

mod any_node;
mod bed;
mod join;
mod leadership;
mod members;
