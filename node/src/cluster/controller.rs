//! The controller: the leader's scheduling loop, which proposes the next changes to the metadata.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use oms_meta::{Liveness, schedule};
use oms_proto::v1::NodeState;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::liveness::LivenessTable;
use crate::metadata::Metadata;

/// The leader's polling interval while the state is unchanged, to notice nodes that have gone silent.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The polling interval when there are no other nodes to watch.
const IDLE_INTERVAL: Duration = Duration::from_secs(2);

/// Schedules after every change of the state, and periodically. Only the leader proposes; a former leader's proposals
/// are refused by what they expect.
pub(crate) async fn run(metadata: Metadata, liveness: Arc<LivenessTable>, cancel: CancellationToken) {
    let mut status = metadata.watch();
    let mut lost = BTreeSet::new();
    loop {
        let now = status.borrow_and_update().clone();
        let leads = liveness.observe(&now, Instant::now());
        if leads {
            log_liveness(&metadata, &liveness, &mut lost);
            // One command per project and pass; repeat until nothing is left to do.
            while schedule_once(&metadata, &liveness).await && !cancel.is_cancelled() {}
        }
        let alone = metadata.state().is_ok_and(|s| s.nodes().count() < 2);
        let pause = if leads && !alone {
            POLL_INTERVAL
        } else {
            IDLE_INTERVAL
        };
        let pause = until_deadline(&metadata)
            .filter(|_| leads)
            .map_or(pause, |left| left.min(pause));
        tokio::select! {
            () = cancel.cancelled() => return,
            changed = status.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(pause) => {}
        }
    }
}

/// Logs the loss and the return of a node, once each. `lost` has the nodes whose loss was logged.
fn log_liveness(metadata: &Metadata, liveness: &LivenessTable, lost: &mut BTreeSet<u64>) {
    let Ok(state) = metadata.state() else { return };

    for node in state.nodes().filter(|node| node.state() != NodeState::Removed) {
        match liveness.liveness(node.id, Instant::now()) {
            Liveness::Lost { .. } if lost.insert(node.id) => {
                tracing::warn!(node = node.id, address = %node.address, "a node is down");
            }
            Liveness::Alive if lost.remove(&node.id) => tracing::info!(node = node.id, "a node is back"),
            _ => {}
        }
    }
}

/// The time until a switchover is to be cancelled. A cancellation that was refused is tried again after a pause.
fn until_deadline(metadata: &Metadata) -> Option<Duration> {
    let deadline_ms = metadata.state().ok()?.next_deadline_ms()?;
    let left_ms = u64::try_from(deadline_ms.saturating_sub(metadata.now_ms())).ok();

    Some(left_ms.map_or(POLL_INTERVAL, |ms| Duration::from_millis(ms.max(1))))
}

/// One round; true when something was changed.
async fn schedule_once(metadata: &Metadata, liveness: &LivenessTable) -> bool {
    let Ok(state) = metadata.state() else { return false };
    let view = liveness.view(state.nodes().map(|n| n.id), Instant::now());
    let mut changed = false;
    for body in schedule(&state, &view, metadata.now_ms()) {
        match metadata.propose(body).await {
            Ok(_) => changed = true,
            // The state moved on meanwhile; the next round sees it.
            Err(failure) => tracing::debug!("not carried out: {failure}"),
        }
    }
    changed
}
