//! A snapshot reader that returns the rows of merged tables as rows of their group's representative table.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use async_trait::async_trait;
use oms_core::{
    ChunkDigest, ChunkDigester, ChunkRange, ColumnType, DigestColumn, Failure, KeyAccess, KeyEstimator,
    KeyOrder, Position, RangeReader, Row, RowBatch, RowBuilder, RowCondition, RowDigest, RowError,
    SnapshotReader, TableName, TableRead, TableSchema, codes,
};
use tokio::sync::Semaphore;

use super::{
    keys::{DuplicateKeyDetector, key_bytes, order},
    source::{MergeSetRegistry, MergeSetSchemas},
};

/// How often a key must be found in several tables. Orders alternate, so that a row that moves from one table to another
/// meanwhile is not taken for two.
const CONFIRMATION_ROUNDS: usize = 3;
/// Bytes of a batch when keys are looked at again.
const BATCH_BYTES: usize = 1 << 20;

/// Reads the tables of a merge group one after another, over a single connection.
pub(super) struct MergedReader {
    inner: Box<dyn SnapshotReader>,
    known: Arc<MergeSetRegistry>,
    reading: Option<MergeSetRead>,
}

/// The state of a read over the tables of a merge group.
struct MergeSetRead {
    members: MergeSetSchemas,
    /// The columns of the key.
    key: Vec<usize>,
    /// The table that comes next.
    next: usize,
    what: ReadTarget,
    seen: DuplicateKeyDetector,
}

enum ReadTarget {
    Chunk(ChunkRange),
    Keys(Vec<Row>),
}

fn unreadable(error: RowError) -> Failure {
    Failure::new(codes::apply::INTERNAL, "a key of merged tables").with_source(error)
}

/// Gives the rows of the table at this place of a group the group's columns.
fn convert(members: &MergeSetSchemas, place: usize, batch: &mut RowBatch) -> Result<(), Failure> {
    let Some(Some(layout)) = members.layouts.get(place) else {
        return Ok(());
    };
    let mut builder = RowBuilder::new();
    for row in &mut batch.rows {
        layout.convert(row, &mut builder)?;
    }
    batch.bytes = batch.rows.iter().map(|row| row.size() as u64).sum();
    Ok(())
}

fn key_is_one_integer(table: &TableSchema) -> bool {
    let columns = table.row_key_columns().unwrap_or_default();
    let integer = |at: &usize| {
        let column = table.columns.get(*at);
        column.is_some_and(|c| matches!(c.ty, ColumnType::Integer { .. }))
    };
    matches!(columns.as_slice(), [at] if integer(at))
}

impl MergedReader {
    pub(super) fn new(inner: Box<dyn SnapshotReader>, known: Arc<MergeSetRegistry>) -> Self {
        Self {
            inner,
            known,
            reading: None,
        }
    }

    async fn begin(&mut self, members: MergeSetSchemas, what: ReadTarget) -> Result<(), Failure> {
        let key = members
            .own
            .first()
            .and_then(|first| first.row_key_columns())
            .unwrap_or_default();
        self.reading = Some(MergeSetRead {
            members,
            key,
            next: 0,
            what,
            seen: DuplicateKeyDetector::default(),
        });
        self.start_next().await.map(|_| ())
    }

    /// Starts reading the next table. `false`: there is none.
    async fn start_next(&mut self) -> Result<bool, Failure> {
        let Some(reading) = &mut self.reading else {
            return Ok(false);
        };
        let Some(member) = reading.members.read.get(reading.next).cloned() else {
            return Ok(false);
        };
        reading.next += 1;
        match &reading.what {
            ReadTarget::Chunk(range) => self.inner.read_chunk(member, range, KeyOrder::Any).await?,
            ReadTarget::Keys(keys) => self.inner.read_keys(member, keys).await?,
        }
        Ok(true)
    }

