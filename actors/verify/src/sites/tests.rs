//! Tests keys, checksums, log events and corrected rows, without a server.

use std::{collections::BTreeSet, sync::Arc};

use oms_charset::ServerCharsets;
use oms_converge::{Correction, CorrectionCause};
use oms_core::{
    Cascade, CascadeAction, ColumnType, GeneratedKind, Row, RowBuilder, RowChange, TableName, TableSchema,
    Value, testing::TableShape,
};

use super::{
    TopologyTable,
    correction::{CorrectedRow, corrected_row},
    definitions::shared_table,
    foreign_keys::ForeignKeys,
    keyless::lookup,
    log::{LogPart, OpenTransaction},
    precedence,
    table::SharedTable,
};
use crate::Charsets;

/// Columns `id`, `u` and `t`; `u` refers to `id`.
fn schema() -> TableSchema {
    let name = TableName::new("d", "t");
    let mut schema = TableSchema::clone(&TableShape::Keyed.schema(name.clone()));
    schema.cascades.push(Cascade {
        name: "f".into(),
        columns: vec!["u".into()],
        parent: name,
        parent_columns: vec!["id".into()],
        on_delete: Some(CascadeAction::SetNull),
        on_update: None,
    });
    schema
}

/// The table with the counter `u`, at one site for each definition.
fn shared(by_site: Vec<TableSchema>) -> Result<(SharedTable, ForeignKeys), String> {
    let table = TopologyTable {
        names: by_site.iter().map(|schema| schema.name.clone()).collect(),
        counters: vec!["u".into()],
        column: None,
        may_lack_key: true,
    };
    let schemas: Vec<Vec<Option<TableSchema>>> = by_site.into_iter().map(|s| vec![Some(s)]).collect();
    let charsets: Arc<dyn Charsets> = Arc::new(ServerCharsets::default());
    let tables = [shared_table(0, &table, &schemas, &charsets)];
    let keys = ForeignKeys::new(&tables, &schemas);
    let [table] = tables;
    Ok((table?, keys))
}

fn row(id: i64, u: i64, t: &'static str) -> Row {
    TableShape::row(id, Some(u), Some(t))
}

