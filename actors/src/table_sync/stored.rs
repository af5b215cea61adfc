//! The stored form of a table's state, which level 8 reads and writes too.

use oms_core::{Position, TableName};
use serde::{Deserialize, Serialize};

use super::state::{CopyMode, DetachedTable, ParkCause, TableOrigin, TablePhase};

/// Level 8 stored [`ParkCause::awaits_equality`] only as this text.
const AWAITS_EQUALITY: &str = "the merged tables are copied once all have the same definition";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum StoredPhase {
    Waiting,
    Copying,
    Parked(ParkCause),
}

#[derive(Serialize, Deserialize)]
pub(super) struct StoredTable {
    destination: TableName,
    is_view: bool,
    mode: CopyMode,
    phase: StoredPhase,
    reason: String,
    since_ms: i64,
    is_new: bool,
    may_be_gone: bool,
    requested_at: Option<Position>,
    must_be_empty: bool,
    is_streamed: bool,
    next_copy: Option<CopyMode>,
    may_expose: bool,
}

impl From<DetachedTable> for StoredTable {
    fn from(table: DetachedTable) -> Self {
        Self {
            is_new: table.is_new(),
            must_be_empty: table.is_added(),
            is_streamed: table.is_streamed(),
            phase: match table.phase {
                TablePhase::Queued | TablePhase::Waiting => StoredPhase::Waiting,
                TablePhase::Preparing | TablePhase::Filling | TablePhase::CatchingUp => StoredPhase::Copying,
                TablePhase::Parked(cause) => StoredPhase::Parked(cause),
            },
            destination: table.destination,
            is_view: table.is_view,
            mode: table.mode,
            reason: table.reason,
            since_ms: table.since_ms,
            may_be_gone: table.may_be_gone,
            requested_at: table.requested_at,
            next_copy: table.next_copy,
            may_expose: table.may_expose,
        }
    }
}

impl From<StoredTable> for DetachedTable {
    fn from(table: StoredTable) -> Self {
        Self {
            origin: match (table.is_new, table.must_be_empty) {
                (true, _) => TableOrigin::New,
                (false, true) => TableOrigin::Added,
                (false, false) => TableOrigin::Replicated,
            },
            phase: match table.phase {
                StoredPhase::Waiting if table.is_streamed => TablePhase::Queued,
                StoredPhase::Waiting => TablePhase::Waiting,
                StoredPhase::Copying => TablePhase::Preparing,
                StoredPhase::Parked(mut cause) => {
                    cause.awaits_equality |= cause.message.contains(AWAITS_EQUALITY);
                    TablePhase::Parked(cause)
                }
            },
            destination: table.destination,
            is_view: table.is_view,
            mode: table.mode,
            reason: table.reason,
            since_ms: table.since_ms,
            may_be_gone: table.may_be_gone,
            requested_at: table.requested_at,
            next_copy: table.next_copy,
            may_expose: table.may_expose,
        }
    }
}
