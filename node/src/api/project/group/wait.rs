//! Waits until the links of a group have caught up, drained or converged.

use futures::{StreamExt as _, future::try_join_all};
use oms_core::{Disposition, ErrorCode, Failure, Position, codes};
use oms_meta::{MetaState, group_id, sites_in};
use oms_proto::{
    meta::GroupRecord,
    v1::{ErrorInfo, ProjectState, SiteState},
};
use tonic::Status;

use super::{POLL_INTERVAL, find_group};
use crate::api::{
    Backend,
    project::{ProjectApi, convergence, find},
    status,
};

/// The error as a failure, with its code and so with its advice.
pub(super) fn failure_of(error: &ErrorInfo) -> Failure {
    let code = ErrorCode::find(&error.code).unwrap_or(codes::api::WRONG_STATE);
    Failure::new(code, error.message.clone())
}

/// The present end of the log of a link's source.
async fn end_of_log(backend: &Backend, link: &str) -> Result<Position, Failure> {
    let state = backend.metadata.state()?;
    let source = backend
        .data_source(&state, &find(&state, link)?.source_id)?
        .reader()?;
    source.current_position().await
}

/// Returns when a link has applied all that its source has committed by now. Outlasts pauses and failures of the link.
pub(super) async fn applied(backend: &Backend, link: &str) -> Result<(), Failure> {
    let target = end_of_log(backend, link).await?;
    loop {
        let state = backend.metadata.state()?;
        if let Some(project) = &find(&state, link)?.public {
            let applied = backend.observer.applied(project).await;
            if applied.is_some_and(|(position, _)| position >= target) {
                return Ok(());
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn caught_up(backend: &Backend, link: &str) -> Result<(), Status> {
    let projects = ProjectApi(backend.clone());
    let opened = Box::pin(projects.caught_up(link)).await;
    let mut progress = opened.map_err(status)?;
    while let Some(next) = progress.next().await {
        next?;
    }
    Ok(())
}

/// Returns when these links of one group have applied all that their sources have committed by now, and anti-entropy has settled it.
pub(super) async fn drained(backend: &Backend, links: &[String]) -> Result<(), Status> {
    let mut waits = Vec::new();
    for link in links {
        waits.push(Box::pin(caught_up(backend, link)));
    }
    try_join_all(waits).await?;
    match links.first() {
        Some(link) => Box::pin(convergence::wait_settled(backend, link)).await,
        None => Ok(()),
    }
}

/// Returns when no site joins or leaves, and all links have drained.
pub(super) async fn converged(backend: &Backend, name: &str) -> Result<(), Status> {
    let mut state = backend.visible().await.map_err(status)?;
    let id = group_id(find_group(&state, name).map_err(status)?).to_owned();
    loop {
        let group = find_group(&state, &id).map_err(status)?;
        ensure_advancing(&state, group).map_err(status)?;
        if sites_in(group, SiteState::Joining).is_empty() && sites_in(group, SiteState::Leaving).is_empty() {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        state = backend.metadata.state().map_err(status)?;
    }
    let links: Vec<String> = state
        .links(&id)
        .filter_map(|link| Some(link.public.as_ref()?.id.clone()))
        .collect();
    drained(backend, &links).await?;
    match links.first() {
        Some(link) => convergence::ensure_equal(backend, link, &[])
            .await
            .map_err(status),
        None => Ok(()),
    }
}

/// Refuses to wait for a group that does not advance by itself.
fn ensure_advancing(state: &MetaState, group: &GroupRecord) -> Result<(), Failure> {
    let wrong = |message: String| Err(Failure::new(codes::api::WRONG_STATE, message));
    if group.deleted {
        return wrong("the group is being deleted".to_owned());
    }
    if group.paused {
        return wrong("the group is paused; `omsnode group resume` resumes it".to_owned());
    }
    for link in state
        .links(group_id(group))
        .filter_map(|link| link.public.as_ref())
    {
        let name = link.spec.as_ref().map_or("", |spec| spec.name.as_str());
        match link.state() {
            ProjectState::Suspend => {
                return wrong(format!(
                    "link {name:?} is paused; `omsnode group resume` resumes it"
                ));
            }
            ProjectState::Failed => {
                let failure = failure_of(&link.error.clone().unwrap_or_default());
                return Err(failure.context(format_args!("link {name:?} has failed")));
            }
            _ => {}
        }
    }
    let error = group.error.as_ref().filter(|_| state.group_move(group).is_some());
    match error.map(failure_of) {
        Some(failure) if failure.code().disposition() != Disposition::Retry => Err(failure),
        _ => Ok(()),
    }
}
