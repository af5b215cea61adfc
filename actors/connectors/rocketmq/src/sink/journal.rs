//! Stores a component's journal in a RocketMQ message queue.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{ComponentId, Failure};
use oms_publish::journal::{ClaimStamp, JournalState, Partition, read};

use crate::connection::{
    cluster::Cluster,
    message::{OutgoingMessage, Properties},
    route::Queue,
};

/// The topic of a component.
pub(crate) fn topic_of(component: &ComponentId) -> String {
    format!("omsnode_{}", component.to_string().replace('.', "_"))
}

/// The message queue that stores a journal.
#[derive(Debug)]
pub(crate) struct QueueJournal {
    cluster: Arc<Cluster>,
    topic: String,
    pub(crate) queue: Queue,
}

/// The journal of a component and its content, if there is one. Should it have restarted at another broker while its own was
/// away, the later claim counts.
pub(crate) async fn find(
    cluster: &Arc<Cluster>,
    component: &ComponentId,
) -> Result<Option<(QueueJournal, JournalState)>, Failure> {
    let topic = topic_of(component);
    let Some(route) = cluster.route(&topic).await? else {
        return Ok(None);
    };
    let mut latest: Option<(QueueJournal, JournalState)> = None;
    for queue in route.all_queues().into_iter().filter(|q| q.id == 0) {
        let journal = QueueJournal {
            cluster: cluster.clone(),
            topic: topic.clone(),
            queue,
        };
        let kept = read(&journal).await?;
        if latest.as_ref().is_none_or(|(_, l)| l.by < kept.by) {
            latest = Some((journal, kept));
        }
    }
    Ok(latest)
}

#[async_trait]
impl Partition for QueueJournal {
    fn topic(&self) -> &str {
        &self.topic
    }

    async fn bounds(&self) -> Result<(i64, i64), Failure> {
        self.cluster.bounds(&self.topic, &self.queue).await
    }

    async fn end(&self) -> Result<i64, Failure> {
        self.cluster.end(&self.topic, &self.queue).await
    }

    async fn read(&self, from: i64) -> Result<Option<(Vec<(i64, Bytes)>, i64)>, Failure> {
        let found = self.cluster.read(&self.topic, &self.queue, from).await?;
        Ok(found.map(|(messages, next)| (messages.into_iter().map(|m| (m.offset, m.body)).collect(), next)))
    }

    async fn append(&self, by: ClaimStamp, _: i64, record: Bytes) -> Result<i64, Failure> {
        let mut properties = Properties::default();
        properties.push("KEYS", &by.to_string());
        let message = OutgoingMessage {
            body: record,
            properties: properties.finish(),
        };
        self.cluster.send(&self.topic, &self.queue, &[message]).await
    }
}
