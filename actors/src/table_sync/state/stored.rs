//! The stored form of a table's state, which level 8 reads and writes too.

use oms_core::{Position, TableName};
use serde::{Deserialize, Serialize};

use super::transitions::{CopyMode, DetachedTable, ParkCause, TableOrigin, TablePhase};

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
pub(crate) struct StoredTable {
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
    #[serde(default)]
    is_prefilled: bool,
}

impl From<DetachedTable> for StoredTable {
    fn from(table: DetachedTable) -> Self {
        let is_new = table.is_new();
        let must_be_empty = table.is_added();
        let is_streamed = table.is_streamed();
        let phase = match table.phase {
            TablePhase::Queued | TablePhase::Waiting => StoredPhase::Waiting,
            TablePhase::Preparing | TablePhase::Filling | TablePhase::CatchingUp => StoredPhase::Copying,
            TablePhase::Parked(cause) => StoredPhase::Parked(cause),
        };

        Self {
            is_new,
            must_be_empty,
            is_streamed,
            phase,
            destination: table.destination,
            is_view: table.is_view,
            mode: table.mode,
            reason: table.reason,
            since_ms: table.since_ms,
            may_be_gone: table.may_be_gone,
            requested_at: table.requested_at,
            next_copy: table.next_copy,
            may_expose: table.may_expose,
            is_prefilled: table.is_prefilled,
        }
    }
}

impl From<StoredTable> for DetachedTable {
    fn from(table: StoredTable) -> Self {
        let origin = if table.is_new {
            TableOrigin::New
        } else if table.must_be_empty {
            TableOrigin::Added
        } else {
            TableOrigin::Replicated
        };
        let phase = match table.phase {
            StoredPhase::Waiting if table.is_streamed => TablePhase::Queued,
            StoredPhase::Waiting => TablePhase::Waiting,
            StoredPhase::Copying => TablePhase::Preparing,
            StoredPhase::Parked(mut cause) => {
                cause.awaits_equality |= cause.message.contains(AWAITS_EQUALITY);
                TablePhase::Parked(cause)
            }
        };

        Self {
            origin,
            phase,
            destination: table.destination,
            is_view: table.is_view,
            mode: table.mode,
            reason: table.reason,
            since_ms: table.since_ms,
            may_be_gone: table.may_be_gone,
            requested_at: table.requested_at,
            next_copy: table.next_copy,
            may_expose: table.may_expose,
            is_prefilled: table.is_prefilled,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_flags_of_level_8_become_states_and_are_written_back() {
        for (phase, flag, wanted) in [
            (
                "waiting",
                "is_streamed",
                (TablePhase::Queued, TableOrigin::Replicated),
            ),
            (
                "waiting",
                "must_be_empty",
                (TablePhase::Waiting, TableOrigin::Added),
            ),
            ("copying", "is_new", (TablePhase::Preparing, TableOrigin::New)),
        ] {
            let mut stored = json!({
                "destination": TableName::new("d", "t"), "is_view": false, "mode": "recopy", "phase": phase, "reason": "",
                "since_ms": 1, "is_new": false, "may_be_gone": false, "requested_at": null, "must_be_empty": false,
                "is_streamed": false, "next_copy": null, "may_expose": false,
            });
            stored[flag] = json!(true);
            let table: DetachedTable = serde_json::from_value(stored.clone()).unwrap();
            assert_eq!((table.phase.clone(), table.origin), wanted);
            stored["is_prefilled"] = json!(false);
            assert_eq!(serde_json::to_value(table).unwrap(), stored);
        }
    }
}
