//! The `full` section of a spec: full import options.

use std::time::Duration;

use oms_copy::{DirectLoadPolicy, ExistingPolicy, ImportConfig, ImportTuning, ImportWorkers};
use oms_meta::check_full;
use oms_proto::v1::{Concurrency, FullOptions, OnExistingRows, ProjectSpec};

use super::{or, preset_workers};

/// Most workers that `auto` starts.
const AUTO_WORKERS: u32 = 16;

/// Most workers of an import to a queue: each is a producer.
pub(crate) const MAX_PUBLISHING_WORKERS: u32 = 4;

/// The section with its defaults. `workers` is 0 only with `auto`.
pub fn resolved(spec: &ProjectSpec) -> FullOptions {
    let full = spec.full.unwrap_or_default();
    let workers = or(full.workers, preset_workers(full.concurrency()).unwrap_or(0));
    let chunk_rows = match full.concurrency() {
        Concurrency::Stable => 1_000,
        Concurrency::Normal => 5_000,
        Concurrency::Fast | Concurrency::Custom | Concurrency::Auto | Concurrency::Unspecified => 10_000,
    };
    FullOptions {
        on_existing_rows: or(full.on_existing_rows, OnExistingRows::Stop as i32),
        concurrency: if workers == 0 {
            Concurrency::Auto
        } else {
            Concurrency::Custom
        } as i32,
        workers: bounded(spec, workers),
        chunk_rows: or(full.chunk_rows, chunk_rows),
        max_conflicts: or(full.max_conflicts, 10_000),
        ..full
    }
}

fn bounded(spec: &ProjectSpec, workers: u32) -> u32 {
    if spec.publishes() {
        workers.min(MAX_PUBLISHING_WORKERS)
    } else {
        workers
    }
}

/// The options that may change while the import runs.
pub fn tuning(spec: &ProjectSpec) -> ImportTuning {
    let full = resolved(spec);
    let limit = |n: u64| (n > 0).then_some(n);
    ImportTuning {
        workers: match full.workers {
            0 => ImportWorkers::Auto(bounded(spec, AUTO_WORKERS) as usize),
            n => ImportWorkers::Fixed(n as usize),
        },
        rows_per_second: limit(full.max_rows_per_second),
        bytes_per_second: limit(full.max_bytes_per_second),
        replica_lag: limit(full.max_replica_lag_seconds.into()).map(Duration::from_secs),
    }
}

/// The settings of the importer.
pub fn config(spec: &ProjectSpec) -> ImportConfig {
    let full = resolved(spec);
    ImportConfig {
        tuning: tuning(spec),
        chunk_rows: full.chunk_rows,
        existing: match full.on_existing_rows() {
            OnExistingRows::Ignore => ExistingPolicy::Ignore,
            OnExistingRows::Stop | OnExistingRows::Unspecified => ExistingPolicy::Stop,
        },
        max_conflicts: full.max_conflicts,
        ..ImportConfig::default()
    }
}

/// Whether the step of full import loads tables directly. Copies beside incremental synchronization never do.
pub fn direct_load(spec: &ProjectSpec) -> DirectLoadPolicy {
    if !spec.full.is_some_and(|full| full.direct_load) {
        DirectLoadPolicy::Off
    } else if spec.is_bidirectional() || spec.conflicts.is_some() {
        DirectLoadPolicy::Excluded(
            "the project allows other writers at the destination, whose tables must not be replaced",
        )
    } else {
        DirectLoadPolicy::On
    }
}

pub(crate) fn check(spec: &ProjectSpec, problems: &mut Vec<String>) {
    let Some(full) = &spec.full else { return };
    problems.extend(check_full(full).err());
    let steps = spec.steps.unwrap_or_default();
    if steps.schema && !(steps.full || steps.incremental || steps.verification) {
        problems.push("full: has no effect without the step `full`".to_owned());
    }
}
