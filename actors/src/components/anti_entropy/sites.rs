//! Anti-entropy's connections to the sites, and its waits for their links.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::future::try_join_all;
use oms_bidirectional::{SiteId, SiteSession, SiteState, SuspectTable, site_id};
use oms_connector::{DataSource, SinkSettings};
use oms_core::{
    AppliedSet, Claim, ClaimToken, ComponentId, ContinuityProof, Failure, LaneState, RecordReader, Sink,
    SinkOptions, Source, TableSchema, Watermark, codes, site_component,
};
use oms_verify::ReplicationBarrier;
use tokio::{sync::Mutex, time::sleep};

use super::plan::{AntiEntropyPlan, PlannedLink};
use crate::{Context, Metadata};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A barrier's write costs a login, and is needless while applications write.
const POLLS_BEFORE_WRITE: u64 = 3;
/// Corrections may cause further ones. Under continuous conflicts those of later writes are not waited for.
const MAX_CORRECTION_ROUNDS: usize = 3;

pub(super) struct Site {
    pub(super) id: SiteId,
    pub(super) database: DataSource,
    pub(super) source: Arc<dyn Source>,
    pub(super) sink: Arc<dyn Sink>,
    pub(super) claim: Arc<dyn Claim>,
    state: Arc<dyn RecordReader>,
    checkpoint: LaneState,
    /// A claim has one session at a time.
    in_session: Mutex<()>,
}

pub(super) fn records_of(sink: &dyn Sink, component: &ComponentId) -> Result<Arc<dyn RecordReader>, Failure> {
    sink.records(component)
        .ok_or_else(|| Failure::new(codes::api::INTERNAL, "a site keeps no records"))
}

impl Site {
    async fn open(metadata: &Metadata, context: &Context, id: &str) -> Result<Self, Failure> {
        let database = metadata.data_source(&*metadata.state()?, id)?;
        let (source, sink) = (
            database.reader()?,
            database.as_destination()?.sink(SinkSettings {
                bidirectional: true,
                ..SinkSettings::default()
            }),
        );
        let token = ClaimToken {
            component: context.id.clone(),
            epoch: context.epoch,
        };
        let watermark = Watermark {
            applied: 0,
            position: source.current_position().await?,
        };
        Ok(Self {
            id: site_id(id),
            claim: sink
                .claim(
                    token,
                    SinkOptions {
                        tables: Arc::default(),
                        lanes: 1,
                    },
                )
                .await?,
            state: records_of(&*sink, &site_component(context.id.project()))?,
            checkpoint: LaneState {
                watermark,
                above: AppliedSet::default(),
                newest: ContinuityProof::default(),
            },
            in_session: Mutex::default(),
            database,
            source,
            sink,
        })
    }

    /// Must be dropped before the next barrier.
    pub(super) async fn session(&self, table: Option<&Arc<TableSchema>>) -> Result<SiteSession, Failure> {
        SiteSession::open(&*self.claim, table, self.checkpoint.clone()).await
    }

    pub(super) async fn clear_suspects(&self, verified: &[SuspectTable]) -> Result<(), Failure> {
        let _alone = self.in_session.lock().await;
        self.session(None).await?.clear_suspects(verified).await
    }
}

/// The sites of a plan, in its order.
pub(super) struct Sites {
    pub(super) metadata: Metadata,
    pub(super) context: Context,
    pub(super) plan: AntiEntropyPlan,
    pub(super) all: Vec<Site>,
}

impl Sites {
    pub(super) async fn open(
        metadata: &Metadata,
        context: &Context,
        plan: AntiEntropyPlan,
    ) -> Result<Self, Failure> {
        let all = try_join_all(plan.sites.iter().map(|id| Site::open(metadata, context, id))).await?;
        Ok(Self {
            metadata: metadata.clone(),
            context: context.clone(),
            plan,
            all,
        })
    }

    async fn states(&self) -> Result<Vec<SiteState>, Failure> {
        try_join_all(self.all.iter().map(|site| SiteState::read(&*site.state))).await
    }

    /// Waits until the links have made and delivered the corrections for all that is applied now. Returns the states after that.
    pub(super) async fn await_corrections(&self) -> Result<Vec<SiteState>, Failure> {
        let mut states = self.states().await?;
        // Each round is made, and then delivered.
        for _ in 0..2 * MAX_CORRECTION_ROUNDS {
            let target = states.clone();
            while !self.has_reached(&states, &target) {
                self.context.progress.advance();
                sleep(POLL_INTERVAL).await;
                states = self.states().await?;
            }
            if self.has_corrections(&target, &states) {
                break;
            }
        }
        Ok(states)
    }

    fn has_reached(&self, states: &[SiteState], target: &[SiteState]) -> bool {
        let is_checked = |link: &PlannedLink| {
            states[link.destination].is_checked(self.all[link.source].id, target[link.destination].serial)
        };
        self.plan.links.iter().all(is_checked) && self.has_corrections(states, target)
    }

    /// Whether every site in `states` has the corrections that the others have made in `made`.
    fn has_corrections(&self, states: &[SiteState], made: &[SiteState]) -> bool {
        self.plan.links.iter().all(|link| {
            let corrections = made[link.source].corrections(self.all[link.source].id);
            states[link.destination].vector.covers(&corrections)
        })
    }

    async fn await_links_from(&self, site: usize) -> Result<(), Failure> {
        let end = self.all[site].source.current_position().await?;
        let mut polls = 0u64;
        for link in self.plan.links_from(site) {
            while !self.all[link.destination]
                .sink
                .applied(&link.incr_sync)
                .await?
                .is_some_and(|applied| applied.watermark.position >= end)
            {
                polls += 1;
                // Links that have read only checkpoints would not write their own.
                if polls == POLLS_BEFORE_WRITE {
                    self.all[site].clear_suspects(&[]).await?;
                }
                self.context.progress.advance();
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }
}

#[async_trait]
impl ReplicationBarrier for Sites {
    async fn settled(&self) -> Result<(), Failure> {
        try_join_all((0..self.all.len()).map(|site| self.await_links_from(site))).await?;
        self.await_corrections().await.map(drop)
    }
}
