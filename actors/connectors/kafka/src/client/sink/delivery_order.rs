//! Checks that brokers stored messages in the order in which they were enqueued.

use std::collections::HashMap;

/// Without idempotence a batch can overtake the retry of the one before it, even with one request under way: librdkafka has
/// the next one ready by then. Brokers do not notice, so the producer must.
#[derive(Debug, Default)]
pub(crate) struct DeliveryOrder {
    /// The number of the latest acknowledged message, by topic and partition.
    latest: HashMap<String, HashMap<i32, usize>>,
}

impl DeliveryOrder {
    /// Records the acknowledgement of a message with this number, and returns whether none with a higher one came before it.
    pub(crate) fn is_kept_by(&mut self, topic: &str, partition: i32, number: usize) -> bool {
        let partitions = match self.latest.get_mut(topic) {
            Some(partitions) => partitions,
            None => self.latest.entry(topic.to_owned()).or_default(),
        };
        partitions
            .insert(partition, number)
            .is_none_or(|before| before <= number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_overtaking_within_a_partition_counts() {
        let mut order = DeliveryOrder::default();
        for (topic, partition, number) in [("a", 0, 5), ("a", 1, 2), ("b", 0, 1), ("a", 0, 5), ("a", 0, 7)] {
            assert!(order.is_kept_by(topic, partition, number));
        }
        assert!(!order.is_kept_by("a", 0, 6));
    }
}
