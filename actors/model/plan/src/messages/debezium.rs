//! Derives the settings of the dialect `debezium_3` from the `kafka` section of a spec.

use std::collections::BTreeMap;

use oms_codec::{
    BinaryMode, DbType, DebeziumSettings, DecimalMode, IntervalMode, TimeMode, UnsignedBigintMode,
    sanitized_topic,
};
use oms_proto::v1::{
    BigintUnsignedHandling, BinaryHandling, DebeziumOptions, DebeziumSchema, DecimalHandling,
    IntervalHandling, KafkaOptions, MessageDialect, MessageEncoding, TimePrecision,
};

use super::flatten::{flat_settings, flatten_problems};
use crate::PublishedTable;

/// Sets an empty `debezium.topic_prefix` to the project's name. A sub-project, `PARENT~N`, gets its parent's.
pub(crate) fn with_topic_prefix(mut options: KafkaOptions, project: &str) -> KafkaOptions {
    if options.dialect() == MessageDialect::Debezium3 {
        let prefix = &mut options.debezium.get_or_insert_default().topic_prefix;
        if prefix.is_empty() {
            *prefix = sanitized_topic(project.split_once('~').map_or(project, |(parent, _)| parent));
        }
    }
    options
}

/// The topic prefix, if the dialect is `debezium_3` and has one.
pub(super) fn topic_prefix(options: &KafkaOptions) -> Option<&str> {
    let prefix = options.debezium.as_ref()?.topic_prefix.as_str();
    (options.dialect() == MessageDialect::Debezium3 && !prefix.is_empty()).then_some(prefix)
}

pub(super) fn debezium_settings(options: &KafkaOptions, source: DbType) -> DebeziumSettings {
    let options = options.debezium.clone().unwrap_or_default();
    DebeziumSettings {
        decimals: match options.decimal_handling() {
            DecimalHandling::Unspecified | DecimalHandling::Precise => DecimalMode::Precise,
            DecimalHandling::Double => DecimalMode::Double,
            DecimalHandling::String => DecimalMode::String,
        },
        times: match options.time_precision() {
            TimePrecision::Unspecified if source == DbType::Postgresql => TimeMode::Adaptive,
            TimePrecision::Unspecified | TimePrecision::AdaptiveTimeMicroseconds => {
                TimeMode::AdaptiveTimeMicroseconds
            }
            TimePrecision::Adaptive => TimeMode::Adaptive,
            TimePrecision::Connect => TimeMode::Connect,
            TimePrecision::Isostring => TimeMode::IsoString,
            TimePrecision::Microseconds => TimeMode::Microseconds,
            TimePrecision::Nanoseconds => TimeMode::Nanoseconds,
        },
        unsigned_bigint: match options.bigint_unsigned_handling() {
            BigintUnsignedHandling::Unspecified | BigintUnsignedHandling::Long => UnsignedBigintMode::Long,
            BigintUnsignedHandling::Precise => UnsignedBigintMode::Precise,
        },
        binary: match options.binary_handling() {
            BinaryHandling::Unspecified | BinaryHandling::Bytes => BinaryMode::Bytes,
            BinaryHandling::Base64 => BinaryMode::Base64,
            BinaryHandling::Base64UrlSafe => BinaryMode::Base64UrlSafe,
            BinaryHandling::Hex => BinaryMode::Hex,
        },
        intervals: match options.interval_handling() {
            IntervalHandling::Unspecified | IntervalHandling::Numeric => IntervalMode::Numeric,
            IntervalHandling::String => IntervalMode::String,
        },
        send_truncates: options.send_truncates,
        transaction_metadata: options.transaction_metadata,
        key_schema: !options.key_without_schema,
        value_schema: !options.value_without_schema,
        keep_nulls: options.keep_nulls,
        keep_early_years: options.keep_early_years,
        flat: flat_settings(&options),
        unavailable_value: if options.unavailable_value.is_empty() {
            DebeziumSettings::default().unavailable_value
        } else {
            options.unavailable_value
        },
    }
}

/// Names two tables whose topics and keys coincide because Debezium replaces characters of their names, if there are any.
pub fn indistinct_tables(options: &KafkaOptions, tables: &[PublishedTable]) -> Option<String> {
    if options.dialect() != MessageDialect::Debezium3 {
        return None;
    }
    let mut seen = BTreeMap::new();
    tables.iter().find_map(|table| {
        let (name, topic) = (&table.published, &table.topic);
        let in_keys = sanitized_topic(&format!("{}.{}", name.database, name.table));
        let first = *seen.entry((topic, in_keys)).or_insert(name);
        (first != name).then(|| {
            format!("{first} and {name} have the same keys in topic `{topic}`, so compaction would remove rows of one for the other")
        })
    })
}

