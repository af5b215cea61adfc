//! Refreshes all cascade sets that were copied by chunks in one pass over the log, and completes them.
//!
//! `node/docs/design/cascade-copy.md` has the argument.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use oms_core::{Failure, Position, TableName, codes};
use tokio::time::Instant;

use super::{
    chunked::{ChunkedCascadeSet, RefreshError},
    keyless_members::KeylessMembers,
    log_cursor::LogCursor,
    refresh_rows::{MAX_SNAPSHOT_AGE, RowRefresher, first_snapshot},
    stale_rows::StaleRows,
};
use crate::{
    ImportLog,
    pass::{CopyFailure, ImportPass, WorkerConnections},
};

/// The mean number of checkpoints that a segment may cost. Each table has its own, so many tables get them less often.
const CHECKPOINTS_PER_SEGMENT: usize = 64;

/// Cascade sets by their numbers.
type NumberedSets = BTreeMap<usize, ChunkedCascadeSet>;

/// Completes the sets once all workers have ended. A failure of a set's own tables goes into the report.
///
/// # Errors
/// Failures that end the pass. `OMS-IMPORT-0006`, for sets that are copied again, comes only when the others are complete.
pub(crate) async fn finish_sets(
    pass: &Arc<ImportPass>,
    log: &dyn ImportLog,
    sets: Vec<ChunkedCascadeSet>,
) -> Result<(), Failure> {
    let mut copied = NumberedSets::new();
    for (number, set) in sets.into_iter().enumerate() {
        if set.begin_refresh(pass)? {
            copied.insert(number, set);
        }
    }

    let mut pending = vec![copied];
    let mut outcome = Ok(());
    while let Some(sets) = pending.pop() {
        let mut refresh = CascadeRefresh::new(pass, log, sets);
        let refreshed = Box::pin(refresh.run()).await;
        refresh.disconnect();
        if refreshed.as_ref().is_err_and(Failure::is_fenced) {
            return refreshed;
        }

        // Also after a failure, so that the next pass need not read the log again.
        refresh.store_checkpoints().await?;
        for (set, error) in std::mem::take(&mut refresh.ended) {
            match Box::pin(set.give_up(pass, error)).await {
                Err(failure) if failure.code() == codes::import::COPIED_AGAIN => outcome = Err(failure),
                other => other?,
            }
        }
        refreshed?;
        pending.append(&mut refresh.postponed);
    }
    outcome
}

/// One pass over the log, with one snapshot and one writer at a time for all sets.
struct CascadeRefresh<'r> {
    pass: &'r Arc<ImportPass>,
    sets: NumberedSets,
    /// The tables without a key of the sets that have some.
    keyless: BTreeMap<usize, KeylessMembers>,
    cursor: LogCursor<'r>,
    rows: Option<RowRefresher<'r>>,
    segments_since_checkpoint: usize,
    /// The sets that cannot be completed. They are given up afterwards, because emptying their tables can take long.
    ended: Vec<(ChunkedCascadeSet, RefreshError)>,
    /// The sets that need passes of their own, because the source has no position for a snapshot of all.
    postponed: Vec<NumberedSets>,
}

fn watched_tables(sets: &NumberedSets) -> Vec<TableName> {
    let names: BTreeSet<&TableName> = sets.values().flat_map(|set| &set.watched).collect();
    names.into_iter().cloned().collect()
}

impl<'r> CascadeRefresh<'r> {
    fn new(pass: &'r Arc<ImportPass>, log: &'r dyn ImportLog, sets: NumberedSets) -> Self {
        let mut keyless = BTreeMap::new();
        for (&number, set) in sets.iter().filter(|(_, set)| !set.plan.keyless.is_empty()) {
            keyless.insert(
                number,
                KeylessMembers::new(set.plan.keyless.clone(), pass.config.retry),
            );
        }

        Self {
            pass,
            keyless,
            cursor: LogCursor::new(pass, log, &sets),
            sets,
            rows: None,
            segments_since_checkpoint: 0,
            ended: Vec::new(),
            postponed: Vec::new(),
        }
    }

    async fn run(&mut self) -> Result<(), Failure> {
        while !self.sets.is_empty() {
            Box::pin(self.prepare_keyless()).await?;
            if let Some(rows) = Box::pin(self.reach_snapshot()).await? {
                Box::pin(self.complete_sets(rows)).await?;
            }
        }
        Ok(())
    }

    fn numbers(&self) -> Vec<usize> {
        self.sets.keys().copied().collect()
    }

    fn remove(&mut self, number: usize) -> Option<ChunkedCascadeSet> {
        self.cursor.remove(number);
        self.keyless.remove(&number);
        self.sets.remove(&number)
    }

