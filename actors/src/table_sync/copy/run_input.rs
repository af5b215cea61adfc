//! The claim and the log through which the main stream and a copy set's catch-up apply changes.

use std::sync::Arc;

use oms_apply::{EventSource, SyncConfig, SyncEnd, Synchronizer};
use oms_bidirectional::LinkFeed;
use oms_core::{ApplyCheckpoint, Claim, Failure, LayeredClaim, TablePair};
use tokio_util::sync::CancellationToken;

use crate::{change_log::log_feed::LogEventSource, table_sync::TableSync};

/// The input of one run of the apply engine.
pub(crate) struct ApplyRunInput {
    pub(crate) pairs: Arc<Vec<TablePair>>,
    pub(crate) claim: Arc<dyn Claim>,
    pub(crate) checkpoint: ApplyCheckpoint,
    /// `None`: the run resolves no conflicts.
    pub(crate) link: Option<Arc<oms_bidirectional::Link>>,
}

impl ApplyRunInput {
    pub(crate) fn engine_config(&self, config: SyncConfig) -> SyncConfig {
        if self.link.is_some() {
            config.resolving_conflicts()
        } else {
            config
        }
    }

    pub(crate) fn engine_claim(&self) -> Arc<dyn Claim> {
        match self.link.clone() {
            Some(link) => Arc::new(LayeredClaim {
                layer: link,
                claim: self.claim.clone(),
            }),
            None => self.claim.clone(),
        }
    }

    pub(crate) fn engine_feed(&self, log: Box<dyn EventSource>) -> Box<dyn EventSource> {
        match self.link.clone() {
            Some(link) => Box::new(LinkFeed { link, log }),
            None => log,
        }
    }

    /// Runs the engine with the project's rules for conflicts, bad values and cascades.
    pub(crate) async fn run(
        self,
        engine: &Synchronizer,
        log: LogEventSource,
        table_sync: Option<&TableSync>,
        cancel: &CancellationToken,
    ) -> Result<SyncEnd, Failure> {
        let log = self.engine_feed(match table_sync {
            Some(table_sync) => table_sync.topics.watching_cascades(log),
            None => Box::new(log),
        });
        let claim = match table_sync {
            Some(table_sync) if self.link.is_none() => {
                table_sync.bad_values.skipping_bad_values(self.claim, self.pairs)
            }
            _ => self.engine_claim(),
        };

        Box::pin(engine.run(&*claim, &*log, self.checkpoint, cancel)).await
    }
}
