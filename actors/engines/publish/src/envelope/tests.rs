//! Compares envelopes, headers and transaction messages with those that Debezium 3.5 wrote for the same events.

use oms_codec::{DbType, Dialect, Format};
use oms_core::{
    AppliedSet, ApplyMode, BinlogPosition, ContinuityProof, DdlStatementKind, Gtid, GtidState, LaneState,
    LsnPosition, RowBuilder, RowOp, TableName, TablePair, TableSchema, TransactionOrigin, Value, Watermark,
};
use serde_json::{Value as Json, json};

use super::*;
use crate::{
    composer::{ComposerContext, MessageComposer},
    example::tests::{publication, table},
};

const TRANSACTIONS: &str = "p.transaction";

/// A context for the tables `a`, `b` and `c`, which have only their key.
fn context(db_type: DbType, database: &str) -> Arc<ComposerContext> {
    let schemas = ["a", "b", "c"].map(|name| {
        let mut schema = TableSchema::clone(&table());
        schema.name = TableName::new(database, name);
        schema.columns.truncate(1);
        Arc::new(schema)
    });
    let mut published = publication(Format::Debezium, &schemas[0], &schemas[0].name);
    let others = schemas[1..].iter();
    published
        .tables
        .extend(others.flat_map(|t| publication(Format::Debezium, t, &t.name).tables));
    let settings = &mut published.settings;
    (settings.dialect, settings.db_type, settings.tombstones) = (Dialect::Debezium3, db_type, true);
    (settings.server, settings.database) = ("p".to_owned(), "postgres".to_owned());
    settings.maria_db = db_type == DbType::Mysql;
    (
        settings.debezium.transaction_metadata,
        settings.debezium.send_truncates,
    ) = (true, true);
    let pairs = schemas.map(|schema| TablePair::by_name(schema.clone(), schema).unwrap());
    let mut context = ComposerContext::new(&published, &pairs, "s".to_owned(), |_| Some(1)).unwrap();
    let envelope = context.envelope.as_mut().unwrap();
    let topic = |name: &str, encoder| MetadataTopic {
        name: name.into(),
        partitions: 1,
        encoder,
    };
    envelope.heartbeats = Some(topic("beat", MetadataEncoder::of_heartbeats(&published.settings)));
    envelope.transactions = Some(topic(
        TRANSACTIONS,
        MetadataEncoder::of_transactions(&published.settings),
    ));
    Arc::new(context)
}

fn lsn(lsn: u64) -> Position {
    Position::from(LsnPosition {
        system: 1,
        lsn,
        part: 0,
        proof: ContinuityProof::default(),
    })
}

fn binlog(file: &str) -> Position {
    Position::from(BinlogPosition {
        server: String::new(),
        file: file.to_owned(),
        offset: 4,
        gtid: GtidState::None,
        proof: ContinuityProof::default(),
    })
}

fn change(table: u32, ids: [Option<i64>; 2], origin: &Arc<TransactionOrigin>) -> RowOp {
    let [before, after] = ids.map(|id| id.map(|id| RowBuilder::build([Value::Int(id)].into_iter()).unwrap()));
    RowOp {
        table,
        mode: ApplyMode::Strict,
        before,
        after,
        origin: Some(origin.clone()),
        cascades: false,
    }
}

fn state(position: Position) -> LaneState {
    LaneState {
        watermark: Watermark { position, applied: 1 },
        above: AppliedSet::default(),
        newest: ContinuityProof::default(),
    }
}

/// The payloads of the change events, and those of the transaction messages.
fn payloads(messages: &[Message]) -> [Vec<Json>; 2] {
    [false, true].map(|wanted| {
        let chosen = messages.iter().filter(|m| (&*m.topic == TRANSACTIONS) == wanted);
        let values = chosen.filter_map(|m| m.value.as_ref());
        values
            .map(|v| serde_json::from_slice::<Json>(v).unwrap()["payload"].clone())
            .collect()
    })
}

fn members(payloads: &[Json], pointer: &str) -> Json {
    payloads
        .iter()
        .map(|p| p.pointer(pointer).unwrap().clone())
        .collect()
}

