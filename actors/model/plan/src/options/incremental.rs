//! The `incremental` section of a spec: incremental synchronization options.

use std::time::Duration;

use oms_core::Capabilities;
use oms_meta::{MAX_WORKERS, check_incremental, has_step};
use oms_proto::v1::{
    CommitOrder, Concurrency, DdlSynchronization, IncrementalOptions, LostChanges, OnExistingRows,
    PartialRows, ProjectSpec, StepKind,
};

use super::{or, preset_workers};

/// The section with its defaults. `lanes` is 0 only with `auto`.
pub fn resolved(spec: &ProjectSpec, source: &Capabilities) -> IncrementalOptions {
    let options = spec.incremental.unwrap_or_default();
    // Specs of earlier releases were not checked.
    let lanes = or(options.lanes, preset_workers(options.concurrency()).unwrap_or(0)).min(MAX_WORKERS);
    let (lanes, concurrency) = match lanes {
        // One lane keeps the source's order in every topic, whatever messages are keyed by.
        _ if spec.publishes() => (1, Concurrency::Unspecified),
        0 => (0, Concurrency::Auto),
        n => (n, Concurrency::Custom),
    };
    IncrementalOptions {
        lanes,
        concurrency: concurrency as i32,
        caught_up_seconds: or(options.caught_up_seconds, 10),
        retention_hours: retention_hours(spec),
        partial_rows: if applies_partial_rows(spec) {
            PartialRows::Apply
        } else {
            PartialRows::Refuse
        } as i32,
        // Differences that are computed again end elsewhere: only a prefix of them can be resumed from.
        commit_order: match source.net_changes {
            true => CommitOrder::Strict as i32,
            false => or(options.commit_order, CommitOrder::Relaxed as i32),
        },
        ddl: or(options.ddl, DdlSynchronization::Stop as i32),
        lost_changes: or(options.lost_changes, LostChanges::Stop as i32),
        ..options
    }
}

fn retention_hours(spec: &ProjectSpec) -> u32 {
    or(spec.incremental.unwrap_or_default().retention_hours, 24)
}

/// The time for which the change log keeps applied changes.
pub fn retention(spec: &ProjectSpec) -> Duration {
    Duration::from_secs(u64::from(retention_hours(spec)) * 3_600)
}

/// The most bytes of tables that are rebuilt without asking.
pub fn max_rebuild_bytes(spec: &ProjectSpec) -> u64 {
    u64::from(or(spec.incremental.unwrap_or_default().max_rebuild_mib, 10_240)) << 20
}

/// Whether rows may lack columns. Never for messages, which would have NULL for them, whatever an older spec says.
pub fn applies_partial_rows(spec: &ProjectSpec) -> bool {
    !spec.publishes()
        && spec
            .incremental
            .is_some_and(|i| i.partial_rows() == PartialRows::Apply)
}

/// Returns the start time of replication, in microseconds since 1970; `None`: the start of the project.
pub fn start_at_us(spec: &ProjectSpec) -> Option<i64> {
    let ms = spec.incremental.map_or(0, |i| i.start_at);
    (ms != 0).then(|| ms.saturating_mul(1_000))
}

/// Whether `incremental.start_at` replays changes onto tables that may hold some of them already.
pub fn replays_onto_backup(spec: &ProjectSpec) -> bool {
    start_at_us(spec).is_some() && !spec.publishes()
}

/// Whether the project or one of its tables has a DML filter.
pub fn has_dml_filter(spec: &ProjectSpec) -> bool {
    let mut tables = spec.databases.iter().flat_map(|d| &d.tables);
    spec.incremental.is_some_and(|i| i.dml.is_some()) || tables.any(|t| t.dml.is_some())
}

pub(crate) fn check(spec: &ProjectSpec, problems: &mut Vec<String>) {
    problems.extend(
        spec.incremental
            .as_ref()
            .and_then(|options| check_incremental(options).err()),
    );
    let follows = spec.replicates_ddl();
    if spec.follows_columns() && spec.publishes() {
        problems.push(
            "incremental.ddl: messages have a table's present columns without `columns`; leave it out"
                .to_owned(),
        );
    }
    if (follows || spec.follows_columns()) && !has_step(spec, StepKind::IncrTransfer) {
        problems.push("incremental.ddl: has no effect without the step `incremental`".to_owned());
    }
    check_start(spec, problems);
    if spec.share_log && !spec.publishes() {
        problems.push(
            "share_log: only for projects to Kafka and RocketMQ; a migration has a change log of its own"
                .to_owned(),
        );
    }
    if spec.share_log && !has_step(spec, StepKind::IncrTransfer) {
        problems.push("share_log: has no effect without the step `incremental`".to_owned());
    }
    check_lost_changes(spec, problems);
}

/// Checks from when on changes are taken.
fn check_start(spec: &ProjectSpec, problems: &mut Vec<String>) {
    let start_at = spec.incremental.map_or(0, |i| i.start_at);
    let has = |kind: StepKind| has_step(spec, kind);
    if !spec.start_position.is_empty() {
        if has(StepKind::FullTransfer) || !has(StepKind::IncrTransfer) {
            problems.push("start_position: needs `steps` with `incremental` and without `full`".to_owned());
        }
        if start_at != 0 || spec.share_log {
            problems.push("start_position: not with `incremental.start_at` or `share_log`".to_owned());
        }
    }
    if start_at == 0 {
        return;
    }
    if start_at < 0 {
        problems.push("incremental.start_at: before 1970".to_owned());
    }
    if !has(StepKind::IncrTransfer) {
        problems.push("incremental.start_at: has no effect without the step `incremental`".to_owned());
    }
    if has(StepKind::FullTransfer) {
        problems.push(
            "incremental.start_at: not with the step `full`, whose rows hold all earlier changes: changes are taken from the \
             start of the project"
                .to_owned(),
        );
    }
}

/// Checks whether rows could be compared where changes are lost: those of the destination must be the source's, and no others.
fn check_lost_changes(spec: &ProjectSpec, problems: &mut Vec<String>) {
    let incremental = spec.incremental.unwrap_or_default();
    if incremental.lost_changes() != LostChanges::Reconcile {
        return;
    }
    let mut problem = |message: &str| problems.push(format!("incremental.lost_changes: {message}"));
    if spec.full.unwrap_or_default().on_existing_rows() == OnExistingRows::Ignore {
        problem(
            "not with `full.on_existing_rows: ignore`: rows that were there before could not be told from deleted ones",
        );
    }
    if has_dml_filter(spec) {
        problem("not with a DML filter (`dml`): all differences would be taken back");
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::KafkaOptions;

    use super::*;

    #[test]
    fn rows_that_lack_columns_never_become_messages() {
        let mut spec = ProjectSpec {
            incremental: Some(IncrementalOptions {
                partial_rows: PartialRows::Apply as i32,
                ..Default::default()
            }),
            ..Default::default()
        };
        assert!(applies_partial_rows(&spec));
        spec.kafka = Some(KafkaOptions::default());
        assert!(!applies_partial_rows(&spec));
    }
}
