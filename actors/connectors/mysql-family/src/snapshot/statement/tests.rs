//! Tests the snapshot reader's SELECT statements.

use oms_core::{Key, KeyPart, RowBuilder, TableName, Value, codes};

use super::*;

fn table() -> TableSchema {
    let column = |name: &str, ty| Column {
        name: name.into(),
        ty,
        nullable: false,
        generated: None,
        invisible: false,
        declared: Default::default(),
    };
    TableSchema {
        name: TableName::new("d", "t`"),
        engine: "InnoDB".into(),
        columns: vec![
            column(
                "a",
                ColumnType::Integer {
                    bytes: 4,
                    unsigned: false,
                },
            ),
            column(
                "b",
                ColumnType::VarChar {
                    length: 9,
                    charset: "gbk".into(),
                    collation: "gbk_chinese_ci".into(),
                },
            ),
            column(
                "s",
                ColumnType::Set {
                    members: vec!["x".into()],
                    charset: "gbk".into(),
                    collation: "gbk_bin".into(),
                },
            ),
        ]
        .into(),
        keys: vec![Key {
            name: "PRIMARY".into(),
            primary: true,
            parts: [0, 1]
                .map(|i| KeyPart {
                    column: Some(i),
                    prefix: None,
                })
                .to_vec(),
        }],
        estimated_rows: 0,
        estimated_bytes: 0,
        cascades: Vec::new(),
    }
}

fn key(table: &TableSchema) -> TableKey<'_> {
    TableKey::new(table, Flavor::Mysql).unwrap()
}

fn bound(a: i64, b: &[u8]) -> Row {
    RowBuilder::build([Value::Int(a), Value::Text(b)].into_iter()).unwrap()
}

#[test]
fn the_range_of_one_integer_is_one_condition() {
    let mut table = table();
    table.keys[0].parts.truncate(1);
    let within = |after, through| {
        let bound = |value| RowBuilder::build([Value::Int(value)].into_iter()).unwrap();
        let range = ChunkRange {
            after: Some(bound(after)),
            through: Some(bound(through)),
        };
        let sql = chunk(&key(&table), &range, KeyOrder::Any, Flavor::Mysql, None).unwrap();
        sql.split_once(" WHERE ").unwrap().1.to_owned()
    };
    assert_eq!(within(-2, 5), "(`a` BETWEEN -1 AND 5)");
    // Nothing lies after the greatest number.
    assert_eq!(
        within(i64::MAX, 5),
        format!("(`a` > {}) AND (`a` <= 5)", i64::MAX)
    );
}

#[test]
fn bounds_are_written_out_in_the_columns_charset() {
    let range = ChunkRange {
        after: Some(bound(1, &[0xb0, 0xa1])),
        through: Some(bound(5, b"z")),
    };
    let sql = chunk(&key(&table()), &range, KeyOrder::Ordered, Flavor::Mysql, None).unwrap();
    assert_eq!(
        sql,
        "SELECT `a`, `b`, CAST(`s` AS UNSIGNED) FROM `d`.`t``` FORCE INDEX (`PRIMARY`) WHERE \
         (`a` >= 1 AND (`a` > 1 OR (`a` = 1 AND (`b` > _gbk X'b0a1')))) AND \
         (`a` <= 5 AND (`a` < 5 OR (`a` = 5 AND (`b` <= _gbk X'7a')))) ORDER BY `a`, `b`"
    );
}

#[test]
fn a_key_is_looked_for_between_two_others() {
    let guess = RowBuilder::build([Value::Int(3)].into_iter()).unwrap();
    let table = table();
    let key = key(&table);
    assert_eq!(key.columns().len(), 2);
    let sql = [Direction::Ascending, Direction::Descending].map(|direction| {
        let conditions = key.near(&bound(1, b"a"), &bound(5, b"z"), &guess, direction);
        key_scan(
            &key,
            conditions.unwrap(),
            &key.scan_order(0, direction),
            None,
            Flavor::MariaDb.into(),
        )
    });
    assert_eq!(
        sql[0],
        "SELECT `a`, `b` FROM `d`.`t``` FORCE INDEX (`PRIMARY`) WHERE \
         (`a` >= 1 AND (`a` > 1 OR (`a` = 1 AND (`b` > _gbk X'61')))) AND \
         (`a` <= 5 AND (`a` < 5 OR (`a` = 5 AND (`b` < _gbk X'7a')))) AND (`a` >= 3) ORDER BY `a`, `b`"
    );
    assert!(
        sql[1].ends_with("AND (`a` < 3) ORDER BY `a` DESC, `b` DESC"),
        "{}",
        sql[1]
    );
    let nothing = RowBuilder::build(std::iter::empty()).unwrap();
    for guess in [
        nothing,
        RowBuilder::build([Value::Int(1); 3].into_iter()).unwrap(),
    ] {
        let e = key
            .near(&bound(1, b"a"), &bound(5, b"z"), &guess, Direction::Ascending)
            .unwrap_err();
        assert_eq!(e.code(), codes::import::KEY_NOT_USABLE);
    }
}

