//! Tests the delivery mode, topic creation and compression on each release of Kafka.
#![cfg(feature = "measure")]

use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    ops::RangeInclusive,
    time::{Duration, Instant},
};

use bytes::Bytes;
use oms_core::{Failure, LaneId, Message, MessageProducer, MessageSink, TopicPlan, codes};
use oms_kafka::{AtLeastOnceSink, BareKafka, KafkaSettings, KafkaSink, OldBrokers};
use oms_proto::v1::MessageCompression as Compression;
use oms_testbed::{KafkaCluster, KafkaRelease, Listener};

use crate::delivery::{applied, copies, message, state, token, written_exactly_once};

async fn start(release: KafkaRelease, brokers: usize) -> (KafkaCluster, KafkaSettings) {
    let kafka = KafkaCluster::start_release(release, brokers, Ipv4Addr::LOCALHOST)
        .await
        .unwrap();
    let settings = KafkaSettings {
        old_brokers: match release {
            KafkaRelease::V0_9 => Some(OldBrokers::V0_9),
            KafkaRelease::V0_10 => Some(OldBrokers::V0_10),
            _ => None,
        },
        ..KafkaSettings::new(kafka.bootstrap(Listener::Plain))
    };
    (kafka, settings)
}

fn plan(name: &str) -> TopicPlan {
    TopicPlan {
        name: name.into(),
        partitions: 2,
        replication: None,
        config: BTreeMap::new(),
    }
}

