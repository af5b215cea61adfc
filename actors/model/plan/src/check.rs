//! Validates a spec without connecting to a database.

use std::collections::BTreeSet;

use oms_core::{Capabilities, Failure, PrecheckKey, codes};
use oms_meta::has_step;
use oms_proto::v1::{MatchRules, ProjectSpec, StepKind};

use crate::{
    messages::{check_kafka, check_rocketmq},
    options::{conflicts, full, incremental, schema, verify},
    selection::{MatchRule, check_transforms},
};

/// Checks a spec as far as that needs no database. `source` is [`Capabilities::NONE`] while the source is not known.
///
/// # Errors
/// `OMS-API-0001` with all problems at once.
pub fn check_spec(spec: &ProjectSpec, source: &Capabilities) -> Result<(), Failure> {
    let mut problems = Vec::new();
    check_names(spec, &mut problems);
    check_selection(spec, source, &mut problems);
    check_transforms(spec, &mut problems);
    if spec.merge_tables {
        check_merging(spec, &mut problems);
    }
    schema::check(spec, &mut problems);
    full::check(spec, &mut problems);
    incremental::check(spec, &mut problems);
    crate::options::hbase::check(spec, &mut problems);
    crate::options::values::check(spec, &mut problems);
    verify::check(spec, &mut problems);
    if let Some(rule) = &spec.conflicts {
        conflicts::check_conflicts(spec, rule, &mut problems);
    }
    check_second_direction(spec, &mut problems);
    if let Some(options) = &spec.kafka {
        check_kafka(spec, options, &mut problems);
    }
    if let Some(options) = &spec.rocketmq {
        check_rocketmq(spec, options, &mut problems);
    }
    let skipped = spec.precheck.iter().flat_map(|p| &p.skip);
    for key in skipped.filter(|key| key.parse::<PrecheckKey>().is_err()) {
        problems.push(format!(
            "precheck.skip: {key:?} is not a precheck; there are {}",
            PrecheckKey::NAMES.join(", ")
        ));
    }
    if problems.is_empty() {
        Ok(())
    } else {
        Err(Failure::new(codes::api::INVALID_ARGUMENT, problems.join("; ")))
    }
}

/// The options that describe both directions belong to the project that adds the second.
fn check_second_direction(spec: &ProjectSpec, problems: &mut Vec<String>) {
    for (key, is_set) in [
        ("one_writer_per_row", spec.one_writer_per_row),
        ("whole_row_conflicts", spec.whole_row_conflicts),
    ] {
        if is_set && spec.reverse_of.is_empty() {
            problems.push(format!(
                "{key}: name it in the reverse project, beside `reverse_of`"
            ));
        }
    }
}

fn check_names(spec: &ProjectSpec, problems: &mut Vec<String>) {
    if !(1..=128).contains(&spec.name.chars().count()) {
        problems.push("name: 1 to 128 characters".to_owned());
    }
    if spec.labels.len() > 5 {
        problems.push("labels: at most 5".to_owned());
    }
    for label in &spec.labels {
        if !(1..=20).contains(&label.chars().count()) || label.contains(char::is_whitespace) {
            problems.push(format!(
                "labels: {label:?} must have 1 to 20 characters without white space"
            ));
        }
    }
    for (field, text) in [("source", &spec.source), ("destination", &spec.destination)] {
        if text.is_empty() {
            problems.push(format!("{field}: the name of a data source is missing"));
        }
    }
    if !spec.source.is_empty() && spec.source == spec.destination {
        problems.push("destination: must not be the source".to_owned());
    }
}