    /// Fails if a key that was read occurs in several of the tables.
    async fn check_duplicate_keys(&mut self, mut reading: MergeSetRead) -> Result<(), Failure> {
        let mut keys = reading.seen.suspects();
        let mut places = BTreeSet::new();
        for round in 0..CONFIRMATION_ROUNDS {
            if keys.is_empty() {
                return Ok(());
            }
            let mut found: BTreeMap<Vec<Vec<u8>>, BTreeSet<usize>> = BTreeMap::new();
            let mut numbers: Vec<usize> = (0..reading.members.own.len()).collect();
            if round % 2 == 0 {
                numbers.reverse();
            }
            for number in numbers {
                let Some(member) = reading.members.own.get(number) else {
                    continue;
                };
                self.inner.read_keys(member.clone(), &keys).await?;
                while let Some(mut batch) = self.inner.next_batch(BATCH_BYTES).await? {
                    convert(&reading.members, number, &mut batch)?;
                    for row in &batch.rows {
                        found
                            .entry(key_bytes(row, &reading.key))
                            .or_default()
                            .insert(number);
                    }
                }
            }
            places.clear();
            let whole: Vec<usize> = (0..reading.key.len()).collect();
            keys.retain(|key| {
                let at = found.get(&key_bytes(key, &whole)).filter(|at| at.len() > 1);
                places.extend(at.into_iter().flatten().copied());
                at.is_some()
            });
        }
        if keys.is_empty() {
            return Ok(());
        }
        let names: Vec<String> = places
            .iter()
            .filter_map(|n| reading.members.own.get(*n))
            .map(|t| t.name.to_string())
            .collect();
        Err(Failure::new(
            codes::src::KEYS_COLLIDE,
            format!(
                "at least {} keys are in more than one of {}",
                keys.len(),
                names.join(", ")
            ),
        ))
    }

