//! Tests exactly-once delivery, fencing and ordering on real brokers.
#![cfg(feature = "client")]

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use oms_core::{
    AppliedSet, BinlogPosition, ClaimToken, ContinuityProof, Epoch, GtidState, LaneId, LaneState, Message,
    MessageClaim, MessageProducer, MessageSink, Position, TopicPlan, Watermark, codes,
};
use oms_kafka::{KafkaSettings, KafkaSink, Mechanism, Sasl, Tls};
use oms_testbed::{KafkaCluster, Listener};
use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions, AlterConfig, ResourceSpecifier},
    consumer::{BaseConsumer, Consumer},
    error::KafkaError,
};

const PARTITIONS: u32 = 4;

pub(crate) fn token(epoch: u64) -> ClaimToken {
    ClaimToken {
        component: "p_orders.incr-sync".parse().expect("a component"),
        epoch: Epoch(epoch),
    }
}

pub(crate) fn state(applied: u64) -> LaneState {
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

/// Messages with and without headers go different ways, and must keep their order.
fn has_header(number: u64) -> bool {
    number % 200_000 < 1_000 && number.is_multiple_of(7)
}

/// The message of a transaction number; its key is one of ten.
pub(crate) fn message(topic: &str, number: u64) -> Message {
    Message {
        topic: topic.into(),
        partition: u32::try_from(number % 10).expect("small") % PARTITIONS,
        key: Bytes::from(format!("k{}", number % 10)),
        value: Some(Bytes::from(number.to_string())),
        headers: Vec::from_iter(has_header(number).then(|| ("oms-number", Bytes::from(number.to_string())))),
    }
}

async fn topic(sink: &KafkaSink, name: &str, replication: u32) {
    let plan = TopicPlan {
        name: name.into(),
        partitions: PARTITIONS,
        replication: Some(replication),
        config: BTreeMap::from([("retention.ms".into(), "3600000".into())]),
    };
    sink.create_topic(&plan).await.expect("the topic is created");
    // Creating it again changes nothing. Brokers learn of it a moment later.
    sink.create_topic(&plan).await.expect("the topic is there");
    let end = Instant::now() + Duration::from_secs(30);
    while sink.partitions(name).await.expect("an answer") != Some(PARTITIONS) {
        assert!(Instant::now() < end, "the topic does not appear");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Numbers by key, in the order in which a consumer of committed messages sees them.
fn committed(bootstrap: &str, topic: &str) -> BTreeMap<String, Vec<u64>> {
    let reader: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", "auditor")
        .set("isolation.level", "read_committed")
        .set("enable.partition.eof", "true")
        .create()
        .expect("a consumer");
    let mut list = TopicPartitionList::new();
    for partition in 0..PARTITIONS as i32 {
        list.add_partition_offset(topic, partition, Offset::Beginning)
            .expect("a partition");
    }
    reader.assign(&list).expect("assigned");
    let (mut ended, mut found) = (BTreeSet::new(), BTreeMap::<String, Vec<u64>>::new());
    let end = Instant::now() + Duration::from_secs(60);
    while ended.len() < PARTITIONS as usize {
        assert!(Instant::now() < end, "the end of the topic is not reached");
        match reader.poll(Duration::from_millis(200)) {
            None => {}
            Some(Err(KafkaError::PartitionEOF(partition))) => {
                ended.insert(partition);
            }
            Some(Err(error)) => panic!("{error}"),
            Some(Ok(m)) => {
                let text =
                    |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned();
                let number = text(m.payload()).parse().expect("a number");
                assert_eq!(m.headers().is_some(), has_header(number), "{number}");
                found.entry(text(m.key())).or_default().push(number);
            }
        }
    }
    found
}

/// Every number of `1..=last` once, and ascending within its key.
fn assert_exact(found: &BTreeMap<String, Vec<u64>>, last: u64) {
    for (key, numbers) in found {
        assert!(numbers.is_sorted_by(|a, b| a < b), "{key}: {numbers:?}");
    }
    let all: BTreeSet<u64> = found.values().flatten().copied().collect();
    assert_eq!(all, (1..=last).collect(), "what a consumer sees");
}

async fn write(producer: &mut Box<dyn MessageProducer>, topic: &str, numbers: std::ops::RangeInclusive<u64>) {
    let last = *numbers.end();
    producer.begin().await.expect("begun");
    let messages: Vec<_> = numbers.map(|n| message(topic, n)).collect();
    producer.write(messages).await.expect("written");
    producer.commit(&state(last)).await.expect("committed");
}

pub(crate) fn applied(claim: &Arc<dyn MessageClaim>) -> Option<u64> {
    claim.checkpoint().map(|c| c.watermark.applied)
}

#[tokio::test]
async fn messages_and_position_are_there_together_whoever_writes() {
    written_exactly_once(&KafkaCluster::shared().await.unwrap()).await;
}

pub(crate) async fn written_exactly_once(kafka: &KafkaCluster) {
    let bootstrap = kafka.bootstrap(Listener::Plain);
    let sink = KafkaSink::new(KafkaSettings::new(&bootstrap));
    topic(&sink, "orders", 1).await;

    let first = sink.claim(token(1), 2).await.unwrap();
    assert_eq!((first.number().0, applied(&first)), (1, None));
    let mut old = first.producer(LaneId(0)).unwrap();
    assert!(first.producer(LaneId(0)).is_err(), "one producer per lane");
    assert!(first.producer(LaneId(2)).is_err(), "only lanes that were claimed");
    write(&mut old, "orders", 1..=20).await;
    // Rolled-back messages are invisible.
    old.begin().await.unwrap();
    old.write(vec![message("orders", 999)]).await.unwrap();
    old.rollback().await.unwrap();
    // A transaction stays open, in both lanes, while another owner claims with fewer.
    old.begin().await.unwrap();
    old.write(vec![message("orders", 21)]).await.unwrap();
    let mut other = first.producer(LaneId(1)).unwrap();
    other.begin().await.unwrap();
    other.write(vec![message("orders", 998)]).await.unwrap();

    let second = sink.claim(token(2), 1).await.unwrap();
    assert_eq!((second.number().0, applied(&second)), (1, Some(20)));
    for mut zombie in [old, other] {
        let failure = zombie.commit(&state(21)).await.unwrap_err();
        assert_eq!(failure.code(), codes::apply::FENCED, "{failure}");
        assert_eq!(zombie.begin().await.unwrap_err().code(), codes::apply::INTERNAL);
    }
    let mut new = second.producer(LaneId(0)).unwrap();
    write(&mut new, "orders", 21..=40).await;
    assert_exact(&committed(&bootstrap, "orders"), 40);

    // A former owner that claims is refused. It may void what the owner has under way, and no more.
    let failure = sink.claim(token(1), 1).await.unwrap_err();
    assert_eq!(failure.code(), codes::apply::FENCED, "{failure}");
    new.begin().await.unwrap_or_default();
    let failure = async {
        new.write(vec![message("orders", 41)]).await?;
        new.commit(&state(41)).await
    }
    .await
    .unwrap_err();
    assert!(!failure.is_fenced(), "{failure}");
    // The owner claims again under its epoch, and continues.
    let third = sink.claim(token(2), 1).await.unwrap();
    assert_eq!((third.number().0, applied(&third)), (2, Some(40)));
    write(&mut third.producer(LaneId(0)).unwrap(), "orders", 41..=50).await;
    assert_exact(&committed(&bootstrap, "orders"), 50);
    // Runs of a partition that are longer than librdkafka's queue, between messages with headers.
    write(&mut third.producer(LaneId(0)).unwrap(), "orders", 51..=250_000).await;
    assert_exact(&committed(&bootstrap, "orders"), 250_000);
}

#[tokio::test]
async fn errors_say_what_is_wrong_long() {
    let mut kafka = KafkaCluster::start(1).await.unwrap();
    let plain = KafkaSink::new(KafkaSettings::new(kafka.bootstrap(Listener::Plain)));
    topic(&plain, "orders", 1).await;
    assert_eq!(plain.partitions("nowhere").await.unwrap(), None);
    let impossible = TopicPlan {
        name: "copies".into(),
        partitions: 1,
        replication: Some(3),
        config: BTreeMap::new(),
    };
    let failure = plain.create_topic(&impossible).await.unwrap_err();
    assert_eq!(failure.code(), codes::message::BROKER_REFUSED, "{failure}");
    let wrong = TopicPlan {
        replication: None,
        config: BTreeMap::from([("no.such.setting".into(), "1".into())]),
        ..impossible
    };
    let failure = plain.create_topic(&wrong).await.unwrap_err();
    assert_eq!(failure.code(), codes::message::BROKER_REFUSED, "{failure}");

    let claim = plain.claim(token(1), 1).await.unwrap();
    let mut producer = claim.producer(LaneId(0)).unwrap();
    producer.begin().await.unwrap();
    let large = Message {
        value: Some(Bytes::from(vec![b'x'; 4 << 20])),
        ..message("orders", 1)
    };
    // The topic says how large a message may be, so that is reported when it was asked.
    let failure = async {
        producer.write(vec![large; 2]).await?;
        producer.commit(&state(1)).await
    }
    .await
    .unwrap_err();
    assert_eq!(failure.code(), codes::message::TOO_LARGE, "{failure}");
    assert!(failure.text().contains("`orders`"), "{failure}");
    drop(producer);

    let claim = plain.claim(token(1), 1).await.unwrap();
    let mut producer = claim.producer(LaneId(0)).unwrap();
    producer.begin().await.unwrap();
    let beyond = Message {
        partition: 99,
        ..message("orders", 1)
    };
    let failure = async {
        producer.write(vec![beyond; 2]).await?;
        producer.commit(&state(1)).await
    }
    .await
    .unwrap_err();
    assert_eq!(failure.code(), codes::message::TOPIC_MISSING, "{failure}");
    drop(producer);

    kafka.stop(0).await.unwrap();
    let failure = plain.partitions("orders").await.unwrap_err();
    assert!(failure.is_transient(), "{failure}");
}

#[cfg(feature = "tls")]
#[tokio::test]
async fn accounts_and_certificates_are_checked() {
    let kafka = KafkaCluster::start(1).await.unwrap();
    let plain = KafkaSink::new(KafkaSettings::new(kafka.bootstrap(Listener::Plain)));
    topic(&plain, "orders", 1).await;
    let ca_pem = Some(std::fs::read_to_string(kafka.certificate()).unwrap());
    let sink = |listener, mechanism: Option<Mechanism>, user: &str, tls: bool| {
        KafkaSink::new(KafkaSettings {
            tls: tls.then(|| Tls {
                unchecked: false,
                ca_pem: ca_pem.clone(),
                any_host: false,
            }),
            sasl: mechanism.map(|mechanism| Sasl {
                mechanism,
                user: user.into(),
                password: kafka.password().into(),
            }),
            ..KafkaSettings::new(kafka.bootstrap(listener))
        })
    };
    for (listener, mechanism, tls) in [
        (Listener::Sasl, Some(Mechanism::Plain), false),
        (Listener::Sasl, Some(Mechanism::ScramSha256), false),
        (Listener::Sasl, Some(Mechanism::ScramSha512), false),
        (Listener::SaslTls, Some(Mechanism::ScramSha512), true),
        (Listener::Tls, None, true),
    ] {
        let found = sink(listener, mechanism, "oms", tls).partitions("orders").await;
        assert_eq!(found.unwrap(), Some(PARTITIONS), "{listener:?} {mechanism:?}");
    }
    // `guest` was granted nothing.
    let failure = sink(Listener::Sasl, Some(Mechanism::Plain), "guest", false)
        .claim(token(1), 1)
        .await
        .unwrap_err();
    assert_eq!(failure.code(), codes::dst::PRIVILEGE_MISSING, "{failure}");
}

#[tokio::test]
async fn brokers_with_their_defaults_lose_neither_settings_nor_positions() {
    let kafka = KafkaCluster::shared().await.unwrap();
    let bootstrap = kafka.bootstrap(Listener::Plain);
    let sink = KafkaSink::new(KafkaSettings::new(&bootstrap));
    let admin: AdminClient<_> = ClientConfig::new()
        .set("bootstrap.servers", &bootstrap)
        .create()
        .unwrap();
    assert_eq!(sink.partitions("orders").await.unwrap(), None);
    assert_eq!(sink.applied(&token(1).component).await.unwrap(), None);
    // Had the looks created topics, these would find them there, with the brokers' settings.
    topic(&sink, "orders", 1).await;
    let positions = TopicPlan {
        name: "__omsnode.p_orders.incr-sync".into(),
        partitions: 1,
        replication: None,
        config: BTreeMap::from([("compression.type".into(), "zstd".into())]),
    };
    sink.create_topic(&positions).await.unwrap();
    let setting = async |name: &str| {
        let topic = [ResourceSpecifier::Topic(&positions.name)];
        let found = admin
            .describe_configs(&topic, &AdminOptions::new())
            .await
            .unwrap();
        found[0].as_ref().unwrap().get(name)?.value.clone()
    };
    while setting("compression.type").await.is_none() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(setting("compression.type").await.as_deref(), Some("zstd"));
    assert_eq!(setting("cleanup.policy").await.as_deref(), Some("delete"));
    let claim = sink.claim(token(1), 1).await.unwrap();
    assert_eq!(setting("cleanup.policy").await.as_deref(), Some("compact"));

    // Positions that the brokers have compressed with zstd can be read.
    let compressing = AlterConfig::new(ResourceSpecifier::Topic(&positions.name))
        .set("cleanup.policy", "compact")
        .set("compression.type", "zstd");
    admin
        .alter_configs([&compressing], &AdminOptions::new())
        .await
        .unwrap();
    while setting("compression.type").await.as_deref() != Some("zstd") {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    write(&mut claim.producer(LaneId(0)).unwrap(), "orders", 1..=20).await;
    assert_eq!(applied(&sink.claim(token(2), 1).await.unwrap()), Some(20));
}

/// On how many brokers the first partition of a topic lies.
pub(crate) fn copies(bootstrap: &str, topic: &str) -> usize {
    let client: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .create()
        .expect("a client");
    // The broker that answers may not know of a new topic yet.
    for _ in 0..300 {
        let found = client
            .fetch_metadata(Some(topic), Duration::from_secs(30))
            .expect("an answer");
        if let Some(partition) = found.topics()[0].partitions().first() {
            return partition.replicas().len();
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    panic!("topic {topic} stays unknown")
}

#[tokio::test]
async fn order_and_content_survive_the_loss_of_brokers_long() {
    let mut kafka = KafkaCluster::start(3).await.unwrap();
    let bootstrap = kafka.bootstrap(Listener::Plain);
    let sink = KafkaSink::new(KafkaSettings::new(&bootstrap));
    topic(&sink, "orders", 3).await;
    let mut next = 1u64;
    let mut epoch = 1;
    let end = Instant::now() + Duration::from_secs(150);
    let mut lost = 0;
    while next <= 600 {
        assert!(Instant::now() < end, "no progress at {next}");
        // Any error: claim again, as a component does, and resume after what is committed.
        let done: Result<(), oms_core::Failure> = async {
            let claim = sink.claim(token(epoch), 1).await?;
            next = applied(&claim).unwrap_or(0) + 1;
            let mut producer = claim.producer(LaneId(0))?;
            while next <= 600 {
                if next > 200 * (lost as u64 + 1) && lost < 2 {
                    kafka
                        .kill(lost)
                        .map_err(|e| oms_core::Failure::new(codes::apply::INTERNAL, e.to_string()))?;
                    kafka
                        .restart(lost)
                        .await
                        .map_err(|e| oms_core::Failure::new(codes::apply::INTERNAL, e.to_string()))?;
                    lost += 1;
                }
                producer.begin().await?;
                let messages: Vec<_> = (next..next + 10).map(|n| message("orders", n)).collect();
                producer.write(messages).await?;
                producer.commit(&state(next + 9)).await?;
                next += 10;
            }
            Ok(())
        }
        .await;
        if let Err(failure) = done {
            assert!(failure.is_transient(), "{failure}");
            epoch += 1;
        }
    }
    assert_eq!(lost, 2);
    assert_eq!(copies(&bootstrap, "__omsnode.p_orders.incr-sync"), 3);
    assert_exact(&committed(&bootstrap, "orders"), 600);
}

#[tokio::test]
async fn batches_shrink_to_what_a_topic_takes() {
    const MESSAGES: u64 = 20_000;
    let kafka = KafkaCluster::shared().await.unwrap();
    let bootstrap = kafka.bootstrap(Listener::Plain);
    let sink = KafkaSink::new(KafkaSettings::new(&bootstrap));
    let plan = TopicPlan {
        name: "orders".into(),
        partitions: PARTITIONS,
        replication: Some(1),
        config: BTreeMap::from([("max.message.bytes".into(), "4096".into())]),
    };
    sink.create_topic(&plan).await.unwrap();
    topic(&sink, "orders", 1).await;
    let attempt = async |messages: Vec<Message>| {
        let claim = sink.claim(token(1), 1).await?;
        let mut producer = claim.producer(LaneId(0))?;
        producer.begin().await?;
        producer.write(messages).await?;
        producer.commit(&state(MESSAGES)).await
    };
    let small = || (1..=MESSAGES).map(|n| message("orders", n)).collect();

    let failure = attempt(small()).await.unwrap_err();
    assert!(failure.is_transient(), "{failure}");
    assert!(
        failure.text().contains("takes batches of 4096 bytes"),
        "{failure}"
    );
    attempt(small()).await.unwrap();
    assert_exact(&committed(&bootstrap, "orders"), MESSAGES);

    let large = Message {
        value: Some(Bytes::from(vec![b'x'; 5_000])),
        ..message("orders", 1)
    };
    let failure = attempt(vec![large]).await.unwrap_err();
    assert_eq!(failure.code(), codes::message::TOO_LARGE, "{failure}");
}