#[test]
fn binlog_changes_name_their_event_and_their_place_in_the_transaction() {
    let event = |number: u64, offset| {
        Arc::new(TransactionOrigin {
            number,
            id: (number == 19).then_some(Gtid::MariaDb {
                domain: 0,
                server: 7,
                sequence: 19,
            }),
            source_time_us: Some(12_500_000),
            behind: binlog("binlog.000001"),
            end: Some(binlog("binlog.000002")),
            event: Some(Box::new(EventCoordinates {
                offset,
                time_us: 11_000_000,
                begin_offset: 3_915,
                begin_time_us: 10_000_000,
                server_id: 7,
                thread: Some(23),
                ..EventCoordinates::default()
            })),
        })
    };
    let inserts = event(19, 4_055);
    let ops = [
        change(0, [None, Some(10)], &inserts),
        change(0, [None, Some(11)], &inserts),
        change(0, [Some(10), Some(20)], &event(19, 4_201)),
        change(1, [Some(1), None], &event(19, 4_331)),
        change(1, [None, Some(5)], &event(20, 4_545)),
    ];
    let mut composer = MessageComposer::new(context(DbType::Mysql, "d"), Arc::new(|| 99));
    // A transaction that was rolled back leaves nothing behind.
    composer.changes(&ops[..1], None).unwrap();
    composer.forget();
    let mut messages = Vec::new();
    for op in &ops {
        messages.extend(composer.changes(std::slice::from_ref(op), None).unwrap().0);
    }
    messages.extend(composer.end_transaction(&state(binlog("binlog.000002"))));
    assert!(
        composer
            .end_transaction(&state(binlog("binlog.000002")))
            .is_empty()
    );

    let [changes, boundaries] = payloads(&messages);
    let source = json!({
        "version": "3.5.0.Final", "connector": "mariadb", "name": "p", "ts_ms": 11_000, "snapshot": "false", "db": "d",
        "sequence": null, "ts_us": 11_000_000, "ts_ns": 11_000_000_000i64, "table": "a", "server_id": 7, "gtid": "0-7-19",
        "file": "binlog.000002", "pos": 4_055, "row": 1, "thread": 23, "query": null,
    });
    assert_eq!(changes[1]["source"], source);
    assert_eq!(members(&changes, "/op"), json!(["c", "c", "d", "c", "d", "c"]));
    assert_eq!(members(&changes, "/source/row"), json!([0, 1, 0, 0, 0, 0]));
    assert_eq!(
        members(&changes, "/transaction/total_order"),
        json!([1, 2, 3, 4, 5, 1])
    );
    assert_eq!(
        members(&changes, "/transaction/data_collection_order"),
        json!([1, 2, 3, 4, 1, 1])
    );
    let unnamed = "file=binlog.000002,pos=3915";
    assert_eq!(
        members(&boundaries, "/id"),
        json!(["0-7-19", "0-7-19", unnamed, unnamed])
    );
    assert_eq!(
        members(&boundaries, "/ts_ms"),
        json!([10_000, 12_000, 10_000, 12_000])
    );
    assert_eq!(members(&boundaries, "/event_count"), json!([null, 5, null, 1]));

    let tombstone = messages.iter().find(|m| m.value.is_none()).unwrap();
    let names: Vec<_> = tombstone.headers.iter().map(|(name, _)| *name).collect();
    let expected = [
        "newkey",
        "context.connectorLogicalName",
        "context.taskId",
        "context.connectorName",
        "context.runId",
    ];
    assert_eq!(names, expected.map(|name| format!("__debezium.{name}")));
    assert_eq!(tombstone.headers[4].1.len(), 36);
}

fn wal_event(offset: u64) -> Box<EventCoordinates> {
    Box::new(EventCoordinates {
        offset,
        time_us: 8_709_025,
        has_commit_time: true,
        begin_offset: 840,
        begin_time_us: 8_709_025,
        xid: Some(736),
        previous_commit: Some(800),
        ..EventCoordinates::default()
    })
}

