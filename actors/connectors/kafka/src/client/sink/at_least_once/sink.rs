//! The message sink for a Kafka cluster without transactions.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{
    ApplyCheckpoint, ClaimToken, ComponentId, Failure, MessageClaim, MessageSink, ProjectId, TopicPlan, codes,
};
use oms_publish::journal::{self, JournalState, JournalWriter};
use rdkafka::error::RDKafkaErrorCode;

use super::{claim::JournalClaim, journal::PartitionJournal};
use crate::{
    KafkaSettings, KafkaSink, OldBrokers,
    client::{
        connection::failure::{failure, refused},
        sink::{REPLICATION_FACTORS, blocking, positions::topic_of, producer::CALL_TIMEOUT},
    },
};

/// How long brokers may take to learn of a new topic, and how often they are asked.
const KNOWN_WITHIN: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A journal's records go by their amount, never by their age.
const JOURNAL_SETTINGS: [(&str, &str); 5] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "268435456"),
    ("segment.bytes", "16777216"),
    ("unclean.leader.election.enable", "false"),
];

/// A cluster of Kafka 0.9 or 0.10. Cheap to share.
///
/// This sink cannot commit messages and state atomically, as [`MessageSink`] requires. A state is stored only after all
/// messages before it, so messages that no state covers at the next claim are sent again.
#[derive(Clone, Debug)]
pub struct AtLeastOnceSink {
    topics: KafkaSink,
}

impl AtLeastOnceSink {
    /// The cluster of these settings, which name the brokers' version. Connects when it is first used.
    pub fn new(settings: KafkaSettings) -> Self {
        Self {
            topics: KafkaSink::new(settings),
        }
    }

    fn is_0_9(&self) -> bool {
        self.topics.clients.settings.old_brokers == Some(OldBrokers::V0_9)
    }

    /// Creates a topic unless it is there; `None`: the brokers have no request for that, as before 0.10.1.
    async fn create(
        &self,
        plan: &TopicPlan,
        doing: &str,
    ) -> Result<Option<Result<(), RDKafkaErrorCode>>, Failure> {
        if self.is_0_9() {
            return Ok(None);
        }
        Ok(match self.topics.create(plan, doing).await? {
            Err(RDKafkaErrorCode::UnsupportedFeature) => None,
            created => Some(created.map(drop)),
        })
    }

    /// Makes the brokers create a topic with their defaults, by asking for it.
    async fn auto_create(&self, topic: &str, doing: &str) -> Result<(), Failure> {
        let (admin, topic, doing) = (self.topics.admin().await?, topic.to_owned(), doing.to_owned());
        blocking(move || {
            let found = admin.inner().fetch_metadata(Some(&topic), CALL_TIMEOUT);
            let found = found.map_err(|e| failure(&doing, e))?;
            match found.topics().first().and_then(|t| t.error()).map(RDKafkaErrorCode::from) {
                None | Some(RDKafkaErrorCode::LeaderNotAvailable) => Ok(()),
                Some(RDKafkaErrorCode::UnknownTopicOrPartition) => Err(Failure::new(
                    codes::message::TOPIC_MISSING,
                    format!("{doing}: brokers before 0.10.1 create topics only with auto.create.topics.enable; create it with kafka-topics.sh"),
                )),
                Some(code) => Err(refused(&doing, code)),
            }
        })
        .await
    }

