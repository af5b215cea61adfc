//! Tests that ranges of hidden row ids hold each row of a snapshot once, also after its reader has ended.

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{ChunkRange, Source as _, TableName};
use oms_oceanbase::OceanBaseSource;
use oms_testbed::Client;

/// Checks the tables `d.keyless` and `d.partitioned`, which have the rows `n` from 0 to 999, and leaves them so.
pub(crate) async fn check(source: &OceanBaseSource, client: &mut Client) {
    for name in ["keyless", "partitioned"] {
        let names = [TableName::new("d", name)];
        let table = Arc::new(source.load_tables(&names).await.unwrap().remove(0));
        let mut first = source.open_snapshot().await.unwrap();
        first.begin_consistent(&names).await.unwrap();
        let ranges = first.range_reader().unwrap();
        assert_eq!(ranges.share_snapshot(&table, 1_000).await.unwrap(), None);
        let handle = ranges.share_snapshot(&table, 150).await.unwrap().unwrap();
        drop(first);
        let later = [
            format!("DELETE FROM d.{name} WHERE n = 999"),
            format!("INSERT INTO d.{name} VALUES (999), (5000), (5001)"),
        ];
        client.run_all(&later).await.unwrap();

        let mut reader = source.open_snapshot().await.unwrap();
        let (mut range, mut rows, mut count) = (ChunkRange::default(), Vec::new(), 0);
        while count == 0 || range.through.is_some() {
            range.after = range.through.take();
            let ranges = reader.range_reader().unwrap();
            let end = ranges.range_end(&table, &handle, range.after.as_ref(), 150);
            range.through = end.await.unwrap();
            ranges.read_range(table.clone(), &handle, &range).await.unwrap();
            while let Some(batch) = reader.next_batch(1 << 20).await.unwrap() {
                rows.extend(batch.rows);
            }
            reader.end_consistent().await.unwrap();
            count += 1;
        }
        let distinct: BTreeSet<Vec<u8>> = rows.iter().map(|row| row.as_bytes().to_vec()).collect();
        assert_eq!((rows.len(), distinct.len()), (1_000, 1_000), "{name}");
        assert!(count >= 7, "{name}: {count} ranges");
        let undo = format!("DELETE FROM d.{name} WHERE n > 999");
        client.query_drop(&undo).await.unwrap();
    }
}
