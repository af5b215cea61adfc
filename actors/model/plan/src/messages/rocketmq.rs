//! The `rocketmq` section of a spec: defaults, validation and topics.

use oms_core::{Failure, TableName};
use oms_proto::v1::{
    KafkaOptions, MessageFormat, MessagePartition, OversizedMessages, ProjectSpec, RocketmqOptions,
    Tombstones,
};

use super::{kafka, topic_name::TopicNaming};
use crate::{PublishedTable, options::or};

/// Queues on each broker of topics that are created, where the spec says nothing.
const DEFAULT_QUEUES: u32 = 4;
/// This one catches a slip.
const MAX_QUEUES: u32 = 1_000;
/// Characters of a topic's name, and of a group's, which RocketMQ bounds.
pub(super) const MAX_TOPIC_LEN: usize = 127;
const MAX_GROUP_LEN: usize = 120;
/// Milliseconds that a broker may be given to answer.
const TIMEOUT_MS_RANGE: std::ops::RangeInclusive<u32> = 100..=60_000;

/// The options that both kinds of queue share, as Kafka options.
pub fn as_kafka_options(options: &RocketmqOptions) -> KafkaOptions {
    KafkaOptions {
        format: options.format,
        topic: options.topic.clone(),
        topics: options.topics.clone(),
        partition: options.partition,
        split_key_change: options.split_key_change,
        existing_topics_only: options.existing_topics_only,
        partitions: if options.existing_topics_only || options.queues != 0 {
            options.queues
        } else {
            DEFAULT_QUEUES
        },
        business: options.business.clone(),
        debezium_schema: options.debezium_schema,
        oversized: options.oversized,
        split_bytes: options.split_bytes,
        dialect: options.dialect,
        heartbeat_seconds: options.heartbeat_seconds,
        replace_invalid_values: options.replace_invalid_values,
        shareplex_sequence: options.shareplex_sequence,
        shareplex_zone: options.shareplex_zone.clone(),
        // Topics are not compacted, and take no message without content.
        tombstones: Tombstones::None as i32,
        ..KafkaOptions::default()
    }
}

/// The section with the defaults of all options that apply. An empty `tag` stays: no value means the same.
pub fn resolved_rocketmq(options: &RocketmqOptions) -> RocketmqOptions {
    let common = kafka::resolved(&as_kafka_options(options));
    RocketmqOptions {
        format: common.format,
        topic: common.topic,
        partition: common.partition,
        split_key_change: common.split_key_change,
        queues: common.partitions,
        debezium_schema: common.debezium_schema,
        oversized: common.oversized,
        split_bytes: common.split_bytes,
        dialect: common.dialect,
        shareplex_zone: common.shareplex_zone,
        producer_group: or(options.producer_group.as_str(), "OMS").to_owned(),
        send_timeout_ms: or(options.send_timeout_ms, 3_000),
        ..options.clone()
    }
}

fn is_plain(text: &str) -> bool {
    text.chars()
        .all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'))
}

pub(super) fn name_problem(topic: &str) -> Option<&'static str> {
    if topic.len() > MAX_TOPIC_LEN {
        Some("a topic's name has 1 to 127 characters")
    } else if !is_plain(topic) {
        Some("a topic's name has only ASCII letters, digits, `_` and `-`")
    } else if topic.starts_with("omsnode_") {
        Some("topics whose names begin with `omsnode_` hold positions")
    } else if topic.to_ascii_lowercase().starts_with("rmq_sys_") {
        Some("topics whose names begin with `rmq_sys_` are RocketMQ's own")
    } else {
        None
    }
}

/// Rewords a problem with a shared option in RocketMQ's terms.
fn in_rocketmq_terms(problem: &str) -> String {
    match problem.strip_prefix("kafka") {
        Some(rest) => format!("rocketmq{rest}"),
        None => problem
            .replace("to Kafka", "to RocketMQ")
            .replace("`kafka`", "`rocketmq`"),
    }
}

/// The topic and key of each table, given as source and published names.
///
/// # Errors
/// `OMS-API-0001` with all rules and patterns that give no topic.
pub fn published_to_rocketmq(
    options: &RocketmqOptions,
    tables: impl IntoIterator<Item = (TableName, TableName)>,
) -> Result<Vec<PublishedTable>, Failure> {
    kafka::published_under(TopicNaming::Rocketmq, &as_kafka_options(options), tables)
}

