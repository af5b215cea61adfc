//! Tests projects to each supported release of Kafka.

use std::collections::BTreeMap;

use oms_kafka::{BareKafka, KafkaSettings, OldBrokers};
use oms_proto::v1::{
    Connection, CreateDataSourceRequest, DataSourceKind, DdlSynchronization, KafkaOptions,
    MessageCompression, OversizedMessages, PrecheckStatus, Steps,
};
use oms_testbed::{Deployment, DeploymentOptions, KafkaCluster, KafkaRelease, Listener, ProjectClient};
use serde_json::Value;

use super::{
    bed::{KafkaFixture, spec, updates},
    sync::moved,
};

const ALL: Steps = Steps {
    schema: true,
    full: true,
    incremental: true,
    verification: false,
};
const COUNTERS: [&str; 3] = [
    "CREATE DATABASE shop",
    "CREATE TABLE shop.counters (id INT PRIMARY KEY, n INT NOT NULL)",
    "INSERT INTO shop.counters VALUES (0,0),(1,0),(2,0),(3,0),(4,0)",
];
const TOPIC: &str = "Topic_test_counters";

fn brokers(kafka: &KafkaCluster, version: &str) -> CreateDataSourceRequest {
    CreateDataSourceRequest {
        name: "brokers".to_owned(),
        connection: Some(Connection {
            kind: DataSourceKind::Kafka as i32,
            host: kafka.bootstrap(Listener::Plain),
            port: 9092,
            broker_version: version.to_owned(),
            ..Default::default()
        }),
        ..Default::default()
    }
}

fn compressed(compression: MessageCompression) -> KafkaOptions {
    KafkaOptions {
        compression: compression as i32,
        ..Default::default()
    }
}

/// Checks that no update comes before an earlier one was there. The last value of each counter, and how many messages were repeated.
fn at_least_once(kafka: &KafkaCluster, version: &str) -> (BTreeMap<i64, i64>, i64) {
    let settings = KafkaSettings {
        old_brokers: (version == "0.9").then_some(OldBrokers::V0_9),
        ..KafkaSettings::new(kafka.bootstrap(Listener::Plain))
    };
    let (mut last, mut highest, mut repeated) = (BTreeMap::new(), BTreeMap::new(), 0);
    let see = |message: oms_kafka::ReadyMessage| {
        let message: Value = serde_json::from_slice(&message.value).unwrap();
        if message["recordType"] == "UPDATE" {
            let [id, n] = ["id", "n"].map(|column| message["postStruct"][column].as_i64().unwrap());
            let highest = highest.entry(id).or_insert(0);
            assert!(n <= *highest + 1, "counter {id}: {n} follows {highest}");
            repeated += i64::from(n <= *highest);
            *highest = n.max(*highest);
            last.insert(id, n);
        }
    };
    BareKafka::new(settings).read(&[TOPIC], see).unwrap();
    (last, repeated)
}

async fn item(bed: &KafkaFixture, project: &ProjectClient, key: &str) -> (PrecheckStatus, String) {
    let items = project.precheck_items(&bed.node).await.unwrap();
    let item = items.into_iter().find(|item| item.key == key).unwrap();
    (item.status(), item.message)
}

/// Counts while the node, then the broker, is killed.
async fn count_through_kills(bed: &mut KafkaFixture, destination: &str) -> ProjectClient {
    let mut spec = spec("test", ALL, compressed(MessageCompression::Lz4));
    spec.destination = destination.to_owned();
    spec.incremental.get_or_insert_default().ddl = DdlSynchronization::Follow.into();
    let project = bed.launch(spec).await;
    bed.following(&project).await;
    let counting = bed.count(&["counters"]).await;
    project.wait_caught_up(&bed.node).await.unwrap();
    bed.node.kill().unwrap();
    bed.node.restart().await.unwrap();
    project.wait_caught_up(&bed.node).await.unwrap();
    bed.kafka.restart(0).await.unwrap();
    project.wait_caught_up(&bed.node).await.unwrap();
    counting.end().await;
    project.wait_caught_up(&bed.node).await.unwrap();
    project
}

