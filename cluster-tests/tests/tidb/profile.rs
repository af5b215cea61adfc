//! The releases of TiCDC that the stand-in imitates, from the source code of pingcap/tiflow.

use super::cluster::{Change, Event, Row, Table};

/// Precedes a value that is sent as a JSON string, whatever its column's type.
pub(super) const AS_TEXT: &[u8] = b"\0as text\0";

/// Columns that tests add to tables with rows: name, the default as the stand-in reads it, and as TiDB records it.
const ADDED: [(&str, &str, &[u8]); 7] = [
    ("added_int", "5", b"5"),
    ("added_double", "-1.5", b"-1.5"),
    ("added_year", "2001", b"2001"),
    ("added_enum", "2", b"y"),
    ("added_set", "5", b"p,r"),
    ("added_bit", "258", b"\x01\x02"),
    ("added_high_bit", "255", b"\xff"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TicdcProfile {
    /// The behaviour that the documentation of all releases allows.
    Documented,
    /// An old image has the default of an added column as text: v6.1.7, `getDefaultOrZeroValue` in `cdc/entry/mounter.go`, and
    /// `FromSinkColumn` in `cdc/sink/mq/codec/json.go`.
    V6_1,
    /// Defaults have their types (v8.1.0, the same function), and an update of a key is a delete and an insert (v8.5.0,
    /// `SplitUpdateEvent` in `cdc/model/sink.go`).
    V8,
}

impl TicdcProfile {
    /// The events that this release sends for a change.
    pub(super) fn events(self, event: &Event) -> Vec<Event> {
        let Change::Row {
            before: Some(before),
            after,
        } = &event.change
        else {
            return vec![event.clone()];
        };
        let row = |before: Option<Row>, after: Option<Row>| Event {
            change: Change::Row { before, after },
            ..event.clone()
        };
        let moves = |after: &Row| {
            let mut cells = event.table.columns.iter().zip(before.iter().zip(after));
            cells.any(|(column, (old, new))| column.is_key && old != new)
        };
        match self {
            Self::V6_1 => vec![row(Some(with_text_defaults(&event.table, before)), after.clone())],
            Self::V8 if after.as_ref().is_some_and(moves) => {
                vec![row(Some(before.clone()), None), row(None, after.clone())]
            }
            _ => vec![event.clone()],
        }
    }
}

/// Takes every value that equals its default for one that the row does not store.
fn with_text_defaults(table: &Table, row: &Row) -> Row {
    let mut row = row.clone();
    for (column, value) in table.columns.iter().zip(&mut row) {
        for (name, default, recorded) in ADDED {
            if column.name == name && value.as_deref() == Some(default.as_bytes()) {
                *value = Some([AS_TEXT, recorded].concat());
            }
        }
    }
    row
}
