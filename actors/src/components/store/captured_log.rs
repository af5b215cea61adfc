//! The Store of an emergency cut-over: serves the change log as it is, and reports where it ends.

use std::sync::Arc;

use async_trait::async_trait;
use oms_changelog::ChangeLog;
use oms_core::{ComponentKind, Failure, codes};
use oms_meta::{MetaCommand, MetaState};
use oms_proto::{
    meta::{
        ComponentFacts, ComponentRecord, ReportComponent, ReportSwitchover,
        report_switchover::Outcome as ReportOutcome,
    },
    v1::CapturedEnd,
};

use super::store_log;
use crate::{
    Behavior, Context, Metadata, RunCompletion,
    change_log::{
        failure_of,
        log_registry::{LogRegistry, OpenLog},
    },
    components::store::{Store, StoreSettings},
};

/// Takes the place of a [`Store`]. It does not connect to the source, so the log's end stays where it is.
pub(crate) struct CapturedLog {
    pub(crate) metadata: Metadata,
    pub(crate) log_registry: Arc<LogRegistry>,
    pub(crate) settings: StoreSettings,
    /// Removes the log.
    pub(crate) store: Store,
}

/// The Store's node, and the node on which it has last captured, or 0.
fn nodes(state: &MetaState, context: &Context) -> Option<(u64, u64)> {
    let components = &state.project(context.id.project().as_str())?.components;
    let is_own = |c: &&ComponentRecord| c.kind == ComponentKind::Store.as_str() && c.epoch == context.epoch.0;
    let store = components.iter().find(is_own)?;
    Some((store.node, store.facts.as_ref().map_or(0, |f| f.captured_on)))
}

/// Records that the Store captures on its present node, unless that is known.
pub(crate) async fn note_capture(metadata: &Metadata, context: &Context) -> Result<(), Failure> {
    let state = metadata.state()?;
    let moved = nodes(&state, context).filter(|(node, captured_on)| node != captured_on);
    let Some((node, _)) = moved else {
        return Ok(());
    };
    let report = ReportComponent {
        project: context.id.project().to_string(),
        kind: ComponentKind::Store.as_str().to_owned(),
        epoch: context.epoch.0,
        facts: Some(ComponentFacts {
            captured_on: node,
            ..Default::default()
        }),
        ..Default::default()
    };
    metadata.propose(MetaCommand::ReportComponent(report)).await
}

/// Points from a purged position to the node that has captured last, whose change log may still hold it.
pub(crate) fn with_log_node(failure: Failure, metadata: &Metadata, context: &Context) -> Failure {
    let placed = metadata.state().ok().and_then(|state| nodes(&state, context));
    let Some((_, other)) = placed.filter(|(node, other)| *other != 0 && other != node) else {
        return failure;
    };

    let detail = format!(
        "{}; node {other} may still hold these changes: start or uncordon it and resume, before you give them up",
        failure.detail()
    );
    Failure::new(failure.code(), detail).with_fields_of(&failure)
}

fn missing(message: String) -> Failure {
    Failure::new(codes::switchover::CHANGE_LOG_MISSING, message)
}

impl CapturedLog {
    async fn serve(&self, context: &Context, open_log: OpenLog) -> Result<RunCompletion, Failure> {
        let log = open_log.log.clone();
        if let Some(needed) = self.settings.applied.as_ref().or(self.settings.start.as_ref())
            && let Some(why) = store_log::missing_reason(&*log, needed).await?
        {
            return Err(missing(format!(
                "the change log {why}: the changes after {needed}"
            )));
        }
        let end = log.resume_position().map_err(failure_of)?;
        let _registration = self.log_registry.put(context.id.project().clone(), open_log);
        context.log.info(format!(
            "the source is not used any more; the change log ends at {end}"
        ));
        let report = ReportSwitchover {
            project: context.id.project().to_string(),
            epoch: context.epoch.0,
            outcome: Some(ReportOutcome::Captured(CapturedEnd {
                position: end.encode(),
                description: end.to_string(),
                source_time_ms: log.stats().last_source_time_us.unwrap_or_default() / 1_000,
            })),
            ..Default::default()
        };
        match self.metadata.propose(MetaCommand::ReportSwitchover(report)).await {
            Err(failure) if failure.code() != codes::api::CONFLICT => return Err(failure),
            // A conflict: the drain is over.
            Ok(()) | Err(_) => {}
        }
        context.cancel.cancelled().await;
        Ok(RunCompletion::Stopped)
    }
}

#[async_trait]
impl Behavior for CapturedLog {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        let placed = nodes(&*self.metadata.state()?, context);
        if let Some((_, other)) = placed.filter(|(node, other)| *other != 0 && other != node) {
            return Err(missing(format!("they are on node {other}, which does not run")));
        }
        let Some((log, log_id)) = store_log::open_existing(&self.settings).await? else {
            return Err(missing(
                "the Store's node has no change log of the project".to_owned(),
            ));
        };
        let log: Arc<dyn ChangeLog> = Arc::new(log);
        let served = self.serve(context, OpenLog::new(log.clone(), log_id)).await;
        log.close().await.map_err(failure_of)?;
        served
    }

    async fn remove(&self, context: &Context) -> Result<(), Failure> {
        self.store.remove(context).await
    }

    fn keeps(&self, context: &Context) -> String {
        self.store.keeps(context)
    }
}
