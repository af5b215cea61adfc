//! Derives message settings and each table's topic from the `kafka` section of a spec.

use std::num::NonZeroUsize;

use oms_codec::{
    DbType, Dialect, Encoding, Format, MessageSettings, PartitionRule, SchemaBlock, sanitized_topic,
};
use oms_core::{Failure, TableName, codes};
use oms_proto::{
    SHAREPLEX_ZONE,
    v1::{
        CommitOrder, Concurrency, DebeziumSchema, KafkaOptions, MessageCompression, MessageDialect,
        MessageEncoding, MessageFormat, MessagePartition, OnExistingRows, OversizedMessages, ProjectSpec,
        SchemaOptions, Tombstones,
    },
};

use super::debezium::{check_debezium, debezium_settings, topic_prefix};
use super::topic_name::TopicNaming;
use crate::{
    OversizePolicy, PublishedTable,
    options::{full::MAX_PUBLISHING_WORKERS, or},
    selection::MatchRule,
};

/// The default topic pattern.
const DEFAULT_TOPIC_PATTERN: &str = "Topic_${database}_${table}";
/// The source's name in messages of Debezium's own dialect, unless the topic pattern has Debezium's form.
const DEFAULT_SERVER_NAME: &str = "omsnode";
/// A longer heartbeat interval is probably a typo.
const MAX_HEARTBEAT_SECONDS: u32 = 86_400;
/// The default partition count of created topics.
const DEFAULT_PARTITIONS: u32 = 3;
/// The default size of a part: a batch of Kafka's usual size holds it with its key.
const DEFAULT_PART_BYTES: NonZeroUsize = NonZeroUsize::new(900_000).unwrap();
/// A smaller part is probably a typo; no client accepts a larger one.
const PART_BYTES_RANGE: std::ops::RangeInclusive<u32> = 1_000..=50_000_000;
/// Characters of a topic's name, which Kafka bounds.
pub(super) const MAX_TOPIC_LEN: usize = 249;
/// Kafka's own bound is memory; this one catches a typo.
const MAX_PARTITIONS: u32 = 10_000;

/// The identity of the source database in published messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageOrigin {
    /// The type of database, as the formats know it.
    pub db_type: DbType,
    /// Whether the source is MariaDB, for formats that distinguish it from MySQL.
    pub mariadb: bool,
    /// The tenant, where the source has tenants.
    pub tenant: Option<String>,
    /// The database, where tables are named by their schema.
    pub database: String,
}

impl Default for MessageOrigin {
    fn default() -> Self {
        Self {
            db_type: DbType::Mysql,
            mariadb: false,
            tenant: None,
            database: String::new(),
        }
    }
}

/// The section with the defaults of all options that apply.
pub(crate) fn resolved(options: &KafkaOptions) -> KafkaOptions {
    let is_debezium_3 = options.dialect() == MessageDialect::Debezium3;
    let is_debezium = is_debezium_3
        || options.format() == MessageFormat::Debezium && options.dialect() == MessageDialect::Upstream;
    let in_parts = matches!(
        options.oversized(),
        OversizedMessages::Split | OversizedMessages::ClaimCheck
    );
    let part = u32::try_from(DEFAULT_PART_BYTES.get()).unwrap_or(u32::MAX);
    let zone = if options.format() == MessageFormat::Shareplex {
        SHAREPLEX_ZONE
    } else {
        ""
    };
    KafkaOptions {
        format: or(options.format, MessageFormat::Default as i32),
        topic: topic_pattern(options),
        partition: or(options.partition, MessagePartition::Hash as i32),
        split_key_change: Some(options.splits_key_changes()),
        partitions: if options.existing_topics_only {
            options.partitions
        } else {
            partitions(options)
        },
        debezium_schema: if is_debezium_3 {
            options.debezium_schema
        } else {
            or(options.debezium_schema, DebeziumSchema::None as i32)
        },
        oversized: or(options.oversized, OversizedMessages::Fail as i32),
        split_bytes: or(options.split_bytes, if in_parts { part } else { 0 }),
        dialect: or(options.dialect, MessageDialect::Oms as i32),
        tombstones: or(
            options.tombstones,
            if is_debezium {
                Tombstones::Send
            } else {
                Tombstones::None
            } as i32,
        ),
        encoding: or(options.encoding, MessageEncoding::Json as i32),
        shareplex_zone: or(options.shareplex_zone.as_str(), zone).to_owned(),
        ..options.clone()
    }
}

