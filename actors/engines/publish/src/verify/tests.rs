//! Tests of reading messages back, folding them and spilling their events.

use std::{hash::RandomState, sync::Arc};

use oms_codec::{
    AddedMember, Change, ChangeMetadata, DbType, Ddl, DdlKind, DeleteMode, Dialect, EncodeOutcome, Encoder,
    Encoding, FlatSettings, Format, MessageSettings, SchemaBlock, TablePlan,
};
use oms_core::{ColumnDefault, ColumnType, Row, RowBuilder, TablePair, TableSchema, Value};
use oms_verify::DifferenceKind;
use serde_json::json;

use super::{
    avro::AvroSchema,
    column_history::ColumnHistory,
    decoder::{SchemaCache, json_text},
    envelope::{MessageEffect, MessageEnvelope, deletion},
    fingerprint::{RowFingerprint, TableFingerprints, UNCHANGED},
    fold::{EventKind, MessagePlace, RowEvent, RowFold},
    former_columns::FormerColumns,
    spill::EventSpill,
};

fn every_format() -> Vec<MessageSettings> {
    let oms = |format: Format| MessageSettings::new(format, DbType::Mysql);
    let upstream = |format: Format| MessageSettings {
        dialect: Dialect::Upstream,
        ..oms(format)
    };
    let mut all = Vec::from(Format::ALL.map(oms));
    all.extend([Format::Debezium, Format::Canal, Format::Maxwell].map(upstream));
    all.push(MessageSettings {
        schema: SchemaBlock::Connect,
        ..upstream(Format::Debezium)
    });
    all.push(MessageSettings {
        encoding: Encoding::Avro,
        ..upstream(Format::Debezium)
    });
    all.push(debezium_3());
    all
}

fn debezium_3() -> MessageSettings {
    MessageSettings {
        dialect: Dialect::Debezium3,
        ..MessageSettings::new(Format::Debezium, DbType::Mysql)
    }
}

/// `id`, `price` with this scale, `flags`, and a column of this name.
fn table(scale: u8, last: &str) -> Arc<TableSchema> {
    let column = |name: &str, ty: serde_json::Value| json!({"name": name, "ty": ty, "nullable": name != "id", "generated": null, "invisible": false});
    let integer = json!({"type": "integer", "bytes": 4, "unsigned": false});
    let table = json!({
        "name": oms_core::TableName::new("shop", "items"),
        "engine": "InnoDB",
        "columns": [
            column("id", integer.clone()),
            column("price", json!({"type": "decimal", "precision": 30, "scale": scale, "unsigned": false})),
            column("flags", json!({"type": "bit", "bits": 24})),
            column(last, integer),
        ],
        "keys": [{"name": "PRIMARY", "primary": true, "parts": [{"column": 0, "prefix": null}]}],
        "estimated_rows": 0,
        "estimated_bytes": 0,
    });
    Arc::new(serde_json::from_value(table).unwrap())
}

fn row(id: i64, price: &str, last: Value<'_>) -> Row {
    RowBuilder::build([Value::Int(id), Value::Decimal(price), Value::Bit(5), last].into_iter()).unwrap()
}

/// Writes messages by one definition of the table, and reads them by another.
struct RoundTrip {
    settings: MessageSettings,
    plan: TablePlan,
    present: TableFingerprints,
}

impl RoundTrip {
    fn new(settings: MessageSettings, written: Arc<TableSchema>, present: Arc<TableSchema>) -> Self {
        let pair = TablePair::by_name(present.clone(), present).unwrap();
        Self {
            plan: TablePlan::new(written, &settings, None, &[]).unwrap(),
            present: TableFingerprints::new(&pair, &settings, &[], RandomState::new()).unwrap(),
            settings,
        }
    }

    fn avro(&self) -> Option<AvroSchema> {
        AvroSchema::parse(self.plan.avro_schemas()?.value)
    }

    fn encode(&self, change: Change<'_>) -> Option<Vec<u8>> {
        let (encoder, mut out) = (Encoder::new(self.settings.clone()).unwrap(), Vec::new());
        let outcome = encoder.encode(&change, &ChangeMetadata::default(), &mut out);
        (outcome.unwrap() == EncodeOutcome::Message).then_some(out)
    }

