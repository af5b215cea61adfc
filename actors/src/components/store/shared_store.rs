//! The Store of a project that shares another project's change log.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{Failure, Position, Source, codes};
use oms_types::ProjectId;

use super::{Store, StoreSettings};
use crate::{
    Behavior, Context, LiveOption, ReportedFact, RunCompletion,
    change_log::{log_registry::LogRegistry, resuming_reader::ResumingLogReader},
};

/// Finds the project's start position in a change log that another project writes, and has no further work after that.
///
/// The log holds the start position when it is reported, and from then on the log's Store retains what follows it. A
/// log that does not reach back to the requested start time is not extended backwards, because its other readers would
/// have to wait; the project then uses a log of its own, permanently.
pub struct SharedStore {
    own: Store,
    source: Arc<dyn Source>,
    log_registry: Arc<LogRegistry>,
    log_project: ProjectId,
    start_at_us: Option<i64>,
    /// The log had started when the project was created.
    is_latecomer: bool,
    /// Whether the recorded start lies in the shared log; `None` while there is no start.
    decided: LiveOption<Option<bool>>,
}

impl SharedStore {
    /// Creates the Store for another project's log. `decided` yields whether the recorded start lies in it; `None` while there is no start.
    pub fn new(
        source: Arc<dyn Source>,
        log_registry: Arc<LogRegistry>,
        log_project: ProjectId,
        settings: StoreSettings,
        decided: LiveOption<Option<bool>>,
    ) -> Self {
        Self {
            source: source.clone(),
            log_registry: log_registry.clone(),
            log_project,
            start_at_us: settings.start_at_us,
            is_latecomer: false,
            decided,
            own: Store::new(source, log_registry, settings),
        }
    }

    /// Marks a project that was created after the log had started. The log lacks the earlier rows of its tables.
    #[must_use]
    pub(crate) fn joining_late(self, is_latecomer: bool) -> Self {
        Self { is_latecomer, ..self }
    }

    /// The project's start in the shared log; `None` if that does not reach back to it.
    async fn find(&self, context: &Context) -> Result<Option<Position>, Failure> {
        let start = match self.start_at_us {
            Some(_) if self.is_latecomer => return Ok(None),
            Some(time_us) => self.source.position_at(time_us).await?,
            None => self.source.start_position().await?,
        };
        let link = Arc::default();
        match ResumingLogReader::open(
            self.log_registry.clone(),
            self.log_project.clone(),
            context.id.project(),
            &start,
            false,
            link,
            context.log.clone(),
        )
        .await
        {
            Ok(_) => Ok(Some(start)),
            Err(failure) if failure.code() == codes::apply::POSITION_BEHIND_STORE => Ok(None),
            Err(failure) => Err(failure),
        }
    }
}

#[async_trait]
impl Behavior for SharedStore {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        let decided = self.decided.now();
        if decided == Some(false) {
            return self.own.run(context).await;
        }
        let keeper = &self.log_project;
        if decided.is_none() {
            let found = tokio::select! {
                found = self.find(context) => found?,
                () = context.cancel.cancelled() => return Ok(RunCompletion::Stopped),
            };
            let Some(start) = found else {
                context.log.info(format!(
                    "the change log of {keeper} does not reach back to the start; the project has one of its own"
                ));
                return self.own.run(context).await;
            };
            context
                .log
                .info(format!("reading the change log of {keeper} from {start} on"));
            context.reporter.facts(ReportedFact::SharedStart(start)).await?;
        }
        context
            .progress
            .update(|p| p.detail = format!("the change log is kept by {keeper}"));
        context.cancel.cancelled().await;
        Ok(RunCompletion::Stopped)
    }

    async fn remove(&self, context: &Context) -> Result<(), Failure> {
        self.own.remove(context).await
    }
}
