//! What the precheck finds at a Kafka cluster.

use std::collections::BTreeSet;

use oms_core::{
    Failure, Mapping, MessageSink as _, PrecheckItem, PrecheckSide, PrecheckStatus, codes, listed,
};
use oms_plan::{oversized, published_tables, topics};
use oms_proto::v1::KafkaOptions;
use oms_publish::{Oversized, PublishedTable};

use super::KafkaSink;

/// Bytes that a message may have beside its content without being told.
const PART_EXTRA: u64 = 1_000;

/// The items of the cluster and of these tables' topics. `creates`: the project creates topics that are missing.
pub(super) async fn items(
    kafka: &KafkaSink,
    options: &KafkaOptions,
    mappings: Vec<Mapping>,
    creates: bool,
) -> Vec<PrecheckItem> {
    let side = PrecheckSide::Destination;
    let mut items = match kafka.look().await {
        Ok(facts) => vec![PrecheckItem::passed(
            "MQ_CONNECT",
            side,
            format!("{} brokers", facts.brokers),
        )],
        Err(failure) => {
            return vec![PrecheckItem::failed(
                "MQ_CONNECT",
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
                "MQ_TOPIC_EXIST",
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

async fn topics_exist(
    kafka: &KafkaSink,
    options: &KafkaOptions,
    tables: &[PublishedTable],
    creates: bool,
) -> PrecheckItem {
    let key = "MQ_TOPIC_EXIST";
    let (mut missing, mut there, mut short) = (Vec::new(), 0, Vec::new());
    for topic in topics(options, tables).into_keys() {
        match kafka.partitions(topic).await {
            Ok(None) => missing.push(topic.to_owned()),
            Ok(Some(n)) if n <= options.partition_number => short.push(topic.to_owned()),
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
    let key = "MQ_REGISTRY";
    let looked = match kafka.registry(&options.registry) {
        Ok(registry) => registry.look().await,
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
            "Correct `kafka.registry`, or start the registry.",
        ),
    }
}

/// Tells the least bound on messages, which rows may exceed that nobody has seen yet.
async fn message_size(kafka: &KafkaSink, options: &KafkaOptions, tables: &[PublishedTable]) -> PrecheckItem {
    let key = "MQ_MESSAGE_SIZE";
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
    let words = match least {
        None => "no topic tells how large its messages may be".to_owned(),
        Some((bytes, topic)) => match oversized(options) {
            Oversized::Whole => {
                format!("messages may have {bytes} bytes (topic `{topic}`); a larger one stops the project")
            }
            // Key, headers and what a batch adds to a part.
            Oversized::Split(part) | Oversized::PutAside { most: part, .. }
                if part.get() as u64 + PART_EXTRA > bytes =>
            {
                let what = format!(
                    "topic `{topic}` takes {bytes} bytes, and parts have up to {part} beside key and headers"
                );
                let failure = Failure::new(codes::message::TOO_LARGE, what);
                let action = "Make `kafka.split_bytes` smaller, or let the topic take more.";
                return PrecheckItem::failed(key, PrecheckSide::Destination, &failure, action).skippable();
            }
            Oversized::Split(part) | Oversized::PutAside { most: part, .. } => {
                format!(
                    "messages may have {bytes} bytes (topic `{topic}`); contents above {part} come in parts"
                )
            }
        },
    };
    PrecheckItem::passed(key, PrecheckSide::Destination, words)
}
