//! Keeps a Store with its change log, because the source may no longer have the changes that it holds.

use oms_proto::{
    meta::{ComponentRecord, NodeRecord, ProjectRecord},
    v1::{ComponentState, Project},
};
use oms_types::ComponentKind;

use super::placement::{PlacementDecision, PlacementReason, SchedulerPass};
use crate::MetaCommand;

/// Whether incremental synchronization runs and has caught up, so that another node would have little to capture again.
pub(super) fn is_caught_up(record: &ProjectRecord) -> bool {
    record.components.iter().any(|component| {
        component.kind == ComponentKind::IncrSync.as_str()
            && component.state() == ComponentState::Running
            && component.facts.as_ref().is_some_and(|facts| facts.caught_up)
    })
}

/// Whether the component is a Store whose present node holds changes that may not be applied yet.
pub(super) fn has_backlog(record: &ProjectRecord, component: &ComponentRecord) -> bool {
    let has_captured_here = component
        .facts
        .as_ref()
        .is_some_and(|facts| facts.captured_on == component.node);
    // The log of a released project serves other projects, whose progress is not known here.
    has_captured_here && !record.keeps_log && !is_caught_up(record)
}

impl<'a> SchedulerPass<'a> {
    /// The node on which a Store has last captured, if it can take the Store.
    fn log_node(&self, store: &ComponentRecord) -> Option<&'a NodeRecord> {
        let node = self.state.node(store.facts.as_ref()?.captured_on)?;
        self.unfit_reason(node).is_none().then_some(node)
    }

    /// Starts a Store where its change log is, unless a user has placed it.
    pub(super) fn start_at_log(&self, store: &ComponentRecord) -> Option<PlacementDecision> {
        let node = self
            .log_node(store)
            .filter(|node| node.id != store.node && !store.by_user)?;
        Some(PlacementDecision::Node(
            node.id,
            "its change log is there".to_owned(),
        ))
    }

    /// Moves a Store that captures nothing on its present node back to its change log, which can then be applied.
    pub(super) fn return_to_log(
        &mut self,
        project: &Project,
        store: &ComponentRecord,
        cause: &str,
    ) -> Option<MetaCommand> {
        let node = self.log_node(store).filter(|node| node.id != store.node)?;
        let because = format!("{cause}; its change log is there");
        let why = PlacementReason::CannotRun(cause.to_owned());

        Some(self.give(
            project,
            ComponentKind::Store,
            store.step(),
            Some(store),
            node.id,
            because,
            &why,
        ))
    }
}
