//! The schema history of a project, for every source and every `ddl` mode.

use oms_connector::SchemaChange;
use oms_core::{Claim, Failure, LoggedDdl, Position, RecordReader, RecordWriter, codes};
use oms_schema::DdlStep;
use parking_lot::Mutex;
use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use super::{
    archive::{
        DEFINITIONS_LIST, HISTORY_LIST, MAX_KEPT_STATEMENTS, MAX_PARTS, SAVE_AFTER, SchemaHistoryReader,
        SchemaSnapshot, VERSION, compressed_parts, damaged, joined, parts,
    },
    decision::Decision,
    entry::{DdlEntry, EntryState},
    followed::{HistoryPlacement, HistoryState},
    parsed_ddl::ParsedDdl,
};
use crate::Clock;

/// The schema changes so far and the source's definitions after them, stored at the destination under the claim of incremental
/// synchronization. Only the last entry can be open.
pub(crate) struct SchemaHistory {
    pub(super) records: Arc<dyn RecordReader>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) claim: Mutex<Arc<dyn Claim>>,
    pub(super) state: Mutex<HistoryState>,
    is_stored: AtomicBool,
    /// The statement after which the definitions are saved again.
    next_save: AtomicU64,
}

impl SchemaHistory {
    /// Loads the history, or begins an empty one at a position.
    pub(crate) async fn open(
        records: Arc<dyn RecordReader>,
        claim: Arc<dyn Claim>,
        clock: Arc<dyn Clock>,
        at: &Position,
    ) -> Result<Self, Failure> {
        let stored: Option<SchemaSnapshot> = joined(&*records, DEFINITIONS_LIST).await?;
        let is_stored = stored.is_some();
        let mut state = HistoryState::new(stored.unwrap_or_else(|| SchemaSnapshot::empty(at)));
        if state.snapshot.version != VERSION {
            return Err(damaged("the definitions were written by another version"));
        }
        let next_save = next_save(&state.snapshot);
        if is_stored {
            // With the last statement that is in the definitions: the log may begin before it.
            for entry in SchemaHistoryReader::new(records.clone())
                .entries(state.snapshot.number, usize::MAX)
                .await?
            {
                state.advance(entry)?;
            }
        }
        Ok(Self {
            records,
            clock,
            claim: Mutex::new(claim),
            state: Mutex::new(state),
            is_stored: is_stored.into(),
            next_save: next_save.into(),
        })
    }

    /// The state, unless the history is new.
    pub(super) fn stored(&self) -> Option<HistoryState> {
        self.is_stored
            .load(Ordering::Relaxed)
            .then(|| self.state.lock().clone())
    }

    /// Works under a later claim from now on.
    pub(crate) fn renew(&self, claim: Arc<dyn Claim>) {
        *self.claim.lock() = claim;
    }

    pub(super) fn writer(&self) -> Result<Arc<dyn RecordWriter>, Failure> {
        self.claim.lock().record_writer()
    }

    /// Parses a statement by the source's settings.
    pub(crate) fn parse(&self, ddl: &LoggedDdl) -> ParsedDdl {
        ParsedDdl::new(ddl.clone(), self.state.lock().snapshot.facts.as_ref())
    }

    /// The entry that has stopped the project or is under way.
    pub(super) fn open_entry(&self) -> Option<DdlEntry> {
        self.state
            .lock()
            .last
            .clone()
            .filter(|last| !last.state.is_closed())
    }

    /// Replaces an earlier history, or what an interrupted removal has left of it.
    pub(super) async fn begin(&self, snapshot: SchemaSnapshot) -> Result<(), Failure> {
        for list in [DEFINITIONS_LIST, HISTORY_LIST] {
            if !self.records.read(list, 0, 1).await?.is_empty() {
                self.writer()?.remove_below(list, i64::MAX.unsigned_abs()).await?;
            }
        }
        self.next_save.store(next_save(&snapshot), Ordering::Relaxed);
        *self.state.lock() = HistoryState::new(snapshot);
        Ok(())
    }

    /// Stores the definitions in one transaction, and goes on with them.
    pub(super) async fn save(&self, state: HistoryState) -> Result<(), Failure> {
        let (writer, expired) = (
            self.writer()?,
            state.snapshot.number.saturating_sub(MAX_KEPT_STATEMENTS),
        );
        writer
            .put(&compressed_parts(DEFINITIONS_LIST, &state.snapshot)?)
            .await?;
        self.next_save
            .store(next_save(&state.snapshot), Ordering::Relaxed);
        *self.state.lock() = state;
        self.is_stored.store(true, Ordering::Relaxed);
        if expired > 0 {
            writer
                .remove_below(HISTORY_LIST, expired.saturating_mul(MAX_PARTS))
                .await?;
        }
        Ok(())
    }

