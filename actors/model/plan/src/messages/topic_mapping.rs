//! The publication: a project's mapping of tables to topics, with its format and partitioning settings.

use std::{borrow::Cow, num::NonZeroUsize, sync::Arc, time::Duration};

use oms_codec::{MessageSettings, PartitionRule};
use oms_core::{Failure, SchemaRegistry, TableName, TopicPlan, codes};

/// A project's mapping of tables to topics, with its format and partitioning settings.
#[derive(Clone, Debug)]
pub struct Publication {
    /// How messages are written.
    pub settings: MessageSettings,
    /// How the messages are spread over partitions.
    pub rule: PartitionRule,
    /// Whether an update that changes the key of its message becomes a delete and an insert.
    pub split_key_change: bool,
    /// The tables.
    pub tables: Vec<PublishedTable>,
    /// The handling of oversized payloads.
    pub oversized: OversizePolicy,
    /// Values that no message can hold are replaced, and named in a header.
    pub replaces_invalid_values: bool,
    /// Set if DDL statements are published and tables may be added while the project runs.
    pub follows: Option<NewTableTopics>,
    /// The interval of heartbeats to every partition. `None`: never.
    pub heartbeat: Option<Duration>,
    /// Where the schemas of messages are registered that need it.
    pub registry: Option<Arc<dyn SchemaRegistry>>,
    /// How many writers full import may have at a time; each is a lane of the queue.
    pub import_lanes: u32,
}

/// The policy for large payloads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OversizePolicy {
    /// Messages are sent whole, whatever their size.
    Whole,
    /// Larger messages are sent in parts of at most so many.
    Split(NonZeroUsize),
    /// Larger messages are put into a topic of their own, in such parts.
    PutAside {
        /// The bytes.
        most: NonZeroUsize,
        /// The topic.
        topic: String,
    },
}

/// A table whose rows become messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishedTable {
    /// The table's name at the source.
    pub source: TableName,
    /// The table's name in messages.
    pub published: TableName,
    /// The table's topic.
    pub topic: String,
    /// The columns by whose values messages are keyed; empty: those of the table's key.
    pub key_columns: Vec<String>,
}

/// The topic settings for tables that are created while a project runs.
#[derive(Clone, derive_more::Debug)]
#[debug("NewTableTopics({:?})", self.plan.is_some())]
pub struct NewTableTopics {
    /// The topic of a table, by its names at the source and in messages.
    pub topic_of: TopicResolver,
    /// How a topic is created that is missing. `None`: it is not, and the project stops.
    pub plan: Option<TopicPlanner>,
}

/// Returns the topic of a table, given its names at the source and in messages.
pub type TopicResolver = Arc<dyn Fn(&TableName, &TableName) -> Result<PublishedTable, Failure> + Send + Sync>;
/// Returns the creation settings for the topic of the given name.
pub type TopicPlanner = Arc<dyn Fn(&str) -> TopicPlan + Send + Sync>;

impl Publication {
    /// The table of these names at the source and in messages.
    ///
    /// # Errors
    /// `OMS-APPLY-0008` for a table that the project does not have; `OMS-API-0001` for a pattern that gives no topic.
    pub fn table(
        &self,
        source: &TableName,
        published: &TableName,
    ) -> Result<Cow<'_, PublishedTable>, Failure> {
        let known = self.tables.iter();
        if let Some(table) = known
            .into_iter()
            .find(|t| t.published == *published && t.source == *source)
        {
            return Ok(Cow::Borrowed(table));
        }
        match &self.follows {
            Some(new) => (new.topic_of)(source, published).map(Cow::Owned),
            None => Err(Failure::new(
                codes::apply::INTERNAL,
                format!("{published} has no topic in this project"),
            )),
        }
    }
}
