//! Prechecks of a Kafka destination.

use std::collections::BTreeSet;

use oms_core::{
    Failure, MessageSink as _, PrecheckItem, PrecheckKey, PrecheckSide, PrecheckStatus, TableNameMapping,
    codes, listed,
};
use oms_plan::{OversizePolicy, PublishedTable, oversized, published_tables, topics};
use oms_proto::v1::{KafkaOptions, MessageCompression, MessageDialect, MessageFormat};

use super::{KafkaFacts, KafkaSink};
use crate::OldBrokers;

/// Bytes that a message may have beside its content without a warning.
const PART_EXTRA: u64 = 1_000;

/// The items of the cluster and of these tables' topics. `creates`: the project creates topics that are missing.
pub(super) async fn items(
    kafka: &KafkaSink,
    options: &KafkaOptions,
    mappings: Vec<TableNameMapping>,
    creates: bool,
) -> Vec<PrecheckItem> {
    let side = PrecheckSide::Destination;
    let mut items: Vec<_> = match kafka.look().await {
        Ok(facts) => {
            let connected =
                PrecheckItem::passed(PrecheckKey::MqConnect, side, format!("{} brokers", facts.brokers));
            let delivery = delivery(kafka.clients.settings.old_brokers, facts, options);
            [connected, delivery]
                .into_iter()
                .chain(compression(facts, options))
                .collect()
        }
        Err(failure) => {
            return vec![PrecheckItem::failed(
                PrecheckKey::MqConnect,
                side,
                &failure,
                "Check addresses, account and encryption.",
            )];
        }
    };
    let tables = match published_tables(options, mappings) {
        Ok(tables) => tables,
        Err(failure) => {
            items.push(PrecheckItem::failed(
                PrecheckKey::MqTopicExist,
                side,
                &failure,
                "Correct `kafka.topic`.",
            ));
            return items;
        }
    };
    items.push(topics_exist(kafka, options, &tables, creates).await);
    items.push(message_size(kafka, options, &tables).await);
    if !options.registry.is_empty() {
        items.push(registry(kafka, options).await);
    }
    items
}

fn warning(key: PrecheckKey, message: String, action: &str) -> PrecheckItem {
    PrecheckItem::warning(key, PrecheckSide::Destination, message, action)
}

/// Whether changes arrive exactly once, and what old brokers cannot carry.
fn delivery(old: Option<OldBrokers>, facts: KafkaFacts, options: &KafkaOptions) -> PrecheckItem {
    let (key, side) = (PrecheckKey::MqDelivery, PrecheckSide::Destination);
    let Some(old) = old else {
        return match facts.require_transactions() {
            Ok(()) => PrecheckItem::passed(key, side, "exactly once for consumers of committed messages"),
            Err(failure) => {
                PrecheckItem::failed(key, side, &failure, "Use a data source with `--broker-version`.")
            }
        };
    };
    if oversized(options) != OversizePolicy::Whole {
        let what = "brokers before 0.11 drop headers, without which parts of messages cannot be put together";
        let failure = Failure::new(codes::message::BROKER_REFUSED, what);
        return PrecheckItem::failed(
            key,
            side,
            &failure,
            "Leave `kafka.oversized` out, and raise the topics' limit.",
        );
    }
    let mut detail = "at least once: brokers before 0.11 have no transactions, so changes may be sent again after an error or \
                     a failover. They have no headers, so a change whose row is not logged in full stops the project"
        .to_owned();
    if options.format() == MessageFormat::Debezium
        && matches!(
            options.dialect(),
            MessageDialect::Upstream | MessageDialect::Debezium3
        )
    {
        detail.push_str(", and `__debezium.oldkey` and `__debezium.newkey` are left out");
    }
    if old == OldBrokers::V0_9 {
        detail.push_str(". Records of 0.9 have no timestamp");
    }
    warning(
        key,
        detail,
        "Make consumers idempotent, or use Kafka 0.11 or later.",
    )
}

/// Whether the brokers take the compression, if there is one.
fn compression(facts: KafkaFacts, options: &KafkaOptions) -> Option<PrecheckItem> {
    let (key, side) = (PrecheckKey::MqCompression, PrecheckSide::Destination);
    Some(match options.compression() {
        MessageCompression::Unspecified | MessageCompression::None => return None,
        MessageCompression::Zstd if !facts.zstd => {
            let what = "zstd needs Kafka 2.1: these brokers would get uncompressed messages";
            let failure = Failure::new(codes::message::BROKER_REFUSED, what);
            PrecheckItem::failed(
                key,
                side,
                &failure,
                "Choose gzip, snappy or lz4 as `kafka.compression`.",
            )
            .skippable()
        }
        chosen => PrecheckItem::passed(key, side, format!("the brokers take {}", chosen.name())),
    })
}