    /// Ends one set, or returns the failure if it ends the pass.
    fn end_set(&mut self, number: usize, error: RefreshError) -> Result<(), Failure> {
        let error = match error {
            RefreshError::Failed(failure) => RefreshError::Failed(CopyFailure::permanent(failure)?),
            other => other,
        };
        if let Some(set) = self.remove(number) {
            self.ended.push((set, error));
        }
        Ok(())
    }

    /// Prepares the tables without a key. Reading copied rows back can take long, so no snapshot is open yet. They are kept
    /// in open files, so the first set that has some is the last to be prepared for this snapshot.
    async fn prepare_keyless(&mut self) -> Result<(), Failure> {
        for number in self.numbers() {
            let Some(keyless) = self.keyless.get_mut(&number) else {
                continue;
            };
            match keyless.prepare(self.pass).await {
                Ok(()) if keyless.has_kept_rows() => break,
                Ok(()) => {}
                Err(error) => self.end_set(number, error)?,
            }
        }
        Ok(())
    }

    fn disconnect(&mut self) {
        self.rows = None;
        self.cursor.rewind();
    }

    /// Takes a snapshot and connects to the destination, unless that is done or no set is left.
    async fn connect(&mut self) -> Result<(), Failure> {
        while self.rows.is_none() && !self.sets.is_empty() {
            match first_snapshot(self.pass, &watched_tables(&self.sets)).await {
                Ok((source, snapshot)) => {
                    self.rows = Some(RowRefresher::open(self.pass, source, snapshot).await?)
                }
                Err(failure) => self.narrow_snapshot(CopyFailure::permanent(failure)?).await?,
            }
        }
        Ok(())
    }

    /// Leaves sets out after a snapshot has failed: those whose tables cannot be read, as after a DROP, or else half of all.
    async fn narrow_snapshot(&mut self, failure: Failure) -> Result<(), Failure> {
        let numbers = self.numbers();
        if let [only] = numbers[..] {
            return self.end_set(only, failure.into());
        }

        for &number in &numbers {
            if let Some(set) = self.sets.get(&number)
                && let Err(own) = self.pass.source.load_tables(&set.watched).await
            {
                self.end_set(number, own.into())?;
            }
        }

        if self.sets.len() == numbers.len() {
            tracing::warn!(code = %failure.code(), "half of the cascade sets get a snapshot of their own: {failure}");
            let later = numbers.iter().skip(numbers.len() / 2);
            let later = later
                .filter_map(|&number| Some((number, self.remove(number)?)))
                .collect();
            self.postponed.push(later);
        }
        Ok(())
    }

    /// Connects, or replaces a snapshot that is old.
    async fn renew(&mut self) -> Result<(), Failure> {
        if let Some(rows) = &mut self.rows
            && rows.is_old()
            && !self.sets.is_empty()
            && rows.renew(&watched_tables(&self.sets)).await.is_err()
        {
            // Connecting finds the sets that the failure concerns.
            self.disconnect();
        }
        self.connect().await
    }

    fn snapshot(&self) -> Option<Position> {
        self.rows.as_ref().map(|rows| rows.snapshot.clone())
    }

