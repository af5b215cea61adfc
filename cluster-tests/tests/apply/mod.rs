//! Incremental synchronization.

mod batch_statements;
mod cascades;
mod commit_order;
mod generated_columns;
mod keyless_changes;
mod large;
mod large_batches;
mod member_keys;
mod workloads;
