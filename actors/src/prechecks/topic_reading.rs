//! Checks that the account may read the topics, which the daily verification does.

use std::collections::BTreeSet;

use oms_core::{Failure, MessageSink, PrecheckItem, PrecheckKey, PrecheckSide};
use oms_meta::has_step;
use oms_proto::v1::{ProjectSpec, StepKind};

/// The topics that are tried. Rights are usually granted by prefix, so a few stand for all.
const MAX_TRIED_TOPICS: usize = 5;

/// The item `MQ_TOPIC_READ`. None unless the topics are going to be verified and one exists: brokers say nothing of a missing one.
pub(super) async fn item(
    spec: &ProjectSpec,
    sink: &dyn MessageSink,
    topics: &BTreeSet<String>,
) -> Option<PrecheckItem> {
    let is_scheduled =
        has_step(spec, StepKind::IncrTransfer) && !spec.verify.is_some_and(|verify| verify.only_on_request);
    if spec.kafka.is_none() || !is_scheduled {
        return None;
    }

    let (key, side) = (PrecheckKey::MqTopicRead, PrecheckSide::Destination);
    let mut item = None;
    for topic in topics.iter().take(MAX_TRIED_TOPICS) {
        // `MQ_TOPIC_EXIST` reports a topic that cannot be looked up.
        if !matches!(sink.partitions(topic).await, Ok(Some(_))) {
            continue;
        }

        if let Err(failure) = read_at_end(sink, topic).await {
            let message = format!(
                "topic `{topic}` cannot be read, so it would stay unverified: {}",
                failure.text()
            );
            let action =
                "Grant the account Read on the tables' topics, or set `verify.only_on_request: true`.";
            return Some(PrecheckItem::warning(key, side, message, action));
        }
        item = Some(PrecheckItem::passed(key, side, "the account may read the topics"));
    }
    item
}

/// Fetches at the end of a topic's first partition, which takes the right even if there is no message.
async fn read_at_end(sink: &dyn MessageSink, topic: &str) -> Result<(), Failure> {
    let mut reader = sink.reader().await?;
    let extent = reader.extent(topic).await?;
    let end = extent.partitions.first().map_or(0, |offsets| offsets.end);

    reader.seek(topic, 0, end..end.saturating_add(1)).await?;
    reader.next_batch().await.map(drop)
}