/// `kafka.topic`, or its default.
fn topic_pattern(options: &KafkaOptions) -> String {
    match topic_prefix(options) {
        Some(prefix) if options.topic.is_empty() => format!("{prefix}.${{database}}.${{table}}"),
        _ => or(options.topic.as_str(), DEFAULT_TOPIC_PATTERN).to_owned(),
    }
}

/// The partitions of a topic that is created.
pub(super) fn partitions(options: &KafkaOptions) -> u32 {
    or(
        options.partitions,
        DEFAULT_PARTITIONS.max(options.partition_number.saturating_add(1)),
    )
}

/// The settings of the messages about a source.
pub fn message_settings(options: &KafkaOptions, origin: &MessageOrigin) -> MessageSettings {
    let options = &resolved(options);
    let format = match options.format() {
        MessageFormat::Unspecified | MessageFormat::Default => Format::Default,
        MessageFormat::DefaultWithSchema => Format::DefaultWithSchema,
        MessageFormat::Canal => Format::Canal,
        MessageFormat::DataworksV2 => Format::DataworksV2,
        MessageFormat::Shareplex => Format::Shareplex,
        MessageFormat::Debezium => Format::Debezium,
        MessageFormat::DebeziumFlatten => Format::DebeziumFlatten,
        MessageFormat::DebeziumSmt => Format::DebeziumSmt,
        MessageFormat::Maxwell => Format::Maxwell,
    };
    MessageSettings {
        business: (!options.business.is_empty()).then(|| options.business.clone()),
        schema: match options.debezium_schema() {
            DebeziumSchema::Unspecified | DebeziumSchema::None => SchemaBlock::None,
            DebeziumSchema::Oms => SchemaBlock::Oms,
            DebeziumSchema::Connect => SchemaBlock::Connect,
        },
        dialect: match options.dialect() {
            MessageDialect::Unspecified | MessageDialect::Oms => Dialect::Oms,
            MessageDialect::Upstream => Dialect::Upstream,
            MessageDialect::Debezium3 => Dialect::Debezium3,
        },
        encoding: match options.encoding() {
            MessageEncoding::Unspecified | MessageEncoding::Json => Encoding::Json,
            MessageEncoding::Avro => Encoding::Avro,
        },
        tombstones: options.tombstones() == Tombstones::Send,
        database: origin.database.clone(),
        maria_db: origin.mariadb,
        server: topic_prefix(options).map_or_else(|| server(&options.topic), str::to_owned),
        debezium: debezium_settings(options, origin.db_type),
        number_in_transaction: options.shareplex_sequence,
        // Validation has already refused an invalid zone.
        zone_seconds: options.shareplex_zone_seconds().unwrap_or_default(),
        tenant: origin.tenant.clone(),
        ..MessageSettings::new(format, origin.db_type)
    }
}

/// Debezium's topic prefix, taken from a topic pattern of Debezium's form.
fn server(topic: &str) -> String {
    let prefix = topic.strip_suffix(".${database}.${table}");
    prefix
        .filter(|p| !p.is_empty() && !p.contains("${"))
        .unwrap_or(DEFAULT_SERVER_NAME)
        .to_owned()
}

/// The policy for oversized messages.
pub fn oversized(options: &KafkaOptions) -> OversizePolicy {
    let bytes = usize::try_from(options.split_bytes).unwrap_or(usize::MAX);
    let most = NonZeroUsize::new(bytes).unwrap_or(DEFAULT_PART_BYTES);
    match options.oversized() {
        OversizedMessages::Unspecified | OversizedMessages::Fail => OversizePolicy::Whole,
        OversizedMessages::Split => OversizePolicy::Split(most),
        OversizedMessages::ClaimCheck => OversizePolicy::PutAside {
            most,
            topic: options.oversized_topic.clone(),
        },
    }
}

/// The rule that assigns messages to partitions.
pub(super) fn partition_rule(options: &KafkaOptions) -> PartitionRule {
    match options.partition() {
        MessagePartition::Unspecified | MessagePartition::Hash => PartitionRule::Hash,
        MessagePartition::Table => PartitionRule::Table,
        MessagePartition::One => PartitionRule::One {
            partition: options.partition_number,
        },
    }
}