fn check_selection(spec: &ProjectSpec, source: &Capabilities, problems: &mut Vec<String>) {
    match &spec.rules {
        None if spec.databases.is_empty() => {
            problems.push(
                "databases: nothing is selected; name databases here, or patterns in `rules`".to_owned(),
            );
        }
        None => {}
        Some(_) if !spec.databases.is_empty() => {
            problems
                .push("rules: select by name in `databases` or by patterns in `rules`, not both".to_owned());
        }
        Some(rules) => check_rules(rules, source, problems),
    }
    let mut seen = BTreeSet::new();
    for (i, database) in spec.databases.iter().enumerate() {
        if database.name.is_empty() {
            problems.push(format!("databases[{i}].name: missing"));
        } else if (source.is_system_database)(&database.name) {
            problems.push(format!(
                "databases[{i}].name: {:?} belongs to the server",
                database.name
            ));
        }
        if !seen.insert(&database.name) {
            problems.push(format!("databases[{i}].name: {:?} is named twice", database.name));
        }
        let mut tables = BTreeSet::new();
        for (j, table) in database.tables.iter().enumerate() {
            if table.name.is_empty() {
                problems.push(format!("databases[{i}].tables[{j}].name: missing"));
            }
            if !tables.insert(&table.name) {
                problems.push(format!(
                    "databases[{i}].tables[{j}].name: {:?} is named twice",
                    table.name
                ));
            }
            if database.exclude.contains(&table.name) {
                problems.push(format!(
                    "databases[{i}].exclude: {:?} is selected too",
                    table.name
                ));
            }
        }
    }
}

/// Checks what does not go together with tables that become one.
fn check_merging(spec: &ProjectSpec, problems: &mut Vec<String>) {
    if spec.follows_columns() {
        problems.push(
            "merge_tables: columns of one of the tables cannot be replicated: set `incremental.ddl: stop`, or `follow`"
                .to_owned(),
        );
    }
    let has = |kind: StepKind| has_step(spec, kind);
    if (has(StepKind::FullTransfer) || has(StepKind::IncrTransfer)) && !has(StepKind::FullVerifier) {
        problems.push(
            "merge_tables: needs the step `verification`, which tells whether a key is in several of the tables".to_owned(),
        );
    }
}

