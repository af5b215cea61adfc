//! Tests that a plan lists the release-dependent constructs that it uses, and can be built without each.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{ObjectKind, ObjectName};
use oms_schema::{
    Construct, ConvertOptions, Flavor, IndexPolicy, MigrationPlan, ObjectState, PlanRequest, RehearsalPlan,
    SourceObject, ValueTrial, plan,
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
  CONSTRAINT `r` FOREIGN KEY (`h`) REFERENCES `t` (`n`),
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
fn a_plain_table_is_rehearsed_only_at_oceanbase() {
    let parts = "`id` int NOT NULL, `n` int DEFAULT '1', PRIMARY KEY (`id`), KEY `k` (`n`)";
    let needed = RehearsalPlan::of(&planned(format!("CREATE TABLE `t` ({parts}{TAIL}"), None));
    assert!(
        needed.constructs.is_empty() && needed.deferred.is_empty(),
        "{needed:#?}"
    );
    let labels: Vec<String> = needed.values.iter().map(ValueTrial::label).collect();
    assert_eq!(labels, ["int", "int DEFAULT '1'"]);
    assert_eq!(needed.values[0].columns, ["`d`.`t`.`id`", "`d`.`t`.`n`"]);
    for trial in &needed.values {
        assert!(trial.varies_in(Flavor::OceanBase) && !trial.varies_in(Flavor::MariaDb));
    }
}

/// The trials for a table of this one column.
fn trials(column: &str) -> Vec<ValueTrial> {
    ValueTrial::of(&planned(format!("CREATE TABLE `t` (`c` {column}{TAIL}"), None))
}

#[test]
fn each_type_is_tried_with_its_extreme_values() {
    for (ty, expected) in [
        ("tinyint", "-128 127"),
        ("bigint unsigned", "18446744073709551615"),
        ("decimal(4,2)", "-99.99 99.99"),
        ("decimal(2,2) unsigned", "0.99"),
        ("float", "-3.40282e38 3.40282e38 1.17549e-38"),
        ("bit(64)", "18446744073709551615"),
        ("date", "'0001-01-01' '9999-12-31' '0000-00-00'"),
        ("time(2)", "'-838:59:59.00' '838:59:59.00'"),
        ("varchar(9) CHARACTER SET utf8mb4", "REPEAT('\u{1f600}', 9)"),
        ("tinytext CHARACTER SET latin1", "REPEAT('z', 63)"),
        ("binary(3)", "REPEAT(x'FF', 3)"),
        ("set('a','b','c')", "7"),
    ] {
        assert_eq!(trials(ty)[0].literals().join(" "), expected, "{ty}");
    }
    assert!(trials("geometry").is_empty());
}

#[test]
fn a_value_or_default_that_is_read_back_otherwise_is_described() {
    let (float, number) = (trials("float"), trials("tinyint DEFAULT '5'"));
    assert_eq!(
        float[0].change(&["-3.40282E+38", "3.40282e38", "1.17549e-38"]),
        None
    );
    assert!(float[0].change(&["-3.40282e38", "3.40282e38", "0"]).is_some());
    assert_eq!(number[0].change(&["-128", "127", ""]), None);
    assert_eq!(number[0].change(&["-128"]).unwrap(), "127 is read back as \"\"");
    assert_eq!(number[1].literals(), ["DEFAULT", "'5'"]);
    assert_eq!(number[1].change(&["5", "5"]), None);
    assert_eq!(number[1].change(&["0", "5"]).unwrap(), "it gives \"0\"");
    let computed = trials("int DEFAULT ((1 + 1))");
    assert!(computed[1].varies_in(Flavor::MariaDb));
    assert_eq!(computed[1].change(&["2", ""]), None);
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
        let mut errors = plan.objects.iter().filter_map(|o| o.record.error.as_ref());
        let is_refused = errors.any(|error| error.text.contains(construct.name()));
        assert_eq!(
            is_refused,
            construct == Construct::NonUniqueReference,
            "{construct:?}"
        );
        // The same index, only earlier, needs no note.
        let is_noted = construct != Construct::PostponedFullTextIndex && !is_refused;
        assert_eq!(table.notes.len() > notes, is_noted, "{construct:?}: {table:#?}");
    }
    let plan = with_all(Some(Construct::ExpressionDefault));
    let statement = &plan.objects[0].record.statements[0];
    assert!(statement.contains("`s` varchar(9) DEFAULT 'new'"), "{statement}");
}
