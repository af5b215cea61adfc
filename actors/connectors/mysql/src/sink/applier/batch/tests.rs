//! Tests that the steps of a batch have the same effect as its changes.

use std::sync::Arc;

use oms_core::{
    ApplyMode, Column, ColumnType, Key, KeyPart, Row, RowBuilder, RowOp, TableName, TablePair, TableSchema,
    Value, codes,
};

use super::{BatchStep, RowUpdate, *};
use crate::{
    connection::{Flavor, ServerInfo},
    sink::{
        MysqlDialect,
        encoding::{plan::TablePlans, statement},
    },
};

fn plans(unique: bool) -> TablePlans {
    plans_with(unique, false)
}

/// With a column that the source does not have, if wanted.
fn plans_with(unique: bool, own: bool) -> TablePlans {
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
    let key = |name: &str, primary, column| Key {
        name: name.into(),
        primary,
        parts: vec![KeyPart {
            column: Some(column),
            prefix: None,
        }],
    };
    let mut keys = vec![key("PRIMARY", true, 0)];
    if unique {
        keys.push(key("u", false, 1));
    }
    let table = Arc::new(TableSchema {
        name: TableName::new("d", "t"),
        engine: "InnoDB".into(),
        columns: vec![column("id", false), column("u", true)],
        keys,
        estimated_rows: 0,
        estimated_bytes: 0,
        cascades: Vec::new(),
    });
    let mut destination = (*table).clone();
    if own {
        destination.columns.push(column("note", true));
    }
    let pair = TablePair::by_name(table, Arc::new(destination)).unwrap();
    let server = ServerInfo {
        flavor: Flavor::Mysql,
        version: String::new(),
        server: String::new(),
        server_id: 0,
        lower_case_table_names: 0,
        max_allowed_packet: 1 << 20,
        charsets: Default::default(),
        sql_mode: String::new(),
    };
    TablePlans::new(&Arc::new(vec![pair]), &server, &MysqlDialect).unwrap()
}

fn row(values: [Value<'static>; 2]) -> Row {
    RowBuilder::build(values.into_iter()).unwrap()
}

fn r(id: i64, u: i64) -> Row {
    row([Value::Int(id), Value::Int(u)])
}

fn op(mode: ApplyMode, before: Option<Row>, after: Option<Row>) -> RowOp {
    RowOp {
        table: 0,
        mode,
        before,
        after,
        origin: None,
        cascades: false,
    }
}

fn strict(before: Option<Row>, after: Option<Row>) -> RowOp {
    op(ApplyMode::Strict, before, after)
}

/// The steps in short: `-1` a delete that finds, `!1` one that must not, `=` update, `+` insert,
/// `~` replace; lower-case `u` a lenient update.
fn step_summary(ops: &[RowOp], plans: &TablePlans) -> Result<String, &'static str> {
    let id = |row: &Row| match row.get(0) {
        Value::Int(v) => v,
        _ => -1,
    };
    let mut out = Vec::new();
    for table in plan(ops, plans).map_err(|f| f.code().as_str())? {
        for step in table.steps {
            let list = |mark: &str, rows: &[(usize, Row)]| {
                rows.iter()
                    .map(|(_, r)| format!("{mark}{}", id(r)))
                    .collect::<Vec<_>>()
                    .join(",")
            };
            out.push(match step {
                BatchStep::Insert(rows) => list("+", &rows),
                BatchStep::Replace(rows) => list("~", &rows),
                BatchStep::Delete { rows, .. } => rows
                    .iter()
                    .map(|(_, r, there)| format!("{}{}", if *there { "-" } else { "!" }, id(r)))
                    .collect::<Vec<_>>()
                    .join(","),
                BatchStep::Update { before, strict, .. } => {
                    format!("{}{}", if strict { "=" } else { "u" }, id(&before))
                }
                BatchStep::Updates(rows) => rows
                    .iter()
                    .map(|c| format!("={}", id(&c.before)))
                    .collect::<Vec<_>>()
                    .join(","),
                BatchStep::DeleteIdentical { .. } => "identical".into(),
            });
        }
    }
    Ok(out.join(" "))
}