    /// Creates the topic of a journal, and waits until it is known.
    async fn begin_journal(&self, topic: &str) -> Result<(), Failure> {
        let doing = format!("creating topic `{topic}`");
        for replication in REPLICATION_FACTORS {
            let plan = TopicPlan {
                name: topic.to_owned(),
                partitions: 1,
                replication,
                config: JOURNAL_SETTINGS
                    .map(|(name, value)| (name.to_owned(), value.to_owned()))
                    .into(),
            };
            match self.create(&plan, &doing).await? {
                Some(Err(RDKafkaErrorCode::InvalidReplicationFactor)) if replication.is_some() => continue,
                Some(created) => created.map_err(|code| refused(&doing, code))?,
                None => self.auto_create(topic, &doing).await?,
            }
            break;
        }
        let end = Instant::now() + KNOWN_WITHIN;
        while self.partitions(topic).await?.is_none() {
            if Instant::now() > end {
                let what = format!("topic `{topic}` was created, and is not known yet");
                return Err(Failure::new(codes::dst::TRANSIENT, what));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// The journal in a topic that exists, and what it says.
    async fn open(&self, topic: &str) -> Result<(Arc<PartitionJournal>, JournalState), Failure> {
        let journal = PartitionJournal::open(self.topics.clients.clone(), topic).await?;
        let kept = journal::read(&journal).await.map_err(|failure| {
            match failure.code() == codes::message::TOPIC_MISSING {
                // Not every broker knows of a new topic yet.
                true => Failure::new(codes::dst::TRANSIENT, failure.detail().to_owned()),
                false => failure,
            }
        })?;
        Ok((Arc::new(journal), kept))
    }

    async fn find(
        &self,
        component: &ComponentId,
    ) -> Result<Option<(Arc<PartitionJournal>, JournalState)>, Failure> {
        let topic = topic_of(component);
        match self.partitions(&topic).await? {
            Some(_) => self.open(&topic).await.map(Some),
            None => Ok(None),
        }
    }
}

#[async_trait]
impl MessageSink for AtLeastOnceSink {
    async fn partitions(&self, topic: &str) -> Result<Option<u32>, Failure> {
        self.topics.partitions(topic).await
    }

    /// Before 0.10.1 with as many partitions as the brokers give new topics.
    async fn create_topic(&self, topic: &TopicPlan) -> Result<(), Failure> {
        let doing = format!("creating topic `{}`", topic.name);
        if let Some(created) = self.create(topic, &doing).await? {
            return created.map_err(|code| refused(&doing, code));
        }
        if self.partitions(&topic.name).await?.is_some() {
            return Ok(());
        }
        if topic.replication.is_some() || !topic.config.is_empty() {
            let what = format!(
                "{doing}: brokers before 0.10.1 take neither `replication` nor `topic_config`; create it with kafka-topics.sh"
            );
            return Err(Failure::new(codes::message::BROKER_REFUSED, what));
        }
        self.auto_create(&topic.name, &doing).await
    }

    async fn claim(&self, token: ClaimToken, lanes: u32) -> Result<Arc<dyn MessageClaim>, Failure> {
        let topic = topic_of(&token.component);
        if self.partitions(&topic).await?.is_none() {
            self.begin_journal(&topic).await?;
        }
        let (journal, kept) = self.open(&topic).await?;
        let book = JournalWriter::claim(journal, kept, token.epoch).await?;
        Ok(Arc::new(
            JournalClaim::new(self.topics.clients.clone(), book, lanes).await?,
        ))
    }

    async fn applied(&self, component: &ComponentId) -> Result<Option<ApplyCheckpoint>, Failure> {
        match self.find(component).await? {
            Some((_, kept)) => journal::checkpoint(&kept.entries),
            None => Ok(None),
        }
    }

    async fn notes(&self, component: &ComponentId) -> Result<BTreeMap<String, Bytes>, Failure> {
        match self.find(component).await? {
            Some((_, kept)) => journal::notes(&kept.entries),
            None => Ok(BTreeMap::new()),
        }
    }

    /// Empties the journal and leaves its topic: 0.9 cannot be asked to delete one, and 0.10 by default does not do it.
    async fn forget(&self, component: &ComponentId) -> Result<(), Failure> {
        let Some((journal, mut kept)) = self.find(component).await? else {
            return Ok(());
        };
        let epoch = kept.by.epoch;
        kept.entries.clear();
        // A claim that is overtaken takes over what the other wrote.
        let book = JournalWriter::claim(journal, kept, epoch).await?;
        let left = book.entries().await.into_keys().map(|name| (name, None));
        book.write(left.collect()).await
    }

    async fn listed_partitions(&self, topics: &[&str]) -> Result<BTreeMap<String, u32>, Failure> {
        self.topics.listed_partitions(topics).await
    }

    async fn listed_end_offsets(&self, topics: &[&str]) -> Result<BTreeMap<String, u64>, Failure> {
        self.topics.listed_end_offsets(topics).await
    }

    async fn end_offsets(&self, topic: &str) -> Result<BTreeMap<String, u64>, Failure> {
        self.topics.end_offsets(topic).await
    }

    async fn reader(&self) -> Result<Box<dyn oms_core::MessageReader>, Failure> {
        self.topics.reader().await
    }

    fn end_topic(&self, project: &ProjectId) -> String {
        self.topics.end_topic(project)
    }

    fn keeps(&self, component: &ComponentId) -> String {
        self.topics.keeps(component)
    }
}
