//! Stages against a model that executes ops one by one.

use std::{collections::BTreeMap, sync::Arc};

use oms_batch::stages;
use oms_core::{
    ApplyMode, Cascade as CascadeKey,
    CascadeAction::{self, Cascade, SetNull},
    Column, ColumnType, Key, KeyPart, Row, RowBuilder, RowOp, TableName, TablePair, TableSchema, Value,
};
use proptest::prelude::{ProptestConfig, prop, proptest};

use super::action::merged;
use crate::{
    connection::{Flavor, ServerInfo},
    sink::{MysqlDialect, cascade::plan::is_ascii_compatible, encoding::plan::TablePlans},
};

/// For each table from 1 on: the table that it refers to, and the action on delete.
type ForeignKeys = [(u32, CascadeAction)];

/// Tables `t0`, `t1`, … with the columns `id` and `parent`.
pub(in crate::sink) fn plans(keys: &ForeignKeys) -> TablePlans {
    TablePlans::new(&Arc::new(pairs(keys)), &server(), &MysqlDialect).unwrap()
}

fn pairs(keys: &ForeignKeys) -> Vec<TablePair> {
    let name = |number: u32| TableName::new("d", format!("t{number}"));
    let column = |name: &str, nullable| Column {
        name: name.into(),
        ty: ColumnType::Integer {
            bytes: 8,
            unsigned: false,
        },
        nullable,
        generated: None,
        invisible: false,
        declared: Default::default(),
    };
    let mut pairs = Vec::new();
    for (number, key) in (0u32..).zip(std::iter::once(None).chain(keys.iter().map(Some))) {
        let cascades = key.map(|(parent, action)| CascadeKey {
            name: "k".into(),
            columns: vec!["parent".into()],
            parent: name(*parent),
            parent_columns: vec!["id".into()],
            on_delete: Some(*action),
            on_update: None,
        });
        let table = Arc::new(TableSchema {
            name: name(number),
            engine: "InnoDB".into(),
            columns: vec![column("id", false), column("parent", true)].into(),
            keys: vec![Key {
                name: "PRIMARY".into(),
                primary: true,
                parts: vec![KeyPart {
                    column: Some(0),
                    prefix: None,
                }],
            }],
            estimated_rows: 0,
            estimated_bytes: 0,
            cascades: cascades.into_iter().collect(),
        });
        pairs.push(TablePair::by_name(table.clone(), table).unwrap());
    }
    pairs
}

fn server() -> ServerInfo {
    ServerInfo {
        flavor: Flavor::Mysql,
        version: String::new(),
        server: String::new(),
        server_id: 0,
        lower_case_table_names: 0,
        max_allowed_packet: 1 << 20,
        charsets: Default::default(),
        sql_mode: String::new(),
    }
}

fn row(id: Value<'_>, parent: Option<i64>) -> Row {
    RowBuilder::build([id, parent.map_or(Value::Null, Value::Int)].into_iter()).unwrap()
}

/// The id of a row, and its parent.
type Image = Option<(i64, Option<i64>)>;

fn change(table: u32, before: Image, after: Image) -> RowOp {
    let image = |(id, parent)| row(Value::Int(id), parent);
    RowOp {
        table,
        mode: ApplyMode::Strict,
        before: before.map(image),
        after: after.map(image),
        origin: None,
        cascades: false,
    }
}

/// The action on the children of a parent.
pub(in crate::sink::cascade) fn action(table: u32, parent: i64, kind: CascadeAction) -> RowOp {
    RowOp {
        before: Some(row(Value::Absent, Some(parent))),
        after: (kind == SetNull).then(|| row(Value::Absent, None)),
        cascades: true,
        ..change(table, None, None)
    }
}

/// The parent of each row, by table and id.
type Database = BTreeMap<(u32, i64), Option<i64>>;

fn actions(keys: &ForeignKeys, table: u32, id: i64) -> Vec<RowOp> {
    let referring = (1u32..).zip(keys).filter(|(_, key)| key.0 == table);
    referring.map(|(child, key)| action(child, id, key.1)).collect()
}

/// Executes an op, with the checks of strict mode.
fn execute(database: &mut Database, keys: &ForeignKeys, op: &RowOp) {
    let number = |row: &Row, column| match row.get(column) {
        Value::Int(number) => Some(number),
        _ => None,
    };
    if !op.cascades {
        if let Some(row) = &op.before {
            let found = database.remove(&(op.table, number(row, 0).unwrap()));
            assert!(found.is_some(), "no row for {op:?}");
        }
        if let Some(row) = &op.after {
            let found = database.insert((op.table, number(row, 0).unwrap()), number(row, 1));
            assert!(found.is_none(), "a duplicate for {op:?}");
        }
        return;
    }
    let parent = number(op.before.as_ref().unwrap(), 1);
    let children = database
        .iter()
        .filter(|(key, held)| key.0 == op.table && **held == parent);
    let children: Vec<(u32, i64)> = children.map(|(key, _)| *key).collect();
    for child in children {
        if op.after.is_some() {
            database.insert(child, None);
        } else if database.remove(&child).is_some() {
            for next in actions(keys, child.0, child.1) {
                execute(database, keys, &next);
            }
        }
    }
}