fn row_of(values: [Value<'_>; 3]) -> Row {
    RowBuilder::build(values.into_iter()).unwrap()
}

#[test]
fn keys_and_digests_do_not_depend_on_a_sites_charset_or_column_order() {
    let mut utf8 = schema();
    utf8.columns[2].nullable = false;
    utf8.keys[0].parts[0].column = Some(2);
    let mut latin1 = utf8.clone();
    latin1.columns[2].ty = ColumnType::VarChar {
        length: 40,
        charset: "latin1".into(),
        collation: "latin1_swedish_ci".into(),
    };
    latin1.columns.reverse();
    latin1.keys[0].parts[0].column = Some(0);
    let (table, _) = shared(vec![utf8.clone(), latin1, utf8]).unwrap();
    let (here, there) = (
        row(1, 2, "é"),
        row_of([Value::Text(b"\xe9"), Value::Int(2), Value::Int(1)]),
    );
    let key = table.key_of(0, &here).unwrap();
    assert_eq!(table.key_of(1, &there), Some(key.clone()));
    assert_eq!(table.version(0, &here), table.version(1, &there));
    assert_eq!(table.version(2, &here), table.version(1, &there));
    assert_ne!(table.key_of(0, &row(1, 2, "É")).unwrap().identity, key.identity);
    assert!(table.key_values(&key).is_some());
    assert!(
        shared(vec![schema(), schema()])
            .unwrap()
            .0
            .key_values(&key)
            .is_none()
    );

    let (counted, first) = (table.version(0, &row(1, 3, "é")), table.version(0, &here));
    assert!(counted.content == first.content && counted.counters != first.counters);
}

#[test]
fn a_table_that_the_sites_define_differently_is_left_out() {
    let changes: [fn(&mut TableSchema); 4] = [
        |table| table.columns.truncate(2),
        |table| table.columns[2].generated = Some(GeneratedKind::Stored),
        |table| table.keys.clear(),
        |table| table.engine = "MyISAM".into(),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let mut other = schema();
        change(&mut other);
        assert!(shared(vec![schema(), other.clone()]).is_err(), "{number}");
        assert!(shared(vec![other, schema()]).is_err(), "{number}");
    }
}

#[test]
fn logged_changes_become_writes_and_references() {
    let (table, keys) = shared(vec![schema(), schema()]).unwrap();
    let logged = |before: Row, after: Option<Row>| {
        let change = RowChange {
            before: Some(before),
            after,
            ..RowChange::EMPTY
        };
        let (mut transaction, mut part) = (OpenTransaction::default(), LogPart::default());
        transaction.add(1, &table, &keys, change, None).unwrap();
        transaction.commit(7, &mut part);
        part
    };
    let moved = logged(row(1, 5, "x"), Some(row(2, 5, "x")));
    let kinds = moved
        .writes
        .iter()
        .map(|w| (w.before.is_some(), w.after.is_some(), w.commit_time_us));
    assert!(kinds.eq([(true, false, 7), (false, true, 7)]));
    assert_eq!(moved.references.len(), 2);

    let partial = logged(
        row(1, 5, "x"),
        Some(row_of([Value::Absent, Value::Absent, Value::Text(b"y")])),
    );
    assert_eq!(partial.writes[0].after, Some(table.version(0, &row(1, 5, "y"))));
    assert!(partial.writes.len() == 1 && partial.references.is_empty());

    let keyless = logged(row_of([Value::Absent, Value::Int(5), Value::Null]), None);
    assert!(keyless.writes.is_empty());
    assert_eq!(keyless.untracked, BTreeSet::from([0]));
}

#[test]
fn foreign_keys_are_followed_as_the_session_checked_them() {
    let (table, keys) = shared(vec![schema(), schema()]).unwrap();
    let found = |before: Option<Row>, after: Row, has_checks: Option<bool>| {
        let change = RowChange {
            before,
            after: Some(after),
            ..RowChange::EMPTY
        };
        let (mut transaction, mut part) = (OpenTransaction::default(), LogPart::default());
        transaction.add(0, &table, &keys, change, has_checks).unwrap();
        transaction.commit(7, &mut part);
        (part.checked_children.len(), part.references.len())
    };
    let moved = [Some(true), Some(false), None].map(|on| found(Some(row(1, 5, "x")), row(2, 6, "x"), on));
    assert_eq!(moved, [(1, 2), (0, 0), (0, 2)]);
    assert_eq!(found(None, row(1, 5, "x"), Some(true)), (1, 0));
    assert_eq!(found(None, TableShape::row(1, None, None), Some(true)), (0, 0));
    assert_eq!(found(Some(row(1, 5, "x")), row(1, 5, "y"), Some(true)), (0, 0));
    assert_eq!(keys.references_to(&table, (0, &row(1, 5, "x"))).len(), 1);
}

#[test]
fn a_correction_takes_content_and_counters_from_their_sites() {
    let (table, keys) = shared(vec![schema(), schema(), schema()]).unwrap();
    let rows = [Some(row(1, 5, "first")), Some(row(1, 9, "second")), None];
    let key = table.key_of(0, &row(1, 5, "first")).unwrap();
    let correction = |content_from, counters_from| Correction {
        key: key.clone(),
        content_from,
        counters_from,
        cause: CorrectionCause::Conflict,
    };
    let result = |correction: Correction| corrected_row(&table, 1, &correction, &rows, &[]);
    assert_eq!(
        result(correction(Some(0), 1)).unwrap(),
        CorrectedRow::Written(0, row(1, 9, "first"))
    );
    assert_eq!(result(correction(Some(2), 2)).unwrap(), CorrectedRow::Deleted);
    assert!(result(correction(Some(0), 2)).is_err());
    assert_eq!(result(correction(None, 1)).unwrap(), CorrectedRow::HasParents);
    let orphan = corrected_row(&table, 1, &correction(None, 1), &rows, &[&keys.all()[0]]).unwrap();
    assert_eq!(
        orphan,
        CorrectedRow::Written(1, TableShape::row(1, None, Some("second")))
    );
}

#[test]
fn rows_without_a_key_are_named_by_their_content() {
    let mut keyless = schema();
    keyless.keys.clear();
    keyless.cascades.clear();
    let (table, keys) = shared(vec![keyless.clone(), keyless]).unwrap();
    let key = |row: &Row| table.key_of(0, row).unwrap();
    let (old, new) = (row(1, 5, "x"), row(1, 5, "X"));
    assert_eq!(table.key_of(1, &old), Some(key(&old)));
    assert_ne!(key(&old).identity, key(&new).identity);
    let partial = row_of([Value::Int(1), Value::Absent, Value::Null]);
    assert_eq!(table.key_of(0, &partial), None);

    let change = RowChange {
        before: Some(old.clone()),
        after: Some(new.clone()),
        ..RowChange::EMPTY
    };
    let (mut transaction, mut part) = (OpenTransaction::default(), LogPart::default());
    transaction.add(1, &table, &keys, change, None).unwrap();
    transaction.commit(7, &mut part);
    let write = &part.keyless_writes[0];
    assert!(part.writes.is_empty() && !write.is_constrained && write.commit_time_us == 7);
    assert_eq!(
        (&write.before, &write.after),
        (&Some(key(&old)), &Some(key(&new)))
    );

    let columns = |rows: [Row; 2]| {
        let wanted = rows.map(|row| (Vec::new(), table.key_values(&key(&row)).unwrap()));
        lookup(&table, &keys, &wanted).0
    };
    assert_eq!(columns([old.clone(), new]), [2]);
    assert_eq!(columns([old, TableShape::row(1, None, None)]), [0]);
}

#[test]
fn a_table_without_a_key_is_scanned_after_an_on_update_action() {
    for (has_key, on_update, is_scanned) in [
        (false, Some(CascadeAction::SetNull), true),
        (false, None, false),
        (true, Some(CascadeAction::SetNull), false),
    ] {
        let mut child = schema();
        child.keys.retain(|_| has_key);
        child.cascades[0].on_update = on_update;
        let (table, keys) = shared(vec![child.clone(), child]).unwrap();
        let (old, new, mut untracked) = (row(1, 5, "x"), row(2, 5, "x"), BTreeSet::new());
        keys.changed_by(&table, (0, &old), None, &mut untracked);
        assert!(untracked.is_empty());
        keys.changed_by(&table, (0, &old), Some((0, &new)), &mut untracked);
        assert_eq!(untracked.contains(&0), is_scanned);
    }
}

#[test]
fn an_on_update_action_moves_keys_only_through_a_column_of_the_key() {
    for (column, moves_keys) in [("id", true), ("u", false)] {
        let mut child = schema();
        child.cascades[0].columns = vec![column.into()];
        child.cascades[0].on_update = Some(CascadeAction::SetNull);
        let (_, keys) = shared(vec![child.clone(), child]).unwrap();
        assert_eq!(keys.all()[0].moves_keys, moves_keys, "{column}");
    }
}

#[test]
fn precedence_is_ordered_as_the_values_are() {
    let ascending = [
        Value::Null,
        Value::Int(i64::MIN),
        Value::Int(-10),
        Value::Decimal("-1.55"),
        Value::Decimal("-1.50"),
        Value::Int(-1),
        Value::Decimal("-0.01"),
        Value::Int(0),
        Value::Decimal("0.05"),
        Value::Decimal("0.50"),
        Value::UInt(9),
        Value::Int(10),
        Value::UInt(u64::MAX),
    ];
    assert!(ascending.map(precedence::encode).is_sorted_by(|a, b| a < b));
    assert_eq!(
        precedence::encode(Value::Decimal("10.00")),
        precedence::encode(Value::UInt(10))
    );
}
