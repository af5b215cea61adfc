//! Prechecks of a RocketMQ destination.

use oms_core::{
    Failure, MessageSink as _, PrecheckItem, PrecheckKey, PrecheckSide, TableNameMapping, codes, listed,
};
use oms_plan::{OversizePolicy, PublishedTable, as_kafka_options, oversized, published_to_rocketmq, topics};
use oms_proto::v1::RocketmqOptions;

use crate::RocketmqSink;

/// Bytes that properties add to a part: key, tag, and who sent it.
const PART_EXTRA: u64 = 8_000;

/// The items of the cluster and of these tables' topics. `creates`: the project creates topics that are missing.
pub(crate) async fn items(
    sink: &RocketmqSink,
    options: &RocketmqOptions,
    mappings: Vec<TableNameMapping>,
    creates: bool,
) -> Vec<PrecheckItem> {
    let side = PrecheckSide::Destination;
    let mut items = match sink.look().await {
        Ok(facts) => {
            let version = facts.version.unwrap_or_else(|| "of unknown version".to_owned());
            vec![PrecheckItem::passed(
                PrecheckKey::MqConnect,
                side,
                format!("{} brokers, {version}", facts.brokers),
            )]
        }
        Err(failure) => {
            let action = "Check the name servers' addresses, access key and secret key.";
            return vec![PrecheckItem::failed(
                PrecheckKey::MqConnect,
                side,
                &failure,
                action,
            )];
        }
    };
    let tables = published_to_rocketmq(options, mappings.into_iter().map(|m| (m.source, m.destination)));
    items.push(match tables {
        Ok(tables) => topics_exist(sink, options, &tables, creates).await,
        Err(failure) => PrecheckItem::failed(
            PrecheckKey::MqTopicExist,
            PrecheckSide::Destination,
            &failure,
            "Correct `rocketmq.topic`.",
        ),
    });
    items.push(message_size(sink, options).await);
    items
}

async fn topics_exist(
    sink: &RocketmqSink,
    options: &RocketmqOptions,
    tables: &[PublishedTable],
    creates: bool,
) -> PrecheckItem {
    let key = PrecheckKey::MqTopicExist;
    let (mut missing, mut there) = (Vec::new(), 0);
    for topic in topics(&as_kafka_options(options), tables).into_keys() {
        match sink.partitions(topic).await {
            Ok(None) => missing.push(topic.to_owned()),
            Ok(Some(_)) => there += 1,
            Err(failure) => {
                return PrecheckItem::failed(
                    key,
                    PrecheckSide::Destination,
                    &failure,
                    "Check that all brokers run.",
                );
            }
        }
    }
    if missing.is_empty() {
        return PrecheckItem::passed(
            key,
            PrecheckSide::Destination,
            format!("all {there} topics exist"),
        );
    }
    if creates {
        let message = format!("{there} topics exist, {} will be created", missing.len());
        return PrecheckItem::passed(key, PrecheckSide::Destination, message);
    }
    let failure = Failure::new(codes::message::TOPIC_MISSING, listed(&missing));
    let action = "Create the topics, or choose the step `schema` without `rocketmq.existing_topics_only`.";
    PrecheckItem::failed(key, PrecheckSide::Destination, &failure, action)
}

/// Reports the limit on message size, which future rows may exceed.
async fn message_size(sink: &RocketmqSink, options: &RocketmqOptions) -> PrecheckItem {
    let key = PrecheckKey::MqMessageSize;
    let bytes = match sink.largest_message().await {
        Ok(Some(bytes)) => bytes,
        Ok(None) => {
            return PrecheckItem::passed(
                key,
                PrecheckSide::Destination,
                "no broker tells how large messages may be".to_owned(),
            );
        }
        Err(failure) => {
            return PrecheckItem::unchecked(
                key,
                PrecheckSide::Destination,
                &failure,
                "Let the account read the brokers' settings.",
            )
            .skippable();
        }
    };
    match oversized(&as_kafka_options(options)) {
        OversizePolicy::Whole => PrecheckItem::passed(
            key,
            PrecheckSide::Destination,
            format!("messages may have {bytes} bytes; a larger one stops the project"),
        ),
        OversizePolicy::Split(part) | OversizePolicy::PutAside { most: part, .. }
            if part.get() as u64 + PART_EXTRA > bytes =>
        {
            let what =
                format!("brokers take {bytes} bytes, and parts have up to {part} beside their properties");
            let failure = Failure::new(codes::message::TOO_LARGE, what);
            let action = "Make `rocketmq.split_bytes` smaller, or raise `maxMessageSize` of the brokers.";
            PrecheckItem::failed(key, PrecheckSide::Destination, &failure, action).skippable()
        }
        OversizePolicy::Split(part) | OversizePolicy::PutAside { most: part, .. } => PrecheckItem::passed(
            key,
            PrecheckSide::Destination,
            format!("messages may have {bytes} bytes; contents above {part} come in parts"),
        ),
    }
}