/// A topic's name from a pattern whose placeholders are known.
fn topic_name(pattern: &str, table: &TableName) -> String {
    let pattern = if pattern.is_empty() {
        DEFAULT_TOPIC_PATTERN
    } else {
        pattern
    };
    // Names may hold what looks like a placeholder, so none is looked for in what was put in.
    let mut name = String::new();
    let mut rest = pattern;
    while let Some(at) = rest.find("${") {
        let (before, from) = rest.split_at(at);
        name.push_str(before);
        rest = if let Some(tail) = from.strip_prefix("${database}") {
            name.push_str(&table.database);
            tail
        } else if let Some(tail) = from.strip_prefix("${table}") {
            name.push_str(&table.table);
            tail
        } else {
            name.push_str("${");
            from.get(2..).unwrap_or_default()
        };
    }
    name.push_str(rest);
    name
}

pub(super) fn name_problem(name: &str) -> Option<&'static str> {
    let known = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if name.is_empty() || name.len() > MAX_TOPIC_LEN {
        Some("a topic's name has 1 to 249 characters")
    } else if name == "." || name == ".." || !name.chars().all(known) {
        Some("a topic's name has only ASCII letters, digits, `.`, `_` and `-`")
    } else if name.starts_with("__omsnode.") {
        Some("topics whose names begin with `__omsnode.` hold positions")
    } else {
        None
    }
}

/// The topic and key of each table, given as source and published names.
///
/// # Errors
/// `OMS-API-0001` with all rules and patterns that give no topic. A table's name is never the cause.
pub fn published(
    options: &KafkaOptions,
    tables: impl IntoIterator<Item = (TableName, TableName)>,
) -> Result<Vec<PublishedTable>, Failure> {
    published_under(TopicNaming::Kafka, options, tables)
}

/// [`published`] for either kind of brokers.
pub(super) fn published_under(
    naming: TopicNaming,
    options: &KafkaOptions,
    tables: impl IntoIterator<Item = (TableName, TableName)>,
) -> Result<Vec<PublishedTable>, Failure> {
    let mut problems = Vec::new();
    let mut rules = Vec::new();
    for rule in &options.topics {
        match MatchRule::parse(&rule.tables) {
            Ok(parsed) => rules.push((parsed, rule)),
            Err(error) => problems.push(format!("kafka.topics {:?}: {error}", rule.tables)),
        }
    }
    let usual = topic_pattern(options);
    let mut all = Vec::new();
    for (source, published) in tables {
        let found = rules
            .iter()
            .find(|(r, _)| r.matches(&source.database, &source.table))
            .map(|(_, rule)| *rule);
        let pattern = found.map(|r| r.topic.as_str()).filter(|t| !t.is_empty());
        let named = |table: &TableName| {
            let topic = topic_name(pattern.unwrap_or(&usual), table);
            match options.dialect() {
                MessageDialect::Debezium3 => sanitized_topic(&topic),
                _ => topic,
            }
        };
        let (topic, sample) = (named(&published), || named(&TableName::new("d", "t")));
        if let Some(problem) = naming.problem(&topic).and_then(|_| naming.problem(&sample())) {
            problems.push(format!("{source}: topic {topic:?}: {problem}"));
        }
        let topic = naming.usable(topic);
        all.push(PublishedTable {
            source,
            published,
            topic,
            key_columns: found.map(|r| r.key_columns.clone()).unwrap_or_default(),
        });
    }
    if problems.is_empty() {
        Ok(all)
    } else {
        Err(Failure::new(codes::api::INVALID_ARGUMENT, problems.join("; ")))
    }
}

