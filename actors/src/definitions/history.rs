//! The schema history of a project, for every source and every `ddl` mode.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use oms_connector::SchemaChange;
use oms_core::{Claim, Failure, LoggedDdl, Position, RecordReader, RecordWriter, codes};
use oms_schema::DdlStep;
use parking_lot::Mutex;

use super::{
    archive::{
        DEFINITIONS_LIST, HISTORY_LIST, MAX_KEPT_STATEMENTS, MAX_PARTS, SAVE_AFTER, SchemaHistoryReader,
        SchemaSnapshot, VERSION, compressed_parts, damaged, joined, parts,
    },
    decision::Decision,
    entry::{DdlEntry, EntryState},
    history_state::{HistoryPlacement, HistoryState},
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
            // Load the snapshot's own last statement too, because the log may be read again from before it.
            let reader = SchemaHistoryReader::new(records.clone());
            for entry in reader.entries(state.snapshot.number, usize::MAX).await? {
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
        if !self.is_stored.load(Ordering::Relaxed) {
            return None;
        }
        Some(self.state.lock().clone())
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
        let writer = self.writer()?;
        let expired = state.snapshot.number.saturating_sub(MAX_KEPT_STATEMENTS);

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
        entry.state = state;
        entry.ended_at_ms = self.clock.now_ms();
        self.keep(&entry).await?;

        if entry.number >= self.next_save.load(Ordering::Relaxed) {
            let state = self.state.lock().clone();
            self.save(state).await?;
        }
        Ok(())
    }

    /// The next entry, for a statement that is not applied to the tracked definitions.
    pub(super) fn untracked_entry(&self, ddl: &ParsedDdl) -> DdlEntry {
        let number = self.state.lock().next_number();
        DdlEntry {
            is_early: true,
            ..DdlEntry::new(
                number,
                &ddl.logged,
                ddl.context.clone(),
                None,
                self.clock.now_ms(),
            )
        }
    }

    /// Whether a statement is about a stored program of the project's databases, and is not recorded yet.
    pub(crate) fn lacks_program(&self, ddl: &ParsedDdl) -> bool {
        let is_about_program = ddl.drops_program().is_some();
        if !is_about_program {
            return false;
        }

        let state = self.state.lock();
        let names_database = state
            .tracker()
            .database_names()
            .any(|name| ddl.may_name_database(name));
        names_database
            && matches!(
                state.place(&ddl.logged.position, false),
                Ok(HistoryPlacement::New)
            )
    }

    /// Records a statement about a stored program, for an emergency cut-over.
    pub(crate) async fn record_program(&self, ddl: &ParsedDdl) -> Result<(), Failure> {
        let entry = DdlEntry {
            outcome: "stored programs move at the switchover".to_owned(),
            ..self.untracked_entry(ddl)
        };
        self.close(entry, EntryState::Passed).await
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

        let Some(position) = self.position_to_record(change, decision) else {
            return Ok(());
        };
        self.end_stop().await?;

        let logged = self.as_logged(change, position);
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

    /// The position at which a change is recorded; `None` if the last entry records it already. A change without a position
    /// gets that of the history.
    fn position_to_record(&self, change: &SchemaChange, decision: Decision) -> Option<Position> {
        let state = self.state.lock();
        let history_position = match &state.last {
            Some(last) => &last.position,
            None => &state.snapshot.read_at,
        };
        let position = change.position.as_ref().unwrap_or(history_position);

        if let Some(last) = &state.last
            && last.position == *position
            && last.statement == change.description
            && last.outcome == decision.outcome()
        {
            return None;
        }
        Some(position.clone())
    }

    /// Describes a change as if the source had logged it now.
    fn as_logged(&self, change: &SchemaChange, position: Position) -> LoggedDdl {
        let database = match change.objects.first() {
            Some(name) => name.database.clone(),
            None => String::new(),
        };

        LoggedDdl {
            database,
            statement: change.description.clone(),
            position,
            source_time_us: self.clock.now_ms().saturating_mul(1_000),
            context: oms_core::DdlContext::default(),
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

/// The number of the statement after which the next snapshot is saved. Snapshots are at least as many statements apart as
/// they have tables, so that saving costs at most one table per statement.
fn next_save(snapshot: &SchemaSnapshot) -> u64 {
    let tables = snapshot.tracker.table_count().max(snapshot.catalog.len());
    snapshot.number.saturating_add(SAVE_AFTER.max(tables as u64))
}
