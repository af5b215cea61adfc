//! Reads the partitions and end offsets of many topics by one request to each broker.
//!
//! A topic that such a request does not show is left out. Callers then ask for it alone, which tells a missing topic from a
//! broker that is starting.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Failure, MessageSink as _};
use rdkafka::{Offset, TopicPartitionList, consumer::Consumer as _, error::KafkaResult};

use super::{KafkaSink, PROBE_TIMEOUT, blocking, producer::CALL_TIMEOUT};
use crate::client::connection::failure::failure;

/// The client asks for one topic or for all, and a shared cluster may have far more than a small project.
const MAX_TOPICS_BY_NAME: usize = 8;
/// For so few partitions, a client of their own costs more than their requests.
const MAX_SINGLE_PARTITIONS: u32 = 8;

impl KafkaSink {
    /// As [`oms_core::MessageSink::listed_partitions`].
    pub(super) async fn list_partitions(&self, topics: &[&str]) -> Result<BTreeMap<String, u32>, Failure> {
        let wanted: BTreeSet<String> = topics.iter().map(|&topic| topic.to_owned()).collect();
        if wanted.len() <= MAX_TOPICS_BY_NAME {
            let mut counts = BTreeMap::new();
            for topic in wanted {
                let count = self.partitions(&topic).await?;
                counts.extend(count.map(|count| (topic, count)));
            }
            return Ok(counts);
        }

        let admin = self.admin().await?;
        self.run_connecting(move || {
            let metadata = admin.inner().fetch_metadata(None, CALL_TIMEOUT);
            let metadata = metadata.map_err(|error| failure("listing topics", error))?;

            let listed = metadata.topics().iter();
            let listed = listed.filter(|topic| topic.error().is_none() && wanted.contains(topic.name()));
            let counts = listed.filter_map(|topic| {
                Some((
                    topic.name().to_owned(),
                    u32::try_from(topic.partitions().len()).ok()?,
                ))
            });
            Ok(counts.filter(|(_, count)| *count > 0).collect())
        })
        .await
    }

    /// As [`oms_core::MessageSink::listed_end_offsets`].
    pub(super) async fn list_end_offsets(&self, topics: &[&str]) -> Result<BTreeMap<String, u64>, Failure> {
        // Old brokers create the topics that a consumer asks for.
        if self.clients.settings.old_brokers.is_some() {
            return Ok(BTreeMap::new());
        }
        let counts = self.list_partitions(topics).await?;
        if counts.values().sum::<u32>() <= MAX_SINGLE_PARTITIONS {
            return Ok(BTreeMap::new());
        }

        let clients = self.clients.clone();
        blocking(move || {
            let consumer = clients.reader()?;
            let found = ends_of(&counts).and_then(|ends| consumer.offsets_for_times(ends, PROBE_TIMEOUT));
            Ok(found.map(|found| sums(&found, &counts)).unwrap_or_default())
        })
        .await
    }
}

fn ends_of(counts: &BTreeMap<String, u32>) -> KafkaResult<TopicPartitionList> {
    let mut list = TopicPartitionList::new();
    for (topic, count) in counts {
        for partition in 0..i32::try_from(*count).unwrap_or_default() {
            list.add_partition(topic, partition).set_offset(Offset::End)?;
        }
    }
    Ok(list)
}

/// The sums of the topics whose partitions have all answered. A smaller sum would mean lost messages.
fn sums(found: &TopicPartitionList, counts: &BTreeMap<String, u32>) -> BTreeMap<String, u64> {
    let mut ends: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    for partition in found.elements() {
        if let (Ok(()), Offset::Offset(end @ 0..)) = (partition.error(), partition.offset()) {
            ends.entry(partition.topic().to_owned())
                .or_default()
                .push(end.unsigned_abs());
        }
    }

    ends.retain(|topic, ends| u32::try_from(ends.len()).ok().as_ref() == counts.get(topic));
    ends.into_iter()
        .map(|(topic, ends)| (topic, ends.iter().sum()))
        .collect()
}
