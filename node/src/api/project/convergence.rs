//! Waits until anti-entropy has settled all writes that were applied before the wait began.

use std::time::Duration;

use oms_core::{ComponentKind, ErrorCode, Failure, codes};
use oms_proto::{
    meta::Desired,
    v1::{AntiEntropyProgress, ComponentState},
};
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::find;
use crate::api::{Backend, status};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Progress from another node may be this old: the request timeout plus the response's cache lifetime.
const MAX_REMOTE_PROGRESS_AGE: Duration = Duration::from_millis(1_250);
/// The second barrier shows whether the sites are quiet, and then compares the rows that were too busy before.
const BARRIERS_AHEAD: u64 = 2;

/// The state of a [`SettlementWait`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SettlementState {
    /// Also where there is no anti-entropy.
    Settled,
    Pending,
    /// Anti-entropy does not run, usually because some link does not replicate.
    Suspended,
}

/// A wait for the anti-entropy of a project's topology.
pub(super) struct SettlementWait {
    began: Instant,
    /// The run, and its first barrier after all commits that preceded the wait.
    target: Option<(u32, u64)>,
}

impl SettlementWait {
    pub(super) fn begin() -> Self {
        Self {
            began: Instant::now(),
            target: None,
        }
    }

    /// # Errors
    /// That of anti-entropy, while it has failed.
    pub(super) async fn check(
        &mut self,
        backend: &Backend,
        project: &str,
    ) -> Result<SettlementState, Failure> {
        let state = backend.metadata.state()?;
        let topology = state.topology(find(&state, project)?);
        let Some(topology) = topology.filter(|topology| state.anti_entropy_obstacle(topology).is_none())
        else {
            return Ok(SettlementState::Settled);
        };
        if !state.runs_anti_entropy(&topology) {
            return Ok(SettlementState::Suspended);
        }
        let component = state.component(&topology.host, ComponentKind::AntiEntropy);
        let Some(component) = component.filter(|c| c.desired() == Desired::Run || !c.waiting.is_empty())
        else {
            return Ok(SettlementState::Pending);
        };
        let has_failed = component.state() == ComponentState::Failed;
        // Without a rule, this may be a migration with a fallback, whose waits must not depend on anti-entropy.
        let has_rule = oms_plan::spec_of(find(&state, &topology.host)?)
            .conflicts
            .is_some();
        if !has_rule && (has_failed || !component.waiting.is_empty()) {
            return Ok(SettlementState::Suspended);
        }
        if has_failed {
            let error = component.error.clone().unwrap_or_default();
            let code = ErrorCode::find(&error.code).unwrap_or(codes::api::WRONG_STATE);
            return Err(Failure::new(
                code,
                format!("anti-entropy has failed: {}", error.message),
            ));
        }
        let may_be_stale =
            component.node != backend.metadata.node_id() && self.began.elapsed() < MAX_REMOTE_PROGRESS_AGE;
        if may_be_stale || !component.waiting.is_empty() {
            return Ok(SettlementState::Pending);
        }
        let observed = backend
            .observer
            .component(find(&state, &topology.host)?, component)
            .await;
        let progress = observed.and_then(|component| component.progress?.anti_entropy);
        Ok(
            match progress.is_some_and(|progress| self.is_reached(&progress)) {
                true => SettlementState::Settled,
                false => SettlementState::Pending,
            },
        )
    }

    fn is_reached(&mut self, progress: &AntiEntropyProgress) -> bool {
        let target = self.target.filter(|(run, _)| *run == progress.run);
        let target = target.unwrap_or((progress.run, progress.barrier.saturating_add(BARRIERS_AHEAD)));
        self.target = Some(target);
        progress.settled_barrier >= target.1
    }
}

/// Returns when the rows that were written before the call, and not again, are equal at all sites of the project's topology or
/// are reported as different. Returns at once if it has no anti-entropy.
///
/// # Errors
/// `OMS-API-0004` when a link stops replicating; the error of anti-entropy if that has failed.
pub(crate) async fn wait_settled(backend: &Backend, project_id: &str) -> Result<(), Status> {
    let mut wait = SettlementWait::begin();
    loop {
        match Box::pin(wait.check(backend, project_id)).await.map_err(status)? {
            SettlementState::Settled => return Ok(()),
            SettlementState::Pending => sleep(POLL_INTERVAL).await,
            SettlementState::Suspended => {
                let message = "the sites are compared only while all links replicate, and one does not";
                return Err(status(Failure::new(codes::api::WRONG_STATE, message)));
            }
        }
    }
}

/// Fails with `OMS-VERIFY-0017` if the sites of the project's topology are known to differ in these tables; without any, in all.
pub(super) async fn ensure_equal(backend: &Backend, project: &str, tables: &[String]) -> Result<(), Failure> {
    let state = backend.metadata.latest().await?;
    let reported = state
        .topology(find(&state, project)?)
        .and_then(|topology| state.anti_entropy_state(&topology.host));
    let mut differing = reported
        .map(|reported| reported.differing_tables.clone())
        .unwrap_or_default();
    differing.retain(|table| tables.is_empty() || tables.contains(table));
    if differing.is_empty() {
        return Ok(());
    }
    Err(Failure::new(
        codes::verify::SITES_DIVERGED,
        format!("the sites differ in {}", differing.join(", ")),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn barriers_count_within_one_run() {
        let mut wait = SettlementWait::begin();
        let mut is_reached = |run, barrier, settled_barrier| {
            wait.is_reached(&AntiEntropyProgress {
                run,
                barrier,
                settled_barrier,
                ..Default::default()
            })
        };
        assert!(!is_reached(1, 10, 10) && !is_reached(1, 20, 11));
        assert!(!is_reached(2, 50, 50) && !is_reached(2, 60, 51));
        assert!(is_reached(2, 70, 52));
    }
}