#[test]
fn a_streamed_postgres_transaction_ends_at_the_lanes_position() {
    let ops = [(0, 840), (1, 900), (2, 950)].map(|(table, offset)| {
        let origin = TransactionOrigin {
            number: 1,
            id: None,
            source_time_us: None,
            behind: lsn(820),
            end: None,
            event: Some(wal_event(offset)),
        };
        change(table, [None, Some(1)], &Arc::new(origin))
    });
    let mut composer = MessageComposer::new(context(DbType::Postgresql, "public"), Arc::new(|| 99));
    let (mut messages, _) = composer.changes(&ops, None).unwrap();
    messages.extend(composer.end_transaction(&state(lsn(990))));
    let [changes, boundaries] = payloads(&messages);
    let source = json!({
        "version": "3.5.0.Final", "connector": "postgresql", "name": "p", "ts_ms": 8_709, "snapshot": "false",
        "db": "postgres", "sequence": "[\"800\",\"900\"]", "ts_us": 8_709_025, "ts_ns": 8_709_025_000i64,
        "schema": "public", "table": "b", "txId": 736, "lsn": 900, "xmin": null, "origin": null, "origin_lsn": null,
    });
    assert_eq!(changes[1]["source"], source);
    assert_eq!(
        members(&changes, "/transaction/id"),
        json!(["736:840", "736:900", "736:950"])
    );
    assert_eq!(members(&boundaries, "/id"), json!(["736:840", "736:990"]));
    let tables = members(
        boundaries[1]["data_collections"].as_array().unwrap(),
        "/data_collection",
    );
    assert_eq!(tables, json!(["public.c", "public.a", "public.b"]));
    let begin = messages.iter().find(|m| &*m.topic == TRANSACTIONS).unwrap();
    assert_eq!(begin.value.as_deref(), Some(BEGIN.as_bytes()));
}

const BEGIN: &str = concat!(
    r#"{"schema":{"type":"struct","fields":[{"type":"string","optional":false,"field":"status"},"#,
    r#"{"type":"string","optional":false,"field":"id"},{"type":"int64","optional":true,"field":"event_count"},"#,
    r#"{"type":"array","items":{"type":"struct","fields":[{"type":"string","optional":false,"field":"data_collection"},"#,
    r#"{"type":"int64","optional":false,"field":"event_count"}],"optional":true,"name":"event.collection","version":1},"#,
    r#""optional":true,"field":"data_collections"},{"type":"int64","optional":false,"field":"ts_ms"}],"optional":false,"#,
    r#""name":"io.debezium.connector.common.TransactionMetadataValue","version":1},"#,
    r#""payload":{"status":"BEGIN","id":"736:840","event_count":null,"data_collections":null,"ts_ms":8709}}"#,
);

#[test]
fn a_truncate_has_the_tables_schema_and_a_transaction() {
    let name = TableName::new("public", "b");
    let announcement = DdlAnnouncement {
        number: (1, 0),
        kind: DdlStatementKind::TruncateTable,
        statement: String::new(),
        is_rebuild: false,
        tables: Vec::new(),
        position: lsn(960),
        source_time_us: 0,
        coordinates: Some(wal_event(900)),
    };
    let context = context(DbType::Postgresql, "public");
    let messages = context.statement(&announcement, "topic", 2, &name, 99).unwrap();
    let [changes, boundaries] = payloads(&messages);
    assert_eq!(members(&changes, "/op"), json!(["t", "t"]));
    assert_eq!(
        changes[0]["transaction"],
        json!({"id": "736:900", "total_order": 1, "data_collection_order": 1})
    );
    assert_eq!(members(&boundaries, "/status"), json!(["BEGIN", "END"]));
    let whole: Json = serde_json::from_slice(messages[0].value.as_ref().unwrap()).unwrap();
    assert_eq!(whole["schema"]["fields"][0]["fields"][0]["field"], "c0");
}

#[test]
fn a_heartbeat_goes_to_its_own_topic_only() {
    let composer = MessageComposer::new(context(DbType::Mysql, "d"), Arc::new(|| 99));
    let messages = composer.heartbeats(0).unwrap();
    let [beat] = messages.as_slice() else {
        panic!("{messages:?}");
    };
    let key = concat!(
        r#"{"schema":{"type":"struct","fields":[{"type":"string","optional":false,"field":"serverName"}],"optional":false,"#,
        r#""name":"io.debezium.connector.common.ServerNameKey","version":1},"payload":{"serverName":"p"}}"#,
    );
    let value = concat!(
        r#"{"schema":{"type":"struct","fields":[{"type":"int64","optional":false,"field":"ts_ms"}],"optional":false,"#,
        r#""name":"io.debezium.connector.common.Heartbeat","version":1},"payload":{"ts_ms":99}}"#,
    );
    assert_eq!((&*beat.topic, &*beat.key), ("beat", key.as_bytes()));
    assert_eq!(beat.value.as_deref(), Some(value.as_bytes()));
}
