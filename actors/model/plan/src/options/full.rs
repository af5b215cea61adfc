//! The `full` section of a spec: full import options.

use oms_meta::check_full;
use oms_proto::v1::{Concurrency, FullOptions, OnExistingRows, ProjectSpec};

use super::{or, preset_workers};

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

/// Limits a number of workers to what the destination allows.
pub fn bounded(spec: &ProjectSpec, workers: u32) -> u32 {
    if spec.publishes() {
        workers.min(MAX_PUBLISHING_WORKERS)
    } else {
        workers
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
