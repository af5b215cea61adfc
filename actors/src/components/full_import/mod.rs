//! Full import: runs a copy set while no change is applied. The main stream of incremental synchronization is its catch-up.

mod redefined;

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};

use async_trait::async_trait;
use oms_copy::ImportReport;
use oms_core::{Claim, Failure, Source, TableName, codes, counted};
use oms_meta::MetaCommand;
use oms_plan::{mappings, qualified_name, requested_tables};
use oms_proto::meta::{ProjectRecord, ReportRecopy, RequestTableCopy, TableRequest};
use oms_transform::FilterCounters;
use oms_verify::RepairCheckpoints;

use crate::{
    Behavior, Context, ReportedFact, RunCompletion,
    change_log::continuity::find_reset,
    definitions::{Baseline, BaselineReader, forget_definitions},
    destination::{DestinationGuard, continuity::tables_of_topic},
    table_sync::{
        TableSyncSettings,
        copy::{
            fill::{CopySetFill, CopySetTables, ImportOutcome},
            import_progress::{left_out_summary, verdict},
            stopped_sync::StoppedSync,
        },
        repair::table::{CopySetRepair, Resumption, lane_state},
        state::{record::TableStateRecord, transitions::DetachedTable},
    },
};

/// Copies all tables, or those of a recopy. A later run resumes at the chunk checkpoints, and a table that fails does not stop
/// the others.
pub(crate) struct FullImport {
    pub(crate) settings: Arc<TableSyncSettings>,
    /// The source, filtered and merged, as of the start of capture.
    pub(crate) source: Arc<dyn Source>,
    pub(crate) left_out: Option<Arc<FilterCounters>>,
    pub(crate) guard: Arc<DestinationGuard>,
    /// Reads the definitions of these tables before their first row, for the schema history.
    pub(crate) baseline: Option<(BaselineReader, Vec<TableName>)>,
    /// Kafka's topics, whose message keys incremental synchronization must know.
    pub(crate) topics: Option<oms_publish::TopicSink>,
    /// `None` in a project without incremental synchronization.
    pub(crate) sync: Option<StoppedSync>,
    /// The source may cease to serve the import's snapshot, and incremental synchronization can copy the rest.
    pub(crate) outlasts_snapshot: bool,
    /// The preparation has ended, with this position to report.
    pub(crate) prepared: OnceLock<String>,
}

/// Identifies the present recopy. Each request adds an intervention, so it never resumes the repairs of an earlier one.
fn repair_id(project: &ProjectRecord) -> String {
    let interventions = project.public.iter().flat_map(|public| &public.interventions);
    let times: Vec<i64> = interventions.map(|intervention| intervention.at_ms).collect();
    format!("recopy after {times:?}")
}

impl FullImport {
    /// The tables that the project's record puts into the copy set.
    pub(crate) fn copy_set(&self, project: &ProjectRecord) -> CopySetTables {
        let mut record = TableStateRecord::of_import(project);
        let tables = mappings(project)
            .into_iter()
            .filter_map(|table| record.tables.remove_entry(&table.source));
        CopySetTables {
            source: self.source.clone(),
            as_of: self.settings.plan.positions.start.clone(),
            left_out: self.left_out.clone(),
            tables: tables.filter(|(_, table)| table.is_in_copy_set()).collect(),
            has_actions: self.settings.plan.synchronizes,
            kept: BTreeSet::new(),
        }
    }

    /// Fences incremental synchronization, then empties or repairs the tables of a recopy. Gives the encoded position up to
    /// which their copies will hold all changes.
    async fn prepare(&self, fill: &CopySetFill, project: &ProjectRecord) -> Result<String, Failure> {
        let (context, mut position) = (&fill.context, String::new());
        // A former owner ends here, before it claims for another component. Its baseline may be of a log that the source has lost.
        forget_definitions(&*fill.claim(Arc::default()).await?.record_writer()?).await?;
        if let Some(sync) = &self.sync {
            // Only a former owner of this component can be in the way: that fences nobody for good.
            sync.stop(context, &*self.settings.sink)
                .await
                .map_err(|failure| match failure.is_fenced() {
                    true => Failure::new(codes::dst::TRANSIENT, failure.to_string()),
                    false => failure,
                })?;
            // Before definitions are read, so that no DDL after them is passed over.
            position = self.source.current_position().await?.encode();
            Box::pin(sync.align(context, &self.settings)).await?;
        }
        // This marker is for metadata that is restored from before the recopy.
        self.guard
            .mark(context, &*fill.claim(Arc::default()).await?, None)
            .await?;

        let repaired = fill.targets(DetachedTable::is_compared);
        if !repaired.is_empty() {
            let checkpoints = self.settings.repair_checkpoints(repair_id(project))?;
            // Nobody reads this component's checkpoint, but a commit needs one.
            let state = lane_state(0, self.source.current_position().await?);
            let repair = CopySetRepair::new(fill, &checkpoints, state)?;
            for table in &repaired {
                repair.repair(table, Resumption::ByChunk, &mut None).await?;
            }
        }

        // A destination that goes back to before this marker has the former chunk checkpoints again.
        self.guard.mark(context, &*fill.empty().await?, None).await?;
        // The former rows may have been in the way.
        if let Some(sync) = &self.sync {
            Box::pin(sync.align(context, &self.settings)).await?;
        }
        if !repaired.is_empty() {
            RepairCheckpoints::remove_all(&*fill.claim(Arc::default()).await?.record_writer()?).await?;
        }
        Ok(position)
    }

