//! Reads the current cells of touched rows and columns, and builds the transaction that replaces them.

use std::sync::Arc;

use bytes::Bytes;
use oms_core::{Failure, RecordFlags};
use prost::Message as _;
use tokio::sync::mpsc;

use super::{
    record::{CellVersion, DeleteRange, Record},
    task_ended,
};
use crate::{
    connection::cluster::{Cluster, MultiGetReader, RowSelection},
    family::Family,
};

/// Bytes of cells from which a transaction continues in another record.
const RECORD_BYTES: usize = 1 << 20;

/// The flags and the payload of a record that has no position yet.
pub(super) type EncodedRecord = (RecordFlags, Bytes);

/// Sends the records of exactly one transaction, which replaces what was touched.
pub(super) async fn read(
    cluster: Arc<Cluster>,
    max_versions: u32,
    family: Arc<Family>,
    mut touched: RowSelection,
    records: mpsc::Sender<EncodedRecord>,
) -> Result<(), Failure> {
    let mut flags = RecordFlags::TXN_FIRST;
    loop {
        let (mut record, mut bytes) = (delete_record(&family, &touched), 0);
        // The delete markers of a family lie among the cells of the empty qualifier, and a get of some columns may pass over
        // them (HBASE-18471). Rows that have such a cell are read again as a whole.
        for qualifiers in touched.0.values_mut().flatten() {
            qualifiers.insert(Bytes::new());
        }
        let mut again = RowSelection::default();
        let mut gets = MultiGetReader::new(cluster.clone(), &family, max_versions, &touched);
        while let Some(cell) = gets.next().await? {
            bytes += cell.size();
            let (key, value) = (cell.key, cell.value);
            if key.qualifier.is_empty() && matches!(touched.0.get(&key.row), Some(Some(_))) {
                again.add_row(Bytes::copy_from_slice(&key.row));
            }
            record.cells.push(CellVersion {
                row: key.row,
                qualifier: key.qualifier,
                version: key.version,
                value,
            });
            if bytes >= RECORD_BYTES {
                send(&records, flags, record).await?;
                (record, flags, bytes) = (
                    delete_record(&family, &RowSelection::default()),
                    RecordFlags::NONE,
                    0,
                );
            }
        }
        if again.0.is_empty() {
            return send(&records, flags | RecordFlags::TXN_LAST, record).await;
        }
        send(&records, flags, record).await?;
        (touched, flags) = (again, RecordFlags::NONE);
    }
}

async fn send(
    records: &mpsc::Sender<EncodedRecord>,
    flags: RecordFlags,
    record: Record,
) -> Result<(), Failure> {
    let payload = Bytes::from(record.encode_to_vec());
    // The wait for room may be long.
    drop(record);
    records.send((flags, payload)).await.map_err(task_ended)
}

/// A record that deletes what was touched.
fn delete_record(family: &Family, touched: &RowSelection) -> Record {
    let mut ranges = Vec::new();
    for (row, qualifiers) in &touched.0 {
        let range = |qualifier| DeleteRange {
            row: row.clone(),
            qualifier,
        };
        match qualifiers {
            Some(qualifiers) => ranges.extend(qualifiers.iter().cloned().map(Some).map(range)),
            None => ranges.push(range(None)),
        }
    }
    Record {
        database: family.name.database.clone(),
        table: family.name.table.clone(),
        ranges,
        cells: Vec::new(),
    }
}
