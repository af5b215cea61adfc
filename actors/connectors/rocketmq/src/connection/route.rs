//! Topic routes: the brokers and queues of a topic.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The bit of a queue's permissions that lets producers write.
const MAY_WRITE: u32 = 2;
/// The number of a broker that takes messages, among those of one name.
const MASTER: &str = "0";

/// A message queue, RocketMQ's equivalent of a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Queue {
    /// The broker's name, which its copies share.
    pub(crate) broker: String,
    /// The queue's number at its broker, from 0.
    pub(crate) id: u32,
}

/// The brokers that share a name: a master and its replicas.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct BrokerGroup {
    broker_name: String,
    broker_addrs: BTreeMap<String, String>,
}

impl BrokerGroup {
    pub(crate) fn name(&self) -> &str {
        &self.broker_name
    }

    /// The address of the one that takes messages.
    pub(crate) fn master(&self) -> Option<&str> {
        self.broker_addrs.get(MASTER).map(String::as_str)
    }
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Queues {
    broker_name: String,
    write_queue_nums: u32,
    perm: u32,
}

/// The route of a topic, as name servers report it.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Route {
    #[serde(default)]
    order_topic_conf: Option<String>,
    queue_datas: Vec<Queues>,
}

impl Route {
    /// The queues that are written to: in the order that was set for the topic (`broker-a:4;broker-b:4`), else by broker and
    /// number.
    pub(crate) fn queues(&self) -> Vec<Queue> {
        self.queues_with(MAY_WRITE)
    }

    /// Also the queues of brokers that are drained for maintenance. They keep their messages, and come back.
    pub(crate) fn all_queues(&self) -> Vec<Queue> {
        self.queues_with(0)
    }

    fn queues_with(&self, permissions: u32) -> Vec<Queue> {
        let queues = |broker: &str, count: u32| -> Vec<Queue> {
            let queue = |id| Queue {
                broker: broker.to_owned(),
                id,
            };
            (0..count).map(queue).collect()
        };
        let set = self.order_topic_conf.iter().flat_map(|text| text.split(';'));
        let set: Vec<Queue> = set
            .filter_map(|part| {
                let (broker, count) = part.trim().split_once(':')?;
                Some(queues(broker, count.parse().ok()?))
            })
            .flatten()
            .collect();
        if !set.is_empty() {
            return set;
        }
        let mut all: Vec<_> = self
            .queue_datas
            .iter()
            .filter(|q| q.perm & permissions == permissions)
            .flat_map(|q| queues(&q.broker_name, q.write_queue_nums))
            .collect();
        all.sort();
        all.dedup();
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(broker: &str, id: u32) -> Queue {
        Queue {
            broker: broker.into(),
            id,
        }
    }

    #[test]
    fn queues_have_an_order_that_does_not_depend_on_the_answer() {
        let text = r#"{"brokerDatas":[],"filterServerTable":{},"queueDatas":[
            {"brokerName":"b","perm":6,"readQueueNums":2,"topicSysFlag":0,"writeQueueNums":2},
            {"brokerName":"c","perm":4,"readQueueNums":2,"topicSysFlag":0,"writeQueueNums":2},
            {"brokerName":"a","perm":6,"readQueueNums":4,"topicSysFlag":0,"writeQueueNums":1}]}"#;
        let mut route: Route = serde_json::from_str(text).unwrap();
        assert_eq!(route.queues(), [queue("a", 0), queue("b", 0), queue("b", 1)]);
        assert_eq!(route.all_queues()[3..], [queue("c", 0), queue("c", 1)]);
        route.order_topic_conf = Some("b:1;a:2".into());
        assert_eq!(route.queues(), [queue("b", 0), queue("a", 0), queue("a", 1)]);
    }
}
