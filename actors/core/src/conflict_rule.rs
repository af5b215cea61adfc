//! Conflict resolution for rows changed at both the source and the destination. Pure. `node/docs/design/conflicts.md`
//! explains why both sides converge.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::{LaneId, TableName};

/// How to resolve a change to a row that another writer also changed. Under a rule, a change matches its row only if
/// every written column still has the value it had at the source before the change.
///
/// A row that already equals the result of the change is not a conflict. Only conflicts between rows with the same key
/// are resolved: another row with the same value in another unique key is an error under every rule. The losing version
/// is saved in the component's records, in the same transaction ([`CONFLICTS`]).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConflictRule {
    /// It is an error.
    Stop,
    /// The row becomes what the change makes of it.
    Source,
    /// The row stays as it is.
    Destination,
    /// The row with the greater value of a column stays or comes; NULL is less than every value. Where one side has deleted
    /// the row nothing can be compared: that is an error.
    Newest {
        /// The column's name at the source.
        column: String,
        /// Whether the change is written where the values are equal.
        source_wins_ties: bool,
    },
}

/// The result of comparing a destination row with a change to that row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowMatch {
    /// It is what the source's row was before the change.
    pub as_before: bool,
    /// It is what the source's row is after it.
    pub as_after: bool,
    /// The source's value of the deciding column after the change, compared with the row's.
    pub newer: Ordering,
}

/// The decision of a conflict rule about one change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConflictDecision {
    /// There is no conflict: it is written.
    Expected,
    /// Both ends have done the same: nothing is left to do.
    Agreed,
    /// It is written over what the destination has.
    SourceWins,
    /// It is left out.
    DestinationWins,
    /// The rule does not tell.
    Undecided(&'static str),
}

impl ConflictRule {
    /// Judges a change by the destination's row with its key, if there is one. `before` and `after`: whether the source's row
    /// was there and is there.
    pub fn judge(&self, found: Option<RowMatch>, before: bool, after: bool) -> ConflictDecision {
        let is = |found: Option<RowMatch>, there: bool, alike: fn(RowMatch) -> bool| match found {
            None => !there,
            Some(row) => there && alike(row),
        };
        if is(found, before, |row| row.as_before) {
            return ConflictDecision::Expected;
        }
        if is(found, after, |row| row.as_after) {
            return ConflictDecision::Agreed;
        }
        match (self, found) {
            (Self::Stop, _) => ConflictDecision::Undecided("the rule is to stop"),
            (Self::Source, _) => ConflictDecision::SourceWins,
            (Self::Destination, _) => ConflictDecision::DestinationWins,
            (Self::Newest { source_wins_ties, .. }, Some(row)) if after => match row.newer {
                Ordering::Greater => ConflictDecision::SourceWins,
                Ordering::Equal if *source_wins_ties => ConflictDecision::SourceWins,
                _ => ConflictDecision::DestinationWins,
            },
            (Self::Newest { .. }, _) => ConflictDecision::Undecided(
                "one end has deleted the row, and which change was later cannot be told",
            ),
        }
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
    /// What the source did to the row.
    pub change: ChangeKind,
    /// Whether the source's change was written.
    pub source_won: bool,
    /// Columns of the key with their values as literals.
    pub key: Vec<(String, String)>,
    /// The row that lost, in the destination's columns, with literals. `None`: it was a deletion that lost.
    pub lost: Option<Vec<(String, String)>>,
}

impl RowConflict {
    /// Lanes whose decisions of one microsecond have numbers of their own.
    const LANES: u64 = 1 << 10;

    /// The least number that the record of a decision at this time has, in microseconds since the epoch.
    pub fn first_number(at_us: u64) -> u64 {
        at_us.saturating_mul(Self::LANES)
    }

    /// The number of its record, when the same lane's last decision has the number `last`. Numbers rise with the time.
    pub fn number(&self, lane: LaneId, last: u64) -> u64 {
        let first = Self::first_number(self.at_us) + u64::from(lane.0) % Self::LANES;
        first.max(last + Self::LANES)
    }
}

/// What a change does to a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeKind {
    /// It comes.
    Insert,
    /// It changes.
    Update,
    /// It goes.
    Delete,
}
