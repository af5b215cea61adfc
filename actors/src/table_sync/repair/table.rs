//! Repairs a table by comparing it with the source, and moves a checkpoint to where a copy begins.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use async_trait::async_trait;
use oms_core::{
    AppliedSet, Applier, ApplyMode, Claim, ColumnPair, ContinuityProof, Failure, LaneId, LaneState, Position,
    RowOp, SnapshotReader, TableName, TableNameMapping, TablePair, TableSchema, Watermark, codes, counted,
};
use oms_plan::{server_charsets, spec_of, tables_with_own_rows};
use oms_verify::{
    CorrectionWriter, Reconciler, RepairCheckpoints, RowCorrection, SourceAndSink, VerifyOptions,
};

use crate::{
    ProgressCell,
    pairs::load_pairs,
    table_sync::{
        copy::{fill::CopySetFill, pace::Pace},
        settings::TableSyncSettings,
    },
};

/// Changes in one transaction of a repair.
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
    let last = match claim.checkpoint().await? {
        Some(checkpoint) => {
            let highest_range = checkpoint.above.ranges().last();
            highest_range.map_or(checkpoint.watermark.applied, |range| range.1)
        }
        None => 0,
    };
    let state = lane_state(last.max(floor).saturating_add(1), to.clone());

    let mut applier = claim.applier(LaneId(0)).await?;
    applier.begin().await?;
    applier.commit(&state).await?;
    Ok(state)
}

impl TableSyncSettings {
    /// The checkpoints of the claimant's repair with this id.
    pub(crate) fn repair_checkpoints(&self, repair_id: String) -> Result<RepairCheckpoints, Failure> {
        let records = self.copy_sink.records(&self.claimant);
        let records = records
            .ok_or_else(|| Failure::new(codes::apply::INTERNAL, "the destination keeps no records"))?;
        Ok(RepairCheckpoints::new(records, repair_id))
    }
}

/// The work on a table that stays valid after an interruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resumption {
    /// Each corrected chunk.
    ByChunk,
    /// Only the finished table.
    ByTable,
    /// None.
    Never,
}

/// Repairs tables of a copy set, one after the other.
pub(crate) struct CopySetRepair<'f> {
    fill: &'f CopySetFill,
    checkpoints: &'f RepairCheckpoints,
    /// The state that each transaction commits.
    state: LaneState,
    options: VerifyOptions,
    pace: Pace,
    /// The tables from which nothing is deleted, because the destination has rows of its own.
    with_own_rows: BTreeSet<TableName>,
    /// The number of source tables of each destination table.
    source_counts: BTreeMap<TableName, usize>,
}

impl<'f> CopySetRepair<'f> {
    pub(crate) fn new(
        fill: &'f CopySetFill,
        checkpoints: &'f RepairCheckpoints,
        state: LaneState,
    ) -> Result<Self, Failure> {
        let settings = &fill.settings;
        let mut with_own_rows = settings.with_project(tables_with_own_rows)?;
        with_own_rows.extend(fill.copy_set.kept.iter().cloned());
        for (name, _) in fill
            .copy_set
            .tables
            .iter()
            .filter(|(_, table)| table.is_prefilled)
        {
            with_own_rows.remove(name);
        }

        let mut source_counts = BTreeMap::new();
        for destination in settings.selection()?.listed.into_values() {
            *source_counts.entry(destination).or_default() += 1;
        }

        let mut options = VerifyOptions::from_spec(&settings.with_project(spec_of)?, true);
        options.workers = fill.context.connection_limit.workers(options.workers);

        Ok(Self {
            fill,
            checkpoints,
            state,
            options,
            pace: Pace::new(),
            with_own_rows,
            source_counts,
        })
    }