    fn not_merged(&self, name: &TableName) -> Failure {
        Failure::new(
            codes::apply::INTERNAL,
            format!("{name}: merged tables are not read like this"),
        )
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl SnapshotReader for MergedReader {
    async fn key_span(&mut self, table: &TableSchema) -> Result<Option<(Row, Row)>, Failure> {
        let Some(members) = self.known.find(table)? else {
            return self.inner.key_span(table).await;
        };
        let mut span: Option<(Row, Row)> = None;
        for member in members.read.iter() {
            let Some((least, greatest)) = self.inner.key_span(member).await? else {
                continue;
            };
            span = Some(match span {
                None => (least, greatest),
                Some((low, high)) => match (order(&least, &low), order(&greatest, &high)) {
                    (Some(below), Some(above)) => (
                        if below == Ordering::Less { least } else { low },
                        if above == Ordering::Greater {
                            greatest
                        } else {
                            high
                        },
                    ),
                    _ => return Err(self.not_merged(&table.name)),
                },
            });
        }
        Ok(span)
    }

    async fn key_access(&mut self, table: &TableSchema) -> Result<KeyAccess, Failure> {
        let Some(members) = self.known.find(table)? else {
            return self.inner.key_access(table).await;
        };
        for member in members.read.iter() {
            let access = self.inner.key_access(member).await?;
            if access != KeyAccess::Ranges {
                return Ok(access);
            }
        }
        Ok(KeyAccess::Ranges)
    }

    /// The least of the tables' ends. Where keys cannot be ordered here it is the first table's that has one: a chunk then
    /// holds more rows of the others than wanted, and every key is in one chunk all the same.
    async fn chunk_end(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        let Some(members) = self.known.find(table)? else {
            return self.inner.chunk_end(table, after, rows).await;
        };
        let part = rows.div_ceil(members.read.len().max(1) as u64).max(1);
        let mut end: Option<Row> = None;
        for member in members.read.iter() {
            let Some(here) = self.inner.chunk_end(member, after, part).await? else {
                continue;
            };
            end = Some(match end {
                Some(least) if order(&here, &least) != Some(Ordering::Less) => least,
                _ => here,
            });
        }
        Ok(end)
    }

    async fn read_chunk(
        &mut self,
        table: Arc<TableSchema>,
        range: &ChunkRange,
        order: KeyOrder,
    ) -> Result<(), Failure> {
        self.reading = None;
        let Some(members) = self.known.find(&table)? else {
            return self.inner.read_chunk(table, range, order).await;
        };
        if order == KeyOrder::Ordered {
            return Err(self.not_merged(&table.name));
        }
        self.begin(members, ReadTarget::Chunk(range.clone())).await
    }

    fn restrict(&mut self, table: &TableName, condition: Option<&RowCondition>) {
        self.inner.restrict(table, condition);
    }

    async fn read_keys(&mut self, table: Arc<TableSchema>, keys: &[Row]) -> Result<(), Failure> {
        self.reading = None;
        match self.known.find(&table)? {
            None => self.inner.read_keys(table, keys).await,
            Some(members) => self.begin(members, ReadTarget::Keys(keys.to_vec())).await,
        }
    }

    fn share_room(&mut self, room: Arc<Semaphore>, permits: u32) {
        self.inner.share_room(room, permits);
    }

    fn mark_json_types(&mut self) {
        self.inner.mark_json_types();
    }

    async fn begin_consistent(&mut self, tables: &[TableName]) -> Result<Position, Failure> {
        self.inner.begin_consistent(tables).await
    }

    async fn end_consistent(&mut self) -> Result<(), Failure> {
        self.inner.end_consistent().await
    }

    async fn read_all(&mut self, table: Arc<TableSchema>) -> Result<TableRead, Failure> {
        self.reading = None;
        match self.known.find(&table)? {
            None => self.inner.read_all(table).await,
            // Merged tables have a key.
            Some(_) => Err(self.not_merged(&table.name)),
        }
    }

    async fn next_batch(&mut self, max_bytes: usize) -> Result<Option<RowBatch>, Failure> {
        loop {
            let batch = self.inner.next_batch(max_bytes).await?;
            let Some(reading) = &mut self.reading else {
                return Ok(batch);
            };
            if let Some(mut batch) = batch {
                convert(&reading.members, reading.next.saturating_sub(1), &mut batch)?;
                for row in &batch.rows {
                    reading.seen.add_key(row, &reading.key).map_err(unreadable)?;
                }
                return Ok(Some(batch));
            }
            if !self.start_next().await? {
                if let Some(reading) = self.reading.take() {
                    self.check_duplicate_keys(reading).await?;
                }
                return Ok(None);
            }
        }
    }

    async fn count(&mut self, table: &TableSchema) -> Result<u64, Failure> {
        let Some(members) = self.known.find(table)? else {
            return self.inner.count(table).await;
        };
        let mut sum = 0_u64;
        for member in members.read.iter() {
            sum = sum.saturating_add(self.inner.count(member).await?);
        }
        Ok(sum)
    }

    fn has_expired(&self, table: &TableSchema, key: &Row) -> bool {
        self.inner.has_expired(table, key)
    }

    fn key_estimator(&mut self) -> Option<&mut dyn KeyEstimator> {
        Some(self)
    }

    fn digester(&mut self) -> Option<&mut dyn ChunkDigester> {
        Some(self)
    }

    fn range_reader(&mut self) -> Option<&mut dyn RangeReader> {
        // Merged tables have a key, so the next rows are those of a table that is not merged.
        self.reading = None;
        self.inner.range_reader()
    }
}

#[async_trait]
impl KeyEstimator for MergedReader {
    /// Gives no estimate for merged tables whose keys are not one integer: keys of several tables cannot be ordered here, so only
    /// a scan finds chunk boundaries.
    async fn estimate_rows(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
    ) -> Result<Option<u64>, Failure> {
        let Some(members) = self.known.find(table)? else {
            return self.inner.estimate_rows(table, range).await;
        };
        if !key_is_one_integer(table) {
            return Ok(None);
        }
        let mut sum = 0_u64;
        for member in members.read.iter() {
            match self.inner.estimate_rows(member, range).await? {
                Some(rows) => sum = sum.saturating_add(rows),
                None => return Ok(None),
            }
        }
        Ok(Some(sum))
    }

    async fn key_near(
        &mut self,
        table: &TableSchema,
        after: &Row,
        before: &Row,
        guess: &Row,
    ) -> Result<Option<Row>, Failure> {
        match self.known.find(table)? {
            None => self.inner.key_near(table, after, before, guess).await,
            Some(_) => Ok(None),
        }
    }
}

#[async_trait]
impl ChunkDigester for MergedReader {
    async fn digest_chunk(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<ChunkDigest>, Failure> {
        match self.known.find(table)? {
            None => self.inner.digest_chunk(table, range, columns).await,
            // A digest of several tables is none of their union in key order.
            Some(_) => Ok(None),
        }
    }

    async fn digest_rows(
        &mut self,
        table: &TableSchema,
        range: &ChunkRange,
        columns: &[DigestColumn],
    ) -> Result<Option<Vec<RowDigest>>, Failure> {
        match self.known.find(table)? {
            None => self.inner.digest_rows(table, range, columns).await,
            Some(_) => Ok(None),
        }
    }

    async fn digested_key(
        &mut self,
        table: &TableSchema,
        after: Option<&Row>,
        rows: u64,
        columns: &[DigestColumn],
    ) -> Result<Option<(Row, RowDigest)>, Failure> {
        match self.known.find(table)? {
            None => self.inner.digested_key(table, after, rows, columns).await,
            Some(_) => Ok(None),
        }
    }
}
