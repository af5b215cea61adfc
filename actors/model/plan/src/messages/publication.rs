//! Maps a project's tables to topics and message keys, for either kind of queue.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use oms_core::{Failure, TableName, TableNameMapping, TopicPlan, codes};
use oms_meta::has_step;
use oms_proto::v1::{KafkaOptions, ProjectSpec, StepKind};

use super::{
    debezium::with_topic_prefix,
    kafka::{
        MessageOrigin, message_settings, oversized, partition_rule, partitions, published, published_under,
    },
    rocketmq::as_kafka_options,
    topic_name::TopicNaming,
};
use crate::{
    NewTableTopics, Publication, PublishedTable, TopicPlanner, options::full::MAX_PUBLISHING_WORKERS,
};

/// The project's message options, as Kafka options; `None` if it publishes no messages.
pub fn message_options(spec: &ProjectSpec) -> Option<KafkaOptions> {
    spec.kafka
        .clone()
        .map(|options| with_topic_prefix(options, &spec.name))
        .or_else(|| spec.rocketmq.as_ref().map(as_kafka_options))
}

/// The topic and key of each table, with the names that Kafka allows.
///
/// # Errors
/// As [`published`].
pub fn published_tables(
    options: &KafkaOptions,
    mappings: Vec<TableNameMapping>,
) -> Result<Vec<PublishedTable>, Failure> {
    published(options, mappings.into_iter().map(|m| (m.source, m.destination)))
}

/// The topic and key of each table, with the names that the project's kind of queue allows.
///
/// # Errors
/// As [`published`].
pub fn project_topics(
    spec: &ProjectSpec,
    options: &KafkaOptions,
    mappings: Vec<TableNameMapping>,
) -> Result<Vec<PublishedTable>, Failure> {
    let names = mappings.into_iter().map(|m| (m.source, m.destination));
    published_under(TopicNaming::for_spec(spec), options, names)
}

/// The topic rule for tables created while the project runs; `creates` says whether their topics are created.
fn new_topics(naming: TopicNaming, options: &KafkaOptions, creates: bool) -> NewTableTopics {
    let (for_topics, for_plans) = (options.clone(), options.clone());
    let plan_of: TopicPlanner = Arc::new(move |topic: &str| topic_plan(topic, &for_plans));
    NewTableTopics {
        topic_of: Arc::new(move |source: &TableName, table: &TableName| {
            let found = published_under(naming, &for_topics, [(source.clone(), table.clone())])?;
            found
                .into_iter()
                .next()
                .ok_or_else(|| Failure::new(codes::apply::INTERNAL, format!("{table} was given no topic")))
        }),
        plan: creates.then_some(plan_of),
    }
}

/// Whether the project creates topics that are missing.
pub fn creates_topics(spec: &ProjectSpec, options: &KafkaOptions) -> bool {
    has_step(spec, StepKind::StructTransfer) && !options.existing_topics_only
}

/// Builds the mapping of tables to topics, with the message settings.
pub fn publication(
    spec: &ProjectSpec,
    options: &KafkaOptions,
    origin: &MessageOrigin,
    mappings: Vec<TableNameMapping>,
) -> Result<Publication, Failure> {
    let follows = spec.replicates_ddl();
    let heartbeat = u64::from(options.heartbeat_seconds);
    Ok(Publication {
        settings: message_settings(options, origin),
        rule: partition_rule(options),
        split_key_change: options.splits_key_changes(),
        tables: project_topics(spec, options, mappings)?,
        oversized: oversized(options),
        replaces_invalid_values: options.replace_invalid_values,
        follows: follows.then(|| {
            new_topics(
                TopicNaming::for_spec(spec),
                options,
                creates_topics(spec, options),
            )
        }),
        heartbeat: (heartbeat != 0).then(|| Duration::from_secs(heartbeat)),
        registry: None,
        import_lanes: MAX_PUBLISHING_WORKERS,
    })
}

/// The topics, each once, with what it is for: the first of its tables, or large contents.
pub fn topics<'a>(options: &'a KafkaOptions, tables: &'a [PublishedTable]) -> BTreeMap<&'a str, String> {
    let mut all = BTreeMap::new();
    for table in tables {
        all.entry(table.topic.as_str())
            .or_insert_with(|| format!("table {}", table.source));
    }
    if !options.oversized_topic.is_empty() {
        all.entry(&options.oversized_topic)
            .or_insert_with(|| "large contents".to_owned());
    }
    all
}

/// The settings with which a topic is created.
pub fn topic_plan(name: &str, options: &KafkaOptions) -> TopicPlan {
    TopicPlan {
        name: name.to_owned(),
        partitions: partitions(options),
        replication: (options.replication != 0).then_some(options.replication),
        config: options
            .topic_config
            .iter()
            .map(|s| (s.name.clone(), s.value.clone()))
            .collect(),
    }
}
