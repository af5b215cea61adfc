//! Completes rows with values that are read from the source again, where the log leaves out unchanged ones.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use oms_core::{
    Applier, ApplyMode, Claim, Failure, LaneState, Position, Row, RowOp, SnapshotReader, Source, TablePair,
    codes,
};
use tokio::{
    sync::Mutex,
    time::{Instant, timeout},
};

use super::{
    missing_values::{IncompleteChange, ReselectScope, RowId, incomplete_changes, key_of},
    safe_mode::SafeModeExtension,
};

/// Bytes of rows that a lane holds from the source, and again of completed rows. A single row may be larger.
const MAX_BYTES: usize = 16 << 20;
/// Changes whose rows are read together.
const MAX_CHANGES: usize = 256;
/// How long a lane waits for the source's position, and the least time between two such requests.
const POSITION_REQUEST: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(10));

/// The connection to the source, and how far its reads may have seen.
#[derive(Default)]
struct ReadState {
    reader: Option<Box<dyn SnapshotReader>>,
    /// A position of the source that is later than every read, also those of earlier runs.
    bound: Option<Position>,
    /// When that was last asked for.
    requested: Option<Instant>,
}

/// Reads rows for all lanes of a run, on one connection that is opened when it is first needed.
pub(super) struct Reselector {
    source: Arc<dyn Source>,
    tables: Arc<Vec<TablePair>>,
    scope: ReselectScope,
    state: Mutex<ReadState>,
    /// The destination may have values from a position that is not applied yet. An earlier run may have left some.
    is_ahead: AtomicBool,
    extension: SafeModeExtension,
}

impl Reselector {
    pub(super) fn new(
        source: Arc<dyn Source>,
        tables: Arc<Vec<TablePair>>,
        scope: ReselectScope,
        claim: &dyn Claim,
    ) -> Self {
        Self {
            source,
            tables,
            scope,
            state: Mutex::default(),
            is_ahead: AtomicBool::new(true),
            extension: SafeModeExtension::new(claim.record_writer().ok()),
        }
    }

    /// An applier that completes changes before this one writes them.
    pub(super) fn wrap(self: Arc<Self>, applier: Box<dyn Applier>) -> Box<dyn Applier> {
        Box::new(ReselectingApplier {
            applier,
            reselector: self,
            step: MAX_CHANGES,
        })
    }

    /// Whether the changes can be written as they are.
    fn passes(&self, ops: &[RowOp]) -> bool {
        !self.extension.is_active() && self.incomplete(ops).is_empty()
    }

    fn in_safe_mode(&self, ops: &[RowOp]) -> Vec<RowOp> {
        let has_key = |op: &RowOp| {
            self.tables
                .get(op.table as usize)
                .is_some_and(|pair| pair.key.is_some())
        };
        ops.iter()
            .map(|op| RowOp {
                mode: if has_key(op) { ApplyMode::Safe } else { op.mode },
                ..op.clone()
            })
            .collect()
    }

    fn incomplete(&self, ops: &[RowOp]) -> Vec<IncompleteChange> {
        incomplete_changes(
            ops,
            &self.tables,
            self.scope,
            self.is_ahead.load(Ordering::SeqCst),
        )
    }

    /// Notes that everything up to the position is committed. While the source does not answer, changes of keys are completed
    /// as before.
    async fn note_applied(&self, applied: &Position) {
        self.extension.note_applied(applied);
        if self.scope != ReselectScope::Tables || !self.is_ahead.load(Ordering::SeqCst) {
            return;
        }
        // Held by a read, which would outdate the answer.
        let Ok(mut state) = self.state.try_lock() else {
            return;
        };
        let (limit, pause) = POSITION_REQUEST;
        if state.bound.is_none() && state.requested.is_none_or(|at| at.elapsed() >= pause) {
            state.requested = Some(Instant::now());
            let answer = timeout(limit, self.source.current_position()).await;
            state.bound = answer.ok().and_then(Result::ok);
        }
        if state.bound.as_ref().is_some_and(|bound| applied >= bound) {
            self.is_ahead.store(false, Ordering::SeqCst);
        }
    }

    /// The rows that the source has now. `None` if there are several, and they exceed [`MAX_BYTES`].
    async fn read(&self, changes: &[IncompleteChange]) -> Result<Option<HashMap<RowId, Row>>, Failure> {
        let mut wanted: BTreeMap<u32, HashSet<Row>> = BTreeMap::new();
        for change in changes.iter().filter(|change| change.needs_source) {
            wanted
                .entry(change.row.0)
                .or_default()
                .insert(change.row.1.clone());
        }
        let (mut rows, mut bytes) = (HashMap::new(), 0);
        if wanted.is_empty() {
            return Ok(Some(rows));
        }
        let mut state = self.state.lock().await;
        state.bound = None;
        self.is_ahead.store(true, Ordering::SeqCst);
        // Put back only after a complete read.
        let mut reader = match state.reader.take() {
            Some(reader) => reader,
            None => self.source.open_snapshot().await?,
        };
        for (number, keys) in wanted {
            let Some(pair) = self.tables.get(number as usize) else {
                continue;
            };
            let key = pair.source.row_key_columns().unwrap_or_default();
            let keys = Vec::from_iter(keys);
            match reader.read_keys(pair.source.clone(), &keys).await {
                // The row may well exist, and would be missing or keep another row's value.
                Err(failure) if is_redefined(&failure) && self.scope == ReselectScope::Tables => {
                    let name = &pair.source.name;
                    let message = format!(
                        "{name} was redefined before its unchanged large values were read ({}); copy it again: \
                         `omsnode project recopy PROJECT --table {name}`",
                        failure.detail()
                    );
                    return Err(Failure::new(codes::apply::PARTIAL_IMAGE, message).of_table(name));
                }
                // A message names the values that it lacks.
                Err(failure) if is_redefined(&failure) => {
                    tracing::warn!(table = %pair.source.name, "unchanged values cannot be read: {failure}");
                    continue;
                }
                other => other?,
            }
            while let Some(batch) = reader.next_batch(1 << 20).await? {
                for row in batch.rows {
                    bytes += row.size();
                    if let Some(key) = key_of(&key, &row) {
                        rows.insert((number, key), row);
                    }
                }
                if bytes > MAX_BYTES && changes.len() > 1 {
                    return Ok(None);
                }
            }
        }
        state.reader = Some(reader);
        Ok(Some(rows))
    }
}