/// Checks what can be said of a project to Kafka without its tables.
pub(crate) fn check_kafka(spec: &ProjectSpec, options: &KafkaOptions, problems: &mut Vec<String>) {
    let mut problem = |text: &str| problems.push(text.to_owned());
    if spec.merge_tables && spec.steps.is_some_and(|s| s.verification) {
        problem("merge_tables: not to a queue; give the tables one topic instead");
    }
    if spec
        .schema
        .as_ref()
        .is_some_and(|s| *s != SchemaOptions::default())
    {
        problem("schema: has no effect on a project to Kafka; topics are described in `kafka`");
    }
    if let Some(full) = &spec.full {
        if full.on_existing_rows() != OnExistingRows::Unspecified || full.max_conflicts != 0 {
            problem(
                "full.on_existing_rows, full.max_conflicts: a topic has no rows that could be in the way",
            );
        }
        if full.max_replica_lag_seconds != 0 {
            problem("full.max_replica_lag_seconds: counts only for MySQL and MariaDB; leave it out");
        }
        if full.workers > MAX_PUBLISHING_WORKERS {
            problems.push(format!(
                "full.workers: at most {} for a project to Kafka",
                MAX_PUBLISHING_WORKERS
            ));
        }
    }
    if let Some(incremental) = &spec.incremental {
        let mut problem = |text: &str| problems.push(text.to_owned());
        if incremental.lanes > 1 || incremental.concurrency() != Concurrency::Unspecified {
            problem(
                "incremental.lanes, incremental.concurrency: a project to Kafka writes in one lane, in order",
            );
        }
        if incremental.commit_order() == CommitOrder::Relaxed {
            problem("incremental.commit_order: a project to Kafka writes in the source's order");
        }
    }
    let known = MessageFormat::try_from(options.format).is_ok()
        && MessagePartition::try_from(options.partition).is_ok()
        && DebeziumSchema::try_from(options.debezium_schema).is_ok()
        && OversizedMessages::try_from(options.oversized).is_ok()
        && MessageDialect::try_from(options.dialect).is_ok()
        && MessageCompression::try_from(options.compression).is_ok()
        && Tombstones::try_from(options.tombstones).is_ok()
        && MessageEncoding::try_from(options.encoding).is_ok();
    if !known {
        problems.push(
            "kafka: a format, dialect, encoding, compression, partition rule, schema or policy of no known number"
                .to_owned(),
        );
    }
    if options.partition_number != 0 && options.partition() != MessagePartition::One {
        problems.push("kafka.partition_number: counts only with `partition: one`".to_owned());
    }
    if options.partitions > MAX_PARTITIONS {
        problems.push(format!("kafka.partitions: at most {MAX_PARTITIONS}"));
    }
    if options.replication > 100 {
        problems.push("kafka.replication: at most 100".to_owned());
    }
    let created = options.partitions != 0 || options.replication != 0 || !options.topic_config.is_empty();
    if options.existing_topics_only && created {
        problems.push(
            "kafka.existing_topics_only: then no topic is created; leave partitions, replication and topic_config out"
                .to_owned(),
        );
    }
    if options.topic_config.iter().any(|s| s.name.is_empty()) {
        problems.push("kafka.topic_config: a setting has no name".to_owned());
    }
    let in_parts = matches!(
        options.oversized(),
        OversizedMessages::Split | OversizedMessages::ClaimCheck
    );
    if options.split_bytes != 0 && !in_parts {
        problems.push("kafka.split_bytes: counts only with `oversized: split` or `claim_check`".to_owned());
    } else if options.split_bytes != 0 && !PART_BYTES_RANGE.contains(&options.split_bytes) {
        problems.push(format!(
            "kafka.split_bytes: between {} and {}",
            PART_BYTES_RANGE.start(),
            PART_BYTES_RANGE.end()
        ));
    }
    if !options.business.is_empty() && options.format() != MessageFormat::DataworksV2 {
        problems.push("kafka.business: counts only with `format: dataworks_v2`".to_owned());
    }
    check_beside_rows(options, problems);
    check_debezium(options, problems);
    let says_shareplex = options.shareplex_sequence || !options.shareplex_zone.is_empty();
    if says_shareplex && options.format() != MessageFormat::Shareplex {
        problems.push(
            "kafka.shareplex_sequence, kafka.shareplex_zone: count only with `format: shareplex`".to_owned(),
        );
    }
    if options.shareplex_zone_seconds().is_none() {
        problems.push(format!(
            "kafka.shareplex_zone: {:?} is no zone such as `+08:00` or `Z`",
            options.shareplex_zone
        ));
    }
    if let Err(error) = message_settings(options, &MessageOrigin::default()).check() {
        problems.push(format!("kafka: {error}"));
    }
    let patterns = std::iter::once(("kafka.topic".to_owned(), &options.topic)).chain(
        options
            .topics
            .iter()
            .enumerate()
            .map(|(i, r)| (format!("kafka.topics[{i}].topic"), &r.topic)),
    );
    for (place, pattern) in patterns {
        let shown = topic_name(pattern, &TableName::new("d", "t"));
        if let Some(problem) = name_problem(&shown) {
            problems.push(format!(
                "{place}: {problem}; placeholders are ${{database}} and ${{table}}"
            ));
        }
    }
    for (i, rule) in options.topics.iter().enumerate() {
        match MatchRule::parse(&rule.tables) {
            Err(error) => problems.push(format!("kafka.topics[{i}].tables {:?}: {error}", rule.tables)),
            Ok(parsed) if parsed.target.is_some() => problems.push(format!(
                "kafka.topics[{i}].tables {:?}: the topic stands in `topic`, not after `=`",
                rule.tables
            )),
            Ok(_) if rule.topic.is_empty() && rule.key_columns.is_empty() => {
                problems.push(format!(
                    "kafka.topics[{i}]: says neither `topic` nor `key_columns`"
                ));
            }
            Ok(_) => {}
        }
    }
}

