//! An entry of the schema history: one DDL statement of the source, its destination steps and its state.

use std::cmp::Ordering;

use oms_core::{EventCoordinates, LoggedDdl, Position, TableName, Watermark};
use oms_schema::{DdlStatement, DdlStep, StatementContext};
use serde::{Deserialize, Serialize};

use super::{applied::AppliedDefinition, history_state::without_phase, parsed_ddl::ParsedDdl};

/// The processing state of a [`DdlEntry`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EntryState {
    /// The statement stopped the project: it cannot be carried over, or the destination refused a step of it.
    Waiting,
    /// The statement's steps are being executed.
    Running,
    /// The statement's steps were executed.
    Done,
    /// The user left it out.
    Skipped,
    /// Nothing was to be done at the destination.
    Passed,
}

impl EntryState {
    /// Whether nothing more happens to it.
    pub fn is_closed(self) -> bool {
        matches!(self, Self::Done | Self::Skipped | Self::Passed)
    }
}

/// The user's decision about a DDL statement that stopped the project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DdlDecision {
    /// Number of the entry.
    pub number: u64,
    /// When the decision was made; a later decision replaces an earlier one.
    pub decided_at_ms: i64,
    /// The statements to execute instead; if empty, the statement is skipped.
    pub statements: Vec<String>,
}

/// One DDL statement of the source in a project's schema history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DdlEntry {
    /// Number in the history, from 1.
    pub number: u64,
    /// The position after the statement; before it, if the statement begins a transaction.
    pub position: Position,
    /// The statement begins a transaction.
    pub in_transaction: bool,
    /// When the source executed it, in microseconds since the epoch.
    pub source_time_us: i64,
    /// The statement's default database.
    pub database: String,
    /// The statement's text.
    pub statement: String,
    /// The session settings under which it ran.
    pub context: StatementContext,
    /// The statement's processing state.
    pub state: EntryState,
    /// The explanation of the state: why nothing was done, or why it stopped.
    pub outcome: String,
    /// The code of the reason why it stopped; empty if it did not.
    pub error_code: String,
    /// Notes on what differs at the destination and what was left out.
    pub notes: Vec<String>,
    /// The steps to execute at the destination.
    pub steps: Vec<DdlStep>,
    /// Steps that are known to have run.
    pub done: usize,
    /// Whether the next step was begun.
    pub begun: bool,
    /// Tables whose definitions are unknown after the statement.
    pub forgotten: Vec<TableName>,
    /// Columns that the destination lacks because the statement was skipped; without columns: the whole table.
    pub left_out: Vec<(TableName, Vec<String>)>,
    /// In a group: tables of the source's own that are replicated from here on, because another link has adopted or created them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) included: Vec<TableName>,
    /// The decision that was followed, by its time; 0: none.
    pub decided_at_ms: i64,
    /// When the statement was met first.
    pub started_at_ms: i64,
    /// When the statement was closed; 0: it is not.
    pub ended_at_ms: i64,
    /// The checkpoint before it.
    #[serde(default)]
    pub checkpoint: Option<Watermark>,
    /// Set where it was not replicated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) manual: Option<ManualEntry>,
    /// It is not applied to the tracked definitions: they include it already, or it is no DDL of a table.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_early: bool,
    /// The destination's tables after its steps, until those have run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) after: Vec<AppliedDefinition>,
    /// The statement's log event, where messages name it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) coordinates: Option<Box<EventCoordinates>>,
}

/// The part of an entry that only `incremental.ddl: stop` has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ManualEntry {
    /// The number of times it had been confirmed when it stopped the project. Those times do not count: the destination was restored since.
    pub(super) confirmations: usize,
    /// The tracker can apply it.
    pub(super) tracked: bool,
    /// Tables whose definition from the catalog ends here.
    pub(super) redefined: Vec<TableName>,
}

impl DdlEntry {
    /// A statement that was just reached.
    pub(super) fn new(
        number: u64,
        ddl: &LoggedDdl,
        context: StatementContext,
        checkpoint: Option<&Watermark>,
        now_ms: i64,
    ) -> Self {
        Self {
            number,
            position: ddl.position.clone(),
            in_transaction: ddl.context.in_transaction,
            source_time_us: ddl.source_time_us,
            database: ddl.database.clone(),
            statement: ddl.statement.clone(),
            context,
            state: EntryState::Waiting,
            outcome: String::new(),
            error_code: String::new(),
            notes: Vec::new(),
            steps: Vec::new(),
            done: 0,
            begun: false,
            forgotten: Vec::new(),
            left_out: Vec::new(),
            included: Vec::new(),
            decided_at_ms: 0,
            started_at_ms: now_ms,
            ended_at_ms: 0,
            checkpoint: checkpoint.cloned(),
            manual: None,
            is_early: false,
            after: Vec::new(),
            coordinates: ddl.context.coordinates.clone(),
        }
    }

    /// The statement as the log gave it.
    pub(crate) fn logged(&self) -> ParsedDdl {
        let logged = LoggedDdl {
            database: self.database.clone(),
            statement: self.statement.clone(),
            position: self.position.clone(),
            source_time_us: self.source_time_us,
            // The session is in the entry's own context.
            context: oms_core::DdlContext {
                exact: true,
                in_transaction: self.in_transaction,
                ..oms_core::DdlContext::default()
            },
        };
        ParsedDdl::in_context(logged, self.context.clone())
    }

    /// The parsed statement.
    pub(super) fn parse(&self) -> Result<DdlStatement, oms_schema::SchemaError> {
        DdlStatement::parse(without_phase(&self.statement), &self.context)
    }

    /// Whether the statement has stopped DDL replication, so that the user may skip or edit it.
    pub fn awaits_decision(&self) -> bool {
        self.state == EntryState::Waiting && !self.is_early
    }

    /// Orders another statement of the log relative to this one; `None` if the positions do not compare.
    pub(super) fn compare(&self, position: &Position, in_transaction: bool) -> Option<Ordering> {
        let order = self.position.partial_cmp(position)?;
        Some(order.then(self.in_transaction.cmp(&in_transaction)))
    }
}