async fn exactly_once(release: KafkaRelease) {
    let mut bed = KafkaFixture::start_release(release, 1, &COUNTERS).await;
    let project = count_through_kills(&mut bed, "dst").await;
    assert_eq!(
        item(&bed, &project, "MQ_DELIVERY").await.0,
        PrecheckStatus::Passed
    );
    assert_eq!(updates(&bed.bootstrap(), TOPIC), bed.counted("counters").await);
    if release == KafkaRelease::V1_0 {
        let project = bed
            .launch(spec("zstd", ALL, compressed(MessageCompression::Zstd)))
            .await;
        let (_, message) = project.wait_failed(&bed.node).await.unwrap();
        assert!(
            message.contains("MQ_COMPRESSION") && message.contains("zstd"),
            "{message}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn release_4_4_gets_each_change_once_long() {
    exactly_once(KafkaRelease::V4_4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_2_8_gets_each_change_once_long() {
    exactly_once(KafkaRelease::V2_8).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_1_0_gets_each_change_once_long() {
    exactly_once(KafkaRelease::V1_0).await;
}

async fn without_transactions(release: KafkaRelease, version: &str) {
    let mut bed = KafkaFixture::start_release(release, 1, &COUNTERS).await;
    let mut sources = bed.node.data_sources().await.unwrap();
    if release < KafkaRelease::V1_0 {
        let refused = sources
            .create_data_source(brokers(&bed.kafka, ""))
            .await
            .unwrap_err();
        assert!(
            refused.message().contains(&format!("--broker-version {version}")),
            "{refused}"
        );
    }
    sources
        .create_data_source(brokers(&bed.kafka, version))
        .await
        .unwrap();
    let project = count_through_kills(&mut bed, "brokers").await;
    let (status, message) = item(&bed, &project, "MQ_DELIVERY").await;
    assert!(
        status == PrecheckStatus::Warning && message.contains("0.11"),
        "{message}"
    );
    let (last, repeated) = at_least_once(&bed.kafka, version);
    assert_eq!(last, bed.counted("counters").await);

    // A restart at rest repeats nothing: the checkpoint is found.
    bed.node.kill().unwrap();
    bed.node.restart().await.unwrap();
    let mut client = bed.source.client().await.unwrap();
    client
        .query_drop("UPDATE shop.counters SET n = n + 1")
        .await
        .unwrap();
    project.wait_caught_up(&bed.node).await.unwrap();
    assert_eq!(
        at_least_once(&bed.kafka, version),
        (bed.counted("counters").await, repeated)
    );
    project.pause(&bed.node).await.unwrap().unwrap();
    project.release(&bed.node).await.unwrap().unwrap();
    project.wait_released(&bed.node).await.unwrap();

    let split = KafkaOptions {
        oversized: OversizedMessages::Split as i32,
        ..Default::default()
    };
    let mut split = spec("split", ALL, split);
    split.destination = "brokers".to_owned();
    let (_, message) = bed.launch(split).await.wait_failed(&bed.node).await.unwrap();
    assert!(
        message.contains("MQ_DELIVERY") && message.contains("headers"),
        "{message}"
    );
}

/// As after an upgrade of the brokers; needs no old ones.
#[tokio::test(flavor = "multi_thread")]
async fn a_data_source_of_old_brokers_gets_each_change_at_least_once_long() {
    without_transactions(KafkaRelease::V3_9, "0.10").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_0_10_gets_each_change_at_least_once_long() {
    without_transactions(KafkaRelease::V0_10, "0.10").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_0_9_gets_each_change_at_least_once_long() {
    without_transactions(KafkaRelease::V0_9, "0.9").await;
}

/// The owner's node dies, then the next owner freezes and wakes: the others continue from the checkpoint.
async fn fails_over(release: KafkaRelease) {
    let mut d = Deployment::start(DeploymentOptions::default()).await.unwrap();
    let kafka = KafkaCluster::start_release(release, 1, d.cluster.lan().host())
        .await
        .unwrap();
    let mut sources = d.cluster.node(1).data_sources().await.unwrap();
    sources
        .create_data_source(brokers(&kafka, release.broker_version()))
        .await
        .unwrap();
    let mut client = d.source.client().await.unwrap();
    client.run_all(&COUNTERS).await.unwrap();
    let mut spec = spec("test", ALL, KafkaOptions::default());
    spec.destination = "brokers".to_owned();
    d.launch(1, spec).await.unwrap();
    d.following().await.unwrap();
    let (stop, mut stopped) = tokio::sync::oneshot::channel::<()>();
    let counting = tokio::spawn(async move {
        let mut counted = 0;
        loop {
            counted += 1;
            // The last one follows whatever the frozen owner still sends.
            let is_last = stopped.try_recv().is_ok();
            client
                .query_drop("UPDATE shop.counters SET n = n + 1")
                .await
                .unwrap();
            if is_last {
                return counted;
            }
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    });
    d.project.wait_caught_up(d.cluster.node(1)).await.unwrap();
    let (victim, before) = d.cluster.owner(1, "incr-sync").await.unwrap();
    d.cluster.node_mut(victim).kill().unwrap();
    moved(&d, victim, before.epoch).await;
    d.cluster.start(victim, None).await.unwrap();
    d.cluster.settled().await.unwrap();
    let (frozen, before) = d.cluster.owner(victim, "incr-sync").await.unwrap();
    d.cluster.node_mut(frozen).freeze().unwrap();
    moved(&d, frozen, before.epoch).await;
    d.cluster.node_mut(frozen).thaw().unwrap();
    d.cluster.settled().await.unwrap();
    d.project.wait_caught_up(d.cluster.node(victim)).await.unwrap();
    stop.send(()).unwrap();
    let counted: i64 = counting.await.unwrap();
    d.project.wait_caught_up(d.cluster.node(victim)).await.unwrap();
    let (last, repeated) = at_least_once(&kafka, release.broker_version());
    assert_eq!(last, (0..5).map(|id| (id, counted)).collect());
    assert!(repeated < 5 * counted / 2, "{repeated} of {}", 5 * counted);
}

#[tokio::test(flavor = "multi_thread")]
async fn release_0_10_another_node_goes_on_long() {
    fails_over(KafkaRelease::V0_10).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_0_9_another_node_goes_on_long() {
    fails_over(KafkaRelease::V0_9).await;
}