/// Checks what can be said of rules without knowing what exists.
fn check_rules(rules: &MatchRules, source: &Capabilities, problems: &mut Vec<String>) {
    if rules.include.is_empty() {
        problems.push("rules.include: nothing is selected".to_owned());
    }
    for (list, texts, excludes) in [
        ("include", &rules.include, false),
        ("exclude", &rules.exclude, true),
    ] {
        let mut seen = BTreeSet::new();
        for (i, text) in texts.iter().enumerate() {
            let problem = match MatchRule::parse(text) {
                Err(error) => error.to_string(),
                Ok(rule)
                    if rule
                        .database
                        .name()
                        .is_some_and(|name| (source.is_system_database)(&name)) =>
                {
                    format!(
                        "{:?} belongs to the server",
                        rule.database.name().unwrap_or_default()
                    )
                }
                Ok(rule) if excludes && rule.target.is_some() => {
                    "what is excluded has no name at the destination: remove `=` and what follows".to_owned()
                }
                Ok(_) if !seen.insert(text) => "the rule is there twice".to_owned(),
                Ok(_) => continue,
            };
            problems.push(format!("rules.{list}[{i}] {text:?}: {problem}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use oms_proto::v1::{ConstraintMoment, DatabaseSelection, DdlSynchronization, SchemaOptions};

    use super::*;

    fn check_spec(spec: &ProjectSpec) -> Result<(), Failure> {
        super::check_spec(spec, &crate::testing::WITH_LOG)
    }

    #[test]
    fn all_problems_of_a_spec_are_reported_at_once() {
        let error = check_spec(&ProjectSpec {
            source: "a".into(),
            destination: "a".into(),
            databases: vec![DatabaseSelection {
                name: "mysql".into(),
                ..Default::default()
            }],
            ..Default::default()
        })
        .unwrap_err();
        for part in ["name:", "destination:", "belongs to the server"] {
            assert!(error.detail().contains(part), "{error}");
        }
    }
    #[test]
    fn merged_tables_are_verified_and_their_columns_not_followed() {
        let spec = |ddl: DdlSynchronization, verification| ProjectSpec {
            name: "n".into(),
            source: "a".into(),
            destination: "b".into(),
            merge_tables: true,
            databases: vec![DatabaseSelection {
                name: "d".into(),
                ..Default::default()
            }],
            steps: Some(oms_proto::v1::Steps {
                full: true,
                incremental: true,
                verification,
                ..Default::default()
            }),
            incremental: Some(oms_proto::v1::IncrementalOptions {
                ddl: ddl as i32,
                ..Default::default()
            }),
            ..Default::default()
        };
        let error = check_spec(&spec(DdlSynchronization::Columns, false)).unwrap_err();
        for part in ["cannot be replicated", "needs the step `verification`"] {
            assert!(error.detail().contains(part), "{part}: {error}");
        }
        check_spec(&spec(DdlSynchronization::Follow, true)).unwrap();
    }
    #[test]
    fn a_start_time_and_a_shared_log_are_for_changes_as_messages() {
        let spec = |kafka: bool, full, incremental| ProjectSpec {
            name: "n".into(),
            source: "a".into(),
            destination: "b".into(),
            share_log: true,
            databases: vec![DatabaseSelection {
                name: "d".into(),
                ..Default::default()
            }],
            steps: Some(oms_proto::v1::Steps {
                full,
                incremental,
                ..Default::default()
            }),
            incremental: Some(oms_proto::v1::IncrementalOptions {
                start_at: 1_000,
                ..Default::default()
            }),
            kafka: kafka.then(Default::default),
            ..Default::default()
        };
        check_spec(&spec(true, false, true)).unwrap();
        let error = check_spec(&spec(false, true, false)).unwrap_err();
        for part in [
            "incremental.start_at: has no effect without",
            "incremental.start_at: not with the step `full`",
            "share_log: only for projects to Kafka and RocketMQ",
            "share_log: has no effect without",
        ] {
            assert!(error.detail().contains(part), "{part}: {error}");
        }
    }

    #[test]
    fn mistakes_in_options_of_the_schema_are_all_named() {
        let rule = |from: &str, to: &str| oms_proto::v1::NameRule {
            from: from.into(),
            to: to.into(),
        };
        let error = check_spec(&ProjectSpec {
            name: "n".into(),
            source: "a".into(),
            destination: "b".into(),
            schema: Some(SchemaOptions {
                omit_foreign_keys: true,
                foreign_keys: ConstraintMoment::Switchover as i32,
                checks: 9,
                lossy: 9,
                charsets: vec![rule("latin1", "utf8mb4"), rule("latin1", "gbk"), rule("", "x")],
                collations: vec![rule("*", "*")],
                ..Default::default()
            }),
            ..Default::default()
        })
        .unwrap_err();
        for part in [
            "schema.lossy: allow or stop",
            "schema.checks: schema or switchover",
            "schema.foreign_keys: has no effect",
            "schema.charsets[1].from: \"latin1\" is named twice",
            "schema.charsets[2]: from and to",
            "schema.collations[0].to:",
        ] {
            assert!(error.detail().contains(part), "{part}: {error}");
        }
    }

    #[test]
    fn mistakes_in_rules_are_named_with_their_place() {
        let texts = |list: &[&str]| list.iter().map(|t| (*t).to_owned()).collect();
        let error = check_spec(&ProjectSpec {
            name: "n".into(),
            source: "a".into(),
            destination: "b".into(),
            rules: Some(MatchRules {
                include: texts(&["shop.*", "a.b=c*.d", "mysql.*", "shop.*", "a.b.c"]),
                exclude: texts(&["shop.x=y.z", "shop.[a"]),
            }),
            ..Default::default()
        })
        .unwrap_err();
        for part in [
            "rules.include[1] \"a.b=c*.d\": character 6",
            "rules.include[2] \"mysql.*\": \"mysql\" belongs",
            "rules.include[3] \"shop.*\": the rule is there twice",
            "rules.include[4] \"a.b.c\": character 4",
            "rules.exclude[0] \"shop.x=y.z\": what is excluded has no name",
            "rules.exclude[1] \"shop.[a\": character 8: the set has no closing ]",
        ] {
            assert!(error.detail().contains(part), "{part}: {error}");
        }
    }

    #[test]
    fn names_and_rules_exclude_each_other() {
        let both = ProjectSpec {
            databases: vec![DatabaseSelection {
                name: "d".into(),
                ..Default::default()
            }],
            rules: Some(MatchRules {
                include: vec!["d.*".into()],
                ..Default::default()
            }),
            ..Default::default()
        };
        assert!(check_spec(&both).unwrap_err().detail().contains("not both"));
        let neither = ProjectSpec {
            rules: Some(MatchRules::default()),
            ..Default::default()
        };
        assert!(
            check_spec(&neither)
                .unwrap_err()
                .detail()
                .contains("rules.include: nothing")
        );
    }
}
