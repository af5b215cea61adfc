//! Tests the scan for values that the destination would refuse.

use async_trait::async_trait;
use oms_apply::testing::MemorySource;
use oms_core::{
    ChunkDigester, KeyEstimator, Position, RangeReader, RowBatch, TableRead, testing::TableShape,
};
use parking_lot::Mutex;

use super::*;

/// The duration of each read of [`SlowReader`].
const READ: Duration = Duration::from_secs(1);

/// Reads a table without an end, and records when each chunk is asked for.
struct SlowReader(Arc<Mutex<Vec<Instant>>>);

#[async_trait]
impl SnapshotReader for SlowReader {
    async fn chunk_end(
        &mut self,
        _: &TableSchema,
        _: Option<&Row>,
        rows: u64,
    ) -> Result<Option<Row>, Failure> {
        assert_eq!(rows, CHUNK_ROWS);
        self.0.lock().push(Instant::now());
        Ok(Some(TableShape::row(1, None, None)))
    }

    async fn read_chunk(&mut self, _: Arc<TableSchema>, _: &ChunkRange, _: KeyOrder) -> Result<(), Failure> {
        sleep(READ).await;
        Ok(())
    }

    async fn next_batch(&mut self, _: usize) -> Result<Option<RowBatch>, Failure> {
        Ok(None)
    }

    async fn key_span(&mut self, _: &TableSchema) -> Result<Option<(Row, Row)>, Failure> {
        unreachable!()
    }

    async fn read_keys(&mut self, _: Arc<TableSchema>, _: &[Row]) -> Result<(), Failure> {
        unreachable!()
    }

    async fn begin_consistent(&mut self, _: &[TableName]) -> Result<Position, Failure> {
        unreachable!()
    }

    async fn end_consistent(&mut self) -> Result<(), Failure> {
        unreachable!()
    }

    async fn read_all(&mut self, _: Arc<TableSchema>) -> Result<TableRead, Failure> {
        unreachable!()
    }

    async fn count(&mut self, _: &TableSchema) -> Result<u64, Failure> {
        unreachable!()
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

#[tokio::test(start_paused = true)]
async fn the_scan_pauses_as_long_as_it_reads_and_ends_in_time() {
    let asked = Arc::new(Mutex::new(Vec::new()));
    let mut scanner = ValueScanner {
        source: Arc::new(MemorySource::new([])),
        reader: Some(Box::new(SlowReader(asked.clone()))),
        collator: None,
        charsets: server_charsets(),
        dialect: None,
    };
    let large = |shape: TableShape| {
        let mut table = TableSchema::clone(&shape.schema(TableName::new("d", "t")));
        table.estimated_rows = KEYLESS_ROWS + 1;
        TableScan {
            table: Arc::new(table),
            columns: Vec::new(),
            keys: Vec::new(),
            rows: 0,
            unfit: BTreeMap::new(),
        }
    };
    let began = Instant::now();
    let is_whole = scanner
        .scan(&mut large(TableShape::Keyed), began + READ * 5)
        .await;
    assert!(!is_whole.unwrap());
    let seconds: Vec<u64> = asked.lock().iter().map(|at| (*at - began).as_secs()).collect();
    assert_eq!(seconds, [0, 2, 4]);

    // A keyless table's one query could not be paused.
    let refused = scanner
        .scan(&mut large(TableShape::Keyless), began + READ * 60)
        .await;
    assert_eq!(refused.unwrap_err().code(), codes::api::NOT_ASSESSABLE);
}