#[test]
fn long_values_of_large_rows_are_left_out() {
    let mut t = table();
    assert_eq!(
        chunk_of_small(&key(&t), &ChunkRange::default(), Flavor::Mysql, None).unwrap(),
        None
    );
    t.columns[2].ty = ColumnType::Blob { tier: 4 };
    let sql = chunk_of_small(&key(&t), &ChunkRange::default(), Flavor::Mysql, Some("a > 1")).unwrap();
    assert_eq!(
        sql.as_deref(),
        Some(
            "SELECT `a`, `b`, IF(IFNULL(LENGTH(`s`), 0) > 1048576, NULL, `s`), IFNULL(LENGTH(`s`), 0) FROM `d`.`t``` WHERE a > 1"
        )
    );
}

#[test]
fn a_moment_stands_behind_the_table() {
    let view = QueryContext {
        flavor: Flavor::OceanBase,
        as_of: Some(17),
        server: None,
    };
    let range = ChunkRange {
        after: Some(bound(1, b"z")),
        through: None,
    };
    assert_eq!(
        chunk(&key(&table()), &range, KeyOrder::Any, view, None).unwrap(),
        "SELECT /*+ INDEX(`t``` `PRIMARY`) INDEX(`t``` `a`) */ `a`, `b`, CAST(`s` AS UNSIGNED) FROM `d`.`t``` AS OF SNAPSHOT 17 WHERE \
         (`a` >= 1 AND (`a` > 1 OR (`a` = 1 AND (`b` > _gbk X'7a'))))"
    );
    assert_eq!(
        all(&table(), Some("`a` = 1"), view),
        "SELECT /*+ INDEX(`t``` `PRIMARY`) INDEX(`t``` `a`) */ `a`, `b`, CAST(`s` AS UNSIGNED) FROM `d`.`t``` AS OF SNAPSHOT 17 WHERE `a` = 1"
    );
    assert!(
        keys(&key(&table()), &[bound(1, b"k")], view).unwrap()[0].contains("`t``` AS OF SNAPSHOT 17 WHERE")
    );
    let table = table();
    let key = key(&table);
    let sql = key_scan(&key, Vec::new(), &key.order_by(Direction::Ascending), None, view);
    assert_eq!(
        sql,
        "SELECT /*+ INDEX(`t``` `PRIMARY`) INDEX(`t``` `a`) */ `a`, `b` FROM `d`.`t``` AS OF SNAPSHOT 17 ORDER BY `a`, `b`"
    );
    let mut other = table.clone();
    other.keys[0].primary = false;
    other.keys[0].name = "u".into();
    assert_eq!(select(&other, view), "SELECT /*+ INDEX(`t``` `u`) */");
}

#[test]
fn keys_are_batched() {
    let many: Vec<Row> = (0..450).map(|n| bound(n, b"k")).collect();
    let statements = keys(&key(&table()), &many, Flavor::Mysql.into()).unwrap();
    assert_eq!(statements.len(), 3);
    assert!(statements[2].ends_with("(`a` = 449 AND `b` = _gbk X'6b')"));
    assert!(
        keys(
            &key(&table()),
            &[RowBuilder::build([Value::Int(1)].into_iter()).unwrap()],
            Flavor::Mysql.into()
        )
        .is_err()
    );
    assert!(
        keys(&key(&table()), &[], Flavor::Mysql.into())
            .unwrap()
            .is_empty()
    );
}

#[test]
fn floating_point_bounds_are_exact() {
    let mut t = table();
    t.columns[0].ty = ColumnType::Float;
    t.columns[1].ty = ColumnType::Double;
    let between_floats = |a, b| {
        let bound = RowBuilder::build([Value::Float(a), Value::Double(b)].into_iter()).unwrap();
        key(&t).after(&bound, 0)
    };
    assert_eq!(
        between_floats(1.1, 1e-30).unwrap(),
        "(`a` >= 1.100000023841858e0 AND (`a` > 1.100000023841858e0 OR (`a` = 1.100000023841858e0 AND (`b` > 1e-30))))"
    );
    assert_eq!(
        between_floats(-1e8, 1e8).unwrap(),
        "(`a` + 0e0 >= -1e8 AND (`a` + 0e0 > -1e8 OR (`a` + 0e0 = -1e8 AND (`b` > 1e8))))"
    );
    assert!(between_floats(f32::NAN, 0.0).is_err() && between_floats(0.0, f64::INFINITY).is_err());
}

#[test]
fn each_float_key_has_its_own_operand() {
    let mut t = table();
    t.columns[0].ty = ColumnType::Float;
    t.keys[0].parts.truncate(1);
    let wanted = [-0.0, 15.0, 100.0].map(|n| RowBuilder::build([Value::Float(n)].into_iter()).unwrap());
    let statements = keys(&key(&t), &wanted, Flavor::Mysql.into()).unwrap();
    assert_eq!(
        statements[0].split_once(" WHERE ").unwrap().1,
        "(`a` = -0e0) OR (`a` = 1.5e1) OR (`a` + 0e0 = 1e2)"
    );
}

#[test]
fn a_key_without_an_order_is_refused() {
    let mut t = table();
    t.columns[0].ty = ColumnType::Json;
    let e = TableKey::new(&t, Flavor::Mysql).unwrap_err();
    assert_eq!(e.code(), codes::import::KEY_NOT_USABLE);
    t.keys.clear();
    assert_eq!(
        TableKey::new(&t, Flavor::Mysql).unwrap_err().code(),
        codes::import::KEY_NOT_USABLE
    );
}
