//! One cursor over the log for all cascade sets: it collects their changes in segments, and tells which sets DDL has ended.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use oms_core::{Failure, LogEvent, LoggedDdl, Position, TableName, codes};
use tokio::time::Instant;

use super::{
    chunked::{ChunkedCascadeSet, RefreshError},
    refresh_log::{ImportLog, LogReader},
    stale_rows::{StaleRowCollector, StaleRows},
};
use crate::pass::ImportPass;

/// Bytes of keys, and time, after which a segment ends with its transaction. At twice as much it ends inside.
const SEGMENT_BYTES: usize = 2 << 20;
const SEGMENT_TIME: Duration = Duration::from_secs(10);

/// The effects of a part of the log, by the sets' numbers.
pub(super) struct LogSegment {
    pub(super) stale: BTreeMap<usize, StaleRows>,
    /// The sets whose changes can no longer be followed.
    pub(super) ended: Vec<(usize, RefreshError)>,
    /// The segment ends inside a transaction.
    pub(super) is_partial: bool,
    /// The segment includes the last change up to the snapshot.
    pub(super) is_last: bool,
}

/// A cursor that begins at the earliest checkpoint. Each set joins at its own, since its earlier rows may have other columns.
pub(super) struct LogCursor<'c> {
    log: &'c dyn ImportLog,
    reader: LogReader<'c>,
    collector: StaleRowCollector,
    /// The tables that each set watches.
    watched: BTreeMap<usize, Vec<usize>>,
    /// The joined sets that watch each table.
    watchers: BTreeMap<usize, BTreeSet<usize>>,
    /// The checkpoints of the sets that have not joined, and the earliest of them.
    waiting: BTreeMap<usize, Position>,
    next_join: Option<Position>,
    /// The joined sets, each with the position before the first statement that added a column to a table that it watches.
    joined: BTreeMap<usize, Option<Position>>,
    ended: Vec<(usize, RefreshError)>,
    /// The end of the last transaction that was collected.
    pub(super) reached: Position,
    pub(super) is_in_transaction: bool,
}

fn earliest(positions: &BTreeMap<usize, Position>) -> Option<Position> {
    positions
        .values()
        .reduce(|a, b| if b < a { b } else { a })
        .cloned()
}

fn unordered(a: &Position, b: &Position) -> RefreshError {
    RefreshError::Unusable(format!("the positions {a} and {b} cannot be compared"))
}

impl<'c> LogCursor<'c> {
    pub(super) fn new(
        pass: &'c ImportPass,
        log: &'c dyn ImportLog,
        sets: &BTreeMap<usize, ChunkedCascadeSet>,
    ) -> Self {
        let mut collector = StaleRowCollector::default();
        let mut watched = BTreeMap::new();
        let mut waiting = BTreeMap::new();
        for (&number, set) in sets {
            collector.add_set(number, &set.plan);
            watched.insert(number, set.plan.watched());
            waiting.insert(number, set.from.clone());
        }

        Self {
            log,
            reader: LogReader::new(pass, log),
            collector,
            watched,
            watchers: BTreeMap::new(),
            next_join: earliest(&waiting),
            waiting,
            joined: BTreeMap::new(),
            ended: Vec::new(),
            reached: log.start(),
            is_in_transaction: false,
        }
    }

    /// The position from which a new cursor can go on for a set that has joined. It would not know the columns that were added before.
    pub(super) fn checkpoint(&self, set: usize) -> Option<&Position> {
        let before_added = self.joined.get(&set)?;
        Some(before_added.as_ref().unwrap_or(&self.reached))
    }

    /// Stops following a set.
    pub(super) fn remove(&mut self, set: usize) {
        self.waiting.remove(&set);
        self.joined.remove(&set);
        for table in self.watched.remove(&set).into_iter().flatten() {
            let watchers = self.watchers.entry(table).or_default();
            if watchers.remove(&set) && watchers.is_empty() {
                self.reader.unwatch(table);
            }
        }
    }

    /// Closes the log. The next segment begins after the last whole transaction.
    pub(super) fn rewind(&mut self) {
        self.reader.close();
        self.is_in_transaction = false;
    }

    /// Collects the next segment, at most up to `end`. After a partial one, `end` may only change with [`Self::rewind`].
    ///
    /// # Errors
    /// Only transient failures. Any other ends the sets that it concerns.
    pub(super) async fn collect(&mut self, end: &Position) -> Result<LogSegment, Failure> {
        let began = Instant::now();
        let mut is_last = false;
        while !is_last && !self.is_segment_full(began) {
            is_last = self.advance(end).await?;
        }

        let mut stale = self.collector.take();
        stale.retain(|set, _| self.joined.contains_key(set));
        Ok(LogSegment {
            stale,
            ended: std::mem::take(&mut self.ended),
            is_partial: self.is_in_transaction,
            is_last,
        })
    }

    fn is_segment_full(&self, began: Instant) -> bool {
        let factor: u32 = if self.is_in_transaction { 2 } else { 1 };
        self.collector.bytes() >= SEGMENT_BYTES * factor as usize || began.elapsed() >= SEGMENT_TIME * factor
    }

