//! Tests at-least-once delivery, ordering and fencing on real brokers.
#![cfg(feature = "audit")]

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use oms_core::{
    AppliedSet, BinlogPosition, ClaimToken, ContinuityProof, Epoch, Failure, GtidState, LaneId, LaneState,
    Message, MessageClaim, MessageProducer, MessageSink, PARTITION_NOTES, Position, TopicPlan, Watermark,
    codes,
};
use oms_rocketmq::{Account, RocketmqSettings, RocketmqSink};
use oms_testbed::{RocketmqCluster, RocketmqRelease};

const QUEUES: u32 = 4;
/// Longer than an owner sends without looking whether another has claimed.
const NOT_SURE_ANY_MORE: Duration = Duration::from_millis(1_100);

fn token(epoch: u64) -> ClaimToken {
    ClaimToken {
        component: "p_orders.incr-sync".parse().expect("a component"),
        epoch: Epoch(epoch),
    }
}

fn state(applied: u64) -> LaneState {
    let position = Position::from(BinlogPosition {
        server: "s".into(),
        file: "binlog.000001".into(),
        offset: applied,
        gtid: GtidState::None,
        proof: ContinuityProof::default(),
    });
    LaneState {
        watermark: Watermark { applied, position },
        above: AppliedSet::default(),
        newest: ContinuityProof::default(),
    }
}

/// The message of a transaction number; its key is one of ten.
fn message(topic: &str, number: u64) -> Message {
    Message {
        topic: topic.into(),
        partition: u32::try_from(number % 10).expect("small") % QUEUES,
        key: Bytes::from(format!("k{}", number % 10)),
        value: Some(Bytes::from(number.to_string())),
        headers: vec![("oms-number", Bytes::from(number.to_string()))],
    }
}

/// Brokers may be slow where tests run; one that is gone is noticed at once.
fn settings(cluster: &RocketmqCluster) -> RocketmqSettings {
    RocketmqSettings {
        send_timeout: Duration::from_secs(20),
        ..RocketmqSettings::new(vec![cluster.name_server_address()])
    }
}

