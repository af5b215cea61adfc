//! The messages that a compacted topic would lose. The precheck and the running stream share these rules.

use std::collections::BTreeSet;

use async_trait::async_trait;
use oms_core::{Failure, TableName, TableSchema, codes, listed};

/// Finds out which topics are compacted.
#[async_trait]
pub trait CompactionProbe: Send + Sync {
    /// Returns those of these topics that are compacted.
    async fn compacted(&self, topics: BTreeSet<String>) -> Result<BTreeSet<String>, Failure>;
}

/// A kind of message that compaction destroys, because it keeps only the last message of each key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompactionLoss {
    /// The parts of a message share its key.
    SplitMessages,
    /// The rows of a table without a key have one message key, or none.
    KeylessRows,
}

/// Whether a table's messages have no key of their row. `chosen` are the `key_columns` of its topic rule.
pub fn lacks_message_key(table: &TableSchema, chosen: &[String]) -> bool {
    chosen.is_empty() && table.row_key_columns().is_none()
}

impl CompactionLoss {
    /// Describes the loss of these tables, and the options that avoid it.
    pub fn describe(self, tables: &[String]) -> (String, String) {
        let tables = listed(tables);
        match self {
            Self::SplitMessages => (
                format!("compaction keeps only the last part of a split message of {tables}"),
                "Set `kafka.oversized: claim_check` with `kafka.oversized_topic`.".to_owned(),
            ),
            Self::KeylessRows => (
                format!("a compacted topic refuses or discards the rows of tables without a key: {tables}"),
                "Name unique columns in `key_columns` of `kafka.topics`, or give these tables topics with cleanup.policy=delete.".to_owned(),
            ),
        }
    }

    /// The failure of a running stream that is about to send such a message. The table can be parked.
    pub(crate) fn failure(self, table: &TableName, topic: &str) -> Failure {
        let (loss, options) = self.describe(&[table.to_string()]);
        let ways_out = match self {
            Self::SplitMessages => format!("{options} Or set cleanup.policy=delete on topic `{topic}`."),
            Self::KeylessRows => format!(
                "Give the table a key at the source and rebuild it. Or set cleanup.policy=delete on topic `{topic}`."
            ),
        };
        let detail = format!(
            "{loss}; the row was not sent. {ways_out} Then resume, or rebuild the table if it is parked"
        );
        Failure::new(codes::message::COMPACTED, detail).of_table(table)
    }
}

#[cfg(test)]
mod tests {
    use std::{num::NonZeroUsize, sync::Arc};

    use oms_codec::Format;
    use oms_core::TablePair;

    use super::*;
    use crate::{
        composer::{ComposerContext, MessageComposer},
        example::{
            insert,
            tests::{publication, table},
        },
    };
    use oms_plan::OversizePolicy;

    struct FixedProbe(bool);

    #[async_trait]
    impl CompactionProbe for FixedProbe {
        async fn compacted(&self, topics: BTreeSet<String>) -> Result<BTreeSet<String>, Failure> {
            Ok(topics.into_iter().filter(|_| self.0).collect())
        }
    }

    #[tokio::test]
    async fn only_messages_that_compaction_would_destroy_are_refused() {
        let (small, large) = (NonZeroUsize::new(10), NonZeroUsize::new(1 << 20));
        for (has_key, has_chosen_key, part_bytes, is_compacted, is_refused) in [
            (true, false, None, true, false),
            (false, false, None, true, true),
            (false, false, None, false, false),
            (false, true, None, true, false),
            (true, false, small, true, true),
            (true, false, small, false, false),
            (true, false, large, true, false),
        ] {
            let mut schema = TableSchema::clone(&table());
            schema.keys.retain(|_| has_key);
            let schema = Arc::new(schema);
            let mut published = publication(Format::Default, &schema, &schema.name);
            published.oversized = part_bytes.map_or(OversizePolicy::Whole, OversizePolicy::Split);
            published.tables[0].key_columns = Vec::from_iter(has_chosen_key.then(|| "c0".to_owned()));
            let pairs = [TablePair::by_name(schema.clone(), schema.clone()).unwrap()];
            let mut context = ComposerContext::new(&published, &pairs, "s".to_owned(), |_| Some(1)).unwrap();
            context.learn_compaction(&FixedProbe(is_compacted)).await.unwrap();
            let mut composer = MessageComposer::new(Arc::new(context), Arc::new(|| 0));
            let change = insert(&schema, 1).unwrap();
            let row = change.after.clone().unwrap();
            let failures = [
                composer.changes(&[change], None).err(),
                composer.rows(0, &[row], Default::default()).err(),
            ];
            for failure in failures {
                assert_eq!(failure.is_some(), is_refused, "{failure:?}");
                if let Some(failure) = failure {
                    assert_eq!(failure.code(), codes::message::COMPACTED);
                    assert_eq!(failure.table(), Some(&schema.name));
                }
            }
        }
    }
}