#[test]
fn changes_of_a_row_are_merged_where_only_the_key_matters() {
    let ops = [
        strict(None, Some(r(1, 1))),
        strict(Some(r(1, 1)), Some(r(1, 2))),
        strict(Some(r(2, 0)), Some(r(2, 1))),
        strict(Some(r(2, 1)), None),
        strict(None, Some(r(3, 0))),
        strict(Some(r(3, 0)), None),
        strict(Some(r(4, 0)), None),
        strict(None, Some(r(4, 9))),
        strict(Some(r(5, 0)), Some(r(5, 1))),
        strict(Some(r(5, 1)), Some(r(5, 2))),
    ];
    assert_eq!(step_summary(&ops, &plans(false)).unwrap(), "-2,!3 =4,=5 +1");
    let merged = plan(&ops, &plans(false)).unwrap();
    let Some(BatchStep::Updates(changes)) = merged[0].steps.get(1) else {
        panic!("updates")
    };
    assert_eq!((&changes[1].before, &changes[1].after), (&r(5, 0), &r(5, 2)));
    // An update that changes a value of another unique key makes room for it first.
    assert_eq!(step_summary(&ops, &plans(true)).unwrap(), "-2,!3,-4,-5 +1,+4,+5");
}

#[test]
fn merged_rows_come_in_the_order_of_their_key() {
    let ops = [256, 1, -3, 2].map(|id| strict(Some(r(id, 0)), Some(r(id, 1))));
    assert_eq!(step_summary(&ops, &plans(false)).unwrap(), "=-3,=1,=2,=256");
}

#[test]
fn rows_may_move_and_what_cannot_be_merged_keeps_its_order() {
    let moving = [strict(Some(r(1, 0)), Some(r(2, 0))), strict(None, Some(r(1, 5)))];
    assert_eq!(step_summary(&moving, &plans(false)).unwrap(), "=1 +2");
    let partly = row([Value::Int(2), Value::Absent]);
    let before = row([Value::Int(1), Value::Absent]);
    let unknown = [strict(Some(before), Some(partly)), strict(None, Some(r(1, 5)))];
    assert_eq!(step_summary(&unknown, &plans(false)).unwrap(), "=1 +1");
    let twice = [strict(None, Some(r(1, 0))), strict(None, Some(r(1, 1)))];
    assert_eq!(step_summary(&twice, &plans(false)).unwrap(), "+1,+1");
}

#[test]
fn columns_that_only_the_destination_has_are_kept() {
    let all = plans_with(true, true);
    let ops = [
        strict(Some(r(1, 1)), Some(r(1, 2))),
        strict(Some(r(1, 2)), Some(r(5, 3))),
    ];
    assert_eq!(step_summary(&ops, &all).unwrap(), "=1 =1");
}

#[test]
fn safe_mode_writes_the_last_image() {
    let safe = |before, after| op(ApplyMode::Safe, before, after);
    let ops = [
        safe(None, Some(r(1, 1))),
        safe(Some(r(1, 1)), Some(r(2, 1))),
        safe(Some(r(3, 0)), None),
        safe(None, Some(r(3, 4))),
    ];
    assert_eq!(step_summary(&ops, &plans(true)).unwrap(), "-1 ~2,~3");
    let both = [strict(None, Some(r(9, 9))), safe(None, Some(r(8, 8)))];
    assert_eq!(step_summary(&both, &plans(true)).unwrap(), "+9 ~8");
}

#[test]
fn partial_images_need_their_key() {
    let no_u = |id| row([Value::Int(id), Value::Absent]);
    let no_id = |u| row([Value::Absent, Value::Int(u)]);
    let changed = [strict(Some(no_u(1)), Some(no_id(7)))];
    assert_eq!(step_summary(&changed, &plans(false)).unwrap(), "=1");
    let code = codes::apply::PARTIAL_IMAGE.as_str();
    assert_eq!(
        step_summary(&[strict(Some(no_id(1)), Some(r(1, 1)))], &plans(false)),
        Err(code)
    );
    assert_eq!(
        step_summary(&[strict(None, Some(no_u(1)))], &plans(false)),
        Err(code)
    );
    let safe = [op(ApplyMode::Safe, Some(no_u(1)), Some(no_u(1)))];
    assert_eq!(step_summary(&safe, &plans(false)).unwrap(), "u1");
    assert_eq!(step_summary(&safe, &plans(true)), Err(code));
    let wrong = RowBuilder::build([Value::Int(1)].into_iter()).unwrap();
    let shape = codes::schema::DEFINITION_DIFFERS.as_str();
    assert_eq!(
        step_summary(&[strict(None, Some(wrong))], &plans(false)),
        Err(shape)
    );
}

