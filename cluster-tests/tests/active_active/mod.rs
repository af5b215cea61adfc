//! Replication groups and two-way projects.

mod conflicts;
mod crossing_writes;
mod cycles;
mod group_application;
pub(crate) mod group_bed;
mod group_django;
mod group_oceanbase_ddl;
mod group_triggers;
pub(crate) mod group_workload;
mod groups;
mod reverse;