async fn topic(sink: &RocketmqSink, name: &str, queues: u32) {
    let plan = TopicPlan {
        name: name.into(),
        partitions: queues,
        replication: None,
        config: BTreeMap::new(),
    };
    sink.create_topic(&plan).await.expect("the topic is created");
    let end = Instant::now() + Duration::from_secs(30);
    while sink.partitions(name).await.expect("an answer").is_none() {
        assert!(Instant::now() < end, "the topic does not appear");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // Creating it again changes nothing.
    let plan = TopicPlan {
        partitions: 9,
        ..plan
    };
    sink.create_topic(&plan).await.expect("the topic is there");
}

async fn write(producer: &mut Box<dyn MessageProducer>, topic: &str, numbers: std::ops::RangeInclusive<u64>) {
    let last = *numbers.end();
    producer.begin().await.expect("begun");
    let messages: Vec<_> = numbers.map(|n| message(topic, n)).collect();
    producer.write(messages).await.expect("written");
    producer.commit(&state(last)).await.expect("committed");
}

fn applied(claim: &Arc<dyn MessageClaim>) -> Option<u64> {
    claim.checkpoint().map(|c| c.watermark.applied)
}

/// All of `1..=last` are there, those of a key in one queue and in order: after each number of a key follows its next one, or one
/// that was there before, from which on all come again. The last is its latest. Returns how many came again.
async fn assert_complete(sink: &RocketmqSink, topic: &str, last: u64) -> usize {
    let queues = sink.read(topic).await.expect("the topic is read");
    let mut by_key: BTreeMap<(String, i32), Vec<u64>> = BTreeMap::new();
    for message in queues.iter().flatten() {
        let number = String::from_utf8_lossy(&message.body).parse().expect("a number");
        let place = (message.properties["KEYS"].clone(), message.queue);
        by_key.entry(place).or_default().push(number);
    }
    let mut again = 0;
    for (place, numbers) in &by_key {
        let (mut before, mut highest) = (0, 0);
        for n in numbers {
            let follows = if before == 0 { *n <= 10 } else { *n == before + 10 };
            assert!(follows || *n <= highest, "{place:?}: {n} in {numbers:?}");
            again += usize::from(*n <= highest);
            highest = highest.max(*n);
            before = *n;
        }
        assert_eq!(before, highest, "{place:?} ends with its latest: {numbers:?}");
    }
    let all: BTreeSet<u64> = by_key.values().flatten().copied().collect();
    assert_eq!(all, (1..=last).collect(), "what consumers see");
    again
}

/// The version that the one broker reports: it does so once it has figures of itself, a while after its start.
async fn told_version(sink: &RocketmqSink) -> String {
    let end = Instant::now() + Duration::from_secs(60);
    loop {
        let facts = sink.look().await.unwrap();
        assert_eq!(facts.brokers, 1);
        if let Some(version) = facts.version {
            return version;
        }
        assert!(Instant::now() < end, "the broker never tells its version");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Checks the writes of successive owners on one release.
async fn one_after_the_other(release: RocketmqRelease) {
    let mut cluster = RocketmqCluster::start(release, 1).await.unwrap();
    let sink = RocketmqSink::new(&settings(&cluster));
    assert!(told_version(&sink).await.starts_with('V'));
    assert_eq!(sink.largest_message().await.unwrap(), Some(4 << 20));
    assert_eq!(sink.partitions("nowhere").await.unwrap(), None);
    topic(&sink, "orders", QUEUES).await;
    assert_eq!(sink.partitions("orders").await.unwrap(), Some(QUEUES));

    let component = token(1).component;
    assert_eq!(sink.applied(&component).await.unwrap(), None);
    let first = sink.claim(token(1), 2).await.unwrap();
    assert_eq!(applied(&first), None);
    let mut old = first.producer(LaneId(0)).unwrap();
    assert!(first.producer(LaneId(0)).is_err(), "one producer per lane");
    assert!(first.producer(LaneId(2)).is_err(), "only lanes that were claimed");
    write(&mut old, "orders", 1..=20).await;
    // Buffered messages are not sent after a rollback.
    old.begin().await.unwrap();
    old.write(vec![message("orders", 999)]).await.unwrap();
    old.rollback().await.unwrap();
    // Notes, some of which make a journal with a state in parts.
    let large = Bytes::from(vec![b'x'; 200_000]);
    let mut other = first.producer(LaneId(1)).unwrap();
    for n in 0..4 {
        let notes = [
            (format!("n/{n}"), Some(large.clone())),
            ("gone".into(), Some(Bytes::from("x"))),
        ];
        other.begin().await.unwrap();
        other.commit_notes(&notes).await.unwrap();
    }
    other.begin().await.unwrap();
    other.commit_notes(&[("gone".into(), None)]).await.unwrap();

    // Another process.
    let elsewhere = RocketmqSink::new(&settings(&cluster));
    let second = elsewhere.claim(token(2), 1).await.unwrap();
    assert_eq!(applied(&second), Some(20));
    // Others say which queue each partition is.
    let (spread, own): (Vec<_>, Vec<_>) = second
        .notes()
        .iter()
        .partition(|(name, _)| name.starts_with(PARTITION_NOTES));
    assert_eq!((spread.len(), own.len()), (1, 4));
    assert!(own.iter().all(|(_, n)| **n == large));
    tokio::time::sleep(NOT_SURE_ANY_MORE).await;
    for mut former in [old, other] {
        former.begin().await.unwrap();
        former.write(vec![message("orders", 999)]).await.unwrap();
        let failure = former.commit(&state(999)).await.unwrap_err();
        assert_eq!(failure.code(), codes::apply::FENCED, "{failure}");
        assert_eq!(former.begin().await.unwrap_err().code(), codes::apply::INTERNAL);
    }
    let mut new = second.producer(LaneId(0)).unwrap();
    write(&mut new, "orders", 21..=40).await;
    let failure = sink.claim(token(1), 1).await.unwrap_err();
    assert_eq!(failure.code(), codes::apply::FENCED, "{failure}");
    // That did not disturb the owner.
    write(&mut new, "orders", 41..=50).await;
    assert_eq!(assert_complete(&sink, "orders", 50).await, 0);
    drop(new);

    // The broker dies again and again.
    let (mut next, mut deaths, mut epoch) = (51, 0, 2);
    let end = Instant::now() + Duration::from_secs(150);
    while next <= 600 {
        assert!(Instant::now() < end, "no progress at {next}");
        let done: Result<(), Failure> = async {
            let claim = elsewhere.claim(token(epoch), 1).await?;
            next = applied(&claim).unwrap_or(0) + 1;
            let mut producer = claim.producer(LaneId(0))?;
            while next <= 600 {
                producer.begin().await?;
                let messages: Vec<_> = (next..next + 10).map(|n| message("orders", n)).collect();
                producer.write(messages).await?;
                if next > 300 && deaths == 0 {
                    cluster.kill(0).unwrap();
                    cluster.restart(0).await.unwrap();
                    deaths += 1;
                }
                producer.commit(&state(next + 9)).await?;
                next += 10;
            }
            Ok(())
        }
        .await;
        if let Err(failure) = done {
            assert!(failure.is_transient(), "{failure}");
            epoch += 1;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    assert_eq!(deaths, 1);
    assert_complete(&sink, "orders", 600).await;
    as_its_own_tool_reads(&cluster, 600);

    // An oversized message is reported, and does not fail the others in its batch.
    let claim = elsewhere.claim(token(epoch), 1).await.unwrap();
    let mut producer = claim.producer(LaneId(0)).unwrap();
    producer.begin().await.unwrap();
    let huge = Message {
        value: Some(Bytes::from(vec![b'x'; 5 << 20])),
        ..message("orders", 1)
    };
    let failure = producer.write(vec![huge]).await.unwrap_err();
    assert_eq!(failure.code(), codes::message::TOO_LARGE, "{failure}");
    assert!(failure.text().contains("`orders`"), "{failure}");
    drop(producer);
    let claim = elsewhere.claim(token(epoch), 1).await.unwrap();
    let mut producer = claim.producer(LaneId(0)).unwrap();
    producer.begin().await.unwrap();
    let beyond = Message {
        partition: 99,
        ..message("orders", 1)
    };
    producer.write(vec![beyond]).await.unwrap();
    let failure = producer.commit(&state(601)).await.unwrap_err();
    assert_eq!(failure.code(), codes::message::TOPIC_MISSING, "{failure}");

    sink.forget(&component).await.unwrap();
    sink.forget(&component).await.unwrap();
    assert_eq!(sink.applied(&component).await.unwrap(), None);
    cluster.stop(0).await.unwrap();
    let failure = sink.partitions("orders").await.unwrap_err();
    assert!(failure.is_transient(), "{failure}");
}

/// RocketMQ's own tool finds messages by the tag that we gave them.
fn as_its_own_tool_reads(cluster: &RocketmqCluster, number: u64) {
    let said = cluster
        .tool(&["printMsg", "-t", "orders", "-s", "default_tag", "-d", "true"])
        .unwrap();
    let wanted = format!("BODY: {number}");
    assert!(said.lines().any(|line| line.contains(&wanted)), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn release_4_keeps_every_message_in_order_long() {
    one_after_the_other(RocketmqRelease::V4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_471_keeps_every_message_in_order_long() {
    one_after_the_other(RocketmqRelease::V4_7).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_5_keeps_every_message_in_order_long() {
    one_after_the_other(RocketmqRelease::V5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn accounts_are_asked_for_long() {
    with_accounts(&RocketmqRelease::ALL).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_471_asks_for_accounts_long() {
    with_accounts(&[RocketmqRelease::V4_7]).await;
}

async fn with_accounts(releases: &[RocketmqRelease]) {
    for &release in releases {
        let cluster = RocketmqCluster::start_with_accounts(release).await.unwrap();
        let sink = |access_key: &str, secret_key: &str| {
            RocketmqSink::new(&RocketmqSettings {
                account: (!access_key.is_empty()).then(|| Account {
                    access_key: access_key.into(),
                    secret_key: secret_key.into(),
                }),
                ..settings(&cluster)
            })
        };
        let owner = sink("omsnode", cluster.secret());
        topic(&owner, "orders", 1).await;
        let claim = owner.claim(token(1), 1).await.unwrap();
        let mut producer = claim.producer(LaneId(0)).unwrap();
        producer.begin().await.unwrap();
        let messages: Vec<_> = (1..=3)
            .map(|n| Message {
                partition: 0,
                ..message("orders", n)
            })
            .collect();
        producer.write(messages).await.unwrap();
        producer.commit(&state(3)).await.unwrap();
        assert_eq!(owner.read("orders").await.unwrap()[0].len(), 3);
        for (access_key, secret_key) in [("omsnode", "wrong"), ("nobody", cluster.secret()), ("", "")] {
            let failure = sink(access_key, secret_key).look().await.unwrap_err();
            assert_eq!(
                failure.code(),
                codes::dst::ACCESS_DENIED,
                "{release:?} {access_key}: {failure}"
            );
            assert!(!failure.text().contains(cluster.secret()));
        }
        if release != RocketmqRelease::V5 {
            let failure = sink("visitor", cluster.secret())
                .claim(token(2), 1)
                .await
                .unwrap_err();
            assert_eq!(failure.code(), codes::dst::PRIVILEGE_MISSING, "{failure}");
        }
    }
}

/// One of two brokers goes away: its queues keep their numbers, and are waited for.
#[tokio::test(flavor = "multi_thread")]
async fn queues_keep_their_numbers_while_a_broker_is_away_long() {
    let mut cluster = RocketmqCluster::start(RocketmqRelease::V4, 2).await.unwrap();
    let sink = RocketmqSink::new(&settings(&cluster));
    topic(&sink, "orders", 2).await;
    let both = async {
        let end = Instant::now() + Duration::from_secs(30);
        while sink.partitions("orders").await.unwrap() != Some(QUEUES) {
            assert!(Instant::now() < end, "the queues of both brokers are not known");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    both.await;
    let claim = sink.claim(token(1), 1).await.unwrap();
    let mut producer = claim.producer(LaneId(0)).unwrap();
    write(&mut producer, "orders", 1..=20).await;
    drop(producer);
    // The journal is on the first broker.
    cluster.kill(1).unwrap();
    let end = Instant::now() + Duration::from_secs(60);
    let failure = loop {
        assert!(Instant::now() < end, "the loss of a broker is not noticed");
        let attempt = async {
            let claim = sink.claim(token(1), 1).await?;
            assert_eq!(sink.partitions("orders").await?, Some(QUEUES));
            let mut producer = claim.producer(LaneId(0))?;
            producer.begin().await?;
            let messages: Vec<_> = (21..=40).map(|n| message("orders", n)).collect();
            producer.write(messages).await?;
            producer.commit(&state(40)).await
        };
        if let Err(failure) = attempt.await {
            break failure;
        }
    };
    assert!(failure.is_transient(), "{failure}");
    cluster.restart(1).await.unwrap();
    let claim = sink.claim(token(1), 1).await.unwrap();
    assert_eq!(applied(&claim), Some(20));
    let mut producer = claim.producer(LaneId(0)).unwrap();
    write(&mut producer, "orders", 21..=40).await;
    assert_complete(&sink, "orders", 40).await;
}
