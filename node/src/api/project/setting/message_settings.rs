//! Checks a change of the `kafka` or `rocketmq` options against the brokers, and creates the topics that it needs.

use oms_core::{Failure, MessageSink, PrecheckItem, PrecheckKey, PrecheckStatus, codes};
use oms_meta::MetaState;
use oms_plan::{
    MessageOrigin, creates_topics, mappings, message_options, message_settings, project_topics,
    skips_precheck, spec_of, topic_plan,
};
use oms_proto::{
    meta::ProjectRecord,
    v1::{MessageDialect, MessageFormat, ProjectSpec, ProjectState},
};

use crate::api::project::{ProjectApi, public};

/// Why an option of messages cannot change; `None` for other keys.
pub(super) fn immutable_reason(key: &str) -> Option<&'static str> {
    let name = key
        .strip_prefix("kafka.")
        .or_else(|| key.strip_prefix("rocketmq."))?;
    Some(match name.split('.').next()? {
        "partition" | "partition_number" => {
            "it cannot change: later changes of a row would go to another partition and overtake earlier ones. Create another project with topics of its own"
        }
        "tag" => {
            "it cannot change: consumers that filter by the tag would miss messages. Create another project"
        }
        "format" | "dialect" | "encoding" | "debezium_schema" | "debezium" | "business"
        | "shareplex_sequence" | "shareplex_zone" => {
            "it cannot change: one topic would hold two forms of keys or values. Create another project with topics of its own"
        }
        _ => return None,
    })
}

/// Whether the brokers say that a topic has never had a message. RocketMQ's offsets omit brokers that are away, so they prove nothing.
async fn is_unused(queue: &dyn MessageSink, topic: &str) -> Result<bool, Failure> {
    Ok(queue.partitions(topic).await?.is_none() || queue.end_offsets(topic).await?.get("") == Some(&0))
}

fn has_failed(item: &PrecheckItem) -> bool {
    item.status == PrecheckStatus::Failed
}

impl ProjectApi {
    /// Refuses options that would move a table away from its messages, or fail a precheck that the present ones pass.
    pub(super) async fn prepare_queue(
        &self,
        state: &MetaState,
        record: &ProjectRecord,
        new: &ProjectSpec,
        dry_run: bool,
    ) -> Result<(), Failure> {
        let old = spec_of(record);
        let (Some(before), Some(after)) = (message_options(&old), message_options(new)) else {
            return Ok(());
        };
        let tables = project_topics(new, &after, mappings(record))?;
        if public(record)?.state() == ProjectState::Init {
            return Ok(());
        }
        let destination = self.0.data_source(state, &record.destination_id)?;
        let queue = destination.as_queue()?;
        let sink = queue.sink(new);
        // A pattern that gave no topic has sent nothing.
        let former = |mapping| project_topics(&old, &before, vec![mapping]).ok()?.pop();
        // Debezium's own messages have the topics' prefix in the schemas of their keys.
        let [old_prefix, new_prefix] =
            [&before, &after].map(|options| message_settings(options, &MessageOrigin::default()).server);
        let keeps_keys = old_prefix == new_prefix
            || after.format() != MessageFormat::Debezium
            || matches!(after.dialect(), MessageDialect::Unspecified | MessageDialect::Oms);
        // A chosen key column may be NULL.
        let [old_nulls, new_nulls] =
            [&before, &after].map(|options| options.debezium.as_ref().is_some_and(|own| own.keep_nulls));
        let mut needed = Vec::new();
        for (mapping, table) in mappings(record).into_iter().zip(&tables) {
            match former(mapping) {
                Some(was)
                    if was == *table
                        && keeps_keys
                        && (old_nulls == new_nulls || table.key_columns.is_empty()) =>
                {
                    continue;
                }
                Some(was) if !is_unused(&*sink, &was.topic).await? => {
                    let message = format!(
                        "{} would get another topic or key, but topic `{}` has messages. Take the table out with `omsnode project \
                         objects remove`, set the option, and add the table again",
                        was.source, was.topic
                    );
                    return Err(Failure::new(codes::api::TOPIC_IN_USE, message).about_table(&was.source));
                }
                _ => needed.push(table.topic.as_str()),
            }
        }
        if after.oversized_topic != before.oversized_topic && !after.oversized_topic.is_empty() {
            needed.push(after.oversized_topic.as_str());
        }

        let mut failed = queue.precheck(new, mappings(record)).await;
        failed.retain(|item| has_failed(item) && !(item.skippable && skips_precheck(new, item.key)));
        if !failed.is_empty() {
            let earlier = queue.precheck(&old, mappings(record)).await;
            // Without an answer of the brokers nothing was checked.
            let is_known = |item: &PrecheckItem| {
                item.key != PrecheckKey::MqConnect
                    && earlier
                        .iter()
                        .any(|other| other.key == item.key && has_failed(other))
            };
            if let Some(item) = failed.iter().find(|item| !is_known(item)) {
                let message = format!("{}: {}. {}", item.key, item.message, item.action);
                return Err(Failure::new(codes::api::INVALID_ARGUMENT, message));
            }
        }

        if !dry_run && creates_topics(new, &after) {
            for topic in needed {
                sink.create_topic(&topic_plan(topic, &after)).await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use oms_meta::SETTINGS;
    use prost_reflect::DescriptorPool;

    use super::*;

    #[test]
    fn every_option_of_messages_can_change_or_has_a_reason() {
        let pool = DescriptorPool::decode(oms_proto::DESCRIPTORS).unwrap();
        for (section, message) in [
            ("kafka", "oms.v1.KafkaOptions"),
            ("rocketmq", "oms.v1.RocketmqOptions"),
        ] {
            for field in pool.get_message_by_name(message).unwrap().fields() {
                let key = format!("{section}.{}", field.name());
                let can_change = SETTINGS.iter().any(|(known, _)| *known == key);
                assert_ne!(can_change, immutable_reason(&key).is_some(), "{key}");
            }
        }
    }
}