async fn topics_exist(
    kafka: &KafkaSink,
    options: &KafkaOptions,
    tables: &[PublishedTable],
    creates: bool,
) -> PrecheckItem {
    let key = PrecheckKey::MqTopicExist;
    let (mut missing, mut there, mut short) = (Vec::new(), 0, Vec::new());
    let metadata = oms_plan::metadata_topics(options);
    let mut wanted: Vec<(&str, u32)> = Vec::new();
    wanted.extend(
        topics(options, tables)
            .into_keys()
            .map(|topic| (topic, options.partition_number)),
    );
    wanted.extend(metadata.iter().flatten().map(|plan| (plan.name.as_str(), 0)));
    for (topic, partition) in wanted {
        match kafka.partitions(topic).await {
            Ok(None) => missing.push(topic.to_owned()),
            Ok(Some(n)) if n <= partition => short.push(topic.to_owned()),
            Ok(Some(_)) => there += 1,
            Err(failure) => {
                return PrecheckItem::failed(
                    key,
                    PrecheckSide::Destination,
                    &failure,
                    "Let the account describe the topics.",
                );
            }
        }
    }
    if !short.is_empty() {
        let what = format!(
            "no partition number {}: {}",
            options.partition_number,
            listed(&short)
        );
        let failure = Failure::new(codes::message::TOPIC_MISSING, what);
        return PrecheckItem::failed(
            key,
            PrecheckSide::Destination,
            &failure,
            "Add partitions, or choose another number.",
        );
    }
    if missing.is_empty() {
        return PrecheckItem::passed(
            key,
            PrecheckSide::Destination,
            format!("all {there} topics exist"),
        );
    }
    if creates && kafka.clients.settings.old_brokers == Some(OldBrokers::V0_9) {
        let action = "Create the topics with kafka-topics.sh.";
        if options.replication != 0 || !options.topic_config.is_empty() {
            let what = format!(
                "Kafka 0.9 takes neither `replication` nor `topic_config` for {}",
                listed(&missing)
            );
            let failure = Failure::new(codes::message::TOPIC_MISSING, what);
            return PrecheckItem::failed(key, PrecheckSide::Destination, &failure, action);
        }
        let detail = format!(
            "Kafka 0.9 creates topics only with auto.create.topics.enable, and with its num.partitions instead of `kafka.partitions`: {}",
            listed(&missing)
        );
        return warning(key, detail, action);
    }
    if creates {
        return PrecheckItem::passed(
            key,
            PrecheckSide::Destination,
            format!("{} topics exist, {} will be created", there, missing.len()),
        );
    }
    let failure = Failure::new(codes::message::TOPIC_MISSING, listed(&missing));
    let action = "Create the topics, or choose the step `schema` without `kafka.existing_topics_only`.";
    PrecheckItem::failed(key, PrecheckSide::Destination, &failure, action)
}

/// Whether the schema registry answers. Nothing is registered yet.
async fn registry(kafka: &KafkaSink, options: &KafkaOptions) -> PrecheckItem {
    let key = PrecheckKey::MqRegistry;
    let looked = match kafka.registry(&options.registry) {
        Ok(registry) => registry.check_reachable().await,
        Err(failure) => Err(failure),
    };
    match looked {
        Ok(()) => PrecheckItem::passed(
            key,
            PrecheckSide::Destination,
            format!("{} answers", options.registry),
        ),
        Err(failure) => PrecheckItem::failed(
            key,
            PrecheckSide::Destination,
            &failure,
            "Correct `kafka.registry` or the data source's login for it, or start the registry.",
        ),
    }
}

/// Reports the smallest limit on message size, which future rows may exceed.
async fn message_size(kafka: &KafkaSink, options: &KafkaOptions, tables: &[PublishedTable]) -> PrecheckItem {
    let key = PrecheckKey::MqMessageSize;
    let mut least: Option<(u64, &str)> = None;
    let names: BTreeSet<&str> = topics(options, tables).into_keys().collect();
    for topic in names {
        match kafka.partitions(topic).await {
            Ok(Some(_)) => {}
            _ => continue,
        }
        match kafka.largest_batch(topic).await {
            Ok(Some(bytes)) if least.is_none_or(|(b, _)| bytes < b) => least = Some((bytes, topic)),
            Ok(_) => {}
            Err(failure) => {
                return PrecheckItem {
                    status: PrecheckStatus::NotChecked,
                    skippable: true,
                    ..PrecheckItem::failed(
                        key,
                        PrecheckSide::Destination,
                        &failure,
                        "Let the account describe the topics' settings.",
                    )
                    .skippable()
                };
            }
        }
    }
    let detail = match least {
        None => "no topic tells how large its messages may be".to_owned(),
        Some((bytes, topic)) => match oversized(options) {
            OversizePolicy::Whole => {
                format!("messages may have {bytes} bytes (topic `{topic}`); a larger one stops the project")
            }
            // Key, headers and what a batch adds to a part.
            OversizePolicy::Split(part) | OversizePolicy::PutAside { most: part, .. }
                if part.get() as u64 + PART_EXTRA > bytes =>
            {
                let what = format!(
                    "topic `{topic}` takes {bytes} bytes, and parts have up to {part} beside key and headers"
                );
                let failure = Failure::new(codes::message::TOO_LARGE, what);
                let action = "Make `kafka.split_bytes` smaller, or let the topic take more.";
                return PrecheckItem::failed(key, PrecheckSide::Destination, &failure, action).skippable();
            }
            OversizePolicy::Split(part) | OversizePolicy::PutAside { most: part, .. } => {
                format!(
                    "messages may have {bytes} bytes (topic `{topic}`); contents above {part} come in parts"
                )
            }
        },
    };
    PrecheckItem::passed(key, PrecheckSide::Destination, detail)
}
