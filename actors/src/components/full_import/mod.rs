//! Full import: copies the existing rows.

pub(crate) mod handover;
pub(crate) mod recopy;
pub(crate) mod shard;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_apply::CascadeScope;
use oms_copy::{
    ImportConfig, ImportEnd, ImportReport, ImportTuning, ImportWorkers, Importer, SnapshotResume, TableState,
};
use oms_core::{
    Claim, ClaimToken, Failure, Position, Sink, SinkOptions, Source, TableName, TableNameMapping,
};
use oms_proto::v1::{StepState, TableCounts};
use oms_transform::FilterCounters;

use self::{handover::ImportHandover, shard::ShardAccess};
use crate::{
    Behavior, Context, LiveOption, ReportedFact, RetriedError, RunCompletion,
    change_log::continuity::find_reset,
    definitions::{Baseline, BaselineReader},
    destination::DestinationGuard,
    pairs::{load_pairs, with_reproduced_keys},
    plural::counted,
    table_sync::{
        import_log::ImportLogSettings,
        import_summary::{left_out_summary, verdict},
    },
};

/// How often progress is published.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// The tables and options of a full import.
#[derive(Clone, Debug)]
pub struct FullImportSettings {
    /// The tables.
    pub tables: Vec<TableNameMapping>,
    /// Sizes and policies.
    pub config: ImportConfig,
    /// Workers and limits, which may change at any time.
    pub tuning: LiveOption<ImportTuning>,
    /// Note the end of the source's log afterwards, for incremental synchronization.
    pub log_position: bool,
    /// The position from which incremental synchronization will replay the log over the copied rows, if it is known.
    pub replay_from: Option<Position>,
}

/// Copies rows chunk by chunk without locks. Each chunk commits together with its chunk checkpoint, so that a later run
/// resumes where this one ended. A table that fails does not stop the others.
pub struct FullImport {
    source: Arc<dyn Source>,
    sink: Arc<dyn Sink>,
    settings: FullImportSettings,
    left_out: Option<Arc<FilterCounters>>,
    cascades: Option<CascadeScope>,
    change_log: Option<ImportLogSettings>,
    guard: Option<Arc<DestinationGuard>>,
    baseline: Option<(BaselineReader, Vec<TableName>)>,
    handover: Option<ImportHandover>,
    shards: Option<ShardAccess>,
    resume: Option<SnapshotResume>,
}

impl FullImport {
    /// Copies from the source to the sink.
    pub fn new(source: Arc<dyn Source>, sink: Arc<dyn Sink>, settings: FullImportSettings) -> Self {
        Self {
            source,
            sink,
            settings,
            left_out: None,
            cascades: None,
            change_log: None,
            guard: None,
            baseline: None,
            handover: None,
            shards: None,
            resume: None,
        }
    }

    /// Marks its end at the destination.
    pub(crate) fn guarded(mut self, guard: Arc<DestinationGuard>) -> Self {
        self.guard = Some(guard);
        self
    }

    /// Reports the source's filter counts in its progress.
    pub fn leaving_out(self, left_out: Option<Arc<FilterCounters>>) -> Self {
        Self { left_out, ..self }
    }

    /// Reads tables that foreign keys change so that incremental synchronization can reproduce these changes.
    #[must_use]
    pub fn cascading(mut self, scope: CascadeScope) -> Self {
        self.cascades = Some(scope);
        self
    }

    /// Copies tables that foreign keys change by chunks, with the help of this log.
    #[must_use]
    pub(crate) fn with_change_log(self, change_log: Option<ImportLogSettings>) -> Self {
        Self { change_log, ..self }
    }

    /// Stores the definitions of these tables before their first row, for the schema history.
    #[must_use]
    pub(crate) fn with_baseline(self, baseline: Option<(BaselineReader, Vec<TableName>)>) -> Self {
        Self { baseline, ..self }
    }

    /// Leaves tables that it cannot finish to incremental synchronization. Without this they fail it.
    #[must_use]
    pub(crate) fn handing_over(self, handover: Option<ImportHandover>) -> Self {
        Self { handover, ..self }
    }

    /// Lets other nodes copy chunks.
    #[must_use]
    pub(crate) fn with_shards(self, shards: Option<ShardAccess>) -> Self {
        Self { shards, ..self }
    }

    /// Keeps the copied rows of a table whose snapshot was lost.
    #[must_use]
    pub(crate) fn with_resume(self, resume: SnapshotResume) -> Self {
        Self {
            resume: Some(resume),
            ..self
        }
    }

    async fn claim(&self, token: ClaimToken) -> Result<Arc<dyn Claim>, Failure> {
        let options = SinkOptions {
            tables: Arc::default(),
            lanes: 1,
        };
        self.sink.claim(token, options).await
    }

    async fn store_baseline(&self, context: &Context, token: ClaimToken) -> Result<(), Failure> {
        let (Some((reader, tables)), Some(records)) = (&self.baseline, self.sink.records(&context.id)) else {
            return Ok(());
        };
        if Baseline::load(&*records).await?.is_some() {
            return Ok(());
        }
        let baseline = reader.read(tables, &context.log).await?;
        baseline.save(&*self.claim(token).await?.record_writer()?).await
    }

