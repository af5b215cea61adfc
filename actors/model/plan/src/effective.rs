//! A spec with its defaults filled in.

use oms_core::Capabilities;
use oms_meta::has_step;
use oms_proto::v1::{CommitOrder, ConflictGranularity, ProjectSpec, StepKind, Steps};

use crate::{
    messages::{resolved_kafka, resolved_rocketmq, with_topic_prefix},
    options::{full, incremental, or, schema, verify},
};

/// The spec with every default that applies to it. It is valid if `spec` is, and means the same: presets become numbers, and
/// sections of steps that the project lacks stay as they are.
pub fn effective_spec(spec: &ProjectSpec, source: &Capabilities) -> ProjectSpec {
    let steps = Steps {
        schema: has_step(spec, StepKind::StructTransfer),
        full: has_step(spec, StepKind::FullTransfer),
        incremental: has_step(spec, StepKind::IncrTransfer),
        verification: has_step(spec, StepKind::FullVerifier),
    };
    let mut effective = ProjectSpec {
        steps: Some(steps),
        kafka: spec
            .kafka
            .clone()
            .map(|options| resolved_kafka(&with_topic_prefix(options, &spec.name))),
        rocketmq: spec.rocketmq.as_ref().map(resolved_rocketmq),
        ..spec.clone()
    };
    if steps.schema && !spec.publishes() {
        effective.schema = Some(schema::resolved(spec));
    }
    if steps.full {
        let options = effective.full.insert(full::resolved(spec));
        if spec.publishes() {
            // A topic has no rows that could be in the way.
            (options.on_existing_rows, options.max_conflicts) = (0, 0);
        }
    }
    if steps.incremental {
        let options = effective.incremental.insert(incremental::resolved(spec, source));
        if spec.publishes() {
            options.set_commit_order(CommitOrder::Strict);
        }
    }
    if steps.verification {
        effective.verify = Some(verify::resolved(spec, steps.incremental));
    }
    if let Some(rule) = effective
        .conflicts
        .as_mut()
        .filter(|c| crate::options::conflicts::may_tie(c))
    {
        rule.ties = or(rule.ties, crate::options::conflicts::preferred_end(rule) as i32);
    }
    if let Some(rule) = &mut effective.conflicts {
        rule.granularity = or(rule.granularity, ConflictGranularity::Column as i32);
    }
    effective
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::{Concurrency, DatabaseSelection};

    use super::*;
    use crate::{
        MessageOrigin, check_spec, message_options, message_settings,
        testing::{WITH_LOG, WITHOUT_LOG},
    };

    fn spec(options: &str) -> ProjectSpec {
        ProjectSpec {
            name: "p".into(),
            source: "a".into(),
            destination: "b".into(),
            databases: vec![DatabaseSelection {
                name: "shop".into(),
                ..Default::default()
            }],
            ..yaml_serde::from_str(options).unwrap()
        }
    }

    #[test]
    fn defaults_are_those_of_the_manual() {
        let effective = effective_spec(&spec("{}"), &WITH_LOG);
        let (full, incremental) = (effective.full.unwrap(), effective.incremental.unwrap());
        assert_eq!(
            (full.concurrency(), full.chunk_rows, full.max_conflicts),
            (Concurrency::Auto, 10_000, 10_000)
        );
        assert_eq!(
            (incremental.caught_up_seconds, incremental.retention_hours),
            (10, 24)
        );
        assert_eq!(incremental.commit_order(), CommitOrder::Relaxed);
        assert_eq!(effective.verify.unwrap().recheck_rounds, 20);
        let polled = effective_spec(&spec("full: {concurrency: stable}"), &WITHOUT_LOG);
        assert_eq!(polled.incremental.unwrap().commit_order(), CommitOrder::Strict);
        assert_eq!(polled.full.map(|f| (f.workers, f.chunk_rows)), Some((2, 1_000)));
    }

    #[test]
    fn an_effective_spec_is_valid_and_means_the_same() {
        for options in [
            "{}",
            "steps: {schema: true}",
            "steps: {full: true, verification: true}",
            "{full: {concurrency: fast}, incremental: {concurrency: stable}, schema: {omit_foreign_keys: true}}",
            "{conflicts: {winner: newest, column: at}, incremental: {both_ways: true, lanes: 3}}",
            "{kafka: {}, full: {concurrency: fast}}",
            "kafka: {format: debezium, dialect: upstream, oversized: split, existing_topics_only: true}",
            "kafka: {format: shareplex, partition: one, partition_number: 7}",
            "rocketmq: {tag: t, oversized: split}",
        ] {
            let spec = spec(options);
            check_spec(&spec, &WITH_LOG).unwrap();
            let effective = effective_spec(&spec, &WITH_LOG);
            check_spec(&effective, &WITH_LOG).unwrap();
            assert_eq!(effective_spec(&effective, &WITH_LOG), effective, "{options}");
            assert_eq!(full::resolved(&effective), full::resolved(&spec), "{options}");
            let lanes = |spec| incremental::resolved(spec, &WITH_LOG).lanes;
            assert_eq!(lanes(&effective), lanes(&spec), "{options}");
            let messages =
                |spec| message_options(spec).map(|o| message_settings(&o, &MessageOrigin::default()));
            assert_eq!(messages(&effective), messages(&spec), "{options}");
        }
    }
}