/// Repeats what fails for a reason that passes, as a component does.
async fn patiently<T>(mut work: impl AsyncFnMut() -> Result<T, Failure>) -> T {
    let end = Instant::now() + Duration::from_secs(150);
    loop {
        match work().await {
            Ok(done) => return done,
            Err(failure) => assert!(failure.is_transient() && Instant::now() < end, "{failure}"),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn create(sink: &dyn MessageSink, name: &str) {
    sink.create_topic(&plan(name)).await.unwrap();
    let unknown = || Failure::new(codes::dst::TRANSIENT, "not known yet");
    let partitions = patiently(async || sink.partitions(name).await?.ok_or_else(unknown)).await;
    assert_eq!(partitions, 2);
}

/// Messages without headers, all to the first partition.
fn plain(topic: &str, numbers: RangeInclusive<u64>) -> Vec<Message> {
    let bare = |number| Message {
        partition: 0,
        headers: Vec::new(),
        ..message(topic, number)
    };
    numbers.map(bare).collect()
}

async fn send(
    producer: &mut dyn MessageProducer,
    topic: &str,
    numbers: RangeInclusive<u64>,
) -> Result<(), Failure> {
    producer.begin().await?;
    producer.write(plain(topic, numbers.clone())).await?;
    producer.commit(&state(*numbers.end())).await
}

fn numbers(settings: &KafkaSettings, topic: &str) -> Vec<u64> {
    let mut found = Vec::new();
    let see =
        |m: oms_kafka::ReadyMessage| found.push(std::str::from_utf8(&m.value).unwrap().parse().unwrap());
    BareKafka::new(settings.clone()).read(&[topic], see).unwrap();
    found
}

/// Each codec is what lies at the broker, and is read again.
async fn compresses(kafka: &KafkaCluster, settings: &KafkaSettings, zstd: bool) {
    let facts = KafkaSink::new(settings.clone()).look().await.unwrap();
    assert_eq!(
        (facts.zstd, facts.transactions),
        (zstd, settings.old_brokers.is_none())
    );
    let all = [
        Compression::None,
        Compression::Gzip,
        Compression::Snappy,
        Compression::Lz4,
        Compression::Zstd,
    ];
    for (codec, compression) in (0..).zip(all).take(if zstd { 5 } else { 4 }) {
        let settings = KafkaSettings {
            compression,
            ..settings.clone()
        };
        let sink: Box<dyn MessageSink> = match settings.old_brokers {
            Some(_) => Box::new(AtLeastOnceSink::new(settings.clone())),
            None => Box::new(KafkaSink::new(settings.clone())),
        };
        let topic = compression.name();
        create(&*sink, topic).await;
        let claim = patiently(async || sink.claim(token(9), 1).await).await;
        send(&mut *claim.producer(LaneId(0)).unwrap(), topic, 1..=2_000)
            .await
            .unwrap();
        assert_eq!(kafka.compression(topic).unwrap(), Some(codec), "{topic}");
        assert_eq!(numbers(&settings, topic), Vec::from_iter(1..=2_000), "{topic}");
    }
}

#[tokio::test]
async fn batches_are_compressed_long() {
    let (kafka, settings) = start(KafkaRelease::V3_9, 1).await;
    compresses(&kafka, &settings, true).await;
}

async fn exactly_once(release: KafkaRelease) {
    let (kafka, settings) = start(release, 1).await;
    let sink = KafkaSink::new(settings.clone());
    // Had the look created it, the test would find it with other partitions.
    assert_eq!(sink.partitions("orders").await.unwrap(), None);
    written_exactly_once(&kafka).await;
    compresses(&kafka, &settings, release > KafkaRelease::V1_0).await;
    sink.forget(&token(1).component).await.unwrap();
}

#[tokio::test]
async fn release_4_4_gets_each_message_once_long() {
    exactly_once(KafkaRelease::V4_4).await;
}

#[tokio::test]
async fn release_2_8_gets_each_message_once_long() {
    exactly_once(KafkaRelease::V2_8).await;
}

#[tokio::test]
async fn release_1_0_gets_each_message_once_long() {
    exactly_once(KafkaRelease::V1_0).await;
}

#[tokio::test]
async fn release_1_0_gives_topics_its_default_replication_long() {
    let (_kafka, settings) = start(KafkaRelease::V1_0, 3).await;
    create(&KafkaSink::new(settings.clone()), "orders").await;
    assert_eq!(copies(&settings.bootstrap, "orders"), 2);
}

async fn at_least_once(release: KafkaRelease) {
    let (kafka, settings) = start(release, 1).await;
    let sink = AtLeastOnceSink::new(settings.clone());
    let component = token(1).component;
    for _ in 0..2 {
        assert_eq!(
            sink.partitions("t").await.unwrap(),
            None,
            "a look creates nothing"
        );
        assert_eq!(sink.applied(&component).await.unwrap(), None);
    }
    create(&sink, "t").await;
    let first = patiently(async || sink.claim(token(1), 2).await).await;
    assert_eq!(applied(&first), None);
    let mut old = first.producer(LaneId(0)).unwrap();
    assert!(first.producer(LaneId(0)).is_err(), "one producer per lane");
    send(&mut *old, "t", 1..=20).await.unwrap();
    // Larger than a record of the journal.
    let notes: Vec<_> = (0..6)
        .map(|n| (format!("note-{n}"), Some(Bytes::from(vec![n; 200_000]))))
        .collect();
    old.commit_notes(&notes).await.unwrap();
    old.write(plain("t", 21..=25)).await.unwrap();
    old.rollback().await.unwrap();

    let second = AtLeastOnceSink::new(settings.clone())
        .claim(token(2), 1)
        .await
        .unwrap();
    assert_eq!(applied(&second), Some(20));
    assert!(
        second
            .notes()
            .iter()
            .eq(notes.iter().map(|(name, note)| (name, note.as_ref().unwrap())))
    );
    assert_eq!(
        old.commit(&state(999)).await.unwrap_err().code(),
        codes::apply::FENCED
    );
    assert_eq!(
        sink.claim(token(1), 1).await.unwrap_err().code(),
        codes::apply::FENCED
    );
    // The former owner's record is void, and costs the owner a claim.
    let third = sink.claim(token(2), 1).await.unwrap();
    assert_eq!(applied(&third), Some(20));
    let mut new = third.producer(LaneId(0)).unwrap();
    send(&mut *new, "t", 21..=100_000).await.unwrap();
    assert_eq!(
        numbers(&settings, "t"),
        Vec::from_iter((1..=25).chain(21..=100_000))
    );

    let failure = new.write(vec![message("t", 7)]).await.unwrap_err();
    assert_eq!(failure.code(), codes::message::BROKER_REFUSED);
    assert!(failure.text().contains("`oms-number`"), "{failure}");
    // No checkpoint covers a message that was refused.
    let claim = sink.claim(token(2), 1).await.unwrap();
    let mut producer = claim.producer(LaneId(0)).unwrap();
    let mut large = plain("t", 1..=1);
    large[0].value = Some(vec![b'1'; 2 << 20].into());
    producer.write(large).await.unwrap();
    let failure = producer.commit(&state(100_001)).await.unwrap_err();
    assert_eq!(failure.code(), codes::message::TOO_LARGE, "{failure}");
    assert_eq!(
        sink.applied(&component).await.unwrap().unwrap().watermark.applied,
        100_000
    );

    let with_copies = TopicPlan {
        replication: Some(1),
        ..plan("copies")
    };
    assert_eq!(
        sink.create_topic(&with_copies).await.is_err(),
        release == KafkaRelease::V0_9
    );
    sink.forget(&component).await.unwrap();
    assert_eq!(sink.applied(&component).await.unwrap(), None);
    assert!(sink.notes(&component).await.unwrap().is_empty());
    compresses(&kafka, &settings, false).await;
}

#[tokio::test]
async fn release_0_10_gets_each_message_at_least_once_long() {
    at_least_once(KafkaRelease::V0_10).await;
}

#[tokio::test]
async fn release_0_9_gets_each_message_at_least_once_long() {
    at_least_once(KafkaRelease::V0_9).await;
}

/// Each broker is killed in turn with messages under way, and comes back when the others have gone on without it.
async fn survives_the_loss_of_brokers(release: KafkaRelease) {
    let (mut kafka, settings) = start(release, 3).await;
    let sink = AtLeastOnceSink::new(settings.clone());
    create(&sink, "orders").await;
    for broker in 0..3 {
        let last = 10_000 * (broker as u64 + 1);
        patiently(async || {
            let claim = sink.claim(token(1), 1).await?;
            let mut producer = claim.producer(LaneId(0))?;
            for first in (applied(&claim).unwrap_or(0) + 1..=last).step_by(500) {
                producer.write(plain("orders", first..=first + 499)).await?;
                if first > last - 5_000 && kafka.pid(broker).is_some() {
                    kafka.kill(broker).unwrap();
                }
                producer.commit(&state(first + 499)).await?;
            }
            Ok(())
        })
        .await;
        assert!(kafka.pid(broker).is_none());
        kafka.restart(broker).await.unwrap();
        in_sync(&settings).await;
    }
    let mut before = 0;
    for number in numbers(&settings, "orders") {
        assert!(number <= before + 1, "{number} follows {before}");
        before = number;
    }
    assert_eq!(before, 30_000);
}

/// Waits until all copies have caught up: these releases would else elect one that has not.
async fn in_sync(settings: &KafkaSettings) {
    let mut config = rdkafka::ClientConfig::new();
    config.set("bootstrap.servers", &settings.bootstrap);
    if settings.old_brokers == Some(OldBrokers::V0_9) {
        config
            .set("api.version.request", "false")
            .set("broker.version.fallback", "0.9.0.1");
    }
    let admin: rdkafka::admin::AdminClient<_> = config.create().unwrap();
    patiently(async || {
        let found = admin.inner().fetch_metadata(None, Duration::from_secs(10));
        let caught_up = found.is_ok_and(|found| {
            let mut all = found.topics().iter().flat_map(|topic| topic.partitions());
            found.brokers().len() == 3
                && all.all(|p| p.error().is_none() && p.isr().len() == p.replicas().len())
        });
        caught_up
            .then_some(())
            .ok_or_else(|| Failure::new(codes::dst::TRANSIENT, "copies lag"))
    })
    .await;
}

#[tokio::test]
async fn release_0_10_survives_the_loss_of_brokers_long() {
    survives_the_loss_of_brokers(KafkaRelease::V0_10).await;
}

#[tokio::test]
async fn release_0_9_survives_the_loss_of_brokers_long() {
    survives_the_loss_of_brokers(KafkaRelease::V0_9).await;
}
