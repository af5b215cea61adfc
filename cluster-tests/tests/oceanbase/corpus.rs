//! Every type at its limits, into OceanBase and out of it, by import and as changes.

use oms_testbed::{CorpusRun, ServerKind};

use super::bed::{MARIADB, OCEANBASE, SuiteBed};
use crate::wording::IMAGE_DIFFERS;

const DATABASES: [&str; 2] = ["copied", "logged"];

/// Whether the tenant stores a date with a zero month. Where it does not, omsnode stops at one.
async fn holds_partial_dates(bed: &SuiteBed) -> bool {
    let mut client = bed.create_shop(OCEANBASE).await;
    let probe = [
        "SET sql_mode = ''",
        "CREATE TABLE probe (day DATE)",
        "INSERT IGNORE INTO probe VALUES ('2020-00-15')",
    ];
    client.run_all(&probe).await.unwrap();

    client
        .query_one("SELECT day FROM probe")
        .await
        .unwrap()
        .as_deref()
        == Some("2020-00-15")
}

async fn arrives(run: CorpusRun, bed: &SuiteBed, source: &str, destination: &str) {
    let databases = DATABASES.map(|name| bed.tenant.name(name));
    let spec = bed.spec(source, destination, &[&databases[0], &databases[1]]);

    let run = run.partial_dates(holds_partial_dates(bed).await);
    let (mut source, mut destination) = (bed.client(source).await, bed.client(destination).await);
    if let Err(error) = run
        .run_between(&bed.node, spec, &mut source, &mut destination)
        .await
    {
        panic!("{error:#}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_value_arrives_from_mariadb() {
    let run = CorpusRun::new(ServerKind::MariaDb, ServerKind::SeekDb);
    let bed = Box::pin(SuiteBed::start("destination", &DATABASES)).await;
    Box::pin(arrives(run, &bed, MARIADB, OCEANBASE)).await;
    bed.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_value_is_imported_and_polled_from_oceanbase() {
    let run = CorpusRun::new(ServerKind::SeekDb, ServerKind::MariaDb);
    let bed = Box::pin(SuiteBed::start("source", &DATABASES)).await;
    Box::pin(arrives(run, &bed, OCEANBASE, MARIADB)).await;
    bed.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_value_is_decoded_from_the_redo_log() {
    let run = CorpusRun::new(ServerKind::SeekDb, ServerKind::MariaDb);
    let bed = Box::pin(SuiteBed::start("source", &DATABASES)).await;
    bed.capture_transactions().await;
    Box::pin(arrives(run, &bed, OCEANBASE, MARIADB)).await;

    // Reading by key would hide a value that is decoded wrongly.
    let log = bed.node.log();
    let differing: Vec<_> = log.lines().filter(|line| line.contains(IMAGE_DIFFERS)).collect();
    assert_eq!(differing, [""; 0]);
    bed.finish();
}