/// Checks what can be said of a project to RocketMQ without its tables.
pub(crate) fn check_rocketmq(spec: &ProjectSpec, options: &RocketmqOptions, problems: &mut Vec<String>) {
    let mut common = Vec::new();
    kafka::check_kafka(spec, &as_kafka_options(options), &mut common);
    problems.extend(common.iter().map(|p| in_rocketmq_terms(p)));
    let mut problem = |text: String| problems.push(text);
    if spec.steps.is_some_and(|s| s.verification) {
        problem("steps.verification: RocketMQ's topics are not verified; leave the step out".to_owned());
    }
    if spec.verify.is_some() {
        problem("verify: has no effect on a project to RocketMQ".to_owned());
    }
    if options.oversized() == OversizedMessages::ClaimCheck {
        problem("rocketmq.oversized: `fail` or `split`".to_owned());
    }
    if spec.kafka.is_some() {
        problem("kafka: a project has one destination, and `rocketmq` is there, too".to_owned());
    }
    if options.format() == MessageFormat::Maxwell {
        problem("rocketmq.format: `maxwell` is for Kafka only".to_owned());
    }
    if options.dialect() == oms_proto::v1::MessageDialect::Debezium3 {
        problem("rocketmq.dialect: `debezium_3` is for Kafka only".to_owned());
    }
    if options.partition() == MessagePartition::One {
        problem("rocketmq.partition: hash or table".to_owned());
    }
    if options.queues > MAX_QUEUES {
        problem(format!("rocketmq.queues: at most {MAX_QUEUES}"));
    }
    if options
        .tag
        .chars()
        .any(|c| c.is_whitespace() || c.is_control() || c == '|')
    {
        problem("rocketmq.tag: one word without `|`".to_owned());
    }
    if options.producer_group.len() > MAX_GROUP_LEN || !is_plain(&options.producer_group) {
        problem(format!(
            "rocketmq.producer_group: up to {MAX_GROUP_LEN} ASCII letters, digits, `_` and `-`"
        ));
    }
    if options.send_timeout_ms != 0 && !TIMEOUT_MS_RANGE.contains(&options.send_timeout_ms) {
        problem(format!(
            "rocketmq.send_timeout_ms: between {} and {}",
            TIMEOUT_MS_RANGE.start(),
            TIMEOUT_MS_RANGE.end()
        ));
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::{DebeziumSchema, IncrementalOptions, Steps, TopicRule};

    use super::*;

    #[test]
    fn all_problems_are_named_at_once_and_in_its_own_words() {
        let options = RocketmqOptions {
            format: MessageFormat::Maxwell as i32,
            partition: MessagePartition::One as i32,
            queues: 5_000,
            tag: "a||b".into(),
            producer_group: "a b".into(),
            send_timeout_ms: 1,
            split_bytes: 7,
            debezium_schema: DebeziumSchema::Connect as i32,
            heartbeat_seconds: 1_000_000,
            topics: vec![TopicRule {
                tables: "nodot".into(),
                ..Default::default()
            }],
            ..Default::default()
        };
        let spec = ProjectSpec {
            steps: Some(Steps {
                verification: true,
                ..Default::default()
            }),
            incremental: Some(IncrementalOptions {
                lanes: 3,
                ..Default::default()
            }),
            kafka: Some(KafkaOptions::default()),
            ..Default::default()
        };
        let mut problems = Vec::new();
        check_rocketmq(&spec, &options, &mut problems);
        let all = problems.join("\n");
        for part in [
            "rocketmq.format:",
            "rocketmq.partition:",
            "rocketmq.queues:",
            "rocketmq.tag:",
            "rocketmq.producer_group:",
            "rocketmq.send_timeout_ms:",
            "rocketmq.split_bytes:",
            "rocketmq.heartbeat_seconds: at most",
            "rocketmq.topics[0].tables \"nodot\"",
            "a project to RocketMQ writes in one lane",
            "kafka: a project has one destination",
        ] {
            assert!(all.contains(part), "{part}: {all}");
        }
        assert!(!all.contains("to Kafka"), "{all}");
        let mut problems = Vec::new();
        check_rocketmq(
            &ProjectSpec::default(),
            &RocketmqOptions::default(),
            &mut problems,
        );
        assert_eq!(problems, [""; 0]);
    }

    #[test]
    fn topics_have_names_that_brokers_take() {
        let tables = |database: &str| {
            let name = TableName::new(database, "t");
            [(name.clone(), name)]
        };
        let found = published_to_rocketmq(&RocketmqOptions::default(), tables("shop")).unwrap();
        assert_eq!(found[0].topic, "Topic_shop_t");
        for (topic, database) in [
            ("", "a.b"),
            ("${database}", "omsnode_p_1_incr-sync"),
            ("${database}", "RMQ_SYS_TRACE"),
            ("${database}", &"x".repeat(128)),
        ] {
            let options = RocketmqOptions {
                topic: topic.into(),
                ..Default::default()
            };
            let found = published_to_rocketmq(&options, tables(database)).unwrap();
            assert_eq!(name_problem(&found[0].topic), None, "{database}");
        }
        let dotted = RocketmqOptions {
            topic: "cdc.${table}".into(),
            ..Default::default()
        };
        assert!(published_to_rocketmq(&dotted, tables("shop")).is_err());
    }
}
