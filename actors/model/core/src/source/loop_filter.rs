//! Loop prevention: filters out the transactions that the opposite direction of replication wrote.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use crate::ProjectId;

/// Begins a comment in the DDL that omsnode executes beside running replication. Servers log it, except with statements that they
/// print themselves, such as that which drops a table.
pub const DDL_MARKER: &str = "omsnode_ddl_";

/// Begins a statement that a polled site of a replication group never ran. It names a table whose last writes before DDL may be in no
/// polling cycle: links pass it, and the table is verified.
pub const UNSEEN_WRITES: &str = "/* omsnode_unseen_writes */";

/// Begins a statement that a polled source never ran. It names a table whose rows before DDL cannot be compared any more: it is neither
/// executed nor sent, and the table is rebuilt. Feature level 11.
pub const LOST_ROWS: &str = "/* omsnode_lost_rows */";

/// Makes a source skip the transactions that a project or its reverse projects wrote, and counts them. Clones share
/// the count.
#[derive(Clone, Debug)]
pub struct LoopFilter {
    project: ProjectId,
    guesses: bool,
    reads_notes: bool,
    left_out: Arc<AtomicU64>,
    markers: Arc<AtomicU64>,
}

impl LoopFilter {
    /// Creates the filter for all projects of one [`ProjectId::family`].
    pub fn of(project: &ProjectId) -> Self {
        Self {
            project: project.clone(),
            guesses: false,
            reads_notes: false,
            left_out: Arc::default(),
            markers: Arc::default(),
        }
    }

    /// Makes the filter also skip writes that cannot carry a marker if their session had a sink's settings. An
    /// application may have these too, so this is not for a reader that replicates.
    #[must_use]
    pub fn guessing(self) -> Self {
        Self {
            guesses: true,
            ..self
        }
    }

    /// Whether the filter is [`LoopFilter::guessing`].
    pub fn guesses(&self) -> bool {
        self.guesses
    }

    /// Makes a binary log give the [notes](crate::LogEvent::Note) of the skipped transactions.
    #[must_use]
    pub fn with_notes(self) -> Self {
        Self {
            reads_notes: true,
            ..self
        }
    }

    /// Whether the filter is [`LoopFilter::with_notes`].
    pub fn reads_notes(&self) -> bool {
        self.reads_notes
    }

    /// One of these projects.
    pub fn project(&self) -> &ProjectId {
        &self.project
    }

    /// Transactions with changes of captured tables that were left out; those that were read twice count twice.
    pub fn transactions(&self) -> u64 {
        self.left_out.load(Ordering::Relaxed)
    }

    /// Transactions that carried a marker of these projects, with changes of captured tables or without.
    pub fn markers(&self) -> u64 {
        self.markers.load(Ordering::Relaxed)
    }

    /// Counts a transaction that carried a marker.
    pub fn count(&self, left_out: bool) {
        self.markers.fetch_add(1, Ordering::Relaxed);
        self.left_out.fetch_add(left_out.into(), Ordering::Relaxed);
    }
}
