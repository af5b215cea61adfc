//! A Kafka cluster as destination.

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
    ApplyCheckpoint, ClaimToken, ComponentId, Failure, MessageClaim, MessageSink, TopicPlan, codes,
};
use parking_lot::Mutex;
use rdkafka::{
    admin::{
        AdminClient, AdminOptions, AlterConfig, ConfigEntry, ConfigSource, NewTopic, ResourceSpecifier,
        TopicReplication,
    },
    client::DefaultClientContext,
    error::RDKafkaErrorCode,
};

use super::{
    claim::KafkaClaim,
    connect,
    failure::{failure, refused},
    positions,
    producer::CALL_BOUND,
    registry::HttpRegistry,
};
use crate::KafkaSettings;

/// How long a look at the cluster may take: somebody waits for it.
const LOOK_BOUND: Duration = Duration::from_secs(10);

/// librdkafka's default, which topics with default settings take.
const BATCH_BYTES: u64 = 1_000_000;

/// How many copies a component's own topic has, where there are brokers for them, whatever new topics have there: without it nothing can
/// be written, so it shall outlive a broker.
const COPIES: [Option<u32>; 3] = [Some(3), Some(2), None];

/// The setting without which a positions topic loses its records by age.
const POLICY: (&str, &str) = ("cleanup.policy", "compact");

/// What a cluster says about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KafkaFacts {
    /// Its brokers that are up.
    pub brokers: usize,
}

/// Asks brokers about topics and has them changed.
type Admin = AdminClient<DefaultClientContext>;

/// A Kafka cluster.
#[derive(Clone, Debug)]
pub struct KafkaSink {
    settings: KafkaSettings,
    /// Made when it is first used, and kept: closing one takes up to a tenth of a second, and a project looks at each of its topics.
    admin: Arc<Mutex<Option<Arc<Admin>>>>,
    /// The size of a batch for the producers of the next claim.
    batch_bytes: Arc<AtomicU64>,
}

impl KafkaSink {
    /// The cluster of these settings. Connects when it is first used.
    pub fn new(settings: KafkaSettings) -> Self {
        Self {
            settings,
            admin: Arc::default(),
            batch_bytes: Arc::new(AtomicU64::new(BATCH_BYTES)),
        }
    }

    /// Looks at the cluster: how many brokers it has. Connects.
    ///
    /// # Errors
    /// Those of connecting.
    pub async fn look(&self) -> Result<KafkaFacts, Failure> {
        let admin = self.admin()?;
        blocking(move || {
            let found = admin
                .inner()
                .fetch_metadata(None, LOOK_BOUND)
                .map_err(|e| failure("looking at the brokers", e))?;
            Ok(KafkaFacts {
                brokers: found.brokers().len(),
            })
        })
        .await
    }