    fn config(&self) -> ImportConfig {
        ImportConfig {
            tuning: self.settings.tuning.now(),
            optional_snapshots: self.cascades.as_ref().is_some_and(|scope| scope.accepted),
            rebuildable: self
                .handover
                .as_ref()
                .map(|h| h.rebuildable.clone())
                .unwrap_or_default(),
            ..self.settings.config.clone()
        }
    }
}

/// Publishes progress, and passes on changes of the tuning, until dropped.
async fn follow(
    context: &Context,
    importer: &Importer,
    tuning: &LiveOption<ImportTuning>,
    left_out: Option<&FilterCounters>,
) {
    let mut tick = tokio::time::interval(PROGRESS_INTERVAL);
    let mut known = tuning.now();
    let mut held = false;
    loop {
        tick.tick().await;
        let now = tuning.now();
        if now != known {
            known = now;
            importer.tune(now);
            context.log.info(format!("goes on with {}", tuning_summary(&now)));
        }
        let reason = importer.held_back();
        match (std::mem::replace(&mut held, reason.is_some()), reason) {
            (false, Some(reason)) => context.log.warn(format!("held back: {reason}")),
            (true, None) => context.log.info("no longer held back"),
            _ => {}
        }
        let (waits, tick_ms) = (importer.progress(), PROGRESS_INTERVAL.as_millis() as u64);
        context.progress.update(|p| {
            p.reading_ms += waits.reading.now() * tick_ms;
            p.writing_ms += waits.writing.now() * tick_ms;
        });
        publish(context, importer, left_out);
    }
}

/// Workers and limits for people.
fn tuning_summary(tuning: &ImportTuning) -> String {
    let mut summary = match tuning.workers {
        ImportWorkers::Fixed(1) => "1 worker".to_owned(),
        ImportWorkers::Fixed(n) => format!("{n} workers"),
        ImportWorkers::Auto(most) => format!("up to {most} workers, as many as make it faster"),
    };
    for (limit, unit) in [
        (tuning.rows_per_second, "rows/s"),
        (tuning.bytes_per_second, "bytes/s"),
    ] {
        if let Some(limit) = limit {
            summary.push_str(&format!(", at most {limit} {unit}"));
        }
    }
    if let Some(lag) = tuning.replica_lag {
        summary.push_str(&format!(", replica lag at most {} s", lag.as_secs()));
    }
    summary
}

fn publish(context: &Context, importer: &Importer, left_out: Option<&FilterCounters>) {
    for line in importer.progress().take_log_lines() {
        context.log.info(line);
    }
    let tables = importer.progress().read();
    let running: Vec<_> = tables
        .iter()
        .filter(|t| t.state == TableState::Running)
        .map(|t| t.table.to_string())
        .collect();
    let held_back = importer.held_back();
    let counts = tables.iter().map(|t| TableCounts {
        database: t.table.database.clone(),
        table: t.table.table.clone(),
        imported: t.rows,
        estimated_rows: t.estimated_rows,
        import_state: match t.state {
            TableState::Waiting => StepState::Init,
            TableState::Running => StepState::Running,
            TableState::Finished => StepState::Finished,
            TableState::Failed => StepState::Failed,
        }
        .into(),
        ..TableCounts::default()
    });
    let counts = Arc::new(counts.collect());
    context.progress.update(|p| {
        (p.tables, p.commits) = (counts, importer.counters().read().transactions);
        p.rows = tables.iter().map(|t| t.rows).sum();
        p.bytes = tables.iter().map(|t| t.bytes).sum();
        // An estimate may be too low: what is done counts at least.
        let total = |t: &oms_copy::TableProgress| {
            if t.state == TableState::Finished {
                t.rows
            } else {
                t.estimated_rows.max(t.rows)
            }
        };
        p.total_rows = tables.iter().map(total).sum();
        p.objects = tables.iter().filter(|t| t.state == TableState::Finished).count() as u64;
        p.total_objects = tables.len() as u64;
        let was_retrying = p.retrying.is_some();
        p.work = held_back
            .is_none()
            .then_some(p.rows.wrapping_add(p.objects).wrapping_add(p.commits));
        p.work = p.work.filter(|_| !importer.is_in_long_call());
        p.retrying = importer
            .progress()
            .retrying()
            .map(|(code, message, fields)| RetriedError {
                code,
                message,
                fields: Box::new(fields),
            });
        p.held_back = held_back.is_some() && !running.is_empty();
        p.detail = match held_back.filter(|_| !running.is_empty()) {
            Some(reason) => format!("held back: {reason}"),
            None => running.join(", ") + &left_out_summary(left_out),
        };
        if p.retrying.is_some() != was_retrying {
            p.retried_at_ms = context.clock.now_ms();
        }
    });
}

