//! Drains a source's log and snapshot for the source contract suite.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use crate::{
    Capture, CapturedRecord, DecodeProgress, LogEvent, Position, RecordFlags, Row, SnapshotReader, Source,
    TableMap, TableSchema,
};

/// How often each row occurs.
pub(crate) type RowMultiset = BTreeMap<Vec<u8>, i64>;

/// Longer than anything here takes on a machine that is busy with other tests.
const READ_TIMEOUT: Duration = Duration::from_secs(120);

/// Awaits a future, and panics after a timeout.
pub(crate) async fn with_timeout<F: Future>(what: &str, future: F) -> F::Output {
    tokio::time::timeout(READ_TIMEOUT, future)
        .await
        .unwrap_or_else(|_| panic!("waited {READ_TIMEOUT:?} for {what}"))
}

/// The records from a position on, up to and with the first whose position is not before `until`.
/// Heartbeats and context are left out.
pub(crate) async fn records(source: &dyn Source, from: &Position, until: &Position) -> Vec<CapturedRecord> {
    let mut capture = with_timeout("a capture", source.open_capture(from))
        .await
        .expect("open a capture");
    remaining_records(capture.as_mut(), until).await
}

/// Reads the remaining records of an open capture, up to `until`.
pub(crate) async fn remaining_records(capture: &mut dyn Capture, until: &Position) -> Vec<CapturedRecord> {
    let mut records = Vec::new();
    loop {
        let record = with_timeout("a record", capture.next()).await.expect("a record");
        let reached = record.position.as_ref().is_some_and(|p| p >= until);
        if !record.flags.has(RecordFlags::HEARTBEAT) && !record.flags.has(RecordFlags::CONTEXT) {
            records.push(record);
        }
        if reached {
            return records;
        }
    }
}

/// The parts of records that must be equal when they are read again.
pub(crate) fn bytes_of(records: &[CapturedRecord]) -> Vec<(u8, Vec<u8>)> {
    let one = |r: &CapturedRecord| (r.flags.0, r.payload.to_vec());
    records.iter().map(one).collect()
}

/// All events of a log from a position on, context included.
pub(crate) async fn events(
    source: &dyn Source,
    tables: &Arc<TableMap>,
    from: &Position,
    until: &Position,
) -> Vec<LogEvent> {
    parts(source, tables, from, until, None).await
}

/// Decodes the records in parts of about so many bytes.
pub(crate) async fn parts(
    source: &dyn Source,
    tables: &Arc<TableMap>,
    from: &Position,
    until: &Position,
    max_bytes: Option<usize>,
) -> Vec<LogEvent> {
    let mut capture = with_timeout("a capture", source.open_capture(from))
        .await
        .expect("open a capture");
    let mut decoder = source.decoder(Arc::clone(tables), from).expect("a decoder");
    let mut events = Vec::new();
    loop {
        let record = with_timeout("a record", capture.next()).await.expect("a record");
        match max_bytes {
            None => decoder.decode(&record, &mut events).expect("decode"),
            Some(max) => {
                while decoder
                    .decode_part(&record, &mut events, max)
                    .expect("decode a part")
                    == DecodeProgress::More
                {}
            }
        }
        if record.position.as_ref().is_some_and(|p| p >= until) {
            events.retain(|e| !matches!(e, LogEvent::Heartbeat { .. }));
            return events;
        }
    }
}

/// An event with everything in it, to be compared.
pub(crate) fn text(event: &LogEvent) -> String {
    let row = |row: &Option<Row>| row.as_ref().map(|r| r.as_bytes().to_vec());
    match event {
        LogEvent::Row(c) => format!("row of {}: {:?} {:?}", c.table, row(&c.before), row(&c.after)),
        LogEvent::Commit {
            position,
            source_time_us,
        } => format!("commit {} {source_time_us}", position.encode()),
        other => format!("{other:?}"),
    }
}

/// The changes of one table up to a position and those after it, as they happened.
pub(crate) fn split_at(events: &[LogEvent], table: u32, at: &Position) -> (RowMultiset, RowMultiset) {
    let (mut until, mut later) = (RowMultiset::new(), RowMultiset::new());
    let mut open = Vec::new();
    for event in events {
        match event {
            LogEvent::Begin { .. } => open.clear(),
            LogEvent::Row(change) if change.table == table => open.push(change),
            LogEvent::Commit { position, .. } => {
                let side = if position <= at { &mut until } else { &mut later };
                for change in open.drain(..) {
                    change.before.iter().for_each(|r| count(side, r, -1));
                    change.after.iter().for_each(|r| count(side, r, 1));
                }
            }
            LogEvent::Abort => open.clear(),
            _ => {}
        }
    }
    for side in [&mut until, &mut later] {
        side.retain(|_, n| *n != 0);
    }
    (until, later)
}

/// Adds a row so many times.
pub(crate) fn count(rows: &mut RowMultiset, row: &Row, by: i64) {
    *rows.entry(row.as_bytes().to_vec()).or_default() += by;
}

/// Both together.
pub(crate) fn sum(mut a: RowMultiset, b: &RowMultiset) -> RowMultiset {
    for (row, by) in b {
        *a.entry(row.clone()).or_default() += by;
    }
    a.retain(|_, n| *n != 0);
    a
}

/// All rows of what was started.
pub(crate) async fn drain(reader: &mut dyn SnapshotReader) -> Vec<Row> {
    let mut rows = Vec::new();
    while let Some(batch) = with_timeout("rows", reader.next_batch(4096))
        .await
        .expect("a batch")
    {
        assert!(!batch.rows.is_empty(), "a batch has at least one row");
        rows.extend(batch.rows);
    }
    rows
}

/// All rows of a table now, or in the reader's snapshot.
pub(crate) async fn all_rows(reader: &mut dyn SnapshotReader, table: &Arc<TableSchema>) -> RowMultiset {
    reader.read_all(Arc::clone(table)).await.expect("read a table");
    multiset(&drain(reader).await)
}

/// How often each of the rows occurs.
pub(crate) fn multiset(rows: &[Row]) -> RowMultiset {
    let mut all = RowMultiset::new();
    for row in rows {
        *all.entry(row.as_bytes().to_vec()).or_default() += 1;
    }
    all
}