    async fn store_baseline(&self, fill: &CopySetFill) -> Result<(), Failure> {
        let (Some((reader, tables)), Some(records)) =
            (&self.baseline, self.settings.sink.records(&fill.context.id))
        else {
            return Ok(());
        };
        if Baseline::load(&*records).await?.is_some() {
            return Ok(());
        }
        let baseline = reader.read(tables, &fill.context.log).await?;
        baseline
            .save(&*fill.claim(Arc::default()).await?.record_writer()?)
            .await
    }

    fn has_expired(&self, failure: &Failure) -> bool {
        let is_followed =
            failure.code() == codes::src::REDEFINED && !self.settings.import.rebuildable.is_empty();
        self.outlasts_snapshot && (failure.code() == codes::src::LOG_PURGED || is_followed)
    }

    /// Lets tables wait for a copy set of incremental synchronization.
    async fn request(&self, context: &Context, request: TableRequest) -> Result<(), Failure> {
        let tables = counted(
            request.rebuilt.len() + request.emptied.len() + request.added.len(),
            "table",
        );
        let command = RequestTableCopy {
            project: context.id.project().to_string(),
            request: Some(request),
            import_epoch: context.epoch.0,
        };
        self.settings
            .metadata
            .propose(MetaCommand::RequestTableCopy(command))
            .await?;
        context.log.warn(format!("incremental synchronization copies {tables} that the import cannot finish: the definition, the topic or the snapshot is gone"));
        Ok(())
    }

    /// Leaves the tables whose topics have lost messages to incremental synchronization. Says whether there are any.
    async fn defer_lost_topics(&self, context: &Context) -> Result<bool, Failure> {
        if !self.guard.restores_topics {
            return Ok(false);
        }
        let (project, mut request) = (self.settings.with_project(Clone::clone)?, TableRequest::default());
        for topic in self.guard.destination.read_topics(&project).await?.1.keys() {
            request.rebuilt.extend(
                tables_of_topic(&project, topic)?
                    .difference(&requested_tables(&project))
                    .map(qualified_name),
            );
        }
        if request.rebuilt.is_empty() {
            return Ok(false);
        }
        self.request(context, request).await.map(|()| true)
    }