#[async_trait]
impl Behavior for FullImport {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        context.progress.advance();
        let (handover, tables) = (self.handover.as_ref(), &self.settings.tables);
        let mut changed = BTreeSet::new();
        let pairs = match (load_pairs(&*self.source, &*self.sink, tables).await, handover) {
            (Err(failure), Some(handover)) if !failure.is_transient() && !handover.rebuildable.is_empty() => {
                Arc::new(
                    handover
                        .pairs((&*self.source, &*self.sink), tables, &mut changed)
                        .await?,
                )
            }
            (pairs, _) => pairs?,
        };
        let scope = self.cascades.as_ref().filter(|_| self.settings.log_position);
        let pairs = with_reproduced_keys(pairs, &*self.source, scope).await?;
        let token = ClaimToken {
            component: context.id.clone(),
            epoch: context.epoch,
        };
        let storing = Box::pin(self.store_baseline(context, token.clone()));
        match context.cancel.run_until_cancelled(storing).await {
            Some(stored) => stored?,
            None => return Ok(RunCompletion::Stopped),
        }
        let shards = self.shards.as_ref();
        let shards = shards.map(|shards| shards.logging_to(context.log.clone(), self.left_out.clone()));
        let has_cascades = pairs.iter().any(|pair| !pair.source.cascades.is_empty());
        let log = match self.change_log.as_ref().filter(|_| has_cascades) {
            Some(log) => Some(Box::pin(log.for_full_import(context, self.source.clone(), tables)).await?),
            None => None,
        };
        let importer = Importer::new(
            self.source.clone(),
            self.sink.clone(),
            token.clone(),
            pairs.clone(),
            self.config(),
        )
        .with_shards(shards)
        .with_resume(self.resume.clone())
        .with_log(log);
        let end = tokio::select! {
            end = importer.run(&context.cancel) => end,
            () = follow(context, &importer, &self.settings.tuning, self.left_out.as_deref()) => return Ok(RunCompletion::Stopped),
        };
        publish(context, &importer, self.left_out.as_deref());
        let has_expired = |failure: &Failure| handover.is_some_and(|h| h.has_expired(failure));
        let mut report = match end {
            Ok(ImportEnd::Cancelled) => return Ok(RunCompletion::Stopped),
            Ok(ImportEnd::Finished(report)) => report,
            Err(failure) if has_expired(&failure) => ImportReport { tables: Vec::new() },
            Err(failure) => return Err(failure),
        };
        if let Some(handover) = handover {
            handover
                .drop_recoverable_failures(&*self.source, (&pairs, &mut report), &mut changed)
                .await?;
        }
        for table in report.tables.iter().filter(|t| t.conflicts > 0) {
            context.log.warn(format!(
                "{}: {} kept as they were at the destination",
                table.table,
                counted(table.conflicts, "row")
            ));
        }
        let summary = verdict(&report)? + &left_out_summary(self.left_out.as_deref());
        let mut claim = importer.take_claim();
        let unfinished = importer
            .progress()
            .read()
            .into_iter()
            .filter(|t| t.state != TableState::Finished);
        let unfinished: BTreeSet<TableName> = unfinished.map(|table| table.table).collect();
        if let Some(handover) = handover.filter(|_| !unfinished.is_empty() || !changed.is_empty()) {
            let latest = claim.insert(self.claim(token).await?);
            handover
                .request((context, &**latest), &unfinished, &changed)
                .await?;
        }
        for (pair, table) in pairs.iter().zip(&report.tables).filter(|_| unfinished.is_empty()) {
            if !pair.source.cascades.is_empty() && table.snapshot.is_none() {
                context.log.warn(format!(
                    "{} was copied by chunks, not in one snapshot: if its foreign keys acted meanwhile, only verification \
                     tells whether its rows are right",
                    table.table
                ));
            }
        }
        // Nothing of the import can commit any more: what was read is older than this.
        let safe_until = match self.settings.log_position {
            true => Some(
                match (
                    self.source.current_position().await,
                    handover.and_then(|h| h.present.as_ref()),
                ) {
                    (Err(failure), Some(present)) if has_expired(&failure) => {
                        present.current_position().await?
                    }
                    (now, _) => now?,
                },
            ),
            false => None,
        };
        // In a log that was reset meanwhile, that position would end safe mode too early.
        if let Some(from) = &self.settings.replay_from
            && let Some(reset) = find_reset(&*self.source, from).await
        {
            return Err(reset);
        }
        if let Some((guard, claim)) = self.guard.as_ref().zip(claim) {
            guard.mark(context, &*claim, safe_until.as_ref()).await?;
        }
        if let Some(safe_until) = safe_until {
            let snapshots = report
                .tables
                .iter()
                .filter_map(|t| Some((t.table.clone(), t.snapshot.clone()?)))
                .collect();
            context
                .reporter
                .facts(ReportedFact::Imported {
                    safe_until,
                    snapshots,
                })
                .await?;
        }
        Ok(RunCompletion::Done(summary))
    }

    async fn remove(&self, context: &Context) -> Result<(), Failure> {
        self.sink.forget(&context.id).await
    }

    fn keeps(&self, context: &Context) -> String {
        self.sink.keeps(&context.id)
    }
}