    /// The largest batch of messages that a topic takes, in bytes, as its brokers tell. `None`: they do not.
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
            Err(failure) if failure.is_transient() => failure,
            _ => refusal,
        }
    }

    /// The settings of a topic; none if the brokers do not tell them.
    async fn topic_settings(&self, topic: &str) -> Result<Vec<ConfigEntry>, Failure> {
        let doing = format!("reading the settings of topic `{topic}`");
        let options = AdminOptions::new().request_timeout(Some(CALL_BOUND));
        let found = self
            .admin()?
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
        let end = Instant::now() + LOOK_BOUND;
        loop {
            let (admin, name, doing) = (self.admin()?, topic.to_owned(), doing.to_owned());
            let marks = blocking(move || {
                let client = admin.inner();
                let known = client.fetch_metadata(Some(&name), CALL_BOUND);
                let marks = known.and_then(|_| client.fetch_watermarks(&name, 0, CALL_BOUND));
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

    /// Makes sure that a positions topic which exists already does not lose records by age. One that somebody else
    /// created gets our settings, unless it has lost records already.
    async fn ensure_compacted(&self, plan: &TopicPlan) -> Result<(), Failure> {
        let topic = &plan.name;
        let policy = |entries: &[ConfigEntry]| entries.iter().find(|e| e.name == POLICY.0)?.value.clone();
        let entries = self.topic_settings(topic).await?;
        let Some(found) = policy(&entries) else {
            tracing::warn!("cannot check that topic `{topic}` is compacted: its settings may not be read");
            return Ok(());
        };
        if found == POLICY.1 {
            return Ok(());
        }
        let doing = format!("setting cleanup.policy=compact on topic `{topic}`");
        let first = self.first_offset(topic, &doing).await?;
        let mut why = "older positions are deleted already, so changes may be sent twice";
        if first == 0 {
            // The request replaces all settings of the topic.
            let own = entries.iter().filter(|e| e.source == ConfigSource::DynamicTopic);
            let kept = own.filter_map(|e| Some((&e.name, e.value.as_ref()?)));
            let new = AlterConfig::new(ResourceSpecifier::Topic(topic));
            let new = kept
                .chain(&plan.config)
                .fold(new, |new, (name, value)| new.set(name, value));
            let options = AdminOptions::new().request_timeout(Some(CALL_BOUND));
            let altered = self.admin()?.alter_configs([&new], &options).await;
            altered.map_err(|e| failure(&doing, e))?;
            // The client does not report a refusal, and brokers learn of a change a moment later.
            let end = Instant::now() + LOOK_BOUND;
            while Instant::now() < end {
                if policy(&self.topic_settings(topic).await?).is_some_and(|now| now == POLICY.1) {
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

    /// The schema registry at an address. Of those who vouch for it the cluster's are trusted, too.
    ///
    /// # Errors
    /// `OMS-API-0001` when there is no such address.
    pub fn registry(&self, address: &str) -> Result<HttpRegistry, Failure> {
        let authorities = self.settings.tls.as_ref().and_then(|tls| tls.ca_pem.as_deref());
        HttpRegistry::new(address, authorities)
    }

    /// Creates a topic unless it is there, and tells whether it is new. The inner error is the brokers' reason to refuse.
    async fn create(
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
            .request_timeout(Some(CALL_BOUND))
            .operation_timeout(Some(CALL_BOUND));
        let results = self
            .admin()?
            .create_topics([&new], &options)
            .await
            .map_err(|e| failure(doing, e))?;
        for result in results {
            match result {
                Ok(_) => {}
                Err((_, RDKafkaErrorCode::TopicAlreadyExists)) => return Ok(Ok(false)),
                Err((_, code)) => return Ok(Err(code)),
            }
        }
        Ok(Ok(true))
    }

    fn admin(&self) -> Result<Arc<Admin>, Failure> {
        let mut kept = self.admin.lock();
        if let Some(admin) = &*kept {
            return Ok(admin.clone());
        }
        let admin: Admin = connect::base(&self.settings)
            .create()
            .map_err(|e| failure("opening a client", e))?;
        Ok(kept.insert(Arc::new(admin)).clone())
    }
}

/// Runs what blocks.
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
        let (admin, topic) = (self.admin()?, topic.to_owned());
        blocking(move || {
            let doing = format!("looking for topic `{topic}`");
            let found = admin
                .inner()
                .fetch_metadata(Some(&topic), CALL_BOUND)
                .map_err(|e| failure(&doing, e))?;
            let Some(found) = found.topics().first() else {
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
                (POLICY.0.to_owned(), POLICY.1.to_owned()),
                // Whatever the brokers compress other topics with, we can read this one.
                ("compression.type".to_owned(), "producer".to_owned()),
                ("segment.bytes".to_owned(), "16777216".to_owned()),
                ("min.cleanable.dirty.ratio".to_owned(), "0.1".to_owned()),
            ]),
        };
        let doing = format!("creating topic `{}`", plan.name);
        for copies in COPIES {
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
        let (sink, settings) = (self.clone(), self.settings.clone());
        let batch_bytes = self.batch_bytes.load(Ordering::Relaxed);
        let claim = blocking(move || KafkaClaim::new(sink, settings, batch_bytes, &token, lanes)).await?;
        Ok(Arc::new(claim))
    }

    async fn applied(&self, component: &ComponentId) -> Result<Option<ApplyCheckpoint>, Failure> {
        let topic = positions::topic_of(component);
        if self.partitions(&topic).await?.is_none() {
            return Ok(None);
        }
        let settings = self.settings.clone();
        blocking(move || Ok(positions::read(&settings, &topic)?.checkpoint())).await
    }

    async fn notes(&self, component: &ComponentId) -> Result<BTreeMap<String, Bytes>, Failure> {
        let topic = positions::topic_of(component);
        if self.partitions(&topic).await?.is_none() {
            return Ok(BTreeMap::new());
        }
        let settings = self.settings.clone();
        blocking(move || Ok(positions::read(&settings, &topic)?.notes)).await
    }

    async fn forget(&self, component: &ComponentId) -> Result<(), Failure> {
        let topic = positions::topic_of(component);
        let doing = format!("removing topic `{topic}`");
        let options = AdminOptions::new()
            .request_timeout(Some(CALL_BOUND))
            .operation_timeout(Some(CALL_BOUND));
        let results = self
            .admin()?
            .delete_topics(&[&topic], &options)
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

    fn keeps(&self, component: &ComponentId) -> String {
        format!("the topic `{}`", positions::topic_of(component))
    }
}