/// Checks what is said of tombstones, heartbeats, the registry and the topic of large contents.
fn check_beside_rows(options: &KafkaOptions, problems: &mut Vec<String>) {
    let mut problem = |text: &str| problems.push(text.to_owned());
    let upstream = options.dialect() == MessageDialect::Upstream;
    let keyed_by_table = options.partition() == MessagePartition::Table
        && options.dialect() != MessageDialect::Debezium3
        && !(upstream && matches!(options.format(), MessageFormat::Debezium | MessageFormat::Maxwell));
    if options.tombstones() == Tombstones::Send && keyed_by_table {
        problem(
            "kafka.tombstones: with `partition: table` messages are keyed by the table, which is not deleted",
        );
    }
    match (options.encoding(), options.registry.is_empty()) {
        (MessageEncoding::Avro, true) => {
            problem("kafka.registry: Avro needs the address of a schema registry")
        }
        (MessageEncoding::Avro, false) => {
            // A spec is shown to whoever may see the project.
            if options.registry.contains('@') {
                problem(
                    "kafka.registry: an address with an account is not taken: a spec keeps no secrets; give the login to the data source (--registry, --registry-user)",
                );
            }
        }
        (_, false) => problem("kafka.registry: counts only with `encoding: avro`"),
        (_, true) => {}
    }
    if options.heartbeat_seconds > MAX_HEARTBEAT_SECONDS {
        problem("kafka.heartbeat_seconds: at most 86400");
    }
    if options.heartbeat_seconds != 0 && upstream {
        problem(
            "kafka.heartbeat_seconds: with `dialect: upstream` topics hold no message that the tool does not write",
        );
    }
    let aside = options.oversized() == OversizedMessages::ClaimCheck;
    match name_problem(&options.oversized_topic) {
        Some(text) if aside => problems.push(format!("kafka.oversized_topic: {text}")),
        _ if !aside && !options.oversized_topic.is_empty() => {
            problem("kafka.oversized_topic: counts only with `oversized: claim_check`");
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::{FullOptions, IncrementalOptions, Steps, TopicRule, VerifyOptions};

    use super::*;

    fn pair(database: &str, table: &str) -> (TableName, TableName) {
        (TableName::new(database, table), TableName::new(database, table))
    }

    #[test]
    fn tables_find_their_topics() {
        let rule = |tables: &str, topic: &str, keys: &[&str]| TopicRule {
            tables: tables.into(),
            topic: topic.into(),
            key_columns: keys.iter().map(|k| (*k).to_owned()).collect(),
        };
        let options = KafkaOptions {
            topics: vec![
                rule("shop.orders", "all-orders", &[]),
                rule("shop.log_*", "log.${table}", &["day"]),
                rule("shop.*", "", &["id"]),
            ],
            ..Default::default()
        };
        let tables = ["orders", "log_1", "items"].map(|t| pair("shop", t));
        let found = published(&options, tables.into_iter().chain([pair("audit", "${table}x")]));
        // A name is not read for placeholders.
        assert!(found.unwrap()[3].topic.starts_with("Topic_audit___table_x-"));
        let tables = ["orders", "log_1", "items"].map(|t| pair("shop", t));
        let found = published(&options, tables.into_iter().chain([pair("audit", "t")])).unwrap();
        let brief: Vec<_> = found
            .iter()
            .map(|t| (t.topic.as_str(), t.key_columns.len()))
            .collect();
        assert_eq!(
            brief,
            [
                ("all-orders", 0),
                ("log.log_1", 1),
                ("Topic_shop_items", 1),
                ("Topic_audit_t", 0)
            ]
        );
    }

    #[test]
    fn a_dialect_brings_its_tombstones_and_needs_its_registry() {
        let options = |change: fn(&mut KafkaOptions)| {
            let mut options = KafkaOptions {
                format: MessageFormat::Debezium as i32,
                dialect: MessageDialect::Upstream as i32,
                topic: "shop-1.${database}.${table}".into(),
                ..Default::default()
            };
            change(&mut options);
            options
        };
        let problems = |options: &KafkaOptions| {
            let mut problems = Vec::new();
            check_kafka(&ProjectSpec::default(), options, &mut problems);
            problems.join("; ")
        };
        let usual = options(|_| {});
        assert_eq!(problems(&usual), "");
        let mariadb = MessageOrigin {
            mariadb: true,
            ..Default::default()
        };
        let made = message_settings(&usual, &mariadb);
        assert!(made.tombstones && made.maria_db);
        assert_eq!(made.server, "shop-1");
        assert!(!message_settings(&options(|o| o.dialect = 0), &mariadb).tombstones);
        assert_eq!(
            message_settings(&options(|o| o.topic.clear()), &mariadb).server,
            DEFAULT_SERVER_NAME
        );
        for (change, part) in [
            (
                (|o| o.encoding = MessageEncoding::Avro as i32) as fn(&mut KafkaOptions),
                "needs the address",
            ),
            (
                |o| {
                    o.encoding = MessageEncoding::Avro as i32;
                    o.registry = "http://me:secret@registry".into();
                },
                "keeps no secrets",
            ),
            (|o| o.heartbeat_seconds = 5, "that the tool does not write"),
            (
                |o| o.oversized = OversizedMessages::ClaimCheck as i32,
                "kafka.oversized_topic",
            ),
            (
                |o| o.format = MessageFormat::Shareplex as i32,
                "have a dialect of their tool",
            ),
        ] {
            let found = problems(&options(change));
            assert!(found.contains(part), "{part}: {found}");
        }
    }

    #[test]
    fn all_problems_are_named_at_once() {
        let options = KafkaOptions {
            topic: "orders of ${table}".into(),
            partition_number: 3,
            partitions: 1_000_000,
            existing_topics_only: true,
            business: "shop".into(),
            split_bytes: 7,
            debezium_schema: DebeziumSchema::Connect as i32,
            registry: "http://me:secret@registry".into(),
            heartbeat_seconds: 1_000_000,
            oversized_topic: "large".into(),
            shareplex_zone: "noon".into(),
            partition: MessagePartition::Table as i32,
            tombstones: Tombstones::Send as i32,
            topics: vec![
                TopicRule {
                    tables: "nodot".into(),
                    ..Default::default()
                },
                TopicRule {
                    tables: "a.b".into(),
                    ..Default::default()
                },
            ],
            ..Default::default()
        };
        let spec = ProjectSpec {
            steps: Some(Steps {
                verification: true,
                ..Default::default()
            }),
            full: Some(FullOptions {
                max_conflicts: 3,
                max_replica_lag_seconds: 5,
                workers: 60,
                ..Default::default()
            }),
            incremental: Some(IncrementalOptions {
                lanes: 4,
                ..Default::default()
            }),
            verify: Some(VerifyOptions::default()),
            ..Default::default()
        };
        let mut problems = Vec::new();
        check_kafka(&spec, &options, &mut problems);
        let all = problems.join("; ");
        for part in [
            "full.max_conflicts",
            "full.max_replica_lag_seconds",
            "full.workers: at most",
            "incremental.lanes",
            "kafka.partition_number",
            "kafka.partitions: at most",
            "kafka.existing_topics_only",
            "kafka.business",
            "kafka.split_bytes",
            "only the format DEBEZIUM",
            "kafka.registry: counts only",
            "kafka.heartbeat_seconds",
            "kafka.oversized_topic",
            "count only with `format: shareplex`",
            "kafka.shareplex_zone: \"noon\"",
            "kafka.tombstones",
            "kafka.topic: a topic's name has only",
            "kafka.topics[0].tables \"nodot\"",
            "kafka.topics[1]: says neither",
        ] {
            assert!(all.contains(part), "{part}: {all}");
        }
    }
}
