//! HBase's snapshot reader: reads the cells of a column family as rows.

use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use async_trait::async_trait;
use oms_core::{
    ChunkDigester, ChunkRange, Failure, KeyEstimator, KeyOrder, Position, RangeReader, Row, RowBatch,
    SnapshotReader, TableName, TableRead, TableSchema, Value, codes,
};

use crate::{
    connection::{
        cluster::{Cluster, MultiGetReader, RangeScan, RowSelection},
        wire::{Cell, CellKey},
    },
    family::{Family, row_of},
};

pub(crate) struct CellReader {
    cluster: Arc<Cluster>,
    max_versions: u32,
    families: HashMap<TableName, Family>,
    reading: Option<ActiveRead>,
    /// Cells that were read and not given yet.
    waiting: VecDeque<Cell>,
}

/// The scan or the gets in progress.
enum ActiveRead {
    Range(Box<RangeScan>),
    /// Gets have whole rows; these are wanted.
    Keys(Box<MultiGetReader>, BTreeSet<CellKey>),
}

impl CellReader {
    pub(crate) fn new(cluster: Arc<Cluster>, max_versions: u32) -> Self {
        Self {
            cluster,
            max_versions,
            families: HashMap::new(),
            reading: None,
            waiting: VecDeque::new(),
        }
    }

    async fn family(&mut self, table: &TableSchema) -> Result<Family, Failure> {
        if !self.families.contains_key(&table.name) {
            let found = self.cluster.families(std::slice::from_ref(&table.name)).await?;
            self.families
                .extend(found.into_iter().map(|family| (family.name.clone(), family)));
        }
        let family = self.families.get(&table.name).cloned();
        family.ok_or_else(|| Failure::new(codes::src::TABLE_MISSING, table.name.to_string()))
    }

    async fn scan(&mut self, table: &TableSchema, range: &ChunkRange) -> Result<RangeScan, Failure> {
        let bound = |key: &Option<Row>| key.as_ref().map(CellKey::of).transpose();
        let (after, through) = (bound(&range.after)?, bound(&range.through)?);
        Ok(RangeScan::new(
            self.cluster.clone(),
            self.family(table).await?,
            self.max_versions,
            after,
            through,
        ))
    }

    async fn start(&mut self, reading: ActiveRead) {
        self.waiting.clear();
        if let Some(ActiveRead::Range(before)) = self.reading.replace(reading) {
            before.close().await;
        }
    }

    async fn next_cell(&mut self) -> Result<Option<Cell>, Failure> {
        while self.waiting.is_empty() {
            let read = match &mut self.reading {
                Some(ActiveRead::Range(scan)) => scan.next().await?,
                Some(ActiveRead::Keys(gets, wanted)) => {
                    let cell = gets.next().await?;
                    cell.map(|cell| Vec::from_iter(wanted.contains(&cell.key).then_some(cell)))
                }
                None => None,
            };
            let Some(cells) = read else { return Ok(None) };
            self.waiting = cells.into();
        }
        Ok(self.waiting.pop_front())
    }
}

#[async_trait]
impl SnapshotReader for CellReader {
    async fn key_span(&mut self, table: &TableSchema) -> Result<Option<(Row, Row)>, Failure> {
        // Only called for integer keys, and on readers that estimate rows.
        let message = format!("the last key of {} is found only by a scan", table.name);
        Err(Failure::new(codes::api::INTERNAL, message))
    }

    async fn chunk_end(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        let range = ChunkRange {
            after: after.cloned(),
            through: None,
        };
        let mut scan = self.scan(table, &range).await?.keys_only();
        let mut before = usize::try_from(rows.saturating_sub(1)).unwrap_or(usize::MAX);
        while let Some(cells) = scan.next().await? {
            if let Some(last) = cells.get(before) {
                scan.close().await;
                return row_of(last.key.values()).map(Some);
            }
            before -= cells.len();
        }
        Ok(None)
    }

    async fn read_chunk(
        &mut self,
        table: Arc<TableSchema>,
        range: &ChunkRange,
        _: KeyOrder,
    ) -> Result<(), Failure> {
        let scan = self.scan(&table, range).await?;
        self.start(ActiveRead::Range(Box::new(scan))).await;
        Ok(())
    }

    async fn read_keys(&mut self, table: Arc<TableSchema>, keys: &[Row]) -> Result<(), Failure> {
        let wanted: BTreeSet<CellKey> = keys.iter().map(CellKey::of).collect::<Result<_, _>>()?;
        // Whole rows, which HBase reads as a scan does.
        let mut rows = RowSelection::default();
        // No row has an empty key, and HBase refuses to look for one.
        for key in wanted.iter().filter(|key| !key.row.is_empty()) {
            rows.add_row(key.row.clone());
        }
        let family = self.family(&table).await?;
        let gets = MultiGetReader::new(self.cluster.clone(), &family, self.max_versions, &rows);
        self.start(ActiveRead::Keys(Box::new(gets), wanted)).await;
        Ok(())
    }

    fn has_expired(&self, table: &TableSchema, key: &Row) -> bool {
        let ttl = self
            .families
            .get(&table.name)
            .and_then(|family| family.ttl_seconds);
        let (Some(ttl), Value::Int(version), Ok(now)) =
            (ttl, key.get(2), SystemTime::now().duration_since(UNIX_EPOCH))
        else {
            return false;
        };
        let written_ms = u128::try_from(-i128::from(version));
        written_ms.is_ok_and(|written| written + u128::from(ttl) * 1_000 < now.as_millis())
    }

    async fn begin_consistent(&mut self, _: &[TableName]) -> Result<Position, Failure> {
        Err(Failure::new(
            codes::import::KEY_NOT_USABLE,
            "the destination's table needs the primary key (K, Q, T)",
        ))
    }

    async fn end_consistent(&mut self) -> Result<(), Failure> {
        Ok(())
    }

    async fn read_all(&mut self, table: Arc<TableSchema>) -> Result<TableRead, Failure> {
        self.read_chunk(table, &ChunkRange::default(), KeyOrder::Any)
            .await?;
        Ok(TableRead::default())
    }

    async fn next_batch(&mut self, max_bytes: usize) -> Result<Option<RowBatch>, Failure> {
        let mut batch = RowBatch::default();
        while batch.rows.is_empty() || batch.bytes < max_bytes as u64 {
            let Some(cell) = self.next_cell().await? else {
                break;
            };
            let [row, qualifier, version] = cell.key.values();
            let row = row_of([row, qualifier, version, Value::Bytes(&cell.value)])?;
            batch.bytes += row.size() as u64;
            batch.rows.push(row);
        }
        Ok((!batch.rows.is_empty()).then_some(batch))
    }

    async fn count(&mut self, table: &TableSchema) -> Result<u64, Failure> {
        let mut scan = self.scan(table, &ChunkRange::default()).await?.keys_only();
        let mut count = 0;
        while let Some(cells) = scan.next().await? {
            count += cells.len() as u64;
        }
        Ok(count)
    }

    fn key_estimator(&mut self) -> Option<&mut dyn KeyEstimator> {
        None
    }

    fn digester(&mut self) -> Option<&mut dyn ChunkDigester> {
        None
    }

    fn range_reader(&mut self) -> Option<&mut dyn RangeReader> {
        None
    }
}
