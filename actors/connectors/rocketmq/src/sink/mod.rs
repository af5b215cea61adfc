//! The at-least-once message sink for a RocketMQ cluster.

mod claim;
mod journal;
mod layout;
mod producer;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{
    ApplyCheckpoint, ClaimToken, ComponentId, Failure, MessageClaim, MessageSink, ProjectId, TopicPlan, codes,
};
use oms_publish::journal::{JournalWriter, checkpoint, notes};
use parking_lot::Mutex;
use tokio::sync::RwLock;

use self::{
    claim::RocketmqClaim,
    journal::{find, topic_of},
    layout::QueueLayouts,
    producer::ClaimContext,
};
use crate::{RocketmqSettings, connection::cluster::Cluster};

/// How long name servers may take to learn of a new topic, and how often they are asked.
const KNOWN_WITHIN: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The broker count and version that a cluster reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RocketmqFacts {
    /// The number of brokers that accept messages.
    pub brokers: usize,
    /// The version of one of them, as it names it; `None` if the account may not ask, or while they have only just started.
    pub version: Option<String>,
}

/// A RocketMQ cluster. Cheap to share.
///
/// This sink cannot commit messages and state atomically, as [`MessageSink`] requires. A state is stored only after all
/// messages before it, so messages that no state covers at the next claim are sent again.
#[derive(Clone, Debug)]
pub struct RocketmqSink {
    cluster: Arc<Cluster>,
    tag: String,
    layouts: Arc<QueueLayouts>,
    under_way: Arc<RwLock<()>>,
    /// The broker of each journal that was seen: no other journal is begun while that broker is away.
    seen: Arc<Mutex<BTreeMap<ComponentId, String>>>,
}

impl RocketmqSink {
    /// The cluster of these settings. Connects when it is first used.
    pub fn new(settings: &RocketmqSettings) -> Self {
        Self {
            cluster: Arc::new(Cluster::new(settings)),
            tag: settings.tag.clone(),
            layouts: Arc::default(),
            under_way: Arc::default(),
            seen: Arc::default(),
        }
    }

