//! Loop prevention: filters out the transactions that the opposite direction of replication wrote.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use crate::ProjectId;

/// Tells a source to skip the transactions that a project or its reverse projects wrote, and counts them. Clones share
/// the count.
#[derive(Clone, Debug)]
pub struct LoopFilter {
    project: ProjectId,
    left_out: Arc<AtomicU64>,
    markers: Arc<AtomicU64>,
}

impl LoopFilter {
    /// For all projects of one [`ProjectId::family`].
    pub fn of(project: &ProjectId) -> Self {
        Self {
            project: project.clone(),
            left_out: Arc::default(),
            markers: Arc::default(),
        }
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
