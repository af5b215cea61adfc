//! Flat messages. The expected text is what `ExtractNewRecordState` of Debezium 3.5 and `JsonConverter` wrote from MariaDB.

use oms_codec::{
    AddedMember, Change, ChangeMetadata, DbType, DeleteMode, Dialect, EncodeOutcome, Encoder, FlatSettings,
    Format, MessageSettings, SnapshotMarker, SourceMetadata, TablePlan, TransactionOrder,
};
use oms_core::{ColumnDefault, TableName, TableSchema, Value};
use serde_json::Value as Json;

use crate::bed::{int, plan, row, table};

const COLUMNS: &str = r#"{"schema":{"type":"struct","fields":[{"type":"int32","optional":false,"field":"id"},{"type":"int32","optional":true,"default":7,"field":"n"}"#;

fn members(prefix: &str, list: &str) -> Vec<AddedMember> {
    list.split_terminator(',')
        .map(|text| AddedMember::parse(prefix, text).unwrap())
        .collect()
}

fn settings(deletes: DeleteMode, fields: &str, headers: &str) -> MessageSettings {
    let mut settings = MessageSettings {
        dialect: Dialect::Debezium3,
        server: "dbz".to_owned(),
        ..MessageSettings::new(Format::Debezium, DbType::Mysql)
    };
    settings.debezium.flat = Some(FlatSettings {
        deletes,
        fields: members("__", fields),
        headers: members("h-", headers),
    });
    settings
}

fn planned(settings: &MessageSettings) -> TablePlan {
    let columns = [("id", int(4, false)), ("n", int(4, false))];
    let mut schema = TableSchema::clone(&table("t", &columns, &["id"]));
    schema.name = TableName::new("d", "t");
    schema.columns[1].declared.default = Some(ColumnDefault::Literal("7".to_owned()));
    plan(&schema.into(), settings)
}

fn metadata() -> ChangeMetadata<'static> {
    ChangeMetadata {
        processed_ms: 9,
        source: Some(SourceMetadata {
            time_us: 1_798_619_518_000_000,
            snapshot: SnapshotMarker::Last,
            file: "b.000001",
            offset: 4,
            order: Some(TransactionOrder {
                id: "0-1-6",
                total: 1,
                in_table: 2,
            }),
            ..Default::default()
        }),
        ..Default::default()
    }
}

fn encoded(settings: &MessageSettings, change: &Change<'_>) -> Option<String> {
    let mut out = Vec::new();
    let outcome = Encoder::new(settings.clone())
        .unwrap()
        .encode(change, &metadata(), &mut out);
    (outcome.unwrap() == EncodeOutcome::Message).then(|| String::from_utf8(out).unwrap())
}

