//! Plans the heartbeat and transaction topics of the dialect `debezium_3`.

use oms_core::{Position, TopicPlan};
use oms_proto::v1::{KafkaOptions, MessageDialect, ProjectSpec};

use super::{creates_topics, debezium::topic_prefix, topic_plan};

/// Whether the project's messages name the log event of each change.
pub fn names_log_events(spec: &ProjectSpec) -> bool {
    spec.kafka
        .as_ref()
        .is_some_and(|options| options.dialect() == MessageDialect::Debezium3)
}

/// The topics of heartbeats and of transactions, as far as the options ask for them. Each has one partition, which keeps its
/// messages in order.
pub fn metadata_topics(options: &KafkaOptions) -> [Option<TopicPlan>; 2] {
    let Some(prefix) = topic_prefix(options) else {
        return [None, None];
    };
    let plan = |name: String| {
        let mut plan = topic_plan(&name, options);
        plan.partitions = 1;
        // Compaction would drop each BEGIN, and keep each END for ever.
        plan.config.remove("cleanup.policy");
        plan
    };
    let has_transactions = options
        .debezium
        .as_ref()
        .is_some_and(|own| own.transaction_metadata);
    [
        (options.heartbeat_seconds != 0).then(|| plan(format!("__debezium-heartbeat.{prefix}"))),
        has_transactions.then(|| plan(format!("{prefix}.transaction"))),
    ]
}

/// The sink's envelope settings. `snapshot_position` is where capture began, if the project has a full import.
pub fn envelope_options(
    spec: &ProjectSpec,
    options: &KafkaOptions,
    snapshot_position: Option<Position>,
) -> EnvelopeOptions {
    let [heartbeats, transactions] = metadata_topics(options);
    EnvelopeOptions {
        heartbeats,
        transactions,
        creates_topics: creates_topics(spec, options),
        snapshot_position,
    }
}

/// The settings of a sink in the dialect `debezium_3` that do not concern tables.
#[derive(Clone, Debug, Default)]
pub struct EnvelopeOptions {
    /// The topic of heartbeats, if they are sent.
    pub heartbeats: Option<TopicPlan>,
    /// The topic of BEGIN and END messages, if they are sent.
    pub transactions: Option<TopicPlan>,
    /// Whether these topics are created when they are missing.
    pub creates_topics: bool,
    /// The position that snapshot rows name: changes are sent from it on.
    pub snapshot_position: Option<Position>,
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::DebeziumOptions;

    use super::*;

    #[test]
    fn metadata_topics_have_debeziums_names_and_one_partition() {
        let mut options = KafkaOptions {
            dialect: MessageDialect::Debezium3 as i32,
            heartbeat_seconds: 5,
            partitions: 12,
            debezium: Some(DebeziumOptions {
                topic_prefix: "shop".to_owned(),
                transaction_metadata: true,
                ..Default::default()
            }),
            ..Default::default()
        };
        let planned = metadata_topics(&options).map(|plan| plan.map(|plan| (plan.name, plan.partitions)));
        let expected = ["__debezium-heartbeat.shop", "shop.transaction"];
        assert_eq!(planned, expected.map(|name| Some((name.to_owned(), 1))));
        options.set_dialect(MessageDialect::Oms);
        assert_eq!(metadata_topics(&options), [None, None]);
    }
}