    /// Takes one step, and returns whether no change up to `end` is left.
    async fn advance(&mut self, end: &Position) -> Result<bool, Failure> {
        if self.joined.is_empty() {
            self.rewind();
            let Some(next) = &self.next_join else {
                return Ok(true);
            };
            self.reached = next.clone();
            self.join();
            return Ok(false);
        }
        match self.reached.partial_cmp(end) {
            Some(Ordering::Less) => {}
            Some(_) => return Ok(true),
            None => {
                let reached = self.reached.clone();
                self.end_sets(self.all_sets(), || unordered(&reached, end));
                return Ok(false);
            }
        }

        match self.reader.next(&self.reached).await {
            Ok(LogEvent::Begin { .. }) => self.is_in_transaction = true,
            Ok(LogEvent::Abort) => self.is_in_transaction = false,
            Ok(LogEvent::Coordinates(_) | LogEvent::Note(_)) => {}
            Ok(LogEvent::Row(change)) => {
                if let Err(reason) = self.collector.note(&change) {
                    let sets = self.watchers_of(&[change.table as usize]);
                    self.end_sets(sets, || RefreshError::Unusable(reason.clone()));
                }
            }
            Ok(LogEvent::Commit { position, .. } | LogEvent::Heartbeat { position, .. }) => {
                return self.reach(position, None, end).await;
            }
            Ok(LogEvent::Ddl(ddl)) => return self.reach(ddl.position.clone(), Some(&ddl), end).await,
            Err(failure) if failure.is_transient() => return Err(failure),
            Err(failure) => self.end_unreadable(&failure, end),
        }
        Ok(false)
    }

    /// Passes the end of a transaction or statement, unless it is after `end`. Returns whether it is.
    async fn reach(
        &mut self,
        position: Position,
        ddl: Option<&LoggedDdl>,
        end: &Position,
    ) -> Result<bool, Failure> {
        self.is_in_transaction = false;
        let Some((to_end, to_reached)) = position.partial_cmp(end).zip(position.partial_cmp(&self.reached))
        else {
            self.end_sets(self.all_sets(), || unordered(&position, end));
            return Ok(false);
        };
        if to_end.is_gt() {
            // A snapshot at `end` lacks this transaction, so a later one must get it again.
            self.rewind();
            return Ok(true);
        }
        if to_reached.is_le() {
            return Ok(false);
        }
        if let Some(next) = &self.next_join
            && position.partial_cmp(next).is_none_or(Ordering::is_gt)
        {
            // This transaction is read again, with the tables of the sets that join.
            self.join();
            return Ok(false);
        }

        if let Some(ddl) = ddl.filter(|ddl| !ddl.context.unrelated) {
            Box::pin(self.follow_ddl(ddl, end)).await?;
        }
        self.reached = position;
        Ok(false)
    }

    /// Lets the sets with the earliest checkpoint join. No transaction ends between `reached` and it.
    fn join(&mut self) {
        let next = self.next_join.take();
        for (set, from) in std::mem::take(&mut self.waiting) {
            if next.as_ref().is_some_and(|next| from > *next) {
                self.waiting.insert(set, from);
            } else if from >= self.reached {
                self.joined.insert(set, None);
                for &table in self.watched.get(&set).into_iter().flatten() {
                    self.watchers.entry(table).or_default().insert(set);
                    self.reader.watch(table);
                }
            } else {
                self.ended.push((set, unordered(&from, &self.reached)));
            }
        }

        self.next_join = earliest(&self.waiting);
        self.rewind();
    }

    /// Follows the columns that the statement after `reached` adds, or else ends the sets that it concerns.
    async fn follow_ddl(&mut self, ddl: &LoggedDdl, end: &Position) -> Result<(), Failure> {
        let Some(added) = self.log.added_columns(ddl) else {
            let names = self.log.changed_tables(ddl, self.reader.decoded_tables());
            self.end_redefined(self.sets_of_statement(&names), ddl, end);
            return Ok(());
        };

        for column in &added {
            let Some(table) = self.reader.watched_number(&column.table) else {
                continue;
            };
            let sets = self.watchers_of(&[table]);
            if !self.reader.add_column(table, column).await? {
                self.end_redefined(sets, ddl, end);
                continue;
            }
            for set in sets {
                if let Some(before_added) = self.joined.get_mut(&set) {
                    before_added.get_or_insert_with(|| self.reached.clone());
                }
            }
        }
        Ok(())
    }

    /// The decoder gives only statements that may concern its tables. One that names none of them may therefore concern any.
    fn sets_of_statement(&self, names: &[TableName]) -> BTreeSet<usize> {
        let tables: Vec<usize> = names
            .iter()
            .flat_map(|name| self.reader.numbers_ignoring_case(name))
            .collect();
        if tables.is_empty() {
            self.all_sets()
        } else {
            self.watchers_of(&tables)
        }
    }

    fn end_redefined(&mut self, sets: BTreeSet<usize>, ddl: &LoggedDdl, end: &Position) {
        let reason = format!(
            "a statement that ends at {} has changed one of them or a parent",
            ddl.position
        );
        self.end_sets(sets, || RefreshError::Redefined(reason.clone(), end.clone()));
    }

    /// Ends the sets that watch the failure's table, or all if it names none.
    fn end_unreadable(&mut self, failure: &Failure, end: &Position) {
        let sets = match self.reader.table_of(failure) {
            Some(table) => self.watchers_of(&[table]),
            None => self.all_sets(),
        };
        self.end_sets(sets, || {
            if failure.code() == codes::schema::DEFINITION_DIFFERS {
                RefreshError::Redefined(
                    format!("their changes have other columns ({failure})"),
                    end.clone(),
                )
            } else {
                RefreshError::Unusable(format!("their changes cannot be read ({failure})"))
            }
        });
        self.rewind();
    }

    fn end_sets(&mut self, sets: BTreeSet<usize>, error: impl Fn() -> RefreshError) {
        for set in sets {
            self.remove(set);
            self.ended.push((set, error()));
        }
    }

    fn all_sets(&self) -> BTreeSet<usize> {
        self.joined.keys().copied().collect()
    }

    fn watchers_of(&self, tables: &[usize]) -> BTreeSet<usize> {
        let watchers = tables.iter().filter_map(|table| self.watchers.get(table));
        watchers.flatten().copied().collect()
    }
}
