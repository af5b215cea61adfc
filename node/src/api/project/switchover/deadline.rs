//! Refuses to begin a write stop whose estimate exceeds its deadline.

use oms_actors::{SwitchoverDatabases, untracked_plan};
use oms_core::{Failure, codes};
use oms_meta::MetaState;
use oms_proto::{
    meta::{ProjectRecord, StartSwitchover, WantedWayBack},
    v1::{
        DecideSwitchoverRequest, SwitchStepKind, SwitchStepState, Switchover, SwitchoverDecision,
        SwitchoverEstimate, SwitchoverState,
    },
};

use super::{ProjectApi, WriteStop, find, public};

/// Describes an estimate that exceeds the deadline. The start of the reverse project does not count, since applications need not
/// wait for it.
pub(super) fn excess(estimates: &[SwitchoverEstimate], max_write_stop_ms: u64) -> Option<String> {
    let awaited = estimates.iter().filter(|e| e.step() != SwitchStepKind::WayBack);
    let estimate_ms: u64 = awaited.map(|e| e.ms).sum();

    (max_write_stop_ms != 0 && estimate_ms > max_write_stop_ms).then(|| {
        format!("the destination would take writes after about {estimate_ms} ms, and the deadline is {max_write_stop_ms} ms")
    })
}

/// The options of a switchover that is under way, as far as the estimate depends on them.
fn options_of(switchover: &Switchover, max_write_stop_ms: u64) -> StartSwitchover {
    let mut steps = switchover.steps.iter();

    StartSwitchover {
        prepares: steps
            .any(|s| s.kind() == SwitchStepKind::Prepared && s.state() != SwitchStepState::Skipped),
        prepares_constraints: switchover.prepares_constraints,
        way_back: switchover.has_reverse().then(WantedWayBack::default),
        max_write_stop_ms,
        ..StartSwitchover::default()
    }
}

impl ProjectApi {
    /// Estimates again when omsnode or its client is about to stop writes: the switchover may have waited for days. A user who
    /// confirms has stopped them already. Returns the part of the deadline to keep for `objects`, or 0.
    pub(super) async fn check_estimate_before_stop(
        &self,
        request: &DecideSwitchoverRequest,
    ) -> Result<u64, Failure> {
        let state = self.0.visible().await?;
        let record = find(&state, &request.project)?;
        let last = record.public.as_ref().and_then(|p| p.switchovers.last());
        let is_waiting = |s: &&Switchover| {
            s.state() == SwitchoverState::Running
                && !s.is_in_write_stop()
                && !s.forward_stopped
                && !s.awaits_items
        };
        let Some(switchover) = last.filter(is_waiting) else {
            return Ok(0);
        };

        let stops_writes = match request.decision() {
            SwitchoverDecision::HoldTraffic => true,
            SwitchoverDecision::Confirm => switchover.set_read_only,
            _ => false,
        };
        if !stops_writes {
            return Ok(0);
        }

        let max_write_stop_ms = match request.max_write_stop_ms {
            0 => switchover.max_write_stop_ms,
            given => given,
        };
        let wanted = options_of(switchover, max_write_stop_ms);
        Box::pin(self.refuse_long_write_stop(&state, record, &wanted)).await
    }

    /// Only reads the databases. Returns the estimate of `objects`, or 0 without a deadline.
    ///
    /// # Errors
    /// `OMS-SWITCH-0017`, and those of reading them.
    pub(super) async fn refuse_long_write_stop(
        &self,
        state: &MetaState,
        record: &ProjectRecord,
        wanted: &StartSwitchover,
    ) -> Result<u64, Failure> {
        if wanted.max_write_stop_ms == 0 {
            return Ok(0);
        }
        let project = public(record)?;
        let under_way = project
            .switchovers
            .last()
            .filter(|s| s.state() == SwitchoverState::Running);
        let ends = SwitchoverDatabases::of(&*self.0.wiring, state, record)?;

        let mut untracked = None;
        if wanted.prepares {
            let (planned, rows) = Box::pin(untracked_plan(&ends, self.0.metadata.now_ms())).await?;
            let found = under_way.and_then(|s| s.change_verification.clone());
            untracked = Some((found.unwrap_or(planned), rows));
        }

        // The precheck lists the triggers and events, so only the estimate before the stop has them.
        let items = under_way.iter().flat_map(|s| &s.items);
        let programs = items.filter(|item| item.program.is_some()).count() as u64;
        let write_stop = WriteStop {
            record,
            wanted,
            untracked: untracked.as_ref(),
            programs,
            timings: Some(Box::pin(ends.timings()).await?),
            lag_ms: self.0.observer.applied(&project).await.map(|(_, lag)| lag),
        };

        let estimates = write_stop.estimates();
        if let Some(message) = excess(&estimates, wanted.max_write_stop_ms) {
            return Err(Failure::new(codes::switchover::ESTIMATE_TOO_LONG, message));
        }

        let objects = estimates.iter().find(|e| e.step() == SwitchStepKind::Objects);
        Ok(objects.map_or(0, |estimate| estimate.ms))
    }
}
