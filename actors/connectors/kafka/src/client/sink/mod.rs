//! The transactional message sink for a Kafka cluster, and the administration of its topics.

pub(super) mod at_least_once;
mod claim;
mod delivery_order;
pub(super) mod handover;
mod listing;
mod positions;
pub(super) mod producer;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{
    ApplyCheckpoint, ClaimToken, ComponentId, Failure, MessageClaim, MessageSink, ProjectId, TopicPlan, codes,
};
use parking_lot::Mutex;
use rdkafka::{
    admin::{
        AdminClient, AdminOptions, AlterConfig, ConfigEntry, ConfigSource, NewTopic, ResourceSpecifier,
        TopicReplication,
    },
    client::DefaultClientContext,
    error::{KafkaError, RDKafkaErrorCode},
};

use self::{claim::KafkaClaim, producer::CALL_TIMEOUT};
use super::connection::{
    clients::ClientFactory,
    connect,
    failure::{failure, refused},
    probe::{self, KafkaFacts},
    registry::HttpRegistry,
};
use crate::KafkaSettings;

/// How long a look at the cluster may take: somebody waits for it.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a look for the reason of a failure may take.
const EXPLAINED_WITHIN: Duration = Duration::from_secs(3);

/// How long an admin client is reused. Once librdkafka has metadata without brokers, which a broker sends after a long stall, it
/// never connects again. This is no longer than any timeout, so the attempt after a timeout has a new client.
const ADMIN_LIFETIME: Duration = PROBE_TIMEOUT;

/// librdkafka's default, which topics with default settings take.
const BATCH_BYTES: u64 = 1_000_000;

/// How many copies a component's own topic has, where there are brokers for them, whatever new topics have there: without it nothing can
/// be written, so it shall outlive a broker.
pub(super) const REPLICATION_FACTORS: [Option<u32>; 3] = [Some(3), Some(2), None];

/// The setting without which a positions topic loses its records by age.
const COMPACTION_POLICY: (&str, &str) = ("cleanup.policy", "compact");

/// The admin client, which describes and changes topics.
pub(super) type Admin = AdminClient<DefaultClientContext>;

/// An admin client and the time of its creation.
type CachedAdmin = (Arc<Admin>, Instant);

/// A Kafka cluster.
#[derive(Clone, Debug)]
pub struct KafkaSink {
    pub(super) clients: ClientFactory,
    /// Reused for [`ADMIN_LIFETIME`]: closing one takes up to a tenth of a second,
    /// and a project looks at each of its topics.
    admin: Arc<Mutex<Option<CachedAdmin>>>,
    /// The size of a batch for the producers of the next claim.
    batch_bytes: Arc<AtomicU64>,
}

impl KafkaSink {
    /// The cluster of these settings. Connects when it is first used.
    pub fn new(settings: KafkaSettings) -> Self {
        Self {
            clients: ClientFactory::new(settings),
            admin: Arc::default(),
            batch_bytes: Arc::new(AtomicU64::new(BATCH_BYTES)),
        }
    }

    /// Probes the cluster for its number of brokers. Connects.
    ///
    /// # Errors
    /// Those of connecting.
    pub async fn look(&self) -> Result<KafkaFacts, Failure> {
        let clients = self.clients.clone();
        blocking(move || probe::probe_cluster(&clients, PROBE_TIMEOUT)).await
    }

    /// The failure, or its permanent cause: most calls report a refused certificate or login as a time-out.
    async fn with_root_cause(&self, failure: Failure) -> Failure {
        let settings = &self.clients.settings;
        if !failure.is_transient()
            || (settings.tls.is_none() && settings.sasl.is_none() && settings.oauth.is_none())
        {
            return failure;
        }
        let clients = self.clients.clone();
        match blocking(move || probe::probe_cluster(&clients, EXPLAINED_WITHIN)).await {
            Err(reason) if !reason.is_transient() => reason,
            _ => failure,
        }
    }

