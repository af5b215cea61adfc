//! The in-memory source's snapshot reader.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use async_trait::async_trait;
use oms_core::{
    ChunkDigester, ChunkRange, Failure, KeyEstimator, KeyOrder, Position, RangeReader, Row, RowBatch,
    SnapshotReader, TableName, TableRead, TableSchema, Value, codes,
};
use parking_lot::Mutex;

use super::{MemoryTable, collate};

/// A snapshot of all tables.
pub(super) struct MemorySnapshot {
    pub(super) tables: HashMap<TableName, MemoryTable>,
    pub(super) position: Option<Position>,
}

/// The rows of the snapshots that readers have shared, by handle. `None` once a snapshot has expired.
pub(super) type SharedSnapshots = Arc<Mutex<Vec<Option<Vec<Row>>>>>;

/// Takes a snapshot of the current tables.
type SnapshotFn = Box<dyn Fn() -> MemorySnapshot + Send + Sync>;

pub(super) struct MemoryReader {
    look: SnapshotFn,
    consistent: Option<MemorySnapshot>,
    started: VecDeque<Row>,
    /// Set if it reads ranges.
    pub(super) shared: Option<SharedSnapshots>,
    /// Asked before every call; an error is returned.
    gate: Box<dyn Fn() -> Result<(), Failure> + Send + Sync>,
}

fn missing(name: &TableName) -> Failure {
    Failure::new(codes::src::TABLE_MISSING, name.to_string())
}

fn encoded(table: &TableSchema, key: &Row) -> Vec<u8> {
    let mut out = Vec::new();
    for (number, column) in table
        .row_key_columns()
        .unwrap_or_default()
        .into_iter()
        .enumerate()
    {
        if let Some(column) = table.columns.get(column) {
            collate::encode(&column.ty, key.get(number), None, &mut out);
        }
    }
    out
}

fn key_row(table: &TableSchema, row: &Row) -> Option<Row> {
    let columns = table.row_key_columns()?;
    let values: Vec<Value<'_>> = columns.iter().map(|c| row.get(*c)).collect();
    oms_core::RowBuilder::build(values.into_iter()).ok()
}

impl MemoryReader {
    pub(super) fn new(look: SnapshotFn) -> Self {
        Self {
            look,
            consistent: None,
            started: VecDeque::new(),
            shared: None,
            gate: Box::new(|| Ok(())),
        }
    }

    pub(super) fn with_gate(mut self, gate: Box<dyn Fn() -> Result<(), Failure> + Send + Sync>) -> Self {
        self.gate = gate;
        self
    }

    fn rows(&self, name: &TableName) -> Result<Vec<(Vec<u8>, Row)>, Failure> {
        let of = |view: &MemorySnapshot| view.tables.get(name).map(MemoryTable::in_key_order);
        match &self.consistent {
            Some(view) => of(view),
            None => of(&(self.look)()),
        }
        .ok_or_else(|| missing(name))
    }
}

#[async_trait]
impl SnapshotReader for MemoryReader {
    async fn key_span(&mut self, table: &TableSchema) -> Result<Option<(Row, Row)>, Failure> {
        (self.gate)()?;
        tokio::task::yield_now().await;
        let all = self.rows(&table.name)?;
        let key = |row: Option<&(Vec<u8>, Row)>| key_row(table, &row?.1);
        Ok(key(all.first()).zip(key(all.last())))
    }

    async fn chunk_end(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        (self.gate)()?;
        tokio::task::yield_now().await;
        let after = after.map(|key| encoded(table, key));
        let all = self.rows(&table.name)?;
        let mut later = all
            .iter()
            .filter(|(key, _)| after.as_ref().is_none_or(|a| key > a));
        let nth = later.nth(usize::try_from(rows.saturating_sub(1)).unwrap_or(usize::MAX));
        Ok(nth.and_then(|(_, row)| key_row(table, row)))
    }

    async fn read_chunk(
        &mut self,
        table: Arc<TableSchema>,
        range: &ChunkRange,
        _order: KeyOrder,
    ) -> Result<(), Failure> {
        (self.gate)()?;
        tokio::task::yield_now().await;
        let after = range.after.as_ref().map(|key| encoded(&table, key));
        let through = range.through.as_ref().map(|key| encoded(&table, key));
        self.started = self
            .rows(&table.name)?
            .into_iter()
            .filter(|(key, _)| {
                after.as_ref().is_none_or(|a| key > a) && through.as_ref().is_none_or(|t| key <= t)
            })
            .map(|(_, row)| row)
            .collect();
        Ok(())
    }

