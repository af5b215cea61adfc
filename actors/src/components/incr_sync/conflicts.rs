//! Chooses how each run of the apply engine resolves conflicts: not at all, by values, or by versions.

use std::sync::Arc;

use oms_bidirectional::{
    CaptureStart, Link, LinkTopology as _, SiteTables, SpillDirectory, Versioning, site_id,
};
use oms_core::{
    Claim, ComponentId, Failure, Position, RecordReader, TablePair, TableSchema, codes, site_component,
};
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

    /// Drops the last run's link, and the destination's log unless it can serve a run of this scope.
    fn release_last_run(&mut self, context: &Context, scope: Option<&String>) {
        // The link goes first, because it would keep a discarded history alive.
        self.note_conflicts(context);
        self.link = None;

        if let Some(log) = &self.log
            && (Some(&log.site.scope) != scope || !log.history.is_usable())
        {
            self.log = None;
        }
    }
}

impl IncrSync {
    /// [`ProjectTopology::scope`]; `None` if the project keeps no versions.
    fn version_scope(&self) -> Result<Option<String>, Failure> {
        match &self.topology {
            Some(topology) => topology.scope(),
            None => Ok(None),
        }
    }

    /// If conflicts are to be resolved: a position after `at` up to which copied rows may be ahead of the log.
    pub(super) fn replay_end(&self, at: &Position) -> Result<Option<Position>, Failure> {
        let resolves_conflicts = self.settings.conflicts.is_some() || self.version_scope()?.is_some();
        if !resolves_conflicts {
            return Ok(None);
        }

        let snapshot_ends = self.settings.snapshots.iter().map(|(_, end)| end.clone());
        let latest = snapshot_ends
            .chain(self.safe_until())
            .filter(|end| at < end)
            .reduce(|a, b| if a < b { b } else { a });
        Ok(latest)
    }

    /// The link of a run; `None` if it resolves no conflicts.
    pub(super) async fn link(
        &self,
        context: &Context,
        run: &ApplyRunInput,
        resolution: &mut ConflictResolution,
    ) -> Result<Option<Arc<Link>>, Failure> {
        let scope = self.version_scope()?;
        resolution.release_last_run(context, scope.as_ref());
        if resolution.is_replay {
            return Ok(None);
        }

        let rules = self.settings.conflicts.as_ref();
        let (pairs, versioning) = match &self.topology {
            Some(topology) if scope.is_some() => {
                check_same_keys(&run.pairs)?;
                let pairs = self.with_foreign_keys(&run.pairs).await?;
                let versioning = self
                    .versioning(context, run, topology, &mut resolution.log)
                    .await?;
                (pairs, Some(versioning))
            }
            _ if rules.is_some() => (run.pairs.to_vec(), None),
            _ => return Ok(None),
        };

        let mut tables = SiteTables::of_link(pairs, rules)?;
        if resolution.log.as_ref().is_some_and(|log| log.site.is_by_column) {
            tables.decide_by_column();
        }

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
        let Some(topology) = &self.topology else {
            return Ok(());
        };
        let state = topology.metadata.state()?;

        let alerts = &mut resolution.alerts;
        alerts.report_discarded(context).await?;

        alerts
            .report_orphans(context, &*self.sink, topology.record(&state)?)
            .await
    }

    /// The pairs with all foreign keys of the destination. Orphans are resolved also under keys without referential actions,
    /// and where the source logs those actions.
    async fn with_foreign_keys(&self, pairs: &[TablePair]) -> Result<Vec<TablePair>, Failure> {
        let mut tables: Vec<TableSchema> = pairs.iter().map(|pair| (*pair.destination).clone()).collect();
        self.sink.load_foreign_keys(&mut tables).await?;

        let pairs = pairs.iter().zip(tables).map(|(pair, table)| TablePair {
            destination: table.into(),
            ..pair.clone()
        });
        Ok(pairs.collect())
    }

    /// What a link needs to resolve conflicts by versions. Opens the destination's log if `log` is empty.
    async fn versioning(
        &self,
        context: &Context,
        run: &ApplyRunInput,
        topology: &Arc<ProjectTopology>,
        log: &mut Option<DestinationLog>,
    ) -> Result<Versioning, Failure> {
        let has_applied = run.checkpoint.watermark.applied > 0;
        let (capture, start) = topology.capture(has_applied)?;

        let log = match log {
            Some(log) => log,
            None => {
                let is_new = matches!(start, CaptureStart::NewSource | CaptureStart::NewDestination);
                let opened = self
                    .open_destination_log(context, &*run.claim, topology, is_new)
                    .await?;
                log.insert(opened)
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
        })
    }

    async fn open_destination_log(
        &self,
        context: &Context,
        claim: &dyn Claim,
        topology: &ProjectTopology,
        is_new: bool,
    ) -> Result<DestinationLog, Failure> {
        let records = self.records_of(&context.id)?;
        let site_records = self.records_of(&site_component(context.id.project()))?;
        let site = topology.destination_site(site_records, &context.log)?;

        let dir = SpillDirectory {
            path: topology.logs_dir.join(HISTORY_SPILL_DIR),
            reserve_bytes: topology.reserve_bytes,
        };
        let priority = topology.membership()?.sites;
        let writer = claim.record_writer()?;
        DestinationLog::open(site, priority, dir, &*records, &*writer, is_new).await
    }

    fn records_of(&self, component: &ComponentId) -> Result<Arc<dyn RecordReader>, Failure> {
        let records = self.sink.records(component);
        records.ok_or_else(|| Failure::new(codes::api::INTERNAL, "the destination keeps no records"))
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
        let writer = if resolution.log.is_some() {
            Some(claim.record_writer()?)
        } else {
            None
        };

        loop {
            tokio::time::sleep(PROGRESS_INTERVAL).await;

            let scope_of_run = resolution.log.as_ref().map(|log| &log.site.scope);
            if self.version_scope()?.as_ref() != scope_of_run {
                drain.cancel();
            }

            if let Some(log) = &mut resolution.log
                && let Some(writer) = writer.as_deref()
            {
                log.advance_start(writer).await?;
            }
            self.report_conflicts(context, resolution).await?;
        }
    }
}

/// Each site keeps the versions of its rows under its own key, so its peers must have that key.
fn check_same_keys(pairs: &[TablePair]) -> Result<(), Failure> {
    let Some(pair) = pairs.iter().find(|pair| !pair.uses_source_row_key()) else {
        return Ok(());
    };

    let detail = format!(
        "{} has no unique key over the columns of the key of {}, which bidirectional replication needs; add one",
        pair.destination.name, pair.source.name
    );
    Err(Failure::new(codes::schema::DEFINITION_DIFFERS, detail).of_table(&pair.source.name))
}
