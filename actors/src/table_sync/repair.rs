//! Repairs a table by comparing it with the source, and moves a checkpoint to where a copy begins.

use std::sync::Arc;

use oms_core::{
    AppliedSet, ApplyMode, Claim, ColumnPair, ContinuityProof, Failure, LaneId, LaneState, Position, RowOp,
    SnapshotReader, TableName, TableNameMapping, TablePair, TableSchema, Watermark, codes, counted,
};
use oms_plan::server_charsets;
use oms_verify::{Reconciler, RowCorrection, SourceAndSink};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::{fill::BatchFill, pace::Pace};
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

impl BatchFill {
    /// Writes the rows of a table that differ from the source's, and commits with this state. Outside a `snapshot` the source
    /// changes meanwhile, as during an import; the replay in safe mode makes up for that. An error consumes the snapshot.
    pub(crate) async fn repair(
        &self,
        table: &TableNameMapping,
        state: &LaneState,
        snapshot: &mut Option<Box<dyn SnapshotReader>>,
    ) -> Result<(), Failure> {
        self.begin_long_step(format!("repairing {}", table.destination));
        let pace = Pace::new();
        let changes = pace
            .run(
                self,
                Box::pin(self.write_differences(table, state, snapshot, &pace)),
            )
            .await;
        let changes = counted(changes.map_err(|f| f.of_table(&table.source))?, "change");
        self.context
            .log
            .info(format!("{} is repaired by {changes}", table.destination));
        Ok(())
    }

    /// Whether a repair deletes nothing from the table, because the destination has rows of its own.
    fn keeps_rows(&self, name: &TableName) -> Result<bool, Failure> {
        if self
            .batch
            .tables
            .iter()
            .any(|(other, table)| other == name && table.is_prefilled)
        {
            return Ok(false);
        }
        Ok(self.batch.kept.contains(name)
            || self
                .settings
                .with_project(oms_plan::tables_with_own_rows)?
                .contains(name))
    }

    async fn write_differences(
        &self,
        table: &TableNameMapping,
        state: &LaneState,
        snapshot: &mut Option<Box<dyn SnapshotReader>>,
        pace: &Pace,
    ) -> Result<u64, Failure> {
        let sides = SourceAndSink {
            source: self.batch.source.clone(),
            sink: self.settings.copy_sink.clone(),
        };
        let pairs = load_pairs(&*sides.source, &*sides.sink, std::slice::from_ref(table)).await?;
        let Some(pair) = pairs.first().filter(|pair| pair.key.is_some()).cloned() else {
            return Err(Failure::new(
                codes::schema::DEFINITION_DIFFERS,
                format!("{} has lost its key", table.source),
            ));
        };
        let (claim, keeps_rows) = (
            self.claim(Arc::new(vec![pair.clone(), destination_pair(&pair)]))
                .await?,
            self.keeps_rows(&table.source)?,
        );
        let is_ordered = self
            .settings
            .selection()?
            .listed
            .values()
            .filter(|to| **to == table.destination)
            .count()
            < 2;
        let (sender, mut receiver) = mpsc::channel(REPAIR_ROWS);
        let reconciler = Reconciler::new(pair, Arc::new(sides), server_charsets(), is_ordered)
            .with_throttle(pace.reads.clone());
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
            ops.retain(|op| op.after.is_some() || !keeps_rows);
            if ops.is_empty() {
                continue;
            }
            pace.write(
                ops.len(),
                ops.iter()
                    .flat_map(|op| &op.after)
                    .map(|row| row.size() as u64)
                    .sum(),
            )
            .await;
            applier.begin_writing(&ops).await?;
            applier.commit(state).await?;
            changes += ops.len() as u64;
            self.context.progress.update(|p| p.rows += ops.len() as u64);
        }
        *snapshot = comparing
            .await
            .map_err(|e| Failure::new(codes::apply::INTERNAL, e.to_string()))??;
        Ok(changes)
    }
}

/// The change as one that is right whatever the destination holds.
fn overwriting(found: RowCorrection) -> RowOp {
    let (table, before, after) = match found {
        RowCorrection::Replace(row) => (0, None, Some(row)),
        RowCorrection::Delete(row) => (0, Some(row), None),
        RowCorrection::DeleteUnconverted(row) => (1, Some(row), None),
    };
    RowOp {
        table,
        mode: ApplyMode::Safe,
        before,
        after,
        origin: None,
        cascades: false,
    }
}

/// Pairs the destination's table with itself, by the same key.
fn destination_pair(pair: &TablePair) -> TablePair {
    TablePair {
        source: Arc::new(TableSchema {
            cascades: Vec::new(),
            ..TableSchema::clone(&pair.destination)
        }),
        columns: pair
            .columns
            .iter()
            .map(|column| ColumnPair {
                source: column.destination,
                ..*column
            })
            .collect(),
        ..pair.clone()
    }
}
