//! The actions that a project offers in its present state. Pure. The design is in `node/docs/design/actions.md`.

mod action;
mod call;
pub(crate) mod named_tables;
mod running;
mod stops;
mod streams;
mod switchover;
#[cfg(test)]
mod tests;
mod texts;

use oms_meta::MetaState;
use oms_proto::{
    meta::ProjectRecord,
    v1::{Project, ProjectAction, ProjectState},
};

use self::action::Action;
pub(crate) use self::call::{Call, ResumeChoice};
use crate::api::admits;

/// An offered action, with the API calls that carry it out.
pub(crate) struct OfferedAction {
    pub(crate) action: ProjectAction,
    pub(crate) calls: Vec<Call>,
}

/// The actions that work now, the recommended one first.
pub(crate) fn offered(state: &MetaState, project: &Project) -> Vec<ProjectAction> {
    let offers = offers(state, &project.id);
    offers.into_iter().map(|offer| offer.action).collect()
}

/// The offered actions with their calls, for a project's name or id. A sub-project has those of its project, which
/// decides about it.
pub(crate) fn offers(state: &MetaState, name: &str) -> Vec<OfferedAction> {
    let owner = state
        .project(name)
        .and_then(|record| match record.public.as_ref()?.parent.as_str() {
            "" => Some(record),
            parent => state.project(parent),
        });
    let Some((record, project)) = owner.and_then(|record| Some((record, record.public.as_ref()?))) else {
        return Vec::new();
    };
    let works = |action: &Action| admits(state, record, &action.calls());
    let mut actions = candidates(record, project);
    actions.retain(works);
    if actions.is_empty() && project.state() == ProjectState::Failed && works(&Action::Cancel) {
        actions.push(Action::Cancel);
    }
    actions.iter().map(|action| offer(action, project)).collect()
}

/// The actions that would help, whether or not the project admits them.
fn candidates(record: &ProjectRecord, project: &Project) -> Vec<Action> {
    let mut actions = match project.state() {
        ProjectState::Unspecified | ProjectState::Released => return Vec::new(),
        ProjectState::Init => return vec![Action::Start],
        ProjectState::Releasing if project.error.is_some() && !record.release_forced => {
            return vec![Action::ForceRelease];
        }
        ProjectState::Releasing => return Vec::new(),
        ProjectState::Failed => {
            streams::candidates(record, project).unwrap_or_else(|| stops::candidates(record, project))
        }
        ProjectState::Suspend => vec![Action::Continue],
        ProjectState::Running
        | ProjectState::RunningModifying
        | ProjectState::RunningMerging
        | ProjectState::Finished => running::candidates(record, project),
    };
    actions.extend(switchover::candidates(project));
    actions
}

fn offer(action: &Action, project: &Project) -> OfferedAction {
    let spec = project.spec.as_ref();
    // The command line would take such a name for an option, or a terminal would not show it.
    let is_usable = |name: &&str| !name.starts_with('-') && !name.contains(char::is_control);
    let name = spec.map(|spec| spec.name.as_str()).filter(is_usable);
    let (label, consequence) =
        texts::label_and_consequence(action, spec.is_some_and(|spec| spec.publishes()));
    let calls = action.calls();
    OfferedAction {
        action: ProjectAction {
            id: action.id(),
            label: Some(label),
            consequence: Some(consequence),
            destroys_data: action.destroys_data(),
            commands: calls
                .iter()
                .map(|call| call.command(name.unwrap_or(project.id.as_str())))
                .collect(),
            project: project.id.clone(),
        },
        calls,
    }
}
