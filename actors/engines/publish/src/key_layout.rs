//! Describes how a table's rows become message keys, so that a change of that is noticed.

use std::sync::Arc;

use oms_codec::{Change, PartitionRule, Router, TablePlan};
use oms_core::{Failure, TablePair, TableSchema};

use crate::{TopicSink, example::example_row};

impl TopicSink {
    /// A checksum that changes when the table's rows get other message keys: that of an example row's key, with its schema.
    /// It is stored.
    ///
    /// `None` if its messages have no key, or the format cannot take it.
    pub fn key_layout(&self, pair: &TablePair) -> Option<u32> {
        let publication = &self.publication;
        let settings = &publication.settings;
        let published = publication
            .table(&pair.source.name, &pair.destination.name)
            .ok()?;

        let mut schema = TableSchema::clone(&pair.source);
        schema.name = pair.destination.name.clone();
        let row = example_row(&schema).ok()?;
        let plan = TablePlan::new(Arc::new(schema), settings, None, &published.key_columns).ok()?;
        if !plan.has_message_key() {
            return None;
        }

        let avro_schema = plan.avro_schemas().and_then(|schemas| schemas.key);
        let mut key = Vec::from(avro_schema.unwrap_or_default());
        let insert = Change::Insert {
            table: &plan,
            after: &row,
        };
        Router::new(publication.rule, false)
            .route(&insert, 1, &mut key)
            .ok()?;
        Some(oms_codec::murmur2(&key))
    }

    /// Whether messages under a former key would mislead the consumers of a table's topic: they tell rows apart by the key, as
    /// Debezium's do, or it chooses among several partitions.
    ///
    /// # Errors
    /// Those of the queue.
    pub async fn keys_decide(&self, pair: &TablePair) -> Result<bool, Failure> {
        let publication = &self.publication;
        if publication.settings.follows_debezium() {
            return Ok(true);
        }

        let published = publication.table(&pair.source.name, &pair.destination.name)?;
        Ok(publication.rule == PartitionRule::Hash && self.queue.has_partitions(&published.topic, 2).await?)
    }
}
