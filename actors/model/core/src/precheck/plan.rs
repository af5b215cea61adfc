//! The input of a precheck: a project's objects, steps and options.

use std::sync::Arc;

use crate::{Failure, OldRowNeeds, TableName, TableSchema};

/// The steps of the project.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PrecheckSteps {
    /// Schema migration.
    pub schema: bool,
    /// Full import.
    pub full: bool,
    /// Incremental synchronization.
    pub incr: bool,
    /// DDL is replicated.
    pub follows_ddl: bool,
}

/// The objects and steps of a project, as far as prechecks need them.
#[derive(Clone)]
pub struct PrecheckPlan {
    /// Source tables and their destinations.
    pub tables: Vec<(TableName, TableName)>,
    /// Source views and their destinations.
    pub views: Vec<(TableName, TableName)>,
    /// The steps.
    pub steps: PrecheckSteps,
    /// The database for our own tables at the destination.
    pub meta_database: String,
    /// The time now, in microseconds since the epoch, for the clocks' comparison.
    pub now_us: i64,
    /// Several tables may go to one table of the destination.
    pub merges: bool,
    /// Tables without transactions and without a key may be locked while they are copied.
    pub locks_keyless_tables: bool,
    /// The old values that changes must carry: for filters, conflict rules and messages.
    pub needs_old_rows: OldRowNeeds,
    /// The project may alter source tables so that they log them (`incremental.set_replica_identity`).
    pub sets_replica_identity: bool,
    /// How tables of the source are seen: with the columns that are chosen of them.
    pub seen: Projection,
}

/// Maps a source table's schema to the one that the destination should have. Fails if the filter or projection does not
/// fit the schema.
pub type Projection = Arc<dyn Fn(TableSchema) -> Result<TableSchema, Failure> + Send + Sync>;

impl PrecheckPlan {
    /// The source databases, each once, in the order of their first object.
    pub fn source_databases(&self) -> Vec<&str> {
        distinct(
            self.tables
                .iter()
                .chain(&self.views)
                .map(|(s, _)| s.database.as_str()),
        )
    }

    /// The destination databases, each once.
    pub fn destination_databases(&self) -> Vec<&str> {
        distinct(
            self.tables
                .iter()
                .chain(&self.views)
                .map(|(_, d)| d.database.as_str()),
        )
    }
}

fn distinct<'n>(names: impl Iterator<Item = &'n str>) -> Vec<&'n str> {
    let mut all = Vec::new();
    for name in names {
        if !all.contains(&name) {
            all.push(name);
        }
    }
    all
}