const SCHEMAS: [&ForeignKeys; 4] = [
    &[(0, Cascade), (1, Cascade), (2, Cascade)],
    &[(0, Cascade), (0, SetNull), (1, SetNull)],
    &[(0, SetNull), (1, Cascade), (1, Cascade)],
    &[(0, Cascade), (2, Cascade), (2, SetNull)],
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn stages_have_the_result_of_the_order_of_the_log(
        schema in 0..SCHEMAS.len(),
        history in prop::collection::vec((0u32..4, 0i64..4, 0i64..5), 1..40),
    ) {
        let keys = SCHEMAS[schema];
        let first: Database = (0..4u32)
            .flat_map(|table| (0..3i64).map(move |id| ((table, id), Some(id))))
            .collect();
        let (mut wanted, mut ops) = (first.clone(), Vec::new());
        for (table, id, parent) in history {
            let before = wanted.get(&(table, id)).map(|parent| (id, *parent));
            let deletes = before.is_some() && (parent + id) % 2 == 0;
            let mut new = vec![change(table, before, (!deletes).then_some((id, Some(parent))))];
            if deletes {
                new.extend(actions(keys, table, id));
            }
            for op in new {
                execute(&mut wanted, keys, &op);
                ops.push(op);
            }
        }
        let mut database = first;
        for mut stage in stages(&ops, &plans(keys)) {
            // As merging does.
            stage.actions.sort_by_key(|op| op.table);
            for op in stage.actions.iter().copied().chain(&stage.changes) {
                execute(&mut database, keys, op);
            }
        }
        assert_eq!(database, wanted);
    }
}

#[test]
fn only_a_changed_child_of_the_deleted_parent_ends_a_stage() {
    let plans = plans(&[(0, Cascade), (1, Cascade)]);
    let mut ops = Vec::new();
    for id in 0..100 {
        ops.push(change(1, None, Some((1_000 + id, Some(1)))));
        ops.push(change(2, None, Some((1_000 + id, Some(1_000 + id)))));
        ops.extend([change(1, Some((id, Some(1))), None), action(2, id, Cascade)]);
    }
    let all = stages(&ops, &plans);
    assert_eq!((all.len(), all[0].changes.len()), (1, 300));
    assert_eq!(merged(&all[0].actions, &plans).unwrap().len(), 1);

    ops.extend([change(1, Some((1_005, Some(1))), None), action(2, 1_005, Cascade)]);
    assert_eq!(stages(&ops, &plans).len(), 2);
}

#[test]
fn an_action_stays_behind_a_row_whose_parent_is_unknown() {
    let plans = plans(&[(0, Cascade), (1, Cascade)]);
    let update = change(1, Some((1, Some(1))), Some((1, Some(2))));
    let key_only = RowBuilder::build([Value::Int(1), Value::Absent].into_iter()).unwrap();
    let safe = RowOp {
        mode: ApplyMode::Safe,
        ..update.clone()
    };
    let partial = RowOp {
        before: Some(key_only),
        ..update.clone()
    };
    for (first, count) in [(update, 1), (safe, 2), (partial, 2)] {
        let ops = [first, change(0, Some((3, None)), None), action(1, 3, Cascade)];
        assert_eq!(stages(&ops, &plans).len(), count);
    }
}

#[test]
fn in_safe_mode_an_action_passes_a_row_that_is_overwritten_and_has_no_children() {
    let safe = RowOp {
        mode: ApplyMode::Safe,
        ..change(1, Some((1, Some(1))), Some((1, Some(2))))
    };
    for (parent, count) in [(3, 1), (2, 2)] {
        let ops = [
            safe.clone(),
            change(0, Some((parent, None)), None),
            action(1, parent, Cascade),
        ];
        assert_eq!(stages(&ops, &plans(&[(0, Cascade)])).len(), count);
    }
}

#[test]
fn only_some_character_sets_extend_ascii() {
    for (charset, is_known) in [
        ("utf8mb4", true),
        ("latin1", true),
        ("utf16", false),
        ("ucs2", false),
        ("unknown", false),
    ] {
        let ty = ColumnType::VarChar {
            length: 36,
            charset: charset.into(),
            collation: String::new(),
        };
        assert_eq!(is_ascii_compatible(&ty), is_known, "{charset}");
    }
}

#[test]
fn a_delete_is_not_merged_ahead_of_the_set_null_of_an_update() {
    let plans = plans(&[(0, Cascade)]);
    // The parent's own changes are skipped while its copy is newer than the child's.
    let ops = [
        change(1, Some((9, None)), None),
        action(1, 5, Cascade),
        action(1, 1, SetNull),
        action(1, 1, Cascade),
    ];
    let mut deletes = Vec::new();
    for stage in stages(&ops, &plans) {
        let actions = merged(&stage.actions, &plans).unwrap();
        deletes.extend(actions.iter().map(|action| action.set.is_none()));
    }
    assert_eq!(deletes, [true, false, true]);
}

#[test]
fn a_later_claim_plans_only_changed_tables() {
    let mut pairs = pairs(&[(0, oms_core::CascadeAction::Cascade); 4]);
    let earlier = TablePlans::new(&Arc::new(pairs.clone()), &server(), &MysqlDialect).unwrap();

    pairs.remove(1);
    Arc::make_mut(&mut pairs[2].destination).engine = "MyISAM".into();
    let later = TablePlans::succeeding(Some(&earlier), &Arc::new(pairs), &server(), &MysqlDialect).unwrap();

    let shared = later
        .iter()
        .map(|plan| earlier.iter().position(|old| std::ptr::eq(old, plan)));
    assert_eq!(Vec::from_iter(shared), [Some(0), Some(2), None, Some(4)]);
    assert!(!later.get(2).unwrap().transactional);
    let children = later.cascades.rules.graph.to(0).iter().map(|edge| edge.child);
    assert_eq!(Vec::from_iter(children), [1, 2, 3]);
}