fn is_redefined(failure: &Failure) -> bool {
    [codes::src::TABLE_MISSING, codes::schema::DEFINITION_DIFFERS].contains(&failure.code())
}

struct ReselectingApplier {
    applier: Box<dyn Applier>,
    reselector: Arc<Reselector>,
    /// Changes whose rows are read together; fewer after large rows.
    step: usize,
}

impl ReselectingApplier {
    /// Writes the changes with the values that they lack. If the source has lost a row that must be replayed, a later change
    /// deletes or moves it: the row is deleted now, and safe mode lasts until that change has passed.
    async fn write_completed(&mut self, ops: &[RowOp], is_extended: bool) -> Result<(), Failure> {
        let extended = is_extended.then(|| self.reselector.in_safe_mode(ops));
        let ops = extended.as_deref().unwrap_or(ops);
        let changes = self.reselector.incomplete(ops);
        let (mut part, mut bytes, mut next) = (Vec::<RowOp>::new(), 0, 0);
        let mut rest = changes.as_slice();
        while !rest.is_empty() {
            let (now, later) = rest.split_at(self.step.min(rest.len()));
            let Some(rows) = self.reselector.read(now).await? else {
                self.step = (now.len() / 4).max(1);
                continue;
            };
            if rows.values().map(Row::size).sum::<usize>() < MAX_BYTES / 4 {
                self.step = (self.step * 2).min(MAX_CHANGES);
            }
            let is_table = self.reselector.scope == ReselectScope::Tables;
            let is_gone = |change: &IncompleteChange| {
                let is_replayed = ops
                    .get(change.at)
                    .is_some_and(|op| op.mode == ApplyMode::Safe && op.before.is_some());
                is_table && is_replayed && change.needs_source && !rows.contains_key(&change.row)
            };
            if now.iter().any(is_gone) {
                if !is_extended {
                    self.applier.write(&part).await?;
                    return Box::pin(self.write_completed(ops.get(next..).unwrap_or_default(), true)).await;
                }
                self.reselector.extension.extend(&*self.reselector.source).await?;
            }
            for change in now {
                if bytes > MAX_BYTES {
                    self.applier.write(&part).await?;
                    part.clear();
                    bytes = 0;
                }
                let mut completed = change.complete(ops, rows.get(&change.row))?;
                completed.after.take_if(|_| is_gone(change));
                bytes += completed.after.as_ref().map_or(0, Row::size);
                part.extend_from_slice(ops.get(next..change.at).unwrap_or_default());
                part.push(completed);
                next = change.at + 1;
            }
            rest = later;
        }
        part.extend_from_slice(ops.get(next..).unwrap_or_default());
        self.applier.write(&part).await
    }
}

#[async_trait]
impl Applier for ReselectingApplier {
    async fn begin(&mut self) -> Result<(), Failure> {
        self.applier.begin().await
    }

    async fn begin_streamed(&mut self) -> Result<(), Failure> {
        self.applier.begin_streamed().await
    }

    async fn begin_writing(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        if self.reselector.passes(ops) {
            return self.applier.begin_writing(ops).await;
        }
        self.applier.begin().await?;
        self.write_completed(ops, self.reselector.extension.is_active())
            .await
    }

    fn batch_overhead(&self) -> Option<std::time::Duration> {
        self.applier.batch_overhead()
    }

    async fn try_at_once(&mut self, ops: &[RowOp], state: &LaneState) -> Result<bool, Failure> {
        if !self.reselector.passes(ops) {
            return Ok(false);
        }
        let is_committed = self.applier.try_at_once(ops, state).await?;
        if is_committed {
            self.reselector.note_applied(&state.watermark.position).await;
        }
        Ok(is_committed)
    }

    async fn write(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        if self.reselector.passes(ops) {
            return self.applier.write(ops).await;
        }
        self.write_completed(ops, self.reselector.extension.is_active())
            .await
    }

    async fn tell_time(&mut self, source_time_us: i64) -> Result<(), Failure> {
        self.applier.tell_time(source_time_us).await
    }

    async fn commit(&mut self, state: &LaneState) -> Result<(), Failure> {
        self.applier.commit(state).await?;
        self.reselector.note_applied(&state.watermark.position).await;
        Ok(())
    }

    async fn rollback(&mut self) -> Result<(), Failure> {
        self.applier.rollback().await
    }
}
