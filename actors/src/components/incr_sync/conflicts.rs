//! Chooses how each run of the apply engine resolves conflicts: not at all, by values, or by versions.

use std::sync::Arc;

use oms_bidirectional::{
    CaptureStart, Link, LinkTopology as _, SiteTables, SpillDirectory, Versioning, site_id,
};
use oms_core::{Claim, ComponentId, Failure, Position, TablePair, TableSchema, codes, site_component};
use oms_proto::Feature;
use tokio_util::sync::CancellationToken;

use super::{
    IncrSync,
    conflict_alerts::ConflictAlerts,
    destination_log::DestinationLog,
    progress::PROGRESS_INTERVAL,
    topology::{HISTORY_SPILL_DIR, ProjectTopology},
};
use crate::{Context, table_sync::copy::run_input::ApplyRunInput};

/// How the present run resolves conflicts.
#[derive(Default)]
pub(crate) struct ConflictResolution {
    /// The run applies changes that the destination may have already, and so resolves none.
    pub(super) is_replay: bool,
    /// Kept between runs and after transient errors, because reading it again may take long.
    log: Option<DestinationLog>,
    link: Option<Arc<Link>>,
    alerts: ConflictAlerts,
}

impl ConflictResolution {
    fn note_conflicts(&mut self, context: &Context) {
        if let Some(link) = &self.link {
            self.alerts
                .note(link.take_conflict_tables(), context.clock.now_ms());
        }
    }
}

impl IncrSync {
    fn version_scope(&self) -> Result<Option<String>, Failure> {
        self.topology
            .as_ref()
            .map_or(Ok(None), |topology| topology.scope())
    }

    /// If conflicts are to be resolved: a position after `at` up to which copied rows may be ahead of the log.
    pub(super) fn replay_end(&self, at: &Position) -> Result<Option<Position>, Failure> {
        let resolves = self.settings.conflicts.is_some() || self.version_scope()?.is_some();
        let ends = self
            .settings
            .snapshots
            .iter()
            .map(|(_, end)| end.clone())
            .chain(self.safe_until());
        Ok(ends
            .filter(|end| resolves && at < end)
            .reduce(|a, b| if a < b { b } else { a }))
    }

    /// The link of a run; `None` if it resolves no conflicts.
    pub(super) async fn link(
        &self,
        context: &Context,
        run: &ApplyRunInput,
        resolution: &mut ConflictResolution,
    ) -> Result<Option<Arc<Link>>, Failure> {
        let (scope, rules) = (self.version_scope()?, self.settings.conflicts.as_ref());
        // The last run's link would keep a discarded history alive.
        resolution.note_conflicts(context);
        resolution.link = None;
        resolution
            .log
            .take_if(|log| Some(&log.site.scope) != scope.as_ref() || !log.history.is_usable());
        let (pairs, versioning) = match self.topology.as_ref().filter(|_| scope.is_some()) {
            _ if resolution.is_replay => return Ok(None),
            Some(topology) => (
                self.with_foreign_keys(&run.pairs).await?,
                Some(
                    self.versioning(context, run, topology, &mut resolution.log)
                        .await?,
                ),
            ),
            None if rules.is_some() => (run.pairs.to_vec(), None),
            None => return Ok(None),
        };

        let tables = SiteTables::of_link(pairs, rules)?;
        let link = Link::new(tables, self.source.logs_cascades().await?, versioning);
        resolution.link = Some(link.clone());
        Ok(Some(link))
    }

    /// Reports the conflicts that the link has recorded, if that is due.
    pub(super) async fn report_conflicts(
        &self,
        context: &Context,
        resolution: &mut ConflictResolution,
    ) -> Result<(), Failure> {
        resolution.note_conflicts(context);
        match &self.topology {
            Some(topology) if topology.metadata.state()?.supports(Feature::ConflictAlerts) => {
                resolution.alerts.report(context).await
            }
            _ => Ok(()),
        }
    }

    /// Orphans are settled also under keys without actions, and where the source logs the actions.
    async fn with_foreign_keys(&self, pairs: &[TablePair]) -> Result<Vec<TablePair>, Failure> {
        let mut tables: Vec<TableSchema> = pairs.iter().map(|pair| (*pair.destination).clone()).collect();
        self.sink.load_foreign_keys(&mut tables).await?;
        Ok(pairs
            .iter()
            .zip(tables)
            .map(|(pair, table)| TablePair {
                destination: table.into(),
                ..pair.clone()
            })
            .collect())
    }

    async fn versioning(
        &self,
        context: &Context,
        run: &ApplyRunInput,
        topology: &Arc<ProjectTopology>,
        log: &mut Option<DestinationLog>,
    ) -> Result<Versioning, Failure> {
        let (capture, start) = topology.capture(run.checkpoint.watermark.applied > 0)?;
        let log = match log {
            Some(log) => log,
            None => {
                let records_of = |component: &ComponentId| {
                    let records = self.sink.records(component);
                    records
                        .ok_or_else(|| Failure::new(codes::api::INTERNAL, "the destination keeps no records"))
                };
                let records = records_of(&context.id)?;
                let site_records = records_of(&site_component(context.id.project()))?;
                let site = topology.destination_site(site_records, &context.log)?;
                let dir = SpillDirectory {
                    path: topology.logs_dir.join(HISTORY_SPILL_DIR),
                    reserve_bytes: topology.reserve_bytes,
                };
                let is_new = matches!(start, CaptureStart::NewSource | CaptureStart::NewDestination);
                log.insert(
                    DestinationLog::open(
                        site,
                        topology.membership()?.sites,
                        dir,
                        &*records,
                        &*run.claim.record_writer()?,
                        is_new,
                    )
                    .await?,
                )
            }
        };
        log.history.catch_up().await?;
        let source = site_id(&topology.record(&*topology.metadata.state()?)?.source_id);
        Ok(Versioning {
            source,
            history: log.history.clone(),
            topology: topology.clone(),
            capture,
            start,
            has_epochs: topology.metadata.state()?.supports(Feature::SiteEpochs),
        })
    }

    /// Runs beside the engine, reports its conflicts, and drains it when the link must begin or cease to keep versions.
    pub(super) async fn watch_topology(
        &self,
        context: &Context,
        resolution: &mut ConflictResolution,
        claim: &dyn Claim,
        drain: &CancellationToken,
    ) -> Result<(), Failure> {
        if self.topology.is_none() || resolution.is_replay {
            return std::future::pending().await;
        }
        let writer = resolution
            .log
            .as_ref()
            .map(|_| claim.record_writer())
            .transpose()?;
        loop {
            tokio::time::sleep(PROGRESS_INTERVAL).await;
            if self.version_scope()?.as_ref() != resolution.log.as_ref().map(|log| &log.site.scope) {
                drain.cancel();
            }
            if let Some((log, writer)) = resolution.log.as_mut().zip(writer.as_deref()) {
                log.advance_start(writer).await?;
            }
            self.report_conflicts(context, resolution).await?;
        }
    }
}
