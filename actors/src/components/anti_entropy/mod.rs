//! The anti-entropy component: reports differences between a topology's sites, and repairs them on request. See
//! `node/docs/design/anti-entropy.md`.

mod conflict_counts;
mod plan;
mod repair;
mod run;
mod sites;
mod state;
mod verification;

use std::{collections::BTreeSet, time::Duration};

use async_trait::async_trait;
use futures::future::join_all;
use oms_core::{Failure, codes};
use oms_meta::MetaState;
use tokio::{
    sync::Mutex,
    time::{sleep, timeout},
};

use self::{conflict_counts::ConflictCounts, run::AntiEntropyRun};
pub use self::{conflict_counts::owns_conflict, run::DIVERGENCE_ALERT_MS};
use crate::{Behavior, Context, Metadata, RunCompletion};

/// The pause between two runs.
const REOPEN_PAUSE: Duration = Duration::from_millis(250);
/// For the removal at one site.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(120);
/// The timeout of the removal at a site that has left or was migrated from, which may be gone for good.
const FORMER_SITE_REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs anti-entropy for the topology that its project hosts, until it is stopped.
pub(crate) struct AntiEntropyComponent {
    metadata: Metadata,
    /// Accumulated over all runs.
    counts: Mutex<ConflictCounts>,
}

impl AntiEntropyComponent {
    pub(crate) fn new(metadata: Metadata) -> Self {
        Self {
            counts: ConflictCounts::since(metadata.now_ms()).into(),
            metadata,
        }
    }

    /// Opens the sites again whenever the topology has changed.
    async fn keep_running(&self, context: &Context) -> Failure {
        loop {
            context.progress.advance();
            let ran = match Box::pin(AntiEntropyRun::open(self, context)).await {
                Ok(Some(run)) => Box::pin(run.until_outdated()).await,
                // The scheduler is about to stop it, or not all nodes are upgraded.
                Ok(None) => Ok(()),
                Err(failure) => Err(failure),
            };
            if let Err(failure) = ran {
                return failure;
            }
            sleep(REOPEN_PAUSE).await;
        }
    }

    async fn remove_at(&self, context: &Context, state: &MetaState, site: &str) -> Result<(), Failure> {
        let is_member = is_member(state, context, site);
        let limit = if is_member {
            REMOVAL_TIMEOUT
        } else {
            FORMER_SITE_REMOVAL_TIMEOUT
        };
        let removal = async {
            let sink = self.metadata.data_source(state, site)?.sink()?;
            let project = state.project(context.id.project().as_str());
            match project.and_then(|record| state.group_of(record)) {
                Some(_) => sink.forget_except_conflicts(&context.id).await,
                None => sink.forget(&context.id).await,
            }
        };
        let removed = timeout(limit, removal)
            .await
            .unwrap_or_else(|_| Err(Failure::new(codes::dst::TRANSIENT, "the site does not answer")));
        match removed {
            Err(failure) if !is_member => {
                let message = format!("the hidden rows of {} stay at {site}: {failure}", context.id);
                context.log.warn(message);
                Ok(())
            }
            removed => removed,
        }
    }
}

/// The data sources at which the component may have claimed, and which still exist.
fn claimed_sites<'s>(state: &'s MetaState, context: &Context) -> BTreeSet<&'s str> {
    let reported = state.anti_entropy_state(context.id.project().as_str());
    let sites = reported.into_iter().flat_map(|reported| &reported.sites);
    sites
        .map(|site| site.data_source.as_str())
        .filter(|id| state.data_source(id).is_some())
        .collect()
}

/// Whether the site is the destination of the component's project, or still in its group. A release must not depend on a source
/// that a switchover has retired.
fn is_member(state: &MetaState, context: &Context, site: &str) -> bool {
    state
        .project(context.id.project().as_str())
        .is_some_and(|record| {
            let group = state.group_of(record).and_then(|group| group.public.as_ref());
            record.destination_id == site
                || group.is_some_and(|group| group.sites.iter().any(|s| s.data_source == site))
        })
}

#[async_trait]
impl Behavior for AntiEntropyComponent {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        let running = Box::pin(self.keep_running(context));
        match context.cancel.run_until_cancelled(running).await {
            Some(failure) => Err(failure),
            None => Ok(RunCompletion::Stopped),
        }
    }

    async fn remove(&self, context: &Context) -> Result<(), Failure> {
        let state = self.metadata.state()?;
        // At all sites, even if one fails: a forced release makes only one attempt.
        let mut removals = Vec::new();
        for site in claimed_sites(&state, context) {
            removals.push(self.remove_at(context, &state, site));
        }
        join_all(removals).await.into_iter().collect()
    }

    fn keeps(&self, context: &Context) -> String {
        let mut places = Vec::new();
        if let Ok(state) = self.metadata.state() {
            for site in claimed_sites(&state, context) {
                let sink = self
                    .metadata
                    .data_source(&state, site)
                    .and_then(|site| site.sink());
                places.extend(sink.ok().map(|sink| sink.keeps(&context.id)));
            }
        }
        match places.is_empty() {
            true => format!("what {} keeps", context.id),
            false => places.join(", and "),
        }
    }
}
