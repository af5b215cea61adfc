//! Tests capture over a link of 5 Mbit/s.

use std::time::{Duration, Instant};

use oms_core::{Capture as _, codes};
use oms_testbed::{ServerKind, ServerOptions, SlowLink};

use super::binlog_bed::BinlogFixture;

#[tokio::test(flavor = "multi_thread")]
async fn an_event_may_take_any_time_to_arrive_but_silence_ends_the_capture() {
    const SIZE: usize = 5_000_000;
    let mut bed = BinlogFixture::start(ServerKind::MariaDb, ServerOptions::source()).await;
    bed.run(&["CREATE TABLE t (a INT PRIMARY KEY, b LONGBLOB)"]).await;
    let start = bed.position().await;
    bed.run(&[&format!("INSERT INTO t VALUES (1, REPEAT('x', {SIZE}))")])
        .await;
    let end = bed.position().await;
    let link = SlowLink::to(bed.endpoint.port).await.unwrap();
    bed.endpoint.port = link.port();

    let mut capture = bed.capture(&start).await.unwrap();
    let mut longest = (Duration::ZERO, 0);
    loop {
        let asked = Instant::now();
        let record = capture.next().await.unwrap();
        if record.payload.len() > longest.1 {
            longest = (asked.elapsed(), record.payload.len());
        }
        if record.position.is_some_and(|position| position >= end) {
            break;
        }
    }
    assert!(
        longest.0 > Duration::from_secs(5) && longest.1 > SIZE,
        "{longest:?}"
    );

    link.stall();
    let failure = loop {
        if let Err(failure) = capture.next().await {
            break failure;
        }
    };
    assert_eq!(failure.code(), codes::src::UNREACHABLE);
    assert!(failure.to_string().contains("nothing came for 5 s"), "{failure}");
}