#[test]
fn statements_are_as_expected() {
    let all = plans(false);
    let plan = all.get(0).unwrap();
    let text = |s: statement::Statement| String::from_utf8(s.sql).unwrap();
    let rows = [r(1, 2), row([Value::Int(3), Value::Null])];
    let (made, taken) =
        statement::insert_rows(plan, statement::InsertKind::Insert, rows.iter(), 10, 1_000).unwrap();
    assert_eq!(
        (text(made).as_str(), taken),
        ("INSERT INTO `d`.`t`(`id`,`u`)VALUES(1,2),(3,NULL)", 2)
    );
    let deleted = statement::delete_keys(plan, rows.iter(), false).unwrap();
    assert_eq!(text(deleted), "DELETE FROM `d`.`t` WHERE `id` IN(1,3)");
    let only_changed = statement::update(plan, &r(1, 2), &r(1, 5)).unwrap();
    assert_eq!(text(only_changed), "UPDATE `d`.`t` SET `u`=5 WHERE `id`=1");
    let nothing = statement::update(plan, &r(1, 2), &r(1, 2)).unwrap();
    assert_eq!(text(nothing), "UPDATE `d`.`t` SET `id`=`id` WHERE `id`=1");
    let identical = statement::delete_identical(plan, &rows[1]).unwrap();
    assert_eq!(text(identical), "DELETE FROM `d`.`t` WHERE `id`=3 LIMIT 1");
}

/// What a server that keeps plans by their shape sees depends on the number of rows alone.
#[test]
fn changes_together_can_have_one_shape() {
    let all = plans(false);
    let plan = all.get(0).unwrap();
    let null = |id| row([Value::Int(id), Value::Null]);
    let change = |at: usize, after: Row| RowUpdate {
        at,
        before: r(at as i64, 0),
        after,
    };
    let together = |changes: &[RowUpdate], same_shape| {
        let made = statement::update_together(plan, &[1], changes.iter(), false, same_shape);
        String::from_utf8(made.unwrap().unwrap().sql).unwrap()
    };
    let mixed = [change(1, r(1, 5)), change(2, null(2)), change(3, r(3, 7))];
    assert_eq!(
        together(&mixed, true),
        "UPDATE `d`.`t` SET `u`=CASE `id` WHEN 1 THEN 5 WHEN 3 THEN 7 WHEN 3 THEN 7 END WHERE `id` IN(1,2,3)"
    );
    assert_eq!(
        together(&mixed, false),
        "UPDATE `d`.`t` SET `u`=CASE `id` WHEN 1 THEN 5 WHEN 2 THEN NULL WHEN 3 THEN 7 END WHERE `id` IN(1,2,3)"
    );
    assert_eq!(
        together(&[change(1, null(1)), change(2, null(2))], true),
        "UPDATE `d`.`t` SET `u`=NULL WHERE `id` IN(1,2)"
    );
}

/// A table with strict checks, as a server would make them.
#[derive(Clone, Debug, Default, PartialEq)]
struct Model(std::collections::BTreeMap<i64, Option<i64>>);

impl Model {
    fn values(row: &Row) -> (i64, Option<Option<i64>>) {
        let id = match row.get(0) {
            Value::Int(v) => v,
            _ => -1,
        };
        let u = match row.get(1) {
            Value::Int(v) => Some(Some(v)),
            Value::Null => Some(None),
            _ => None,
        };
        (id, u)
    }

    fn insert(&mut self, (id, u): (i64, Option<Option<i64>>), unique: bool) -> Result<(), String> {
        let u = u.ok_or("a value is missing")?;
        let taken = unique && u.is_some() && self.0.values().any(|other| *other == u);
        if taken || self.0.contains_key(&id) {
            return Err(format!("{id} {u:?} is there"));
        }
        self.0.insert(id, u);
        Ok(())
    }

    fn remove(&mut self, id: i64) -> Result<Option<i64>, String> {
        self.0.remove(&id).ok_or_else(|| format!("{id} is missing"))
    }

