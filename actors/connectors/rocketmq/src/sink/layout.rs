//! Maps partition numbers to message queues.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use oms_core::{Failure, codes};
use oms_publish::journal::{JournalWriter, note_entry};
use parking_lot::Mutex;

use crate::connection::{
    cluster::Cluster,
    route::{Queue, Route},
};

/// The name prefix of the notes that hold a topic's queues. No topic's name has a slash.
const QUEUE_NOTE_PREFIX: &str = "partitions/queues/";

/// The queues of each topic, in an order that is stable as brokers join and leave: new queues are appended.
#[derive(Debug, Default)]
pub(crate) struct QueueLayouts(Mutex<BTreeMap<String, Arc<Vec<Queue>>>>);

/// The queues that were there, and after them those that are new.
fn with_new_queues(known: &[Queue], now: Vec<Queue>) -> Vec<Queue> {
    let new: Vec<_> = now.into_iter().filter(|q| !known.contains(q)).collect();
    known.iter().cloned().chain(new).collect()
}

/// The known queues, then the new ones, then the drained ones if there would be fewer than `at_least`.
fn layout(known: &[Queue], route: Option<&Route>, at_least: usize) -> Vec<Queue> {
    let Some(route) = route else {
        return known.to_vec();
    };
    let usable = with_new_queues(known, route.queues());
    if usable.len() >= at_least {
        return usable;
    }
    with_new_queues(&usable, route.all_queues())
}

/// The queues that notes hold, by topic.
fn queues_in_notes(notes: &BTreeMap<String, Bytes>) -> Result<BTreeMap<String, Arc<Vec<Queue>>>, Failure> {
    let mut all = BTreeMap::new();
    for (name, note) in notes {
        if let Some(topic) = name.strip_prefix(QUEUE_NOTE_PREFIX) {
            let queues: Vec<Queue> = serde_json::from_slice(note).map_err(|_| {
                let what = format!("the note of the queues of topic `{topic}` cannot be read");
                Failure::new(codes::apply::INTERNAL, what)
            })?;
            all.insert(topic.to_owned(), Arc::new(queues));
        }
    }
    Ok(all)
}

impl QueueLayouts {
    /// Replaces the known queues with those in a claim's notes.
    pub(crate) fn load(&self, notes: &BTreeMap<String, Bytes>) -> Result<(), Failure> {
        *self.0.lock() = queues_in_notes(notes)?;
        Ok(())
    }

    /// Adopts from another component's notes the queues of unknown topics, so that their partitions are the same here. A component that
    /// resumes after the other one keeps them as its own.
    pub(crate) fn adopt(&self, notes: &BTreeMap<String, Bytes>) -> Result<(), Failure> {
        let theirs = queues_in_notes(notes)?;
        let mut known = self.0.lock();
        for (topic, queues) in theirs {
            known.entry(topic).or_insert(queues);
        }
        Ok(())
    }

    fn cached_queues(&self, topic: &str) -> Option<Arc<Vec<Queue>>> {
        self.0.lock().get(topic).cloned()
    }

    /// How many queues a topic has, those included whose broker is away; `None` if there is no such topic. Of the drained ones
    /// only those count that were written to, unless the topic has no others or `at_least` needs them.
    pub(crate) async fn count(
        &self,
        cluster: &Cluster,
        topic: &str,
        at_least: usize,
    ) -> Result<Option<u32>, Failure> {
        let route = cluster.route(topic).await?;
        let known = self.cached_queues(topic);
        // With no broker at all nothing can be said of a topic.
        let masters = if route.is_none() || known.is_some() {
            cluster.masters().await?
        } else {
            BTreeMap::new()
        };
        let known = known.unwrap_or_default();

        let existing = route.as_ref().map(Route::all_queues).unwrap_or_default();
        let is_gone = |queue: &Queue| !existing.contains(queue) && masters.contains_key(&queue.broker);
        let count = if known.iter().any(is_gone) {
            existing.len()
        } else {
            layout(&known, route.as_ref(), at_least).len()
        };
        Ok(u32::try_from(count).ok().filter(|n| *n > 0))
    }

    /// The queue of a partition. What is new is noted before anything is written there.
    pub(crate) async fn queue(
        &self,
        cluster: &Cluster,
        book: &JournalWriter,
        topic: &str,
        partition: u32,
    ) -> Result<Queue, Failure> {
        let find = |all: &[Queue]| all.get(partition as usize).cloned();
        let known = self.cached_queues(topic).unwrap_or_default();
        if let Some(found) = find(&known) {
            return Ok(found);
        }
        let route = cluster.route(topic).await?;
        let all = layout(&known, route.as_ref(), partition as usize + 1);
        let found = find(&all).ok_or_else(|| {
            let what = format!("topic `{topic}` has {} queues, not number {partition}", all.len());
            Failure::new(codes::message::TOPIC_MISSING, what)
        })?;
        let note = serde_json::to_vec(&all)
            .map_err(|e| Failure::new(codes::apply::INTERNAL, "noting queues").with_source(e))?;
        let entry = note_entry(&format!("{QUEUE_NOTE_PREFIX}{topic}"), Some(&Bytes::from(note)));
        book.write(vec![entry]).await?;
        self.0.lock().insert(topic.to_owned(), Arc::new(all));
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_queues_stay_when_brokers_come_and_go() {
        let queue = |broker: &str, id| Queue {
            broker: broker.into(),
            id,
        };
        let first = with_new_queues(&[], vec![queue("b", 0), queue("b", 1)]);
        let more = with_new_queues(
            &first,
            vec![queue("a", 0), queue("b", 0), queue("b", 1), queue("b", 2)],
        );
        assert_eq!(more[..2], first);
        assert_eq!(more[2..], [queue("a", 0), queue("b", 2)]);
        assert_eq!(with_new_queues(&more, vec![queue("a", 0)]), more);
    }

    #[test]
    fn queues_of_another_component_count_where_none_are_known() {
        let note = |topic: &str, broker: &str| {
            let queue = Queue {
                broker: broker.into(),
                id: 0,
            };
            let text = serde_json::to_vec(&vec![queue]).unwrap();
            (format!("{QUEUE_NOTE_PREFIX}{topic}"), Bytes::from(text))
        };
        let layouts = QueueLayouts::default();
        layouts.load(&BTreeMap::from([note("own", "a")])).unwrap();
        let count = ("partitions/own".to_owned(), Bytes::from("1"));
        layouts
            .adopt(&BTreeMap::from([note("own", "b"), note("new", "b"), count]))
            .unwrap();
        assert_eq!(layouts.cached_queues("own").unwrap()[0].broker, "a");
        assert_eq!(layouts.cached_queues("new").unwrap()[0].broker, "b");
        layouts.load(&BTreeMap::new()).unwrap();
        assert!(layouts.cached_queues("new").is_none());
    }

    #[test]
    fn drained_queues_keep_their_places_and_get_no_new_topics() {
        let text = r#"{"queueDatas":[{"brokerName":"a","perm":4,"writeQueueNums":1},{"brokerName":"b","perm":6,"writeQueueNums":1}]}"#;
        let route: Route = serde_json::from_str(text).unwrap();
        let brokers = |known: &[Queue], at_least| -> Vec<String> {
            let queues = layout(known, Some(&route), at_least).into_iter();
            queues.map(|queue| queue.broker).collect()
        };

        assert_eq!(brokers(&route.all_queues(), 1), ["a", "b"]);
        assert_eq!(brokers(&[], 1), ["b"]);
        assert_eq!(brokers(&[], 2), ["b", "a"]);
    }
}
