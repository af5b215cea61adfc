//! Tests the measurement of memstore usage.

use oms_testbed::{Server, ServerKind, ServerOptions};

use crate::sink_bed::oms_endpoint;
use oms_core::Sink;
use oms_oceanbase::oceanbase_sink;

#[tokio::test(flavor = "multi_thread")]
async fn it_grows_by_what_is_written_long() {
    for kind in [ServerKind::SeekDb, ServerKind::SeekDb12] {
        let server = Server::start(kind, ServerOptions::destination()).await.unwrap();
        let mut gauge = oceanbase_sink(oms_endpoint(&server)).pressure_gauge().unwrap();
        assert_eq!(gauge.replicas().await.unwrap(), []);
        let mut client = server.client().await.unwrap();
        let prepare = [
            "SET ob_query_timeout = 300000000",
            "CREATE DATABASE d",
            "CREATE TABLE d.t (v VARCHAR(1000))",
        ];
        client.run_all(&prepare).await.unwrap();
        let eight_mb = format!(
            "INSERT INTO d.t VALUES {}",
            vec!["(REPEAT('x', 1000))"; 8_000].join(",")
        );
        let mut most = 0;
        // The server may flush between two readings.
        for _ in 0..3 {
            let before = gauge.memstores().await.unwrap()[0];
            assert!(
                0 < before.flush_at && before.flush_at < before.limit,
                "{kind}: {before:?}"
            );
            client.query_drop(&eight_mb).await.unwrap();
            let after = gauge.memstores().await.unwrap()[0];
            most = most.max(after.used.saturating_sub(before.used));
        }
        assert!(most > 4 << 20, "{kind}: {most}");
    }
}
