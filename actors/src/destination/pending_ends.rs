//! Writes the end-of-direction records that an earlier version or a forced release did not write to the destination.

use std::{collections::BTreeMap, time::Duration};

use oms_core::{ComponentKind, Failure};
use oms_meta::{MetaCommand, MetaState, direction_ended, switched_over};
use oms_proto::{
    meta::{Desired, DestinationState, ProjectRecord, ReportComponent},
    v1::ProjectState,
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    DestinationSink, ProjectDestination,
    end::{parent, writers},
};
use crate::Metadata;

/// The interval between attempts, at first and at most: the destination may be gone for good.
const FIRST_PAUSE: Duration = Duration::from_secs(30);
const MAX_PAUSE: Duration = Duration::from_secs(3_600);

/// One task for each ended project whose destination is not known to have its end record. Dropping this stops them.
#[derive(Default)]
pub struct PendingEnds(BTreeMap<String, AbortOnDropHandle<()>>);

impl PendingEnds {
    /// Starts and stops tasks as the state asks. Does not block.
    pub fn update(&mut self, metadata: &Metadata, state: &MetaState) {
        let mut before = std::mem::take(&mut self.0);
        for project in state
            .projects()
            .filter(|record| is_pending(record))
            .flat_map(|record| &record.public)
        {
            let start =
                || AbortOnDropHandle::new(tokio::spawn(keep_trying(metadata.clone(), project.id.clone())));
            self.0.insert(
                project.id.clone(),
                before.remove(&project.id).unwrap_or_else(start),
            );
        }
    }
}

fn is_pending(record: &ProjectRecord) -> bool {
    let ended = record
        .public
        .as_ref()
        .is_some_and(|p| p.state() == ProjectState::Released || switched_over(p).is_some());
    ended
        && !record.destination.as_ref().is_some_and(|d| d.end_recorded)
        && record
            .components
            .iter()
            .all(|c| c.desired() != Desired::Remove || c.removed || c.epoch == 0)
        && parent(record).is_none()
        && !writers(record).is_empty()
}

async fn keep_trying(metadata: Metadata, project: String) {
    let mut pause = FIRST_PAUSE;
    loop {
        if let Err(failure) = attempt(&metadata, &project).await {
            tracing::warn!(
                project,
                "its end is not recorded at the destination yet: {failure}"
            );
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(MAX_PAUSE);
    }
}

async fn attempt(metadata: &Metadata, project: &str) -> Result<(), Failure> {
    let state = metadata.state()?;
    let Some(record) = state.project(project) else {
        return Ok(());
    };
    let destination =
        ProjectDestination::new(&metadata.data_source(&state, &record.destination_id)?, record)?;
    // Hidden tables that the user has dropped are not created again.
    let has_fence = match &destination.target {
        DestinationSink::Database(sink) => sink.fence_epochs(&destination.project).await?.is_some(),
        DestinationSink::Queue(_) => true,
    };
    if has_fence {
        let mut kinds = writers(record);
        kinds.extend(direction_ended(record).then_some(ComponentKind::Switchover));
        destination.record_end(&kinds).await?;
    }
    let Some(component) = record.components.first() else {
        return Ok(());
    };
    let report = ReportComponent {
        project: project.to_owned(),
        kind: component.kind.clone(),
        epoch: component.epoch,
        destination: Some(DestinationState {
            end_recorded: true,
            ..Default::default()
        }),
        ..Default::default()
    };
    metadata.propose(MetaCommand::ReportComponent(report)).await
}