#[test]
fn every_mode_of_deletes() {
    let (plain, marked) = (r#"{"id":2,"n":7}"#, r#"{"id":2,"n":7,"__deleted":"false"}"#);
    let gone = Some(r#"{"id":2,"n":7,"__deleted":"true"}"#);
    for (mode, inserted, deleted, has_tombstone) in [
        (DeleteMode::Tombstone, plain, Some("null"), false),
        (DeleteMode::Drop, plain, None, false),
        (DeleteMode::Rewrite, marked, gone, false),
        (DeleteMode::RewriteWithTombstone, marked, gone, true),
        (DeleteMode::DeleteToTombstone, plain, Some(""), false),
    ] {
        let mut settings = settings(mode, "", "");
        (settings.debezium.value_schema, settings.tombstones) = (false, true);
        let (table, row) = (&planned(&settings), &row(&[Value::Int(2), Value::Null]));
        assert_eq!(
            encoded(&settings, &Change::Insert { table, after: row }).as_deref(),
            Some(inserted)
        );
        assert_eq!(
            encoded(&settings, &Change::Delete { table, before: row }).as_deref(),
            deleted
        );
        assert_eq!(encoded(&settings, &Change::Truncate { table }), None);
        assert_eq!(settings.sends_tombstones(), has_tombstone);
    }
}

#[test]
fn a_null_value_has_the_optional_schema_of_the_row() {
    let settings = settings(DeleteMode::Tombstone, "", "");
    let (table, row) = (&planned(&settings), &row(&[Value::Int(1), Value::Int(5)]));
    assert_eq!(
        encoded(&settings, &Change::Insert { table, after: row }).unwrap(),
        [
            COLUMNS,
            r#"],"optional":false,"name":"dbz.d.t.Value"},"payload":{"id":1,"n":5}}"#
        ]
        .concat()
    );
    assert_eq!(
        encoded(&settings, &Change::Delete { table, before: row }).unwrap(),
        [
            COLUMNS,
            r#"],"optional":true,"name":"dbz.d.t.Value"},"payload":null}"#
        ]
        .concat()
    );
}

#[test]
fn added_fields_and_headers() {
    let fields = "op,table:tbl,source.ts_ms,snapshot,row,id,transaction.total_order,lsn,source.op,query";
    let settings = settings(
        DeleteMode::RewriteWithTombstone,
        fields,
        "op,source.db,row,query,total_order",
    );
    let (table, before) = (&planned(&settings), &row(&[Value::Int(2), Value::Null]));
    let rest = r#",{"type":"string","optional":true,"field":"__deleted"},{"type":"string","optional":true,"field":"__op"},{"type":"string","optional":true,"field":"__tbl"},{"type":"int64","optional":true,"field":"__source_ts_ms"},{"type":"string","optional":true,"name":"io.debezium.data.Enum","version":1,"parameters":{"allowed":"true,first,first_in_data_collection,last_in_data_collection,last,false,incremental"},"field":"__snapshot"},{"type":"int32","optional":true,"field":"__row"},{"type":"string","optional":true,"field":"__id"},{"type":"int64","optional":true,"field":"__transaction_total_order"},{"type":"string","optional":true,"field":"__source_op"},{"type":"string","optional":true,"field":"__query"}],"optional":false,"name":"dbz.d.t.Value"},"payload":{"id":2,"n":7,"__deleted":"true","__op":"d","__tbl":"t","__source_ts_ms":1798619518000,"__snapshot":null,"__row":0,"__id":"0-1-6","__transaction_total_order":1,"__source_op":"d","__query":null}}"#;
    let delete = Change::Delete { table, before };
    assert_eq!(encoded(&settings, &delete).unwrap(), [COLUMNS, rest].concat());
    let headers = Encoder::new(settings)
        .unwrap()
        .added_headers(&delete, &metadata());
    let expected = [Some("d"), Some("d"), Some("0"), None, Some("1")];
    assert_eq!(headers, expected.map(|value| value.map(str::to_owned)));
}

#[test]
fn every_member_can_be_added_and_has_the_envelopes_value() {
    for db_type in [DbType::Mysql, DbType::Postgresql] {
        let message = |flat: Option<&str>| -> Json {
            let mut settings = settings(DeleteMode::Drop, flat.unwrap_or_default(), "");
            settings.db_type = db_type;
            if flat.is_none() {
                settings.debezium.flat = None;
            }
            let (table, row) = (&planned(&settings), &row(&[Value::Int(1), Value::Int(5)]));
            serde_json::from_str(&encoded(&settings, &Change::Full { table, row }).unwrap()).unwrap()
        };
        let whole = message(None);
        for (name, value) in whole["payload"].as_object().unwrap() {
            let members: Vec<(String, &Json)> = match value.as_object() {
                _ if name == "before" || name == "after" => continue,
                Some(inner) => inner
                    .iter()
                    .map(|(member, value)| (format!("{name}.{member}"), value))
                    .collect(),
                None => vec![(name.clone(), value)],
            };
            for (path, value) in members {
                let flat = message(Some(format!("{path}:x").as_str()));
                assert_eq!(flat["payload"].get("__x"), Some(value), "{path}");
                assert_eq!(flat["schema"]["fields"][2]["field"], "__x", "{path}");
            }
        }
    }
}

#[test]
fn a_field_cannot_take_the_name_of_a_column() {
    let schema = table("t", &[("__op", int(4, false))], &[]);
    assert!(TablePlan::new(schema, &settings(DeleteMode::Drop, "op", ""), None, &[]).is_err());
}