    /// Probes the cluster: how many brokers it has, and whether they accept the account. Connects.
    ///
    /// # Errors
    /// Those of connecting.
    pub async fn look(&self) -> Result<RocketmqFacts, Failure> {
        let masters = self.cluster.masters().await?;
        let mut version = None;
        for broker in masters.keys() {
            match self.cluster.version(broker).await {
                Ok(told) => version = told.or(version),
                // A broker that has just started has no figures of itself yet, and fails at that.
                Err(failure)
                    if [codes::dst::PRIVILEGE_MISSING, codes::dst::TRANSIENT].contains(&failure.code()) => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(RocketmqFacts {
            brokers: masters.len(),
            version,
        })
    }

    /// The largest message that all brokers take, in bytes, as they report. `None`: they do not.
    ///
    /// # Errors
    /// `OMS-DST-0005` when their settings may not be read.
    pub async fn largest_message(&self) -> Result<Option<u64>, Failure> {
        let mut least: Option<u64> = None;
        for broker in self.cluster.masters().await?.keys() {
            let told = self.cluster.largest_message(broker).await?;
            least = least.into_iter().chain(told).min();
        }
        Ok(least)
    }

    /// All messages of a topic, queue by queue.
    ///
    /// # Errors
    /// Those of connecting; `OMS-MESSAGE-0004` when there is no such topic.
    #[cfg(feature = "audit")]
    pub async fn read(&self, topic: &str) -> Result<Vec<Vec<crate::StoredMessage>>, Failure> {
        let missing = || Failure::new(codes::message::TOPIC_MISSING, format!("topic `{topic}`"));
        let route = self.cluster.route(topic).await?.ok_or_else(missing)?;
        let mut queues = Vec::new();
        for queue in route.all_queues() {
            let (mut from, _) = self.cluster.bounds(topic, &queue).await?;
            let mut all = Vec::new();
            while let Some((messages, next)) = self.cluster.read(topic, &queue, from).await? {
                all.extend(messages);
                from = next;
            }
            queues.push(all);
        }
        Ok(queues)
    }

    /// Gives a topic that exists so many queues on each broker.
    ///
    /// # Errors
    /// Those of connecting, and what brokers refuse.
    #[cfg(feature = "audit")]
    pub async fn widen(&self, topic: &str, queues: u32) -> Result<(), Failure> {
        for broker in self.cluster.masters().await?.keys() {
            self.cluster.create_topic(broker, topic, queues).await?;
        }
        Ok(())
    }

    /// Creates the topic of a component on one broker, and waits until it is known.
    async fn begin_journal(&self, component: &ComponentId) -> Result<(), Failure> {
        let topic = topic_of(component);
        let masters = self.cluster.masters().await?;
        if let Some(broker) = masters.keys().next() {
            self.cluster.create_topic(broker, &topic, 1).await?;
        }
        let end = tokio::time::Instant::now() + KNOWN_WITHIN;
        while self.cluster.route(&topic).await?.is_none() {
            if tokio::time::Instant::now() > end {
                let what = format!("topic `{topic}` was created, and is not known yet");
                return Err(Failure::new(codes::dst::TRANSIENT, what));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

#[async_trait]
impl MessageSink for RocketmqSink {
    async fn partitions(&self, topic: &str) -> Result<Option<u32>, Failure> {
        self.layouts.count(&self.cluster, topic, 1).await
    }

    async fn has_partitions(&self, topic: &str, count: u32) -> Result<bool, Failure> {
        let found = self.layouts.count(&self.cluster, topic, count as usize).await?;
        Ok(found >= Some(count))
    }

    async fn delete_topic(&self, topic: &str) -> Result<(), Failure> {
        self.cluster.delete_topic(topic).await
    }

    /// With so many queues on each broker. Copies are a matter of brokers, and topics have no settings of their own.
    async fn create_topic(&self, topic: &TopicPlan) -> Result<(), Failure> {
        if self.cluster.route(&topic.name).await?.is_some() {
            return Ok(());
        }
        for broker in self.cluster.masters().await?.keys() {
            self.cluster
                .create_topic(broker, &topic.name, topic.partitions)
                .await?;
        }
        Ok(())
    }

    async fn claim(&self, token: ClaimToken, lanes: u32) -> Result<Arc<dyn MessageClaim>, Failure> {
        // Wait for this process's requests in flight.
        drop(self.under_way.write().await);
        let component = &token.component;
        let mut found = find(&self.cluster, component).await?;
        if found.is_none() {
            let broker = self.seen.lock().get(component).cloned();
            if let Some(broker) = broker
                && !self.cluster.masters().await?.contains_key(&broker)
            {
                let what = format!("the broker with topic `{}` is away", topic_of(component));
                return Err(Failure::new(codes::dst::UNREACHABLE, what));
            }
            self.begin_journal(component).await?;
            found = find(&self.cluster, component).await?;
        }
        let (journal, kept) = found.ok_or_else(|| {
            let what = format!("topic `{}` existed just before", topic_of(component));
            Failure::new(codes::dst::TRANSIENT, what)
        })?;
        self.seen
            .lock()
            .insert(component.clone(), journal.queue.broker.clone());
        let book = Arc::new(JournalWriter::claim(Arc::new(journal), kept, token.epoch).await?);
        self.layouts.load(&notes(&book.entries().await)?)?;
        let post = ClaimContext {
            cluster: self.cluster.clone(),
            book: book.clone(),
            layouts: self.layouts.clone(),
            component: token.component,
            tag: self.tag.clone(),
            under_way: self.under_way.clone(),
        };
        Ok(Arc::new(RocketmqClaim::new(post, &book, lanes).await?))
    }

    async fn applied(&self, component: &ComponentId) -> Result<Option<ApplyCheckpoint>, Failure> {
        match find(&self.cluster, component).await? {
            Some((_, kept)) => checkpoint(&kept.entries),
            None => Ok(None),
        }
    }

    async fn notes(&self, component: &ComponentId) -> Result<BTreeMap<String, Bytes>, Failure> {
        let Some((_, kept)) = find(&self.cluster, component).await? else {
            return Ok(BTreeMap::new());
        };
        let notes = notes(&kept.entries)?;
        self.layouts.adopt(&notes)?;
        Ok(notes)
    }

    async fn forget(&self, component: &ComponentId) -> Result<(), Failure> {
        self.seen.lock().remove(component);
        self.cluster.delete_topic(&topic_of(component)).await
    }

    async fn end_offsets(&self, topic: &str) -> Result<BTreeMap<String, u64>, Failure> {
        let mut ends = BTreeMap::<String, u64>::new();
        let route = self.cluster.route(topic).await?;
        for queue in route.map(|route| route.all_queues()).unwrap_or_default() {
            let end = self.cluster.end(topic, &queue).await?;
            let sum = ends.entry(queue.broker).or_default();
            *sum = sum.saturating_add(u64::try_from(end).unwrap_or_default());
        }
        Ok(ends)
    }

    fn end_topic(&self, project: &ProjectId) -> String {
        format!("omsnode_{project}_ended")
    }

    fn keeps(&self, component: &ComponentId) -> String {
        format!("the topic `{}`", topic_of(component))
    }
}