    /// Stores an entry in place of what was stored of it, and advances to it.
    pub(super) async fn keep(&self, entry: &DdlEntry) -> Result<(), Failure> {
        let records = parts(HISTORY_LIST, entry.number.saturating_mul(MAX_PARTS), entry)?;
        if records.len() as u64 > MAX_PARTS {
            return Err(Failure::new(
                codes::apply::DDL_UNDECIDED,
                format!(
                    "a statement of {} bytes is too long to be recorded",
                    entry.statement.len()
                ),
            ));
        }
        self.writer()?.put(&records).await?;
        self.state.lock().advance(entry.clone())
    }

    /// Ends an entry in this state.
    pub(super) async fn close(&self, mut entry: DdlEntry, state: EntryState) -> Result<(), Failure> {
        (entry.state, entry.ended_at_ms) = (state, self.clock.now_ms());
        self.keep(&entry).await?;
        if entry.number >= self.next_save.load(Ordering::Relaxed) {
            let state = self.state.lock().clone();
            self.save(state).await?;
        }
        Ok(())
    }

    /// The next entry, for a statement that the tracked definitions do not take.
    pub(super) fn untracked_entry(&self, ddl: &ParsedDdl) -> DdlEntry {
        DdlEntry {
            is_early: true,
            ..DdlEntry::new(
                self.state.lock().next_number(),
                &ddl.logged,
                ddl.context.clone(),
                None,
                self.clock.now_ms(),
            )
        }
    }

    /// Whether a statement is about a stored program of the project's databases, and is not recorded yet.
    pub(crate) fn lacks_program(&self, ddl: &ParsedDdl) -> bool {
        let state = self.state.lock();
        ddl.drops_program().is_some()
            && state
                .tracker()
                .database_names()
                .any(|name| ddl.may_name_database(name))
            && matches!(
                state.place(&ddl.logged.position, false),
                Ok(HistoryPlacement::New)
            )
    }

    /// Records such a statement for an emergency cut-over.
    pub(crate) async fn record_program(&self, ddl: &ParsedDdl) -> Result<(), Failure> {
        self.close(
            DdlEntry {
                outcome: "stored programs move at the switchover".to_owned(),
                ..self.untracked_entry(ddl)
            },
            EntryState::Passed,
        )
        .await
    }

    /// Records a change that a comparison of catalogs has found, with the statements that were executed for it. The same change
    /// is recorded once.
    pub(crate) async fn record(
        &self,
        change: &SchemaChange,
        decision: Decision,
        statements: &[String],
        notes: Vec<String>,
    ) -> Result<(), Failure> {
        if !self.is_stored.load(Ordering::Relaxed) {
            let state = self.state.lock().clone();
            self.begin(state.snapshot.clone()).await?;
            self.save(state).await?;
        }
        let (last, start) = {
            let state = self.state.lock();
            (state.last.clone(), state.snapshot.read_at.clone())
        };
        let position = change
            .position
            .clone()
            .or(last.as_ref().map(|last| last.position.clone()))
            .unwrap_or(start);
        if last.is_some_and(|last| {
            last.position == position
                && last.statement == change.description
                && last.outcome == decision.outcome()
        }) {
            return Ok(());
        }
        self.end_stop().await?;
        let logged = LoggedDdl {
            database: change
                .objects
                .first()
                .map(|name| name.database.clone())
                .unwrap_or_default(),
            statement: change.description.clone(),
            position,
            source_time_us: self.clock.now_ms().saturating_mul(1_000),
            context: oms_core::DdlContext::default(),
        };
        let entry = DdlEntry {
            steps: statements.iter().map(|sql| DdlStep::verbatim(sql)).collect(),
            done: statements.len(),
            notes,
            outcome: decision.outcome().to_owned(),
            ..self.untracked_entry(&ParsedDdl::new(logged, None))
        };
        match decision {
            Decision::Stop => self.keep(&entry).await,
            Decision::Skip => self.close(entry, EntryState::Passed).await,
            _ => self.close(entry, EntryState::Done).await,
        }
    }

    /// Closes the entry of [`Self::record`] at which the project had stopped.
    pub(crate) async fn end_stop(&self) -> Result<(), Failure> {
        match self.open_entry() {
            Some(entry) => self.close(entry, EntryState::Done).await,
            None => Ok(()),
        }
    }
}

/// A snapshot lasts for as many statements as it has tables, so that a statement's share of its cost is one table.
fn next_save(snapshot: &SchemaSnapshot) -> u64 {
    let tables = snapshot.tracker.table_count().max(snapshot.catalog.len());
    snapshot.number.saturating_add(SAVE_AFTER.max(tables as u64))
}