/// Checks `kafka.debezium`, and the options that the dialect replaces.
pub(super) fn check_debezium(options: &KafkaOptions, problems: &mut Vec<String>) {
    let mut problem = |text: &str| problems.push(text.to_owned());
    let own = options.debezium.clone().unwrap_or_default();
    if options.dialect() != MessageDialect::Debezium3 {
        if own != DebeziumOptions::default() {
            problem("kafka.debezium: counts only with `dialect: debezium_3`");
        }
        return;
    }
    for text in flatten_problems(&own) {
        problem(&text);
    }
    let known = DecimalHandling::try_from(own.decimal_handling).is_ok()
        && TimePrecision::try_from(own.time_precision).is_ok()
        && BigintUnsignedHandling::try_from(own.bigint_unsigned_handling).is_ok()
        && BinaryHandling::try_from(own.binary_handling).is_ok()
        && IntervalHandling::try_from(own.interval_handling).is_ok();
    if !known {
        problem("kafka.debezium: a mode of no known number");
    }
    if sanitized_topic(&own.topic_prefix) != own.topic_prefix {
        problem("kafka.debezium.topic_prefix: has only ASCII letters, digits, `.`, `_` and `-`");
    }
    let contradicts = match options.debezium_schema() {
        DebeziumSchema::Unspecified => false,
        DebeziumSchema::Connect => own.value_without_schema || options.encoding() == MessageEncoding::Avro,
        DebeziumSchema::None | DebeziumSchema::Oms => true,
    };
    if contradicts {
        problem(
            "kafka.debezium_schema: leave it out with `dialect: debezium_3`; `debezium.key_without_schema` and `debezium.value_without_schema` turn schemas off",
        );
    }
    if options.encoding() == MessageEncoding::Avro && (own.key_without_schema || own.value_without_schema) {
        problem(
            "kafka.debezium.key_without_schema, kafka.debezium.value_without_schema: count only with `encoding: json`",
        );
    }
}

#[cfg(test)]
mod tests {
    use oms_core::TableName;
    use oms_proto::v1::{MessageFormat, ProjectSpec};

    use super::*;
    use crate::messages::{MessageOrigin, check_kafka, message_settings, published, resolved_kafka};

    fn options(project: &str) -> KafkaOptions {
        let options = KafkaOptions {
            format: MessageFormat::Debezium as i32,
            dialect: MessageDialect::Debezium3 as i32,
            ..Default::default()
        };
        with_topic_prefix(options, project)
    }

    fn problems(options: &KafkaOptions) -> String {
        let mut problems = Vec::new();
        check_kafka(&ProjectSpec::default(), options, &mut problems);
        problems.join("; ")
    }

    #[test]
    fn the_defaults_are_debeziums() {
        let options = options("my shop~2");
        assert_eq!(problems(&options), "");
        assert_eq!(problems(&resolved_kafka(&options)), "");
        let settings = message_settings(&options, &MessageOrigin::default());
        assert!(settings.tombstones && settings.is_debezium_3());
        assert_eq!(settings.server, "my_shop");
        assert_eq!(settings.debezium, DebeziumSettings::default());
        assert_eq!(
            debezium_settings(&options, DbType::Postgresql).times,
            TimeMode::Adaptive
        );
        let name = TableName::new("d", "a$b-中😀");
        let tables = published(&options, [(name.clone(), name)]).unwrap();
        assert_eq!(tables[0].topic, "my_shop.d.a_b-___");
        assert_eq!(indistinct_tables(&options, &tables), None);
        let alike = ["订单", "用户"].map(|table| (TableName::new("d", table), TableName::new("d", table)));
        assert!(indistinct_tables(&options, &published(&options, alike).unwrap()).is_some());
    }

    #[test]
    fn contradictions_are_named() {
        let mut wrong = options("shop");
        wrong.set_debezium_schema(DebeziumSchema::None);
        wrong.topic = "a b.${table}".to_owned();
        wrong.debezium.get_or_insert_default().topic_prefix = "a b".to_owned();
        for key in [
            "kafka.debezium_schema:",
            "kafka.debezium.topic_prefix:",
            "kafka.topic:",
        ] {
            assert!(problems(&wrong).contains(key), "{key}");
        }
        wrong.set_dialect(MessageDialect::Upstream);
        assert!(problems(&wrong).contains("kafka.debezium: counts only"));
    }
}
