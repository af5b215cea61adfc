//! Reads two topics and compares them record by record.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
    error::KafkaError,
    message::Headers as _,
};
use serde_json::{Value, json};

use crate::kafka::dialects;

const TIMEOUT: Duration = Duration::from_secs(180);
const POLL: Duration = Duration::from_millis(100);

/// A record of a topic.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct TopicRecord {
    pub(super) partition: i32,
    /// The key's bytes, which are compared as they are.
    pub(super) key: Option<String>,
    /// `Null` in a tombstone.
    pub(super) value: Value,
    pub(super) headers: Vec<(String, String)>,
}

/// All committed records of a topic, once it exists and has at least `count`.
pub(super) fn read(bootstrap: &str, topic: &str, count: usize) -> Vec<TopicRecord> {
    let reader: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", "auditor")
        .set("isolation.level", "read_committed")
        .set("enable.auto.commit", "false")
        .set("enable.partition.eof", "true")
        .set("fetch.wait.max.ms", "20")
        .create()
        .unwrap();
    let deadline = Instant::now() + TIMEOUT;
    let mut assigned = TopicPartitionList::new();
    while assigned.count() == 0 {
        assert!(Instant::now() < deadline, "{topic} does not exist");
        let metadata = reader.fetch_metadata(Some(topic), TIMEOUT).unwrap();
        for partition in metadata.topics().iter().flat_map(|found| found.partitions()) {
            assigned
                .add_partition_offset(topic, partition.id(), Offset::Beginning)
                .unwrap();
        }
        if assigned.count() == 0 {
            let _ = reader.poll(POLL);
        }
    }
    reader.assign(&assigned).unwrap();
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let (mut records, mut ended) = (Vec::new(), BTreeSet::new());
    while records.len() < count || ended.len() < assigned.count() {
        assert!(
            Instant::now() < deadline,
            "{topic} has {} of {count} records",
            records.len()
        );
        match reader.poll(POLL) {
            None => {}
            Some(Err(KafkaError::PartitionEOF(partition))) => {
                ended.insert(partition);
            }
            Some(Err(error)) => panic!("{topic}: {error}"),
            Some(Ok(message)) => {
                ended.remove(&message.partition());
                let headers = message.headers().into_iter().flat_map(|all| all.iter());
                records.push(TopicRecord {
                    partition: message.partition(),
                    key: message.key().map(text),
                    value: message
                        .payload()
                        .map_or(Value::Null, |bytes| serde_json::from_slice(bytes).unwrap()),
                    headers: headers
                        .map(|h| (h.key.to_owned(), h.value.map(text).unwrap_or_default()))
                        .collect(),
                });
            }
        }
    }
    records
}

/// Names each place at which the records differ, but for the members of their values at the `ignored` JSON pointers.
///
/// Records of one key are compared in order. Those without a key have no partition or order that Debezium defines.
pub(super) fn differences(theirs: &[TopicRecord], ours: &[TopicRecord], ignored: &[&str]) -> Vec<String> {
    let comparable = |records: &[TopicRecord]| {
        let mut all: Vec<_> = records.iter().map(|record| masked(record, ignored)).collect();
        all.sort_by_cached_key(|record| match record["key"].as_str() {
            Some(key) => key.to_owned(),
            None => record["value"].to_string(),
        });
        all
    };
    let mut found = Vec::new();
    if theirs.len() != ours.len() {
        found.push(format!(
            "{} records, and {} of Debezium",
            ours.len(),
            theirs.len()
        ));
    }
    for (i, (ours, theirs)) in comparable(ours).iter().zip(&comparable(theirs)).enumerate() {
        dialects::differences(&format!("[{i}]"), ours, theirs, &mut found);
    }
    found
}

fn masked(record: &TopicRecord, ignored: &[&str]) -> Value {
    let mut value = record.value.clone();
    for pointer in ignored {
        if let Some(member) = value.pointer_mut(pointer) {
            *member = Value::Null;
        }
    }
    // The id of a run is random.
    let headers = record
        .headers
        .iter()
        .filter(|(name, _)| name != "__debezium.context.runId");
    json!({
        "key": record.key,
        "partition": record.key.as_ref().map(|_| record.partition),
        "value": value,
        "headers": headers.collect::<BTreeSet<_>>(),
    })
}
