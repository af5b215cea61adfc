//! Every type at its limits, by both paths: half of it is there before the project starts and is read by
//! queries, the other half comes through the log.

use oms_testbed::{Corpus, CorpusRun, Scenario, ServerKind};

async fn arrives(source: ServerKind, destination: ServerKind) {
    if let Err(error) = CorpusRun::new(source, destination).run().await {
        panic!("{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_to_oceanbase_long() {
    arrives(ServerKind::MariaDb, ServerKind::SeekDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_to_mysql97_long() {
    arrives(ServerKind::MariaDb, ServerKind::Mysql97).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_to_mariadb_long() {
    arrives(ServerKind::MariaDb, ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql97_to_oceanbase_long() {
    arrives(ServerKind::Mysql97, ServerKind::SeekDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql97_to_the_earlier_oceanbase_long() {
    arrives(ServerKind::Mysql97, ServerKind::SeekDb12).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql97_to_mysql97_long() {
    arrives(ServerKind::Mysql97, ServerKind::Mysql97).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql97_to_mariadb_long() {
    arrives(ServerKind::Mysql97, ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql57_to_oceanbase_long() {
    arrives(ServerKind::Mysql57, ServerKind::SeekDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql57_to_mysql97_long() {
    arrives(ServerKind::Mysql57, ServerKind::Mysql97).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql57_to_mariadb_long() {
    arrives(ServerKind::Mysql57, ServerKind::MariaDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql80_to_oceanbase_long() {
    arrives(ServerKind::Mysql80, ServerKind::SeekDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql84_to_oceanbase_long() {
    arrives(ServerKind::Mysql84, ServerKind::SeekDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb105_to_oceanbase_long() {
    arrives(ServerKind::MariaDb105, ServerKind::SeekDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb118_to_oceanbase_long() {
    arrives(ServerKind::MariaDb118, ServerKind::SeekDb).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql80_to_mysql84_long() {
    arrives(ServerKind::Mysql80, ServerKind::Mysql84).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql84_to_mysql80_long() {
    arrives(ServerKind::Mysql84, ServerKind::Mysql80).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb105_to_mariadb118_long() {
    arrives(ServerKind::MariaDb105, ServerKind::MariaDb118).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb118_to_mariadb105_long() {
    arrives(ServerKind::MariaDb118, ServerKind::MariaDb105).await;
}

/// The shapes that the tests above leave out are refused by name.
#[tokio::test(flavor = "multi_thread")]
async fn shapes_that_the_destination_cannot_take_are_refused_long() {
    let scenario = Scenario::start(ServerKind::Mysql97, ServerKind::SeekDb)
        .await
        .unwrap();
    let failures = Corpus::precheck_failures(&scenario).await.unwrap();
    assert!(!failures.is_empty());
    assert!(
        failures.iter().all(|f| f.contains("`types_srid`")),
        "{failures:?}"
    );
    assert_eq!(Corpus::excluded(ServerKind::SeekDb), ["types_srid"]);
}