    /// The images before and after.
    fn read(&self, message: &[u8]) -> [Option<RowFingerprint>; 2] {
        let text = json_text(message, self.avro().as_ref()).unwrap();
        let envelope = MessageEnvelope::read(&self.settings, &text).unwrap();
        assert!(envelope.table.iter().all(|name| name == "shop.items"), "{text}");
        let units = SchemaCache::default().units(envelope.schema);
        let MessageEffect::Row { before, after } = envelope.effect else {
            panic!("{text}");
        };
        [before, after].map(|image| {
            self.present
                .of_image(&image?, &units, MessagePlace::default(), None)
        })
    }

    fn source(&self, row: &Row) -> Option<RowFingerprint> {
        Some(self.present.of_row(row, &mut SchemaCache::default()).unwrap())
    }
}

#[test]
fn every_format_is_read_back_and_turned_into_a_delete() {
    let old = row(1, "12345678901234567890123.45", Value::Int(7));
    let new = row(2, "12345678901234567890123.46", Value::Int(7));
    for settings in every_format() {
        let trip = RoundTrip::new(settings.clone(), table(2, "n"), table(2, "n"));
        let table = &trip.plan;
        let (before, after) = (trip.source(&old), trip.source(&new));
        assert_ne!(
            before.as_ref().unwrap().cells[1],
            after.as_ref().unwrap().cells[1]
        );
        let snapshot = trip.encode(Change::Full { table, row: &new }).unwrap();
        assert_eq!(trip.read(&snapshot), [None, after.clone()], "{settings:?}");
        let update = Change::Update {
            table,
            before: &old,
            after: &new,
        };
        let update = trip.encode(update).unwrap();
        let old_image = before.filter(|_| settings.format != Format::DebeziumSmt);
        assert_eq!(trip.read(&update), [old_image, after.clone()], "{settings:?}");
        let delete = trip.encode(Change::Delete { table, before: &new }).unwrap();
        assert_eq!(trip.read(&delete), [after.clone(), None], "{settings:?}");
        for last in [snapshot, update] {
            let made = match trip.avro() {
                Some(schema) => schema.deletion(&last, None).unwrap(),
                None => deletion(&settings, std::str::from_utf8(&last).unwrap(), 0)
                    .unwrap()
                    .into_bytes(),
            };
            assert_eq!(trip.read(&made), [after.clone(), None], "{settings:?}");
        }
    }
}