    async fn read_keys(&mut self, table: Arc<TableSchema>, keys: &[Row]) -> Result<(), Failure> {
        (self.gate)()?;
        let wanted: Vec<_> = keys.iter().map(|key| encoded(&table, key)).collect();
        self.started = self
            .rows(&table.name)?
            .into_iter()
            .filter(|(_, row)| {
                key_row(&table, row).is_some_and(|key| wanted.contains(&encoded(&table, &key)))
            })
            .map(|(_, row)| row)
            .collect();
        Ok(())
    }

    async fn begin_consistent(&mut self, tables: &[TableName]) -> Result<Position, Failure> {
        (self.gate)()?;
        let view = (self.look)();
        if let Some(name) = tables.iter().find(|n| !view.tables.contains_key(n)) {
            return Err(missing(name));
        }
        let position = view
            .position
            .clone()
            .ok_or_else(|| Failure::new(codes::import::SNAPSHOT_POSITION_UNKNOWN, "this side has no log"))?;
        self.consistent = Some(view);
        Ok(position)
    }

    async fn end_consistent(&mut self) -> Result<(), Failure> {
        self.consistent = None;
        Ok(())
    }

    async fn read_all(&mut self, table: Arc<TableSchema>) -> Result<TableRead, Failure> {
        (self.gate)()?;
        self.started = self.rows(&table.name)?.into_iter().map(|(_, row)| row).collect();
        Ok(TableRead {
            estimated_rows: self.started.len() as u64,
        })
    }

    async fn next_batch(&mut self, max_bytes: usize) -> Result<Option<RowBatch>, Failure> {
        (self.gate)()?;
        tokio::task::yield_now().await;
        let mut batch = RowBatch::default();
        while let Some(row) = self.started.front() {
            let size = row.size() as u64;
            if !batch.rows.is_empty() && batch.bytes + size > max_bytes as u64 {
                break;
            }
            batch.bytes += size;
            batch.rows.extend(self.started.pop_front());
        }
        Ok((!batch.rows.is_empty()).then_some(batch))
    }

    async fn count(&mut self, table: &TableSchema) -> Result<u64, Failure> {
        Ok(self.rows(&table.name)?.len() as u64)
    }

    fn key_estimator(&mut self) -> Option<&mut dyn KeyEstimator> {
        None
    }

    fn digester(&mut self) -> Option<&mut dyn ChunkDigester> {
        None
    }

    fn range_reader(&mut self) -> Option<&mut dyn RangeReader> {
        self.shared.as_ref()?;
        Some(self)
    }
}

fn number_row(number: usize) -> Option<Row> {
    oms_core::RowBuilder::build([Value::UInt(number as u64)].into_iter()).ok()
}

fn number_in(row: &Row) -> usize {
    match row.get(0) {
        Value::UInt(number) => usize::try_from(number).unwrap_or(usize::MAX),
        _ => usize::MAX,
    }
}

impl MemoryReader {
    fn shared_rows(&self, handle: &Row) -> Result<Vec<Row>, Failure> {
        (self.gate)()?;
        let rows = self.shared.as_ref().and_then(|shared| {
            let all = shared.lock();
            all.get(number_in(handle)).cloned().flatten()
        });
        rows.ok_or_else(|| Failure::new(codes::src::LOG_PURGED, "the snapshot has expired"))
    }
}

#[async_trait]
impl RangeReader for MemoryReader {
    fn has_durable_handles(&mut self) -> bool {
        true
    }

    async fn share_snapshot(&mut self, table: &TableSchema, rows: u64) -> Result<Option<Row>, Failure> {
        let all: Vec<Row> = self.rows(&table.name)?.into_iter().map(|(_, row)| row).collect();
        let Some(shared) = self.shared.as_ref().filter(|_| all.len() as u64 > rows) else {
            return Ok(None);
        };
        let mut snapshots = shared.lock();
        snapshots.push(Some(all));
        Ok(number_row(snapshots.len() - 1))
    }

    async fn range_end(
        &mut self,
        _: &TableSchema,
        handle: &Row,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        let all = self.shared_rows(handle)?.len();
        let end = after
            .map_or(0, number_in)
            .saturating_add(usize::try_from(rows).unwrap_or(usize::MAX));
        // The last range may be empty.
        Ok(number_row(end).filter(|_| end <= all))
    }

    async fn read_range(
        &mut self,
        _: Arc<TableSchema>,
        handle: &Row,
        range: &ChunkRange,
    ) -> Result<(), Failure> {
        let rows = self.shared_rows(handle)?.into_iter();
        let rows = rows.take(range.through.as_ref().map_or(usize::MAX, number_in));
        self.started = rows.skip(range.after.as_ref().map_or(0, number_in)).collect();
        Ok(())
    }
}
