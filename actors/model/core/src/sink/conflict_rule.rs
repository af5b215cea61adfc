//! The rules for rows that were changed at two sites, and the records of their decisions. See `node/docs/design/conflicts.md`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{LaneId, TableName};

/// Chooses between concurrent writes of a row. The losing version is recorded in the same transaction ([`CONFLICTS`]).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConflictRule {
    /// A conflict is an error.
    Stop,
    /// The row becomes what the change makes of it.
    Source,
    /// The row stays as it is.
    Destination,
    /// The later commit wins. Where its time is not known, the row stays.
    LastWriter,
    /// The row with the greater value of a column wins. NULL is less than every value, and a delete less than that.
    Newest {
        /// The column's name at the source.
        column: String,
        /// Whether the change is written where the values are equal.
        source_wins_ties: bool,
    },
}

/// The rule and the counter columns of one table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableResolution {
    /// Decides the columns that are no counters.
    pub rule: ConflictRule,
    /// Columns, by their names at the source, that are not compared, and to which a strict change adds its difference.
    pub counters: Vec<String>,
    /// Whether each set of columns is decided by itself, and not the whole row.
    pub is_by_column: bool,
    /// Columns, by their names at the source, that are one set although no constraint ties them.
    pub column_sets: Vec<Vec<String>>,
    /// Columns, by their names at the source, whose discarded values are not recorded.
    pub unreported_columns: Vec<String>,
}

impl From<ConflictRule> for TableResolution {
    /// The rule for whole rows without counters.
    fn from(rule: ConflictRule) -> Self {
        Self {
            rule,
            counters: Vec::new(),
            is_by_column: false,
            column_sets: Vec::new(),
            unreported_columns: Vec::new(),
        }
    }
}

/// The conflict rules of a project's tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConflictRules {
    default: TableResolution,
    /// By `database.table` at the source, in lower case.
    tables: BTreeMap<String, TableResolution>,
}

impl ConflictRules {
    /// One rule for all tables.
    pub fn new(rule: impl Into<TableResolution>) -> Self {
        Self {
            default: rule.into(),
            tables: BTreeMap::new(),
        }
    }

    /// Adds the rule of the table that is `database.table` at the source, in any case.
    #[must_use]
    pub fn with_table(mut self, name: &str, resolution: TableResolution) -> Self {
        self.tables.insert(name.to_lowercase(), resolution);
        self
    }

    /// The rule of a table, by its name at the source.
    pub fn of(&self, table: &TableName) -> &TableResolution {
        let name = format!("{}.{}", table.database, table.table).to_lowercase();
        self.tables.get(&name).unwrap_or(&self.default)
    }
}

/// The list of a component's records that holds its decisions about conflicts ([`RowConflict`]), oldest first.
pub const CONFLICTS: &str = "conflicts";

/// A conflict that was resolved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowConflict {
    /// When, in microseconds since the epoch, by the clock of the node that decided.
    pub at_us: u64,
    /// The destination's table.
    pub table: TableName,
    /// The kind of the source's change.
    pub change: ChangeKind,
    /// Whether the source's change was written.
    pub source_won: bool,
    /// Columns of the key with their values as literals.
    pub key: Vec<(String, String)>,
    /// The row that lost, in the destination's columns, with literals; without the key if only these columns lost. `None`: it was a
    /// deletion that lost.
    pub lost: Option<Vec<(String, String)>>,
    /// The row that stayed instead, likewise. `None`: there is none, or a release before feature level 8 made the record.
    #[serde(default)]
    pub kept: Option<Vec<(String, String)>>,
    /// Why a row was given up.
    #[serde(default)]
    pub cause: ConflictCause,
    /// The site that wrote the losing row, if other sites record the same conflict.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub losing_site: Option<u64>,
    /// For a kept orphan, from feature level 11 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_parent: Option<MissingParent>,
    /// The table no longer has the columns of `lost`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_dropped_columns: bool,
}

/// The row that a kept orphan refers to. Its siblings have an equal one.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MissingParent {
    /// The orphan's table.
    pub child: TableName,
    /// The parent's table.
    pub table: TableName,
    /// The columns of the foreign key, with the orphan's values as literals.
    pub reference: Vec<(String, String)>,
    /// The parent's columns, in the same order.
    pub referenced: Vec<String>,
    /// The keys of the row to which the parent has lost a unique value, if it has: first `referenced`, then the unique keys, which
    /// find its successor if it loses in turn.
    pub winner: Vec<Vec<(String, String)>>,
}

/// The cause of a conflict.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConflictCause {
    /// Several sites wrote the row.
    #[default]
    Row,
    /// Another row has its value of a unique key.
    UniqueKey,
    /// A concurrent write has removed the parent row; see also [`RowConflict::is_refused_delete`] and [`RowConflict::is_kept_orphan`],
    /// which have no variants so that earlier releases can read their records.
    Orphan,
    /// The row differed, and the known writes do not explain why.
    Divergence,
}

impl RowConflict {
    /// Lanes whose decisions of one microsecond have numbers of their own.
    const MAX_NUMBERED_LANES: u64 = 1 << 10;

    /// The text that stands for a value which is too long to be recorded.
    pub fn omitted(bytes: usize) -> String {
        format!("({bytes} bytes)")
    }

    /// Whether a recorded value is a note in parentheses, as [`RowConflict::omitted`] gives, instead of a literal.
    pub fn is_omitted(value: &str) -> bool {
        value.starts_with('(')
    }

    /// Whether the key and the losing row were recorded with all their values.
    pub fn is_complete(&self) -> bool {
        let mut cells = self.key.iter().chain(self.lost.iter().flatten());
        !cells.any(|(_, value)| Self::is_omitted(value))
    }

    /// Whether a delete was undone, because rows refer to its row.
    pub fn is_refused_delete(&self) -> bool {
        self.cause == ConflictCause::Orphan && self.lost.is_none()
    }

    /// Whether the row was kept although its parent is gone.
    pub fn is_kept_orphan(&self) -> bool {
        self.cause == ConflictCause::Orphan && !self.source_won && self.lost.is_some()
    }

    /// The least number that the record of a decision at this time has, in microseconds since the epoch.
    pub fn first_number(at_us: u64) -> u64 {
        at_us.saturating_mul(Self::MAX_NUMBERED_LANES)
    }

    /// The number of its record, when the same lane's last decision has the number `last`. Numbers rise with the time.
    pub fn number(&self, lane: LaneId, last: u64) -> u64 {
        let first = Self::first_number(self.at_us) + u64::from(lane.0) % Self::MAX_NUMBERED_LANES;
        first.max(last + Self::MAX_NUMBERED_LANES)
    }
}

/// The kind of change to a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeKind {
    /// A row is inserted.
    Insert,
    /// A row is updated.
    Update,
    /// A row is deleted.
    Delete,
}
