//! The names that brokers allow for topics, and substitutes for those that they refuse.

use std::collections::BTreeMap;

use oms_core::{Failure, TableName, codes};
use oms_proto::v1::{KafkaOptions, ProjectSpec, TopicRule};

use super::{kafka, rocketmq};
use crate::{PublishedTable, selection::MatchRule};

/// The kind of brokers whose rules a topic's name must follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TopicNaming {
    Kafka,
    Rocketmq,
}

impl TopicNaming {
    pub(super) fn for_spec(spec: &ProjectSpec) -> Self {
        match spec.rocketmq {
            Some(_) => Self::Rocketmq,
            None => Self::Kafka,
        }
    }

    /// Why no topic can have the name.
    pub(super) fn problem(self, name: &str) -> Option<&'static str> {
        match self {
            Self::Kafka => kafka::name_problem(name),
            Self::Rocketmq => rocketmq::name_problem(name),
        }
    }

    /// The name itself if a topic can have it, else a substitute that ends with its hash.
    ///
    /// The name depends on no other table, so that a table keeps its topic when others come and go. Never change the
    /// result.
    pub(super) fn usable(self, name: String) -> String {
        if self.problem(&name).is_none() {
            return name;
        }
        let longest = match self {
            Self::Kafka => kafka::MAX_TOPIC_LEN,
            Self::Rocketmq => rocketmq::MAX_TOPIC_LEN,
        };
        let is_allowed =
            |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-') || c == '.' && self == Self::Kafka;
        let plain: String = name
            .chars()
            .map(|c| if is_allowed(c) { c } else { '_' })
            .collect();
        let suffix = suffix(&name);
        let with = |prefix: &str| {
            let mut whole = format!("{prefix}{plain}");
            whole.truncate(longest - suffix.len());
            whole + &suffix
        };
        // The only remaining problem is a reserved prefix.
        Some(with(""))
            .filter(|topic| self.problem(topic).is_none())
            .unwrap_or_else(|| with("t_"))
    }
}

/// `-` and the first 48 bits of the text's SHA-256.
fn suffix(text: &str) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    let bits = digest
        .as_ref()
        .iter()
        .take(6)
        .fold(0u64, |bits, byte| (bits << 8) | u64::from(*byte));
    format!("-{bits:012x}")
}

/// Refuses topics that differ only in `.` and `_`, of which Kafka would create only the first.
///
/// # Errors
/// `OMS-API-0001` with all such pairs.
pub fn check_topic_collisions(tables: &[PublishedTable]) -> Result<(), Failure> {
    let mut similar: BTreeMap<String, &str> = BTreeMap::new();
    let mut problems = Vec::new();
    for table in tables {
        let first = similar
            .entry(table.topic.replace('.', "_"))
            .or_insert(&table.topic);
        if *first != table.topic {
            problems.push(format!(
                "topics {first:?} and {:?} differ only in `.` and `_`, which Kafka refuses: give {} another topic in `kafka.topics`",
                table.topic, table.source
            ));
        }
    }
    match problems.is_empty() {
        true => Ok(()),
        false => Err(Failure::new(codes::api::INVALID_ARGUMENT, problems.join("; "))),
    }
}

/// The topic rules, after a new first one that gives a table another topic and keeps its key.
pub fn rules_with_own_topic(options: &KafkaOptions, table: &TableName) -> Vec<TopicRule> {
    let matches = |rule: &&TopicRule| {
        MatchRule::parse(&rule.tables).is_ok_and(|parsed| parsed.matches(&table.database, &table.table))
    };
    let former = options.topics.iter().find(matches).cloned().unwrap_or_default();
    let pattern = match former.topic.is_empty() {
        true => kafka::resolved(options).topic,
        false => former.topic,
    };
    let own = TopicRule {
        tables: table.to_string(),
        topic: pattern + &suffix(&table.to_string()),
        key_columns: former.key_columns,
    };
    std::iter::once(own)
        .chain(options.topics.iter().cloned())
        .collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_name_gets_a_topic_of_its_own_and_usable_ones_stay() {
        let (long, longer) = ("x".repeat(250), "x".repeat(251));
        let odd = [
            "a$b",
            "a#b",
            "a_b",
            "a.b",
            "a b",
            "订单",
            "用户",
            ".",
            "..",
            "__omsnode.x",
            "omsnode_x",
            "RMQ_SYS_X",
        ];
        let names: Vec<&str> = odd.into_iter().chain([long.as_str(), longer.as_str()]).collect();
        for naming in [TopicNaming::Kafka, TopicNaming::Rocketmq] {
            let mut topics = BTreeSet::new();
            for name in &names {
                let topic = naming.usable((*name).to_owned());
                assert_eq!(naming.problem(&topic), None, "{topic}");
                assert_eq!(topic == *name, naming.problem(name).is_none(), "{topic}");
                assert!(topics.insert(topic), "{name}");
            }
        }
        assert_eq!(
            TopicNaming::Kafka.usable("cdc.shop.a$b".to_owned()),
            "cdc.shop.a_b-cb5c945582f7"
        );
        assert_eq!(TopicNaming::Rocketmq.usable("a.b".to_owned()), "a_b-2e7336dc8eba");
    }

    #[test]
    fn a_rule_ends_a_collision_and_keeps_the_key() {
        let mut options = KafkaOptions {
            topic: "${database}.${table}".into(),
            topics: vec![TopicRule {
                tables: "a.*".into(),
                key_columns: vec!["id".into()],
                ..Default::default()
            }],
            ..Default::default()
        };
        let names = [TableName::new("a_b", "c"), TableName::new("a", "b_c")];
        let tables = |options: &KafkaOptions| {
            kafka::published(options, names.iter().map(|name| (name.clone(), name.clone()))).unwrap()
        };
        let refused = check_topic_collisions(&tables(&options)).unwrap_err();
        assert!(refused.detail().contains("differ only in"), "{refused}");
        options.topics = rules_with_own_topic(&options, &names[1]);
        let after = tables(&options);
        check_topic_collisions(&after).unwrap();
        assert_eq!(after[0].topic, "a_b.c");
        assert!(after[1].topic.starts_with("a.b_c-"), "{after:?}");
        assert_eq!(after[1].key_columns, ["id"]);
    }
}
