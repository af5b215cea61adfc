//! Prepares a full import that copies tables again: fences incremental synchronization, then empties or repairs the
//! tables.

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use oms_core::{
    AppliedSet, ApplyMode, Claim, ClaimToken, ComponentId, ComponentKind, ContinuityProof, Epoch, Failure,
    LaneId, LaneState, Position, RowOp, Sink, SinkOptions, Source, TableNameMapping, TablePair, Watermark,
    codes,
};
use oms_meta::MetaCommand;
use oms_plan::server_charsets;
use oms_proto::meta::ReportRecopy;
use oms_verify::{Reconciler, ReconcilerOutput, SourceAndSink};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::{definitions::forget_definitions, pairs::load_pairs, plural::counted};
use crate::{Behavior, Context, FullImport, Metadata, RunCompletion, destination::DestinationGuard};

/// Changes on their way from the comparison, and in one transaction of a repair.
const REPAIR_ROWS: usize = 64;

/// Prepares the destination once, whoever owns the component, and then imports.
pub(crate) struct Recopy {
    pub(crate) import: FullImport,
    pub(crate) guard: Arc<DestinationGuard>,
    pub(crate) metadata: Metadata,
    pub(crate) source: Arc<dyn Source>,
    pub(crate) sink: Arc<dyn Sink>,
    pub(crate) emptied: Vec<TableNameMapping>,
    pub(crate) repaired: Vec<TableNameMapping>,
    /// A repair deletes nothing: the destination has rows of its own.
    pub(crate) keeps_rows: bool,
    /// `None` in a project without incremental synchronization.
    pub(crate) sync: Option<StoppedSync>,
    /// The preparation has ended, with this position to report.
    pub(crate) prepared: OnceLock<String>,
}

/// The project's incremental synchronization, which waits for the import.
pub(crate) struct StoppedSync {
    /// Higher than that of all its owners so far; `None` if it had none.
    pub(crate) epoch: Option<Epoch>,
    /// Where capture has begun again, if it has.
    pub(crate) restart: Option<Position>,
}

async fn claim(
    sink: &dyn Sink,
    token: ClaimToken,
    tables: Arc<Vec<TablePair>>,
) -> Result<Arc<dyn Claim>, Failure> {
    let options = SinkOptions {
        tables,
        lanes: 1,
        conflicts: None,
    };
    sink.claim(token, options).await
}

fn lane_state(applied: u64, position: Position) -> LaneState {
    LaneState {
        watermark: Watermark { applied, position },
        above: AppliedSet::default(),
        newest: ContinuityProof::default(),
    }
}

impl StoppedSync {
    /// Fences its owners, and moves its checkpoint to where capture has begun again.
    pub(super) async fn stop(&self, context: &Context, sink: &dyn Sink) -> Result<(), Failure> {
        let Some(epoch) = self.epoch else { return Ok(()) };
        let component = ComponentId::new(context.id.project().clone(), ComponentKind::IncrSync);
        let keeps_records = sink.records(&component).is_some();
        let claim = claim(sink, ClaimToken { component, epoch }, Arc::default()).await?;
        let Some(start) = &self.restart else {
            return Ok(());
        };
        if keeps_records {
            forget_definitions(&*claim.record_writer()?).await?;
        }
        claim.forget_announcements().await?;
        let Some(checkpoint) = claim.checkpoint().await? else {
            return Ok(());
        };
        // The highest number of all lanes decides.
        let last = checkpoint
            .above
            .ranges()
            .last()
            .map_or(checkpoint.watermark.applied, |range| range.1);
        let mut applier = claim.applier(LaneId(0)).await?;
        applier.begin().await?;
        applier
            .commit(&lane_state(last.saturating_add(1), start.clone()))
            .await
    }
}

impl Recopy {
    async fn claim(&self, context: &Context, tables: Arc<Vec<TablePair>>) -> Result<Arc<dyn Claim>, Failure> {
        let token = ClaimToken {
            component: context.id.clone(),
            epoch: context.epoch,
        };
        claim(&*self.sink, token, tables).await
    }