    /// Writes the rows of a table that differ from the source's. Outside a `snapshot` the source changes meanwhile, as during an
    /// import; the replay in safe mode makes up for that. An error may consume the snapshot.
    pub(crate) async fn repair(
        &self,
        table: &TableNameMapping,
        resumption: Resumption,
        snapshot: &mut Option<Box<dyn SnapshotReader>>,
    ) -> Result<(), Failure> {
        if self.checkpoints.is_finished(&table.source).await? {
            return Ok(());
        }

        self.fill
            .begin_long_step(format!("repairing {}", table.destination));
        let writing = Box::pin(self.write_differences(table, resumption, snapshot));
        let written = self.pace.run(self.fill, writing).await;
        let written = written.map_err(|failure| failure.of_table(&table.source))?;

        let changes = counted(written, "change");
        self.fill
            .context
            .log
            .info(format!("{} is repaired by {changes}", table.destination));
        Ok(())
    }

    /// Compares the table and writes the corrections. Returns their number.
    async fn write_differences(
        &self,
        table: &TableNameMapping,
        resumption: Resumption,
        snapshot: &mut Option<Box<dyn SnapshotReader>>,
    ) -> Result<u64, Failure> {
        let sides = SourceAndSink {
            source: self.fill.copy_set.source.clone(),
            sink: self.fill.settings.copy_sink.clone(),
        };
        let pairs = load_pairs(&*sides.source, &*sides.sink, std::slice::from_ref(table)).await?;
        let Some(pair) = pairs.first().filter(|pair| pair.key.is_some()).cloned() else {
            return Err(Failure::new(
                codes::schema::DEFINITION_DIFFERS,
                format!("{} has lost its key", table.source),
            ));
        };

        let claim = self
            .fill
            .claim(Arc::new(vec![pair.clone(), destination_pair(&pair)]))
            .await?;
        let records = claim.record_writer()?;
        let mut writer = RepairWriter {
            applier: claim.applier(LaneId(0)).await?,
            state: &self.state,
            pace: &self.pace,
            progress: &self.fill.context.progress,
            changes: 0,
        };

        let is_merged = self
            .source_counts
            .get(&table.destination)
            .is_some_and(|count| *count > 1);
        let journal = match resumption {
            Resumption::ByChunk => Some(self.checkpoints.journal(&table.source, records.clone())),
            Resumption::ByTable | Resumption::Never => None,
        };
        let reconciler = Reconciler::new(pair, Arc::new(sides), server_charsets(), !is_merged)
            .with_options(self.options.clone())
            .keeping_rows(self.with_own_rows.contains(&table.source))
            .with_throttle(self.pace.reads.clone())
            .with_journal(journal);

        match snapshot.take() {
            Some(reader) => *snapshot = Some(reconciler.run_in_snapshot(reader, &mut writer).await?),
            None => reconciler.run(&mut writer).await?,
        }

        if resumption != Resumption::Never {
            self.checkpoints.finish(&table.source, &*records).await?;
        }
        Ok(writer.changes)
    }
}

/// Applies a table's corrections within the project's limits.
struct RepairWriter<'r> {
    applier: Box<dyn Applier>,
    state: &'r LaneState,
    pace: &'r Pace,
    progress: &'r ProgressCell,
    changes: u64,
}

#[async_trait]
impl CorrectionWriter for RepairWriter<'_> {
    async fn write(&mut self, corrections: Vec<RowCorrection>) -> Result<(), Failure> {
        let all: Vec<RowOp> = corrections.into_iter().map(overwriting).collect();
        for ops in all.chunks(REPAIR_ROWS) {
            let bytes = ops
                .iter()
                .flat_map(|op| &op.after)
                .map(|row| row.size() as u64)
                .sum();
            self.pace.write(ops.len(), bytes).await;
            self.applier.begin_writing(ops).await?;
            self.applier.commit(self.state).await?;

            self.changes += ops.len() as u64;
            self.progress.update(|p| p.rows += ops.len() as u64);
        }
        Ok(())
    }
}

/// The correction as a change in safe mode, which is right whatever the destination holds. Table 0 of the claim is the
/// repaired pair, and table 1 its [`destination_pair`].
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