    /// Follows the log until it reaches the snapshot that rows are read in, and returns its connections. `None`: no set is left.
    async fn reach_snapshot(&mut self) -> Result<Option<RowRefresher<'r>>, Failure> {
        let mut trend = BacklogTrend::default();
        loop {
            if self.cursor.is_in_transaction || trend.is_growing {
                self.connect().await?;
            } else {
                self.renew().await?;
            }
            let Some(snapshot) = self.snapshot() else {
                return Ok(None);
            };
            trend.observe(&self.cursor.reached, &snapshot);

            let mut segment = self.cursor.collect(&snapshot).await?;
            for (number, error) in segment.ended {
                self.end_set(number, error)?;
            }
            for number in self.numbers() {
                if let Some(stale) = segment.stale.remove(&number) {
                    self.refresh_rows(number, stale).await?;
                }
                if !segment.is_partial {
                    self.finish_segment(number).await?;
                }
            }

            // Reading the log is progress, too.
            self.pass.counters.add_transactions(1);
            self.pass.progress.retry(None);
            self.segments_since_checkpoint += 1;
            if segment.is_last && self.snapshot() == Some(snapshot) {
                self.cursor.rewind();
                return Ok(self.rows.take());
            }
            self.store_due_checkpoints().await?;
        }
    }

    async fn refresh_rows(&mut self, number: usize, stale: StaleRows) -> Result<(), Failure> {
        self.connect().await?;
        let Some((rows, set)) = self.rows.as_mut().zip(self.sets.get_mut(&number)) else {
            return Ok(());
        };

        set.seen.add(stale.seen);
        let refreshed = Box::pin(rows.refresh(&set.plan, stale)).await;
        if let Err(error) = refreshed {
            // The connections may be inside a query or a transaction.
            self.disconnect();
            self.end_set(number, error)?;
        }
        Ok(())
    }

    /// Scans a set for the orphans that its actions may have left. Only then is the segment in its copy.
    async fn finish_segment(&mut self, number: usize) -> Result<(), Failure> {
        let tables = self.sets.get(&number).map(ChunkedCascadeSet::due_scans);
        for table in tables.unwrap_or_default() {
            Box::pin(self.scan(number, table)).await?;
        }

        if let Some((set, position)) = self.sets.get_mut(&number).zip(self.cursor.checkpoint(number)) {
            set.advance(position);
        }
        Ok(())
    }

    async fn scan(&mut self, number: usize, table: usize) -> Result<(), Failure> {
        loop {
            self.renew().await?;
            let Some((rows, set)) = self.rows.as_mut().zip(self.sets.get_mut(&number)) else {
                return Ok(());
            };

            match set.scan_chunk(self.pass, rows, table).await {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(error) => {
                    self.disconnect();
                    return self.end_set(number, error);
                }
            }
        }
    }

    async fn store_due_checkpoints(&mut self) -> Result<(), Failure> {
        let tables: usize = self.sets.values().map(|set| set.plan.members.len()).sum();
        if self.segments_since_checkpoint * CHECKPOINTS_PER_SEGMENT >= tables {
            self.store_checkpoints().await?;
        }
        Ok(())
    }

    async fn store_checkpoints(&mut self) -> Result<(), Failure> {
        let mut connections = WorkerConnections::default();
        for set in self.sets.values_mut() {
            set.store_checkpoint(self.pass, &mut connections).await?;
        }
        self.segments_since_checkpoint = 0;
        Ok(())
    }

    /// Completes the sets at the snapshot that the log has reached. Those whose tables without a key are not read before the
    /// snapshot is old or lost go on to a later one.
    async fn complete_sets(&mut self, rows: RowRefresher<'r>) -> Result<(), Failure> {
        let snapshot = rows.snapshot.clone();
        let mut connections = WorkerConnections::with_reader(self.pass, rows.into_source());
        if self.keyless.is_empty() {
            connections.drop_reader();
        }

        for number in self.numbers() {
            if !self.keyless.contains_key(&number) {
                self.complete(number, &snapshot, &mut connections).await?;
            }
        }
        self.store_due_checkpoints().await?;

        let began = Instant::now();
        for number in self.numbers() {
            let Some((set, keyless)) = self.sets.get_mut(&number).zip(self.keyless.get_mut(&number)) else {
                continue;
            };
            // If the tables without a key are interrupted, the refresh goes on from here.
            set.store_checkpoint(self.pass, &mut connections).await?;
            let copied = Box::pin(keyless.copy(self.pass, &snapshot, &mut connections)).await;
            match copied {
                Ok(true) => self.complete(number, &snapshot, &mut connections).await?,
                Ok(false) => break,
                Err(error) => return self.end_set(number, error),
            }
            if began.elapsed() >= MAX_SNAPSHOT_AGE {
                break;
            }
        }
        // Closing the connection ends the snapshot.
        Ok(())
    }

    async fn complete(
        &mut self,
        number: usize,
        snapshot: &Position,
        connections: &mut WorkerConnections,
    ) -> Result<(), Failure> {
        if let Some(set) = self.remove(number)
            && let Err(failure) = set.complete(self.pass, snapshot, connections).await
        {
            connections.drop_writer();
            self.ended.push((set, CopyFailure::permanent(failure)?.into()));
        }
        Ok(())
    }
}

/// Compares the times that the log takes to reach successive snapshots.
#[derive(Default)]
struct BacklogTrend {
    /// A snapshot's position, and the time since which the log is read towards it.
    target: Option<(Position, Instant)>,
    previous: Option<Duration>,
    /// The source changes rows faster than they are refreshed, so only a snapshot that stays can be reached.
    is_growing: bool,
}

impl BacklogTrend {
    fn observe(&mut self, reached: &Position, snapshot: &Position) {
        if let Some((_, began)) = self.target.take_if(|(target, _)| *reached >= *target) {
            let took = began.elapsed();
            self.is_growing |= self.previous.is_some_and(|previous| took >= previous);
            self.previous = Some(took);
        }
        self.target
            .get_or_insert_with(|| (snapshot.clone(), Instant::now()));
    }
}