#[test]
fn only_truncate_and_drop_empty_a_table() {
    for settings in every_format() {
        let trip = RoundTrip::new(settings.clone(), table(2, "n"), table(2, "n"));
        for (kind, statement, empties) in [
            (DdlKind::TruncateTable, "/* job */ truncate items", true),
            (DdlKind::DropTable, "DROP TABLE `items`", true),
            (DdlKind::AlterTable, "ALTER TABLE items DROP n", false),
            (DdlKind::DropIndex, "DROP INDEX n ON items", false),
        ] {
            let ddl = Ddl {
                database: "shop",
                table: Some("items"),
                kind,
                statement,
            };
            let Some(message) = trip.encode(Change::Ddl(ddl)) else {
                continue;
            };
            let text = std::str::from_utf8(&message).unwrap();
            let envelope = MessageEnvelope::read(&settings, text).unwrap();
            assert_eq!(
                matches!(envelope.effect, MessageEffect::Truncate),
                empties,
                "{text}"
            );
            assert_eq!(envelope.table.as_deref(), Some("shop.items"), "{text}");
            let has_text = matches!(&envelope.effect, MessageEffect::Statement(found) if found == statement);
            assert_eq!(has_text, !empties, "{text}");
        }
        assert!(MessageEnvelope::read(&settings, r#"{"id":1}"#).is_none());
    }
}

#[test]
fn a_message_from_before_ddl_equals_only_the_row_that_the_ddl_made() {
    for settings in every_format() {
        // Without a schema, Debezium's bytes do not carry their scale.
        let has_scale = settings.dialect == Dialect::Oms
            || settings.is_debezium_3()
            || settings.format != Format::Debezium
            || settings.schema != SchemaBlock::None
            || settings.encoding == Encoding::Avro;
        let mut trip = RoundTrip::new(settings.clone(), table(2, "dropped"), table(4, "added"));
        let old = row(1, "-1.50", Value::Int(7));
        let message = trip
            .encode(Change::Full {
                table: &trip.plan,
                row: &old,
            })
            .unwrap();
        let is_equal = |trip: &RoundTrip, added: Value<'_>| {
            trip.read(&message)[1] == trip.source(&row(1, "-1.5000", added))
        };

        assert_eq!(is_equal(&trip, Value::Null), has_scale, "{settings:?}");
        assert!(!is_equal(&trip, Value::Int(9)), "{settings:?}");

        // Only a DDL message in the row's partition tells consumers the value.
        for partition in [1, 0] {
            let mut history = ColumnHistory::default();
            let place = MessagePlace {
                partition,
                offset: 1,
                key_hash: 0,
            };
            history.record(place, "items", "ALTER TABLE items ADD added INT DEFAULT 9");
            trip.present.learn_defaults(&history, &mut SchemaCache::default());
            assert_eq!(
                is_equal(&trip, Value::Int(9)),
                has_scale && partition == 0,
                "{settings:?}"
            );
        }
        assert!(!is_equal(&trip, Value::Null), "{settings:?}");
    }
}

#[test]
fn a_renamed_column_is_named_only_if_rows_differ_in_it() {
    for settings in every_format() {
        let trip = RoundTrip::new(settings.clone(), table(2, "old"), table(2, "new"));
        let (table, sent) = (&trip.plan, &row(1, "1.00", Value::Int(7)));
        let message = trip.encode(Change::Full { table, row: sent }).unwrap();
        let text = json_text(&message, trip.avro().as_ref()).unwrap();
        let envelope = MessageEnvelope::read(&settings, &text).unwrap();
        let MessageEffect::Row { after, .. } = &envelope.effect else {
            panic!("{text}");
        };
        let others = trip.present.other_columns(after.as_ref().unwrap());
        assert_eq!(others, Some((vec!["old"], vec![3])), "{text}");
    }
    let cause = |column: usize, time: u16| {
        let mut former = FormerColumns::default();
        former.record(event(EventKind::Upsert, 0, 0, 5).place, &["old"], &[column]);
        let mut fold = RowFold::default();
        fold.add(&event(EventKind::Source, 1, 0, 0));
        fold.add(&event(EventKind::Upsert, 2, 0, time));
        former.cause(&table(2, "new"), &fold.differences())
    };
    assert!(cause(0, 5).is_some_and(|text| text.contains("`old`") && text.contains("`id`")));
    assert_eq!(cause(0, 6), None);
    assert_eq!(cause(1, 5), None);
}

#[test]
fn zero_years_and_timestamps_are_equal_in_snapshot_rows_and_changes() {
    for (ty, zero) in [
        (ColumnType::Year, Value::Year(0)),
        (ColumnType::Timestamp { fraction: 3 }, Value::Timestamp(0)),
    ] {
        let mut schema = TableSchema::clone(&table(2, "n"));
        schema.columns[3].ty = ty;
        let trip = RoundTrip::new(debezium_3(), Arc::new(schema.clone()), Arc::new(schema));
        let (table, row) = (&trip.plan, &row(1, "1.00", zero));
        for change in [Change::Full { table, row }, Change::Insert { table, after: row }] {
            assert_eq!(trip.read(&trip.encode(change).unwrap()), [None, trip.source(row)]);
        }
    }
}

#[test]
fn a_null_that_is_sent_as_a_default_is_noticed() {
    let mut schema = TableSchema::clone(&table(2, "n"));
    schema.columns[3].declared.default = Some(ColumnDefault::Literal("7".to_owned()));
    let schema = Arc::new(schema);
    for keep_nulls in [false, true] {
        let mut settings = debezium_3();
        settings.debezium.keep_nulls = keep_nulls;
        let present = RoundTrip::new(settings, schema.clone(), schema.clone()).present;
        assert_eq!(
            present.hidden_null(&row(1, "1.00", Value::Null)),
            (!keep_nulls).then_some("n")
        );
        assert_eq!(present.hidden_null(&row(1, "1.00", Value::Int(7))), None);
    }
}

#[test]
fn flat_messages_are_read_back_and_turned_into_a_delete() {
    let row = &row(1, "-1.50", Value::Int(7));
    for (encoding, value_schema) in [
        (Encoding::Json, true),
        (Encoding::Json, false),
        (Encoding::Avro, true),
    ] {
        let trip = |deletes: DeleteMode| {
            let mut settings = MessageSettings {
                encoding,
                ..debezium_3()
            };
            settings.debezium.value_schema = value_schema;
            settings.debezium.flat = Some(FlatSettings {
                deletes,
                fields: Vec::from_iter(AddedMember::parse("__", "op")),
                headers: Vec::new(),
            });
            RoundTrip::new(settings, table(2, "op"), table(2, "op"))
        };
        let (marking, nulling) = (trip(DeleteMode::Rewrite), trip(DeleteMode::Tombstone));
        let (table, settings) = (&marking.plan, &marking.settings);
        let insert = marking.encode(Change::Insert { table, after: row }).unwrap();
        let delete = marking.encode(Change::Delete { table, before: row }).unwrap();
        assert_eq!(marking.read(&insert), [None, marking.source(row)]);
        assert_eq!(marking.read(&delete), [marking.source(row), None]);
        let made = match marking.avro() {
            Some(schema) => schema.deletion(&insert, settings.flat()),
            None => deletion(settings, std::str::from_utf8(&insert).unwrap(), 0).map(String::into_bytes),
        };
        assert_eq!(made, Some(delete));
        let null = nulling
            .encode(Change::Delete {
                table: &nulling.plan,
                before: row,
            })
            .unwrap();
        let read = MessageEnvelope::read(&nulling.settings, std::str::from_utf8(&null).unwrap());
        assert_eq!(null.is_empty(), encoding == Encoding::Avro);
        assert!(null.is_empty() || matches!(read.unwrap().effect, MessageEffect::Null));
    }
}

/// An event of row 1 with one value, in a partition at a time that is also its offset. It is recent from 100 on.
fn event(kind: EventKind, value: u64, partition: u32, time: u16) -> RowEvent {
    RowEvent {
        kind,
        is_recent: time >= 100,
        table: 0,
        place: MessagePlace {
            partition,
            offset: u64::from(time),
            key_hash: u64::from(partition),
        },
        row: RowFingerprint {
            identity: 1,
            key: "1".to_owned(),
            cells: vec![value],
        },
    }
}

fn folded(has_key: bool, source: &[u64], messages: &[(EventKind, u64, u32, u16)]) -> Option<DifferenceKind> {
    let mut fold = RowFold::default();
    let rows = source.iter().map(|value| (EventKind::Source, *value, 0, 0));
    for (kind, value, partition, time) in rows.chain(messages.iter().copied()) {
        let mut event = event(kind, value, partition, time);
        if !has_key {
            event.row = RowFingerprint::default();
        }
        fold.add(&event);
    }
    fold.differences().first().map(|row| row.difference())
}

#[test]
fn a_row_is_equal_if_the_topic_had_its_value_since_the_scan_began() {
    use DifferenceKind::{DestinationOnly, Mismatched, SourceOnly};
    use EventKind::{Delete, Tombstone, Truncate, Upsert};
    let keyed = |source: &[u64], messages: &[(EventKind, u64, u32, u16)]| folded(true, source, messages);
    assert_eq!(keyed(&[5], &[]), Some(SourceOnly));
    assert_eq!(keyed(&[], &[(Upsert, 5, 0, 1)]), Some(DestinationOnly));
    assert_eq!(
        keyed(&[5], &[(Upsert, 5, 0, 1), (Upsert, 6, 0, 2)]),
        Some(Mismatched)
    );
    assert_eq!(keyed(&[5], &[(Upsert, 5, 0, 1), (Upsert, 6, 0, 100)]), None);
    assert_eq!(keyed(&[5], &[(Upsert, 5, 0, 100), (Delete, 5, 0, 101)]), None);
    assert_eq!(
        keyed(&[5], &[(Upsert, 4, 0, 1), (Upsert, 6, 0, 100)]),
        Some(Mismatched)
    );
    assert_eq!(keyed(&[5], &[(Upsert, 5, 0, 1), (Upsert, UNCHANGED, 0, 2)]), None);
    assert_eq!(keyed(&[5], &[(Upsert, UNCHANGED, 0, 2)]), Some(Mismatched));
    assert_eq!(keyed(&[5], &[(Upsert, 5, 0, 1), (Truncate, 0, 1, 2)]), None);
    assert_eq!(
        keyed(&[5], &[(Upsert, 5, 0, 1), (Truncate, 0, 0, 2)]),
        Some(SourceOnly)
    );
    assert_eq!(keyed(&[5], &[(Upsert, 5, 0, 2), (Tombstone, 0, 0, 1)]), None);
    assert_eq!(
        keyed(&[5], &[(Upsert, 5, 0, 2), (Tombstone, 0, 0, 3)]),
        Some(SourceOnly)
    );
    let twice = [
        (Upsert, 0, 0, 1),
        (Upsert, 0, 0, 2),
        (Upsert, 0, 0, 3),
        (Delete, 0, 0, 4),
    ];
    assert_eq!(folded(false, &[0, 0], &twice), None);
    assert_eq!(folded(false, &[0], &twice), Some(DestinationOnly));
    assert_eq!(folded(false, &[0, 0, 0], &twice), Some(SourceOnly));
}

#[test]
fn a_row_is_equal_only_if_its_last_message_in_each_partition_is() {
    use DifferenceKind::{DestinationOnly, Mismatched};
    use EventKind::{Delete, Moved, Truncate, Upsert};
    let keyed = |source: &[u64], messages: &[(EventKind, u64, u32, u16)]| folded(true, source, messages);

    assert_eq!(keyed(&[5], &[(Moved, 5, 1, 1), (Upsert, 5, 0, 2)]), None);
    assert_eq!(keyed(&[], &[(Delete, 5, 1, 1), (Delete, 5, 0, 2)]), None);
    assert_eq!(keyed(&[5], &[(Upsert, 5, 0, 1), (Upsert, 6, 1, 100)]), None);

    assert_eq!(
        keyed(&[6], &[(Moved, 5, 1, 1), (Upsert, 6, 0, 2)]),
        Some(Mismatched)
    );
    assert_eq!(
        keyed(&[], &[(Moved, 5, 1, 1), (Delete, 5, 0, 2)]),
        Some(DestinationOnly)
    );
    assert_eq!(
        keyed(&[5], &[(Delete, 4, 0, 1), (Moved, 5, 1, 2)]),
        Some(Mismatched)
    );
    let truncated = [(Upsert, 5, 0, 1), (Truncate, 0, 0, 2), (Upsert, 5, 1, 3)];
    assert_eq!(keyed(&[5], &truncated), Some(Mismatched));
}

#[test]
fn a_row_under_two_keys_differs_and_only_one_that_is_gone_can_be_deleted() {
    for exists in [true, false] {
        let mut fold = RowFold::new(vec![true]);
        if exists {
            fold.add(&event(EventKind::Source, 5, 0, 0));
        }
        for (key_hash, time) in [(1, 1), (2, 2)] {
            let mut upsert = event(EventKind::Upsert, 5, 0, time);
            upsert.place.key_hash = key_hash;
            fold.add(&upsert);
        }

        let rows = fold.differences();
        assert_eq!(rows[0].is_scattered(), exists);
        assert_eq!(rows[0].live_messages().count(), 2);
    }
}

#[tokio::test]
async fn spilled_events_come_back_in_order() {
    let directory = tempfile::tempdir().unwrap();
    let mut spill = EventSpill::new(directory.path().to_owned(), 500);
    let events: Vec<RowEvent> = (0..200u16)
        .map(|n| event(EventKind::Upsert, u64::from(n), 3, n))
        .collect();
    for event in &events {
        spill.push(event).await.unwrap();
    }
    let mut found = Vec::new();
    spill.read(1, |event| found.push(event)).await.unwrap();
    assert_eq!(format!("{found:?}"), format!("{events:?}"));
    assert_eq!(spill.size(2), 0);
}