    /// Runs blocking work that opens a new connection.
    async fn run_connecting<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        match blocking(work).await {
            Err(failure) => Err(self.with_root_cause(failure).await),
            done => done,
        }
    }

    /// The largest batch of messages that a topic takes, in bytes, as its brokers report. `None`: they do not.
    ///
    /// # Errors
    /// `OMS-DST-0005` when its settings may not be read.
    pub async fn largest_batch(&self, topic: &str) -> Result<Option<u64>, Failure> {
        let entries = self.topic_settings(topic).await?;
        let largest = entries.iter().find(|entry| entry.name == "max.message.bytes");
        Ok(largest.and_then(|entry| entry.value.as_ref()?.parse().ok()))
    }

    /// Judges a topic's refusal of a batch from a producer that makes batches of `made` bytes. If the topic takes less than that,
    /// later claims make smaller ones and the failure is transient. Otherwise a single message is too large.
    ///
    /// The limit is learned this way because topics come, and limits change, while a claim lasts.
    pub(super) async fn shrink_batches(&self, topic: &str, made: u64, refusal: Failure) -> Failure {
        match self.largest_batch(topic).await {
            Ok(Some(limit)) if (2..made).contains(&limit) => {
                // Room for the client's estimate of the framing.
                self.batch_bytes.fetch_min(limit - limit / 8, Ordering::Relaxed);
                let what = format!("topic `{topic}` takes batches of {limit} bytes: smaller ones are made");
                Failure::new(codes::dst::TRANSIENT, what)
            }
            Ok(Some(limit)) => refusal.context(format_args!("the topic's max.message.bytes is {limit}")),
            Err(failure) if failure.is_transient() => failure,
            _ => refusal,
        }
    }

    /// The settings of a topic; none if the brokers do not report them.
    pub(super) async fn topic_settings(&self, topic: &str) -> Result<Vec<ConfigEntry>, Failure> {
        if self.clients.settings.old_brokers.is_some() {
            return Ok(Vec::new());
        }
        let doing = format!("reading the settings of topic `{topic}`");
        let options = AdminOptions::new().request_timeout(Some(CALL_TIMEOUT));
        let found = self
            .admin()
            .await?
            .describe_configs(&[ResourceSpecifier::Topic(topic)], &options)
            .await
            .map_err(|e| failure(&doing, e))?;
        match found.into_iter().next() {
            None => Ok(Vec::new()),
            Some(Err(code)) => Err(refused(&doing, code)),
            Some(Ok(resource)) => Ok(resource.entries),
        }
    }

    /// The oldest offset of a topic's first partition. The topic exists, but a broker may not know of it yet, and the client may
    /// remember that it was missing.
    async fn first_offset(&self, topic: &str, doing: &str) -> Result<i64, Failure> {
        let end = Instant::now() + PROBE_TIMEOUT;
        loop {
            let (admin, name, doing) = (self.admin().await?, topic.to_owned(), doing.to_owned());
            let marks = blocking(move || {
                let client = admin.inner();
                let known = client.fetch_metadata(Some(&name), CALL_TIMEOUT);
                let marks = known.and_then(|_| client.fetch_watermarks(&name, 0, CALL_TIMEOUT));
                marks.map_err(|e| failure(&doing, e))
            });
            match marks.await {
                Err(failure) if failure.code() == codes::message::TOPIC_MISSING && Instant::now() < end => {
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
                marks => return marks.map(|(first, _)| first),
            }
        }
    }

    /// [`MessageSink::partitions`] of a topic that is expected to exist. A broker that has just started under ZooKeeper learns of
    /// the other brokers before it learns of any topic, so one without topics is asked again for a while.
    async fn partitions_once_started(&self, topic: &str) -> Result<Option<u32>, Failure> {
        let end = Instant::now() + PROBE_TIMEOUT;
        loop {
            if let Some(partitions) = self.partitions(topic).await? {
                return Ok(Some(partitions));
            }
            let admin = self.admin().await?;
            let knows_topics = blocking(move || {
                let found = admin.inner().fetch_metadata(None, CALL_TIMEOUT);
                let found = found.map_err(|e| failure("listing topics", e))?;
                Ok(!found.topics().is_empty())
            });
            if knows_topics.await? || Instant::now() >= end {
                return self.partitions(topic).await;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Makes sure that a positions topic which exists already does not lose records by age. One that somebody else
    /// created gets our settings, unless it has lost records already.
    async fn ensure_compacted(&self, plan: &TopicPlan) -> Result<(), Failure> {
        let topic = &plan.name;
        let policy = |entries: &[ConfigEntry]| {
            entries
                .iter()
                .find(|e| e.name == COMPACTION_POLICY.0)?
                .value
                .clone()
        };
        let entries = self.topic_settings(topic).await?;
        let Some(found) = policy(&entries) else {
            tracing::warn!("cannot check that topic `{topic}` is compacted: its settings may not be read");
            return Ok(());
        };
        if found == COMPACTION_POLICY.1 {
            return Ok(());
        }
        let doing = format!("setting cleanup.policy=compact on topic `{topic}`");
        let first = self.first_offset(topic, &doing).await?;
        let mut why = "older positions are deleted already, so changes may be sent twice";
        if first == 0 {
            // The request replaces all settings of the topic.
            // Brokers before 1.1 report only whether a value is the default.
            let own = entries.iter().filter(|e| {
                e.source == ConfigSource::DynamicTopic || (e.source == ConfigSource::Unknown && !e.is_default)
            });
            let kept = own.filter_map(|e| Some((&e.name, e.value.as_ref()?)));
            let new = AlterConfig::new(ResourceSpecifier::Topic(topic));
            let new = kept
                .chain(&plan.config)
                .fold(new, |new, (name, value)| new.set(name, value));
            let options = AdminOptions::new().request_timeout(Some(CALL_TIMEOUT));
            let altered = self.admin().await?.alter_configs([&new], &options).await;
            altered.map_err(|e| failure(&doing, e))?;
            // The client does not report a refusal, and brokers learn of a change a moment later.
            let end = Instant::now() + PROBE_TIMEOUT;
            while Instant::now() < end {
                if policy(&self.topic_settings(topic).await?).is_some_and(|now| now == COMPACTION_POLICY.1) {
                    return Ok(());
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            why = "the brokers did not let it be changed";
        }
        Err(Failure::new(
            codes::message::BROKER_REFUSED,
            format!(
                "topic `{topic}` holds the project's positions and has cleanup.policy={found}, which loses them; \
                 {why}. Set cleanup.policy=compact on it and resume"
            ),
        ))
    }

    /// The schema registry at an address.
    ///
    /// # Errors
    /// `OMS-API-0001` when there is no such address.
    pub fn registry(&self, address: &str) -> Result<HttpRegistry, Failure> {
        HttpRegistry::new(address, &self.clients.settings)
    }

    /// Creates a topic unless it is there, and returns whether it is new. The inner error is the brokers' reason to refuse.
    pub(super) async fn create(
        &self,
        topic: &TopicPlan,
        doing: &str,
    ) -> Result<Result<bool, RDKafkaErrorCode>, Failure> {
        let created = match self.ask_to_create(topic, doing).await {
            Ok(Err(RDKafkaErrorCode::UnsupportedFeature)) if topic.replication.is_none() => {
                let replication = Some(self.default_replication().await?);
                self.ask_to_create(
                    &TopicPlan {
                        replication,
                        ..topic.clone()
                    },
                    doing,
                )
                .await
            }
            created => created,
        };
        match created {
            Err(failure) => Err(self.with_root_cause(failure).await),
            created => created,
        }
    }

    async fn ask_to_create(
        &self,
        topic: &TopicPlan,
        doing: &str,
    ) -> Result<Result<bool, RDKafkaErrorCode>, Failure> {
        let number = |n: u32| {
            i32::try_from(n).map_err(|_| {
                Failure::new(
                    codes::message::BROKER_REFUSED,
                    format!("{doing}: {n} is too many"),
                )
            })
        };
        let replication = topic.replication.map_or(Ok(-1), number)?;
        let mut new = NewTopic::new(
            &topic.name,
            number(topic.partitions)?,
            TopicReplication::Fixed(replication),
        );
        for (name, value) in &topic.config {
            new = new.set(name, value);
        }
        let options = AdminOptions::new()
            .request_timeout(Some(CALL_TIMEOUT))
            .operation_timeout(Some(CALL_TIMEOUT));
        let results = match self.admin().await?.create_topics([&new], &options).await {
            Err(KafkaError::AdminOp(code @ RDKafkaErrorCode::UnsupportedFeature)) => return Ok(Err(code)),
            results => results.map_err(|e| failure(doing, e))?,
        };
        for result in results {
            match result {
                Ok(_) => {}
                Err((_, RDKafkaErrorCode::TopicAlreadyExists)) => return Ok(Ok(false)),
                Err((_, code)) => return Ok(Err(code)),
            }
        }
        Ok(Ok(true))
    }

    /// How many copies new topics have by default, for brokers before 2.4, which must be given a number. Where they report none:
    /// three, or as many as there are brokers.
    async fn default_replication(&self) -> Result<u32, Failure> {
        let admin = self.admin().await?;
        let asking = admin.clone();
        let brokers: Vec<i32> = blocking(move || {
            let found = asking.inner().fetch_metadata(None, CALL_TIMEOUT);
            let found = found.map_err(|e| failure("looking at the brokers", e))?;
            Ok(found.brokers().iter().map(|broker| broker.id()).collect())
        })
        .await?;
        let mut told = None;
        if let (Some(first), None) = (brokers.first(), self.clients.settings.old_brokers) {
            let options = AdminOptions::new().request_timeout(Some(CALL_TIMEOUT));
            let found = admin
                .describe_configs(&[ResourceSpecifier::Broker(*first)], &options)
                .await;
            let found = found.map_err(|e| failure("reading the settings of a broker", e))?;
            told = found.iter().flatten().find_map(|broker| {
                broker
                    .get("default.replication.factor")?
                    .value
                    .as_ref()?
                    .parse()
                    .ok()
            });
        }
        Ok(told.unwrap_or(u32::try_from(brokers.len().clamp(1, 3)).unwrap_or(1)))
    }

    /// With a valid token, where there are tokens.
    pub(super) async fn admin(&self) -> Result<Arc<Admin>, Failure> {
        let (clients, kept) = (self.clients.clone(), self.admin.clone());
        blocking(move || {
            let mut kept = kept.lock();
            let admin = match &*kept {
                Some((admin, created)) if created.elapsed() < ADMIN_LIFETIME => admin.clone(),
                _ => {
                    let made = connect::base(&clients.settings).create();
                    let admin: Arc<Admin> = Arc::new(made.map_err(|e| failure("opening a client", e))?);
                    *kept = Some((admin.clone(), Instant::now()));
                    admin
                }
            };
            clients.authorize(admin.inner())?;
            Ok(admin)
        })
        .await
    }
}

/// Runs blocking work.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|e| Failure::new(codes::apply::INTERNAL, "talking to Kafka").with_source(e))
        .flatten()
}

#[async_trait]
impl MessageSink for KafkaSink {
    async fn partitions(&self, topic: &str) -> Result<Option<u32>, Failure> {
        let (admin, topic) = (self.admin().await?, topic.to_owned());
        // Brokers before 0.11 create a topic that is asked for by name.
        let by_name = self.clients.settings.old_brokers.is_none();
        self.run_connecting(move || {
            let doing = format!("looking for topic `{topic}`");
            let found = admin
                .inner()
                .fetch_metadata(by_name.then_some(&*topic), CALL_TIMEOUT)
                .map_err(|e| failure(&doing, e))?;
            // A broker that ZooKeeper's controller has not updated yet knows no topic either.
            if found.brokers().is_empty() {
                return Err(Failure::new(
                    codes::dst::TRANSIENT,
                    format!("{doing}: the broker is starting"),
                ));
            }
            let Some(found) = found.topics().iter().find(|t| t.name() == topic) else {
                return Ok(None);
            };
            match found.error().map(RDKafkaErrorCode::from) {
                Some(RDKafkaErrorCode::UnknownTopicOrPartition | RDKafkaErrorCode::UnknownTopic) => Ok(None),
                Some(code) => Err(refused(&doing, code)),
                None => Ok(u32::try_from(found.partitions().len()).ok()),
            }
        })
        .await
    }

    async fn create_topic(&self, topic: &TopicPlan) -> Result<(), Failure> {
        let doing = format!("creating topic `{}`", topic.name);
        self.create(topic, &doing)
            .await?
            .map(drop)
            .map_err(|code| refused(&doing, code))
    }

    async fn claim(&self, token: ClaimToken, lanes: u32) -> Result<Arc<dyn MessageClaim>, Failure> {
        let mut plan = TopicPlan {
            name: positions::topic_of(&token.component),
            partitions: 1,
            replication: None,
            // Small segments, so that what is outdated goes soon and a claim reads little.
            config: BTreeMap::from([
                (COMPACTION_POLICY.0.to_owned(), COMPACTION_POLICY.1.to_owned()),
                // Whatever the brokers compress other topics with, we can read this one.
                ("compression.type".to_owned(), "producer".to_owned()),
                ("segment.bytes".to_owned(), "16777216".to_owned()),
                ("min.cleanable.dirty.ratio".to_owned(), "0.1".to_owned()),
            ]),
        };
        let doing = format!("creating topic `{}`", plan.name);
        for copies in REPLICATION_FACTORS {
            plan.replication = copies;
            match self.create(&plan, &doing).await? {
                Ok(true) => break,
                Ok(false) => {
                    self.ensure_compacted(&plan).await?;
                    break;
                }
                Err(RDKafkaErrorCode::InvalidReplicationFactor) if copies.is_some() => {}
                Err(code) => return Err(refused(&doing, code)),
            }
        }
        let (sink, clients) = (self.clone(), self.clients.clone());
        let batch_bytes = self.batch_bytes.load(Ordering::Relaxed);
        let claim = self
            .run_connecting(move || KafkaClaim::new(sink, clients, batch_bytes, &token, lanes))
            .await?;
        Ok(Arc::new(claim))
    }

    async fn applied(&self, component: &ComponentId) -> Result<Option<ApplyCheckpoint>, Failure> {
        let topic = positions::topic_of(component);
        if self.partitions(&topic).await?.is_none() {
            return Ok(None);
        }
        let clients = self.clients.clone();
        self.run_connecting(move || Ok(positions::read(&clients, &topic)?.checkpoint()))
            .await
    }

    async fn notes(&self, component: &ComponentId) -> Result<BTreeMap<String, Bytes>, Failure> {
        let topic = positions::topic_of(component);
        if self.partitions(&topic).await?.is_none() {
            return Ok(BTreeMap::new());
        }
        let clients = self.clients.clone();
        self.run_connecting(move || Ok(positions::read(&clients, &topic)?.notes))
            .await
    }

    async fn forget(&self, component: &ComponentId) -> Result<(), Failure> {
        self.delete_topic(&positions::topic_of(component)).await
    }

    async fn delete_topic(&self, topic: &str) -> Result<(), Failure> {
        let doing = format!("removing topic `{topic}`");
        let options = AdminOptions::new()
            .request_timeout(Some(CALL_TIMEOUT))
            .operation_timeout(Some(CALL_TIMEOUT));
        let results = self
            .admin()
            .await?
            .delete_topics(&[topic], &options)
            .await
            .map_err(|e| failure(&doing, e))?;
        for result in results {
            match result {
                Ok(_)
                | Err((_, RDKafkaErrorCode::UnknownTopicOrPartition | RDKafkaErrorCode::UnknownTopic)) => {}
                Err((_, code)) => return Err(refused(&doing, code)),
            }
        }
        Ok(())
    }

    async fn listed_partitions(&self, topics: &[&str]) -> Result<BTreeMap<String, u32>, Failure> {
        self.list_partitions(topics).await
    }

    async fn listed_end_offsets(&self, topics: &[&str]) -> Result<BTreeMap<String, u64>, Failure> {
        self.list_end_offsets(topics).await
    }

    async fn end_offsets(&self, topic: &str) -> Result<BTreeMap<String, u64>, Failure> {
        let Some(partitions) = self.partitions_once_started(topic).await? else {
            return Ok(BTreeMap::new());
        };
        let (admin, topic) = (self.admin().await?, topic.to_owned());
        blocking(move || {
            let mut sum = 0u64;
            for partition in 0..i32::try_from(partitions).unwrap_or(i32::MAX) {
                let marks = admin.inner().fetch_watermarks(&topic, partition, PROBE_TIMEOUT);
                // The topic existed just before: its leader is not known yet, or is unavailable.
                let (_, end) = marks.map_err(|e| {
                    Failure::new(
                        codes::dst::TRANSIENT,
                        format!("reading the offsets of topic `{topic}`"),
                    )
                    .with_source(e)
                })?;
                sum = sum.saturating_add(u64::try_from(end).unwrap_or_default());
            }
            Ok(BTreeMap::from([(String::new(), sum)]))
        })
        .await
    }

    async fn reader(&self) -> Result<Box<dyn oms_core::MessageReader>, Failure> {
        Ok(Box::new(
            super::reader::CommittedReader::open(self.clone()).await?,
        ))
    }

    fn end_topic(&self, project: &ProjectId) -> String {
        format!("__omsnode.{project}.ended")
    }

    fn keeps(&self, component: &ComponentId) -> String {
        format!("the topic `{}`", positions::topic_of(component))
    }
}
