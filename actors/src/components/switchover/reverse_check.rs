//! Prechecks the reverse project repeatedly before the write stop, so that the write stop need not wait for it.

use std::time::Duration;

use oms_core::{Failure, PrecheckKey};
use oms_meta::switchover_order;
use oms_proto::{
    meta::ProjectRecord,
    v1::{PrecheckItem, PrecheckStatus, SwitchStepKind, SwitchStepState, Switchover as SwitchoverRecord},
};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Switchover, reverse};
use crate::{Context, switchover_ends::SwitchoverDatabases};

/// The interval between checks while the switchover waits.
const REPEAT_AFTER: Duration = Duration::from_secs(300);
/// An older check does not count.
const VALID_FOR: Duration = Duration::from_secs(600);

struct CompletedCheck {
    /// The switchover's.
    number: u32,
    at: Instant,
    /// With its precheck's items. `None`: it would not start.
    record: Option<ProjectRecord>,
}

/// The last check of the reverse project. Only in memory: an owner that has none checks in the write stop.
#[derive(Default)]
pub(super) struct ReverseCheck {
    last: Mutex<Option<CompletedCheck>>,
    /// From the switchover's precheck.
    pub(super) loop_tests: Mutex<Vec<PrecheckItem>>,
}

impl ReverseCheck {
    fn is_due(&self, number: u32) -> bool {
        let last = self.last.lock();
        last.as_ref()
            .is_none_or(|last| last.number != number || last.at.elapsed() > REPEAT_AFTER)
    }

    /// The reverse project as it was checked, if that still holds. Its items are those that did not fail.
    pub(super) fn valid_for(&self, switchover: &SwitchoverRecord) -> Option<ProjectRecord> {
        let last = self.last.lock();
        let last = last.as_ref()?;
        let is_recent = last.number == switchover.number && last.at.elapsed() < VALID_FOR;
        let mut record = last
            .record
            .clone()
            .filter(|_| is_recent && ran_unaided(switchover))?;
        let has_triggers = record
            .precheck_items
            .iter()
            .any(|i| PrecheckKey::DbTrigger.matches(&i.key) && i.status() == PrecheckStatus::Failed);
        if has_triggers && switchover.items.iter().all(|i| i.program.is_none()) {
            return None;
        }
        record
            .precheck_items
            .extend(self.loop_tests.lock().iter().cloned());
        // A check that passed has only failures that the switchover has removed since.
        record
            .precheck_items
            .retain(|i| i.status() != PrecheckStatus::Failed);
        Some(record)
    }
}

/// Whether omsnode has guarded the source's triggers, and nobody had to work on the databases while writes were stopped.
fn ran_unaided(switchover: &SwitchoverRecord) -> bool {
    let is_aided = switchover.items.iter().any(|i| {
        !i.automatic && !i.schema_difference && i.completed_at_ms >= switchover.writes_stopped_at_ms
    });
    let was_repeated = switchover.steps.iter().any(|s| {
        matches!(s.kind(), SwitchStepKind::Objects | SwitchStepKind::WayBack)
            && (s.attempt > 1 || s.state() == SwitchStepState::Skipped)
    });
    switchover.programs_activated && !is_aided && !was_repeated
}

impl Switchover {
    /// Checks the reverse project and keeps the result. Gives what keeps it from being made or from running.
    pub(super) async fn check_reverse(&self, ends: &SwitchoverDatabases) -> Result<Vec<String>, Failure> {
        let (state, at) = (self.metadata.latest().await?, Instant::now());
        let now_us = self.metadata.now_ms().saturating_mul(1_000);
        let (record, missing) = match Box::pin(reverse::checked(&state, ends, now_us)).await? {
            Ok(record) => (record, Vec::new()),
            Err(missing) => (None, missing),
        };
        let number = ends.scope.switchover().map_or(0, |s| s.number);
        *self.reverse_check.last.lock() = Some(CompletedCheck { number, at, record });
        Ok(missing)
    }

    /// Repeats a check that is getting old, while writes continue and there is nothing else to do.
    pub(super) async fn repeat_reverse_check(
        &self,
        context: &Context,
        ends: &SwitchoverDatabases,
    ) -> Result<(), Failure> {
        let waits = ends.scope.switchover().is_some_and(|s| {
            let is_before_stop = s.steps.iter().any(|step| {
                matches!(
                    step.kind(),
                    SwitchStepKind::Prepared | SwitchStepKind::WritesStopped
                ) && matches!(
                    step.state(),
                    SwitchStepState::Running | SwitchStepState::NeedsUser
                )
            });
            is_before_stop && s.finished_at_ms == 0 && self.reverse_check.is_due(s.number)
        });
        if !waits || !ends.scope.has_reverse() {
            return Ok(());
        }
        tokio::select! {
            biased;
            ordered = self.until_ordered(context) => ordered?,
            missing = self.check_reverse(ends) => {
                let missing = missing?;
                if !missing.is_empty() {
                    context.log.warn(format!("the reverse project would not start now: {}", missing.join("; ")));
                }
            }
        }
        Ok(())
    }

    async fn until_ordered(&self, context: &Context) -> Result<(), Failure> {
        loop {
            let changed = self.metadata.next_change();
            let state = self.metadata.state()?;
            let record = state.project(context.id.project().as_str());
            if record.and_then(switchover_order).is_some() || !changed.await {
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::{PrecheckItem, SavedProgram, SwitchoverItem};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_check_holds_only_while_it_is_recent_and_nobody_had_to_help() {
        let item = |key: PrecheckKey, status: PrecheckStatus| PrecheckItem {
            key: key.to_string(),
            status: status as i32,
            ..Default::default()
        };
        let passed = item(PrecheckKey::DbIncrLog, PrecheckStatus::Passed);
        let check = ReverseCheck {
            last: Mutex::new(Some(CompletedCheck {
                number: 1,
                at: Instant::now(),
                record: Some(ProjectRecord {
                    precheck_items: vec![
                        passed.clone(),
                        item(PrecheckKey::DbTrigger, PrecheckStatus::Failed),
                    ],
                    ..Default::default()
                }),
            })),
            ..Default::default()
        };
        let guarded = SwitchoverItem {
            automatic: true,
            completed_at_ms: 20,
            program: Some(SavedProgram::default()),
            ..Default::default()
        };
        let with = |items: Vec<SwitchoverItem>| SwitchoverRecord {
            number: 1,
            programs_activated: true,
            writes_stopped_at_ms: 10,
            items,
            ..Default::default()
        };
        let by_user = |completed_at_ms| SwitchoverItem {
            completed_at_ms,
            ..Default::default()
        };
        let unaided = with(vec![guarded.clone(), by_user(5)]);
        assert_eq!(check.valid_for(&unaided).unwrap().precheck_items, [passed]);
        assert!(check.valid_for(&with(Vec::new())).is_none());
        assert!(check.valid_for(&with(vec![guarded, by_user(15)])).is_none());
        assert!(!check.is_due(1) && check.is_due(2));
        tokio::time::advance(VALID_FOR).await;
        assert!(check.is_due(1) && check.valid_for(&unaided).is_none());
    }
}