    /// Takes the copy set one phase further. `None`: its state has changed, and must be read again.
    async fn advance(&self, context: &Context) -> Result<Option<String>, Failure> {
        context.progress.advance();
        // Not this node's copy: emptying again what is recorded as empty could, if interrupted, leave checkpoints without rows.
        let (state, id) = (
            self.settings.metadata.latest().await?,
            context.id.project().to_string(),
        );
        let project = state
            .project(&id)
            .ok_or_else(|| Failure::new(codes::apply::FENCED, "the project was deleted"))?;
        let mut fill = CopySetFill {
            settings: self.settings.clone(),
            context: context.clone(),
            copy_set: self.copy_set(project),
        };
        if project.recopy.as_ref().is_some_and(|recopy| !recopy.prepared) {
            let position = match self.prepared.get() {
                Some(position) => position.clone(),
                None => Box::pin(self.prepare(&fill, project)).await?,
            };
            let report = ReportRecopy {
                project: id,
                epoch: context.epoch.0,
                position: self.prepared.get_or_init(|| position).clone(),
            };
            return self
                .settings
                .metadata
                .propose(MetaCommand::ReportRecopy(report))
                .await
                .map(|()| None);
        }
        if self.defer_lost_topics(context).await? {
            return Ok(None);
        }
        fill.copy_set.tables.retain(|(_, table)| table.is_imported());
        let pairs = match fill.pairs().await {
            Err(failure) if !failure.is_transient() && Box::pin(self.rebuild_unpaired(&fill)).await? => {
                return Ok(None);
            }
            pairs => pairs?,
        };
        Box::pin(self.store_baseline(&fill)).await?;
        if let Some(topics) = &self.topics {
            Box::pin(fill.store_first_keys(topics, &pairs)).await?;
        }
        // Single tables begin where they were emptied, because their earlier changes may have other columns.
        let first = pairs
            .first()
            .filter(|_| project.recopy.as_ref().is_some_and(|recopy| recopy.partial))
            .map(|pair| qualified_name(&pair.source.name));
        let emptied = project
            .joined
            .iter()
            .find(|joined| joined.table == first)
            .map(|joined| joined.position.as_str());
        let log_start = oms_plan::position(emptied)?.or(fill.copy_set.as_of.clone());
        let ImportOutcome {
            report,
            unfinished,
            mut claim,
        } = fill.import(&pairs, log_start).await;
        if self.defer_lost_topics(context).await? {
            return Ok(None);
        }
        let mut report = match report {
            Err(failure) if self.has_expired(&failure) => ImportReport { tables: Vec::new() },
            report => report?,
        };
        report.tables.retain(|table| {
            !table
                .failure
                .as_ref()
                .is_some_and(|failure| self.has_expired(failure))
        });
        let stopped = report
            .tables
            .iter()
            .map(|table| table.table.clone())
            .filter(|name| unfinished.contains(name))
            .collect();
        if Box::pin(self.rebuild_redefined(&fill, &pairs, stopped)).await? {
            return Ok(None);
        }
        let summary = verdict(&report)? + &left_out_summary(self.left_out.as_deref());
        if !unfinished.is_empty() {
            let (claim, mut request) = (
                claim.insert(fill.claim(Arc::default()).await?),
                TableRequest::default(),
            );
            for table in &unfinished {
                // Without a chunk checkpoint, the table's rows are not the import's.
                match claim.receipts(table, 0, 1).await?.is_empty() {
                    true => request.added.push(qualified_name(table)),
                    false => request.emptied.push(qualified_name(table)),
                }
            }
            self.request(context, request).await?;
        }
        for (pair, table) in pairs.iter().zip(&report.tables).filter(|_| unfinished.is_empty()) {
            if !pair.source.cascades.is_empty() && table.snapshot.is_none() {
                context.log.warn(format!("{} was copied by chunks, not in one snapshot: if its foreign keys acted meanwhile, only verification \
                     tells whether its rows are right", table.table));
            }
        }
        Box::pin(self.finish(context, report, claim)).await?;
        Ok(Some(summary))
    }

    /// Records the positions from which the main stream catches up.
    async fn finish(
        &self,
        context: &Context,
        report: ImportReport,
        claim: Option<Arc<dyn Claim>>,
    ) -> Result<(), Failure> {
        let plan = &self.settings.plan;
        // Nothing of the import can commit any more: what was read is older than this.
        let safe_until = match plan.synchronizes {
            true => Some(match self.source.current_position().await {
                Err(failure) if self.has_expired(&failure) => {
                    (self.settings.source)(None)?.current_position().await?
                }
                now => now?,
            }),
            false => None,
        };
        // In a log that was reset meanwhile, that position would end safe mode too early.
        if let Some(from) = plan.positions.applied.as_ref().or(plan.positions.start.as_ref())
            && let Some(reset) = find_reset(&*self.source, from).await
        {
            return Err(reset);
        }
        if let Some(claim) = claim {
            self.guard.mark(context, &*claim, safe_until.as_ref()).await?;
        }
        let Some(safe_until) = safe_until else {
            return Ok(());
        };
        let snapshots = report
            .tables
            .into_iter()
            .filter_map(|t| Some((t.table, t.snapshot?)))
            .collect();
        context
            .reporter
            .facts(ReportedFact::Imported {
                safe_until,
                snapshots,
            })
            .await
    }
}

#[async_trait]
impl Behavior for FullImport {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        while let Some(advanced) = context
            .cancel
            .run_until_cancelled(Box::pin(self.advance(context)))
            .await
        {
            if let Some(summary) = advanced? {
                return Ok(RunCompletion::Done(summary));
            }
        }
        Ok(RunCompletion::Stopped)
    }

    async fn remove(&self, context: &Context) -> Result<(), Failure> {
        self.settings.sink.forget(&context.id).await
    }

    fn keeps(&self, context: &Context) -> String {
        self.settings.sink.keeps(&context.id)
    }
}
