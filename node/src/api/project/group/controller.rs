//! The leader's loop that advances replication groups through joins and leaves. It keeps nothing that a new leader
//! would need.

use std::{collections::BTreeMap, time::Duration};

use oms_core::{Failure, codes};
use oms_meta::{GroupMove, MetaCommand, MetaState, group_id};
use oms_plan::link_record;
use oms_proto::{
    error_of,
    meta::{AdvanceGroup, GroupRecord, GroupStep, ProjectRecord},
    v1::{ErrorInfo, Role},
};
use tokio::task::{AbortHandle, JoinSet};
use tokio_util::sync::CancellationToken;

use super::{POLL_INTERVAL, find_group, link_suffix, wait};
use crate::{
    api::{Backend, project::create::capabilities},
    security::access::Principal,
};

/// The polling interval of a node that leads no group.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a move that failed.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// How long the handover of a join may delay the other sites' changes at the donor.
const MAX_HOLD: Duration = Duration::from_secs(120);

/// A group's id, its version, and the move that is due.
type DueMove = (String, u64, GroupMove);

/// Runs one task for each move that is due, so that no group waits for another's sites.
pub(crate) async fn advance_groups(backend: Backend, cancel: CancellationToken) {
    let mut tasks = JoinSet::new();
    let mut running: BTreeMap<String, (DueMove, AbortHandle)> = BTreeMap::new();
    loop {
        while tasks.try_join_next().is_some() {}
        let leads = backend.metadata.leader() == Some(backend.metadata.node_id());
        let (mut due, mut pause) = (Vec::<DueMove>::new(), IDLE_INTERVAL);
        if let (true, Ok(state)) = (leads, backend.metadata.state()) {
            for group in state.groups() {
                pause = POLL_INTERVAL;
                due.extend(
                    state
                        .group_move(group)
                        .map(|next| (group_id(group).to_owned(), group.version, next)),
                );
            }
        }
        running.retain(|_, (begun, task)| {
            let goes_on = due.contains(begun) && !task.is_finished();
            if !goes_on {
                task.abort();
            }
            goes_on
        });
        for next in due {
            running.entry(next.0.clone()).or_insert_with(|| {
                let task = tasks.spawn(Box::pin(attempt(backend.clone(), next.clone())));
                (next, task)
            });
        }
        if cancel
            .run_until_cancelled(tokio::time::sleep(pause))
            .await
            .is_none()
        {
            return;
        }
    }
}

/// Makes a move, or records in the group why it could not.
async fn attempt(backend: Backend, (group, expected_version, next): DueMove) {
    let command = AdvanceGroup {
        group,
        expected_version,
        step: next.step as i32,
        ..AdvanceGroup::default()
    };
    let failure = match Box::pin(make_move(&backend, command.clone(), &next)).await {
        Ok(()) => {
            tracing::info!("group {}: {:?}", command.group, next.step);
            return;
        }
        Err(failure) if failure.code() == codes::api::CONFLICT => return,
        Err(failure) => failure,
    };
    let code = failure.code().as_str();
    let is_known = backend.metadata.state().is_ok_and(|state| {
        let error = state.group(&command.group).and_then(|group| group.error.as_ref());
        error.is_some_and(|error| error.code == code)
    });
    if !is_known {
        tracing::warn!(
            "group {}: {:?} is tried again after {code}",
            command.group,
            next.step
        );
        let error = ErrorInfo {
            code: code.to_owned(),
            message: failure.text(),
            failed_at_ms: backend.metadata.now_ms(),
            ..ErrorInfo::default()
        };
        let report = MetaCommand::AdvanceGroup(AdvanceGroup {
            error: Some(error),
            ..command
        });
        if let Err(refused) = Box::pin(backend.metadata.propose(report)).await {
            tracing::debug!("the error is not recorded: {refused}");
        }
    }
    tokio::time::sleep(RETRY_DELAY).await;
}

/// Returns when the joining sites have all that the group has written at the donor, and it writes nothing more there.
async fn wait_until_relayed(backend: &Backend, group: &str, copies: &[String]) -> Result<(), Failure> {
    loop {
        let state = backend.metadata.state()?;
        if state.is_donor_held(find_group(&state, group)?) {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    for link in copies {
        Box::pin(wait::applied(backend, link)).await?;
    }
    Ok(())
}

async fn make_move(backend: &Backend, mut command: AdvanceGroup, next: &GroupMove) -> Result<(), Failure> {
    if next.step == GroupStep::HandOver {
        let waiting = Box::pin(wait_until_relayed(backend, &command.group, &next.awaited));
        tokio::time::timeout(MAX_HOLD, waiting).await.map_err(|_| {
            let message = format!("the links did not settle within {} s", MAX_HOLD.as_secs());
            Failure::new(codes::api::HANDOVER_TIMED_OUT, message)
        })??;
    } else {
        for link in &next.awaited {
            Box::pin(wait::applied(backend, link)).await?;
        }
    }
    let cluster = Principal::named(Principal::LOCAL, Role::Root, None);
    let drained = cluster
        .calls(Box::pin(wait::drained(backend, &next.drained)))
        .await;
    drained.map_err(|status| {
        wait::failure_of(&error_of(&status))
            .context("the leaving site's last changes, which `omsnode group apply --force` gives up")
    })?;
    let state = backend.metadata.state()?;
    command.links = new_links(&state, find_group(&state, &command.group)?, next)?;
    Box::pin(backend.metadata.propose(MetaCommand::AdvanceGroup(command))).await?;
    Ok(())
}

fn new_links(
    state: &MetaState,
    group: &GroupRecord,
    next: &GroupMove,
) -> Result<Vec<ProjectRecord>, Failure> {
    // The tables of a copy follow DDL, and those of the group's record do not.
    let copy = group.join.as_ref().and_then(|join| {
        let mut links = state.links(group_id(group));
        links.find(|link| link.source_id == join.donor && join.sites.contains(&link.destination_id))
    });
    let selection = copy.map_or(&group.selection, |link| &link.selection);
    let mut links = Vec::new();
    for ends in &next.created {
        let [source, destination] = [&ends.source, &ends.destination].map(|id| capabilities(state, id));
        links.push(link_record(
            group,
            ends,
            (&source, &destination),
            selection,
            &link_suffix(),
        )?);
    }
    Ok(links)
}