    /// Gives the encoded position up to which the copy that follows holds all changes.
    async fn prepare(&self, context: &Context) -> Result<String, Failure> {
        // A former owner ends here, before it claims for another component.
        let own = self.claim(context, Arc::default()).await?;
        // The baseline of the earlier import may be of a log that the source has lost.
        forget_definitions(&*own.record_writer()?).await?;
        drop(own);
        let mut position = String::new();
        if let Some(sync) = &self.sync {
            // Only a former owner of this component can be in the way: that fences nobody for good.
            sync.stop(context, &*self.sink)
                .await
                .map_err(|failure| match failure.is_fenced() {
                    true => Failure::new(codes::dst::TRANSIENT, failure.to_string()),
                    false => failure,
                })?;
            // Before definitions are read, so that no DDL after them is passed over.
            position = self.source.current_position().await?.encode();
        }
        let pairs = load_pairs(&*self.source, &*self.sink, &self.emptied).await?;
        let claim = self.claim(context, pairs.clone()).await?;
        // For metadata that is restored from before this recopy.
        self.guard.mark(context, &*claim, None).await?;
        for (number, pair) in (0..).zip(pairs.iter()) {
            show(context, format!("emptying {}", pair.destination.name));
            claim.clear_table(number).await?;
        }
        for table in &self.repaired {
            show(context, format!("repairing {}", table.destination));
            // Nobody reads this component's checkpoint, but a commit needs one.
            let state = lane_state(0, self.source.current_position().await?);
            let changes = self.repair(context, table, &state).await?;
            context.log.info(format!(
                "{} is repaired by {}",
                table.destination,
                counted(changes, "change")
            ));
        }
        // A destination that goes back to before this has the former receipts again.
        drop(claim);
        let claim = self.claim(context, Arc::default()).await?;
        self.guard.mark(context, &*claim, None).await?;
        Ok(position)
    }

    /// Writes the rows of a table with a key that differ, and gives the number of changes.
    ///
    /// The source changes meanwhile, as it does during an import by chunks; the replay in safe mode makes up for both.
    async fn repair(
        &self,
        context: &Context,
        table: &TableNameMapping,
        state: &LaneState,
    ) -> Result<u64, Failure> {
        let pairs = load_pairs(&*self.source, &*self.sink, std::slice::from_ref(table)).await?;
        if pairs.iter().any(|pair| pair.key.is_none()) {
            return Err(Failure::new(
                codes::schema::DEFINITION_DIFFERS,
                format!("{} has lost its key", table.source),
            ));
        }
        let claim = self.claim(context, pairs.clone()).await?;
        let sides = SourceAndSink {
            source: self.source.clone(),
            sink: self.sink.clone(),
        };
        let (sender, mut receiver) = mpsc::channel(REPAIR_ROWS);
        let reconciler = Reconciler::new(pairs, Arc::new(sides), server_charsets());
        let comparing = AbortOnDropHandle::new(tokio::spawn(reconciler.run(sender)));
        let mut applier = claim.applier(LaneId(0)).await?;
        let (mut found, mut changes) = (Vec::new(), 0);
        while receiver.recv_many(&mut found, REPAIR_ROWS).await > 0 {
            let mut ops: Vec<RowOp> = found.drain(..).filter_map(overwriting).collect();
            ops.retain(|op| op.after.is_some() || !self.keeps_rows);
            if ops.is_empty() {
                continue;
            }
            applier.begin_writing(&ops).await?;
            applier.commit(state).await?;
            changes += ops.len() as u64;
        }
        comparing
            .await
            .map_err(|e| Failure::new(codes::apply::INTERNAL, e.to_string()))??;
        Ok(changes)
    }
}

/// Deleting or comparing a large table shows no progress for long, which is no stall.
fn show(context: &Context, detail: String) {
    context.log.info(detail.clone());
    context.progress.update(|p| (p.work, p.detail) = (None, detail));
}

/// The change as one that is right whatever the destination holds.
fn overwriting(found: ReconcilerOutput) -> Option<RowOp> {
    // What was written before a comparison begins again is right, too.
    let ReconcilerOutput::Change(change) = found else {
        return None;
    };
    Some(RowOp {
        table: change.table,
        mode: ApplyMode::Safe,
        before: change.before.filter(|_| change.after.is_none()),
        after: change.after,
        origin: None,
        cascades: false,
    })
}

#[async_trait]
impl Behavior for Recopy {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        let project = context.id.project().to_string();
        // Not this node's copy: emptying again what is recorded as empty could, if interrupted, leave receipts without rows.
        let state = self.metadata.latest().await?;
        let recopy = state.project(&project).and_then(|record| record.recopy.as_ref());
        if recopy.is_some_and(|recopy| !recopy.prepared) {
            let position = match self.prepared.get() {
                Some(position) => position,
                None => match context.cancel.run_until_cancelled(self.prepare(context)).await {
                    Some(position) => {
                        let position = position?;
                        self.prepared.get_or_init(|| position)
                    }
                    None => return Ok(RunCompletion::Stopped),
                },
            };
            let report = ReportRecopy {
                project,
                epoch: context.epoch.0,
                position: position.clone(),
            };
            self.metadata.propose(MetaCommand::ReportRecopy(report)).await?;
        }
        self.import.run(context).await
    }

    async fn remove(&self, context: &Context) -> Result<(), Failure> {
        self.import.remove(context).await
    }

    fn keeps(&self, context: &Context) -> String {
        self.import.keeps(context)
    }
}
