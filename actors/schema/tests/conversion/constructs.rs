//! Constructs that not every release has: a plan names those that it uses, and does without each.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{ObjectKind, ObjectName};
use oms_schema::{
    Construct, ConvertOptions, Flavor, IndexPolicy, MigrationPlan, ObjectState, PlanRequest, RehearsalPlan,
    SourceObject, plan,
};

use crate::conversion::{case::TAIL, support};

const ALL_PARTS: &str = "`id` int NOT NULL,
  `a` text DEFAULT (_utf8mb4'x'),
  `j` json DEFAULT NULL,
  `s` varchar(9) DEFAULT (_utf8mb4'new'),
  `n` int DEFAULT ((1 + 1)),
  `h` int DEFAULT NULL /*!80023 INVISIBLE */,
  `g` geometry NOT NULL /*!80003 SRID 0 */,
  PRIMARY KEY (`id`),
  KEY `d` (`n` DESC) /*!80000 INVISIBLE */,
  KEY `f` (((`n` + 1))),
  KEY `m` ((cast(`j` as unsigned array))),
  SPATIAL KEY `p` (`g`),
  FULLTEXT KEY `w` (`a`) /*!50100 WITH PARSER `ngram` */ ,
  CONSTRAINT `c` CHECK ((`n` > 0))";

fn planned(definition: String, lacking: Option<Construct>) -> MigrationPlan {
    let mut destination = support::destination_traits("mysql-9.7");
    if let Some(construct) = lacking {
        destination.supports.remove(construct);
    }
    let name = ObjectName {
        kind: ObjectKind::Table,
        database: "d".into(),
        table: "t".into(),
        part: String::new(),
    };
    let planned = plan(PlanRequest {
        objects: vec![SourceObject {
            name,
            definition: Ok(definition),
        }],
        source: &support::source_traits("mysql-9.7", Flavor::MySql),
        destination: &destination,
        options: &ConvertOptions {
            indexes: IndexPolicy::AfterData,
            ..ConvertOptions::default()
        },
        existing_tables: &BTreeMap::new(),
        existing_objects: &BTreeSet::new(),
    });
    let table = &planned.objects[0].record;
    assert_eq!(table.state, ObjectState::Ready, "{table:#?}");
    planned
}

fn with_all(lacking: Option<Construct>) -> MigrationPlan {
    let partitions = "/*!50100 PARTITION BY HASH (`id`) PARTITIONS 2 */";
    planned(
        format!("CREATE TABLE `t` ({ALL_PARTS}{TAIL}\n{partitions}"),
        lacking,
    )
}

#[test]
fn a_plain_table_needs_no_rehearsal() {
    let parts = "`id` int NOT NULL, `n` int DEFAULT '1', PRIMARY KEY (`id`), KEY `k` (`n`)";
    let needed = RehearsalPlan::of(&planned(format!("CREATE TABLE `t` ({parts}{TAIL}"), None));
    assert!(needed.is_empty(), "{needed:#?}");
}

#[test]
fn a_plan_names_its_constructs_and_deferred_expressions() {
    let needed = RehearsalPlan::of(&with_all(None));
    assert_eq!(
        needed.constructs.keys().copied().collect::<Vec<_>>(),
        Construct::ALL
    );
    let parts = needed.deferred.values().flat_map(|deferred| &deferred.parts);
    let labels: Vec<&str> = parts.map(|part| part.label.as_str()).collect();
    assert_eq!(labels, ["key `f`", "key `m`", "key `w`"]);
}

#[test]
fn a_plan_does_without_each_construct_and_says_so() {
    let notes = with_all(None).objects[0].record.notes.len();
    for construct in Construct::ALL {
        let plan = with_all(Some(construct));
        let table = &plan.objects[0].record;
        assert!(
            !RehearsalPlan::of(&plan).constructs.contains_key(&construct),
            "{construct:?}: {table:#?}"
        );
        // The same index, only earlier, needs no note.
        let is_noted = construct != Construct::PostponedFullTextIndex;
        assert_eq!(table.notes.len() > notes, is_noted, "{construct:?}: {table:#?}");
    }
    let plan = with_all(Some(Construct::ExpressionDefault));
    let statement = &plan.objects[0].record.statements[0];
    assert!(statement.contains("`s` varchar(9) DEFAULT 'new'"), "{statement}");
}
