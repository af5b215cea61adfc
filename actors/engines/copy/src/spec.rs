//! Derives the importer's settings from a project's spec.

use std::time::Duration;

use oms_plan::options::full::{bounded, resolved};
use oms_proto::v1::{OnExistingRows, ProjectSpec};

use crate::{DirectLoadPolicy, ExistingPolicy, ImportConfig, ImportTuning, ImportWorkers};

/// Most workers that `auto` starts.
const AUTO_WORKERS: u32 = 16;

impl ImportTuning {
    /// The options that may change while the import runs.
    pub fn from_spec(spec: &ProjectSpec) -> Self {
        let full = resolved(spec);
        let limit = |n: u64| (n > 0).then_some(n);
        Self {
            workers: match full.workers {
                0 => ImportWorkers::Auto(bounded(spec, AUTO_WORKERS) as usize),
                n => ImportWorkers::Fixed(n as usize),
            },
            rows_per_second: limit(full.max_rows_per_second),
            bytes_per_second: limit(full.max_bytes_per_second),
            replica_lag: limit(full.max_replica_lag_seconds.into()).map(Duration::from_secs),
        }
    }
}

impl ImportConfig {
    /// The settings of the importer.
    pub fn from_spec(spec: &ProjectSpec) -> Self {
        let full = resolved(spec);
        Self {
            tuning: ImportTuning::from_spec(spec),
            chunk_rows: full.chunk_rows,
            existing: match full.on_existing_rows() {
                OnExistingRows::Ignore => ExistingPolicy::Ignore,
                OnExistingRows::Stop | OnExistingRows::Unspecified => ExistingPolicy::Stop,
            },
            max_conflicts: full.max_conflicts,
            ..Self::default()
        }
    }
}

impl DirectLoadPolicy {
    /// Whether the step of full import loads tables directly. Copies beside incremental synchronization never do.
    pub fn from_spec(spec: &ProjectSpec) -> Self {
        if !spec.full.is_some_and(|full| full.direct_load) {
            Self::Off
        } else if spec.is_bidirectional() || spec.conflicts.is_some() {
            Self::Excluded(
                "the project allows other writers at the destination, whose tables must not be replaced",
            )
        } else {
            Self::On
        }
    }
}
