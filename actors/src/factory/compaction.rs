//! Tells a running stream which of its topics are compacted.

use std::collections::BTreeSet;

use async_trait::async_trait;
use oms_connector::DataSource;
use oms_core::{Failure, PrecheckKey};
use oms_plan::skips_precheck;
use oms_proto::v1::{KafkaOptions, ProjectSpec};
use oms_publish::CompactionProbe;
use parking_lot::Mutex;

use crate::prechecks::topic_rows::compacts_new_topics;

/// Asks a project's brokers, as the precheck `MQ_COMPACTION` does.
pub(super) struct BrokerCompaction {
    destination: DataSource,
    /// The answer for a topic whose policy the brokers do not show.
    compacts_new_topics: bool,
    /// Topics known not to be compacted are not queried again. The others are, because the user may have changed their
    /// policy after a stop.
    uncompacted: Mutex<BTreeSet<String>>,
}

impl BrokerCompaction {
    /// `None` if the project skips the precheck.
    pub(super) fn new(spec: &ProjectSpec, options: &KafkaOptions, destination: &DataSource) -> Option<Self> {
        (!skips_precheck(spec, PrecheckKey::MqCompaction)).then(|| Self {
            destination: destination.clone(),
            compacts_new_topics: compacts_new_topics(options),
            uncompacted: Mutex::default(),
        })
    }
}

#[async_trait]
impl CompactionProbe for BrokerCompaction {
    async fn compacted(&self, mut topics: BTreeSet<String>) -> Result<BTreeSet<String>, Failure> {
        topics.retain(|topic| !self.uncompacted.lock().contains(topic));
        let known = self.destination.as_queue()?.compaction(&topics).await?;
        topics.retain(|topic| known.get(topic).copied().unwrap_or(self.compacts_new_topics));
        let uncompacted = known.into_keys().filter(|topic| !topics.contains(topic));
        self.uncompacted.lock().extend(uncompacted);
        Ok(topics)
    }
}
