//! Repairs a table by comparing it with the source, and moves a checkpoint to where a copy begins.

use std::sync::Arc;

use oms_core::{
    AppliedSet, ApplyMode, Claim, ClaimToken, ContinuityProof, Failure, LaneId, LaneState, Position, RowOp,
    Sink, SinkOptions, SnapshotReader, Source, TableNameMapping, Watermark, codes,
};
use oms_plan::server_charsets;
use oms_verify::{Reconciler, RowCorrection, SourceAndSink};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use crate::pairs::load_pairs;

/// Changes on their way from the comparison, and in one transaction of a repair.
const REPAIR_ROWS: usize = 64;

pub(crate) fn lane_state(applied: u64, position: Position) -> LaneState {
    LaneState {
        watermark: Watermark { applied, position },
        above: AppliedSet::default(),
        newest: ContinuityProof::default(),
    }
}

/// Makes the claim's checkpoint exactly this position, with a number above `floor`, and gives the state that says so.
pub(crate) async fn move_checkpoint(
    claim: &dyn Claim,
    to: &Position,
    floor: u64,
) -> Result<LaneState, Failure> {
    // The highest number of all apply workers decides.
    let last = claim.checkpoint().await?.map_or(0, |checkpoint| {
        let above = checkpoint.above.ranges().last();
        above.map_or(checkpoint.watermark.applied, |range| range.1)
    });
    let state = lane_state(last.max(floor).saturating_add(1), to.clone());
    let mut applier = claim.applier(LaneId(0)).await?;
    applier.begin().await?;
    applier.commit(&state).await?;
    Ok(state)
}

/// Writes the rows of a table with a key that differ.
///
/// Outside a snapshot the source changes meanwhile, as it does during an import by chunks; the replay in safe mode makes up for both.
pub(crate) struct TableRepair {
    pub(crate) source: Arc<dyn Source>,
    pub(crate) sink: Arc<dyn Sink>,
    pub(crate) token: ClaimToken,
    /// Nothing is deleted: the destination has rows of its own.
    pub(crate) keeps_rows: bool,
    /// The table stands for several that are merged.
    pub(crate) is_merged: bool,
}

impl TableRepair {
    /// Claims, commits with this state, and gives the number of changes. The source is read through `snapshot` if there is one,
    /// which an error consumes.
    pub(crate) async fn run(
        self,
        table: &TableNameMapping,
        state: &LaneState,
        snapshot: &mut Option<Box<dyn SnapshotReader>>,
    ) -> Result<u64, Failure> {
        let pairs = load_pairs(&*self.source, &*self.sink, std::slice::from_ref(table)).await?;
        let Some(pair) = pairs.first().filter(|pair| pair.key.is_some()).cloned() else {
            return Err(Failure::new(
                codes::schema::DEFINITION_DIFFERS,
                format!("{} has lost its key", table.source),
            ));
        };
        let options = SinkOptions {
            tables: pairs,
            lanes: 1,
        };
        let claim = self.sink.claim(self.token, options).await?;
        let sides = SourceAndSink {
            source: self.source,
            sink: self.sink,
        };
        let (sender, mut receiver) = mpsc::channel(REPAIR_ROWS);
        let reconciler = Reconciler::new(pair, Arc::new(sides), server_charsets(), !self.is_merged);
        let reader = snapshot.take();
        let comparing = AbortOnDropHandle::new(tokio::spawn(async move {
            match reader {
                Some(reader) => Box::pin(reconciler.run_in_snapshot(reader, sender))
                    .await
                    .map(Some),
                None => Box::pin(reconciler.run(sender)).await.map(|()| None),
            }
        }));
        let mut applier = claim.applier(LaneId(0)).await?;
        let (mut found, mut changes) = (Vec::new(), 0);
        while receiver.recv_many(&mut found, REPAIR_ROWS).await > 0 {
            let mut ops: Vec<RowOp> = found.drain(..).map(overwriting).collect();
            ops.retain(|op| op.after.is_some() || !self.keeps_rows);
            if ops.is_empty() {
                continue;
            }
            applier.begin_writing(&ops).await?;
            applier.commit(state).await?;
            changes += ops.len() as u64;
        }
        *snapshot = comparing
            .await
            .map_err(|e| Failure::new(codes::apply::INTERNAL, e.to_string()))??;
        Ok(changes)
    }
}

/// The change as one that is right whatever the destination holds.
fn overwriting(found: RowCorrection) -> RowOp {
    let (before, after) = match found {
        RowCorrection::Replace(row) => (None, Some(row)),
        RowCorrection::Delete(row) => (Some(row), None),
    };
    RowOp {
        table: 0,
        mode: ApplyMode::Safe,
        before,
        after,
        origin: None,
        cascades: false,
    }
}
