//! Saves and loads Kafka topics. A broker's files would not do: it deletes their messages by age.

use std::time::{Duration, Instant};

use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, ResourceSpecifier, TopicReplication};
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::KafkaError;
use rdkafka::producer::{FutureProducer, FutureRecord, Producer as _};
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{ClientConfig, Message as _, Offset, TopicPartitionList};

const INTERNAL: [&str; 2] = ["__consumer_offsets", "__transaction_state"];
const TIMEOUT: Duration = Duration::from_secs(120);

/// Key and value.
type Record = (Option<Vec<u8>>, Option<Vec<u8>>);
/// Name, cleanup policy, and the committed records of each partition.
type SavedTopic = (String, String, Vec<Vec<Record>>);

fn config(bootstrap: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", bootstrap);
    config
}

/// All topics but the broker's own, as JSON.
pub(super) async fn save(bootstrap: &str) -> Vec<u8> {
    let admin: AdminClient<_> = config(bootstrap).create().unwrap();
    let reader: BaseConsumer = config(bootstrap)
        .set("group.id", "recorder")
        .set("enable.partition.eof", "true")
        .create()
        .unwrap();
    let metadata = reader.fetch_metadata(None, TIMEOUT).unwrap();
    let mut saved: Vec<SavedTopic> = Vec::new();
    for topic in metadata.topics().iter().filter(|t| !INTERNAL.contains(&t.name())) {
        let resource = [ResourceSpecifier::Topic(topic.name())];
        let settings = admin.describe_configs(&resource, &AdminOptions::new()).await;
        let settings = settings.unwrap().remove(0).unwrap();
        let policy = settings.get("cleanup.policy").unwrap().value.clone().unwrap();
        let partitions = (0..topic.partitions().len() as i32).map(|p| read(&reader, topic.name(), p));
        saved.push((topic.name().to_owned(), policy, partitions.collect()));
    }
    serde_json::to_vec(&saved).unwrap()
}

fn read(reader: &BaseConsumer, topic: &str, partition: i32) -> Vec<Record> {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(topic, partition, Offset::Beginning)
        .unwrap();
    reader.assign(&list).unwrap();
    let (mut records, end) = (Vec::new(), Instant::now() + TIMEOUT);
    loop {
        assert!(Instant::now() < end, "the end of {topic} is not reached");
        match reader.poll(Duration::from_millis(200)) {
            None => {}
            Some(Err(KafkaError::PartitionEOF(_))) => return records,
            Some(Err(error)) => panic!("{error}"),
            Some(Ok(m)) => records.push((m.key().map(Vec::from), m.payload().map(Vec::from))),
        }
    }
}

/// Writes the output of [`save`] to topics that are missing or empty.
pub(super) async fn load(bootstrap: &str, saved: &[u8]) {
    let admin: AdminClient<_> = config(bootstrap).create().unwrap();
    let producer: FutureProducer = config(bootstrap).set("max.in.flight", "1").create().unwrap();
    for (name, policy, partitions) in serde_json::from_slice::<Vec<SavedTopic>>(saved).unwrap() {
        let topic = NewTopic::new(&name, partitions.len() as i32, TopicReplication::Fixed(1));
        let topic = [topic.set("cleanup.policy", &policy)];
        let created = admin.create_topics(&topic, &AdminOptions::new()).await.unwrap();
        assert!(
            matches!(created[0], Ok(_) | Err((_, RDKafkaErrorCode::TopicAlreadyExists))),
            "{created:?}"
        );
        let mut deliveries = Vec::new();
        for (partition, records) in (0..).zip(&partitions) {
            for (key, value) in records {
                let mut record = FutureRecord::to(&name).partition(partition);
                (record.key, record.payload) = (key.as_ref(), value.as_ref());
                deliveries.push(producer.send_result(record).unwrap());
            }
        }
        for delivery in deliveries {
            delivery.await.unwrap().unwrap();
        }
    }
}

/// Raises a loaded topic's end offset by an aborted transaction. The markers of the recorded transactions are not saved, and from
/// level 8 on a project stops at a topic that has become shorter.
pub(super) async fn replace_markers(bootstrap: &str, topic: &str) {
    const MAX_MARKERS: usize = 50;
    let producer: FutureProducer = config(bootstrap)
        .set("transactional.id", "loader")
        .create()
        .unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    for _ in 0..MAX_MARKERS {
        let record = FutureRecord::to(topic).key("aborted").payload("aborted");
        producer.send(record, TIMEOUT).await.unwrap();
    }
    producer.abort_transaction(TIMEOUT).unwrap();
}