    fn update(&mut self, before: &Row, after: &Row, unique: bool) -> Result<(), String> {
        let old = Self::values(before).0;
        let kept = self.remove(old)?;
        let (id, u) = Self::values(after);
        let id = if after.get(0).is_absent() { old } else { id };
        self.insert((id, Some(u.unwrap_or(kept))), unique)
    }

    fn run(&mut self, steps: Vec<BatchStep>, unique: bool) -> Result<(), String> {
        for step in steps {
            match step {
                BatchStep::Insert(rows) => {
                    for (_, row) in rows {
                        self.insert(Self::values(&row), unique)?;
                    }
                }
                BatchStep::Delete { rows, .. } => {
                    let wanted = rows.iter().filter(|r| r.2).count();
                    let found = rows
                        .iter()
                        .filter(|r| self.remove(Self::values(&r.1).0).is_ok())
                        .count();
                    if found != wanted {
                        return Err(format!("{found} deleted, {wanted} expected"));
                    }
                }
                BatchStep::Updates(changes) => {
                    for c in changes {
                        self.update(&c.before, &c.after, unique)?;
                    }
                }
                BatchStep::Update { before, after, .. } => self.update(&before, &after, unique)?,
                BatchStep::Replace(_) | BatchStep::DeleteIdentical { .. } => return Err("not strict".into()),
            }
        }
        Ok(())
    }
}

proptest::proptest! {
    #![proptest_config(proptest::prelude::ProptestConfig::with_cases(3000))]

    /// Whatever a source can do in a batch, its steps yield the same rows, and no check fails on the way; and a row
    /// too few or too many at the destination is noticed if the batch ends on it.
    #[test]
    fn steps_come_to_what_the_changes_come_to(
        choices in proptest::collection::vec((0u8..4, 0i64..6, 0i64..6, 0i64..6), 1..40),
        unique in proptest::bool::ANY,
        minimal in proptest::bool::ANY,
        nulls in proptest::bool::ANY,
        stray in 0i64..6,
    ) {
        let mut serial = Model::default();
        for id in 0..3 {
            serial.0.insert(id, Some(id));
        }
        let before_batch = serial.clone();
        let mut ops = Vec::new();
        let value = |u: Option<i64>| u.map_or(Value::Null, Value::Int);
        for (what, id, to, u) in choices {
            let u = if nulls && u == 0 { None } else { Some(u) };
            let mut next = serial.clone();
            let known = serial.0.get(&id).copied();
            let full = |id, u| row([Value::Int(id), value(u)]);
            let op = match (what, known) {
                (0, None) => {
                    if next.insert((id, Some(u)), unique).is_err() { continue; }
                    strict(None, Some(full(id, u)))
                }
                (1, Some(old)) => {
                    next.0.remove(&id);
                    let before = if minimal { row([Value::Int(id), Value::Absent]) } else { full(id, old) };
                    strict(Some(before), None)
                }
                (2 | 3, Some(old)) => {
                    let to = if what == 3 { to } else { id };
                    next.0.remove(&id);
                    if next.insert((to, Some(u)), unique).is_err() { continue; }
                    if minimal {
                        let key = if to == id { Value::Absent } else { Value::Int(to) };
                        let changed = if u == old { Value::Absent } else { value(u) };
                        strict(Some(row([Value::Int(id), Value::Absent])), Some(row([key, changed])))
                    } else {
                        strict(Some(full(id, old)), Some(full(to, u)))
                    }
                }
                _ => continue,
            };
            serial = next;
            ops.push(op);
        }
        let all = plans(unique);
        let steps = || plan(&ops, &all).unwrap().into_iter().flat_map(|t| t.steps).collect::<Vec<_>>();
        let mut done = before_batch.clone();
        proptest::prop_assert_eq!(done.run(steps(), unique), Ok(()));
        proptest::prop_assert_eq!(&done, &serial);
        // The first change of a key says whether its row was there.
        let first = ops.iter().find(|op| {
            op.before.iter().chain(&op.after).any(|r| Model::values(r).0 == stray)
        });
        if let Some(first) = first
            && Model::values(first.before.as_ref().or(first.after.as_ref()).unwrap()).0 == stray
        {
            let mut wrong = before_batch.clone();
            if wrong.0.remove(&stray).is_none() {
                wrong.0.insert(stray, Some(99));
            }
            proptest::prop_assert!(wrong.run(steps(), unique).is_err());
        }
    }
}
