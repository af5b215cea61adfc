//! Builds example messages for a table from its schema, without reading its rows.

use std::sync::Arc;

use oms_codec::Encoding;
use oms_core::{
    ApplyMode, BinlogPosition, CivilDate, CivilDateTime, Column, ColumnType, ContinuityProof, Duration,
    Failure, Gtid, GtidState, Message, Position, Row, RowBuilder, RowOp, TablePair, TableSchema,
    TransactionOrigin, Value, codes,
};
use oms_plan::Publication;

use crate::{
    composer::{ComposerContext, MessageComposer},
    topic_sink::Clock,
};

/// The example value of every text column.
const TEXT: &str = "text";
/// 2026-01-31 08:30:00.
const EXAMPLE_TIME: CivilDateTime = CivilDateTime {
    date: CivilDate {
        year: 2026,
        month: 1,
        day: 31,
    },
    hour: 8,
    minute: 30,
    second: 0,
    micros: 0,
};
/// `POINT(1 2)` with its reference system.
const POINT: &[u8] = b"\0\0\0\0\x01\x01\0\0\0\0\0\0\0\0\0\xf0\x3f\0\0\0\0\0\0\0\x40";

/// The messages about an inserted row of a table, to a topic of so many partitions: as the project would write them, but all
/// values are invented, and what would be Avro is shown as JSON.
///
/// # Errors
/// `OMS-MESSAGE-0002` for a table that the format cannot take.
pub fn example(
    publication: &Publication,
    table: &Arc<TableSchema>,
    published: &oms_core::TableName,
    partitions: u32,
    clock: Clock,
) -> Result<Vec<Message>, Failure> {
    let mut destination = TableSchema::clone(table);
    destination.name = published.clone();
    for column in &mut destination.columns {
        column.generated = None;
    }
    let pair = TablePair::by_name(table.clone(), Arc::new(destination))?;
    let mut publication = publication.clone();
    publication.settings.encoding = Encoding::Json;
    let context = ComposerContext::new(&publication, &[pair], "example".to_owned(), |_| Some(partitions))?;
    let (messages, _) = MessageComposer::new(Arc::new(context), clock).changes(&[insert(table, 1)?], None)?;
    Ok(messages)
}

/// The insert of an invented row by the first transaction, whose GTID ends in `sequence`.
pub(crate) fn insert(table: &TableSchema, sequence: u64) -> Result<RowOp, Failure> {
    let origin = TransactionOrigin {
        number: 1,
        id: Some(Gtid::MariaDb {
            domain: 0,
            server: 1,
            sequence,
        }),
        source_time_us: EXAMPLE_TIME.to_epoch_micros(),
        event: None,
        end: None,
        behind: Position::from(BinlogPosition {
            server: String::new(),
            file: "binlog.000001".to_owned(),
            offset: 4,
            gtid: GtidState::None,
            proof: ContinuityProof::default(),
        }),
    };
    Ok(RowOp {
        table: 0,
        mode: ApplyMode::Strict,
        before: None,
        after: Some(example_row(table)?),
        origin: Some(Arc::new(origin)),
        cascades: false,
    })
}

/// A row of which every value is made up from its column's type. Stored key layouts depend on these values.
pub(crate) fn example_row(table: &TableSchema) -> Result<Row, Failure> {
    let wrong = |what: String| Failure::new(codes::message::TABLE, format!("{}: {what}", table.name));
    let columns = u16::try_from(table.columns.len()).map_err(|e| wrong(e.to_string()))?;
    let mut row = RowBuilder::new();
    row.begin(columns);
    for column in &table.columns {
        push(column, &mut row);
    }
    row.finish().map_err(|e| wrong(e.to_string()))
}

fn push(column: &Column, row: &mut RowBuilder) {
    let declared = column.declared.postgres.as_ref();
    if let Some(text) = declared.and_then(|declared| oms_codec::postgres_example(&declared.ty)) {
        return row.push(Value::Text(text.as_bytes()));
    }
    match &column.ty {
        ColumnType::Integer { unsigned: true, .. } => row.push(Value::UInt(1)),
        ColumnType::Integer { unsigned: false, .. } => row.push(Value::Int(1)),
        ColumnType::Decimal { precision, scale, .. } => {
            let whole = if precision > scale { "1" } else { "0" };
            let point = if *scale > 0 { "." } else { "" };
            let text = format!("{whole}{point}{}", "0".repeat(usize::from(*scale)));
            row.push(Value::Decimal(&text));
        }
        ColumnType::Float => row.push(Value::Float(1.5)),
        ColumnType::Double => row.push(Value::Double(1.5)),
        ColumnType::Bit { .. } => row.push(Value::Bit(1)),
        ColumnType::Year => row.push(Value::Year(EXAMPLE_TIME.date.year)),
        ColumnType::Date => row.push(Value::Date(EXAMPLE_TIME.date)),
        ColumnType::Time { .. } => row.push(Value::Time(Duration(30_600_000_000))),
        ColumnType::DateTime { .. } => row.push(Value::DateTime(EXAMPLE_TIME)),
        ColumnType::Timestamp { .. } => row.push(Value::Timestamp(
            EXAMPLE_TIME.to_epoch_micros().unwrap_or_default(),
        )),
        ColumnType::Char { length, charset, .. } | ColumnType::VarChar { length, charset, .. } => {
            row.push(Value::Text(&text(charset, *length)));
        }
        ColumnType::Text { charset, .. } => row.push(Value::Text(&text(charset, u32::MAX))),
        // All of its bytes are there.
        ColumnType::Binary { length } => {
            let length = usize::try_from(*length).unwrap_or_default();
            row.push(Value::Bytes(&vec![0; length]));
        }
        ColumnType::VarBinary { length } => row.push(Value::Bytes(&text("binary", *length))),
        ColumnType::Blob { .. } => row.push(Value::Bytes(TEXT.as_bytes())),
        ColumnType::Enum { .. } => row.push(Value::Enum(1)),
        ColumnType::Set { .. } => row.push(Value::Set(1)),
        ColumnType::Json => row.push(Value::Json("{\"key\": 1}")),
        ColumnType::Geometry { .. } => row.push(Value::Geometry(POINT)),
        ColumnType::Uuid => row.push(Value::Text(b"123e4567-e89b-12d3-a456-426614174000")),
        ColumnType::Inet4 => row.push(Value::Text(b"192.0.2.1")),
        ColumnType::Inet6 => row.push(Value::Text(b"2001:db8::1")),
    }
}

/// As many characters of the text as fit, in the column's character set.
fn text(charset: &str, length: u32) -> Vec<u8> {
    let (before, after) = match charset {
        "ucs2" | "utf16" => (1, 0),
        "utf16le" => (0, 1),
        "utf32" => (3, 0),
        _ => (0, 0),
    };
    let length = usize::try_from(length).unwrap_or(usize::MAX);
    let mut bytes = Vec::new();
    for character in TEXT.bytes().take(length) {
        bytes.resize(bytes.len() + before, 0);
        bytes.push(character);
        bytes.resize(bytes.len() + after, 0);
    }
    bytes
}

#[cfg(test)]
pub(crate) mod tests {
    use oms_codec::{DbType, Format, MessageSettings, PartitionRule};
    use oms_core::{Key, KeyPart, TableName};

    use super::*;
    use oms_plan::PublishedTable;

    fn every_type() -> Vec<ColumnType> {
        let (charset, collation) = ("utf16".to_owned(), "utf16_bin".to_owned());
        let members = vec!["x".to_owned()];
        vec![
            ColumnType::Integer {
                bytes: 8,
                unsigned: false,
            },
            ColumnType::Integer {
                bytes: 1,
                unsigned: true,
            },
            ColumnType::Decimal {
                precision: 5,
                scale: 5,
                unsigned: false,
            },
            ColumnType::Decimal {
                precision: 5,
                scale: 0,
                unsigned: true,
            },
            ColumnType::Float,
            ColumnType::Double,
            ColumnType::Bit { bits: 1 },
            ColumnType::Year,
            ColumnType::Date,
            ColumnType::Time { fraction: 0 },
            ColumnType::DateTime { fraction: 3 },
            ColumnType::Timestamp { fraction: 6 },
            ColumnType::Char {
                length: 2,
                charset: charset.clone(),
                collation: collation.clone(),
            },
            ColumnType::VarChar {
                length: 9,
                charset: "utf16le".into(),
                collation: collation.clone(),
            },
            ColumnType::Text {
                tier: 4,
                charset: "utf32".into(),
                collation: collation.clone(),
            },
            ColumnType::Binary { length: 3 },
            ColumnType::VarBinary { length: 3 },
            ColumnType::Blob { tier: 1 },
            ColumnType::Enum {
                members: members.clone(),
                charset: charset.clone(),
                collation: collation.clone(),
            },
            ColumnType::Set {
                members,
                charset,
                collation,
            },
            ColumnType::Json,
            ColumnType::Geometry { kind: "point".into() },
            ColumnType::Uuid,
            ColumnType::Inet4,
            ColumnType::Inet6,
        ]
    }

    pub(crate) fn table() -> Arc<TableSchema> {
        let columns = every_type().into_iter().enumerate().map(|(i, ty)| Column {
            name: format!("c{i}"),
            ty,
            nullable: i != 0,
            generated: None,
            invisible: false,
            declared: Default::default(),
        });
        Arc::new(TableSchema {
            name: TableName::new("d", "t"),
            engine: "InnoDB".into(),
            columns: columns.collect(),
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
            cascades: Vec::new(),
        })
    }

    pub(crate) fn publication(format: Format, table: &TableSchema, published: &TableName) -> Publication {
        Publication {
            settings: MessageSettings {
                business: Some("b".into()),
                ..MessageSettings::new(format, DbType::Mysql)
            },
            rule: PartitionRule::Hash,
            split_key_change: false,
            tables: vec![PublishedTable {
                source: table.name.clone(),
                published: published.clone(),
                topic: "topic".into(),
                key_columns: Vec::new(),
            }],
            oversized: oms_plan::OversizePolicy::Whole,
            replaces_invalid_values: false,
            follows: None,
            heartbeat: None,
            registry: None,
            import_lanes: 1,
        }
    }

    /// The source aborts a transaction of which messages were made already; the next one has its number.
    #[test]
    fn nothing_of_an_aborted_transaction_is_in_the_next() {
        let table = table();
        let pairs = [TablePair::by_name(table.clone(), table.clone()).unwrap()];
        let publication = publication(Format::Shareplex, &table, &table.name);
        let context = ComposerContext::new(&publication, &pairs, "s".to_owned(), |_| Some(1)).unwrap();
        let mut composer = MessageComposer::new(Arc::new(context), Arc::new(|| 0));
        for sequence in [1, 2] {
            composer.forget();
            let (messages, _) = composer
                .changes(&[insert(&table, sequence).unwrap()], None)
                .unwrap();
            let value: serde_json::Value =
                serde_json::from_slice(messages[0].value.as_ref().unwrap()).unwrap();
            assert_eq!(value["meta"]["trans"], format!("0-1-{sequence}"), "{value}");
            assert_eq!(value["meta"]["seq"], 1, "{value}");
        }
    }

    #[test]
    fn every_format_has_an_example_of_every_type() {
        let (table, published) = (table(), TableName::new("e", "u"));
        for format in Format::ALL {
            let publication = publication(format, &table, &published);
            let messages = example(&publication, &table, &published, 3, Arc::new(|| 0))
                .unwrap_or_else(|e| panic!("{format:?}: {e}"));
            let [message] = messages.as_slice() else {
                panic!("{format:?}: {} messages", messages.len());
            };
            assert_eq!(&*message.key, b"1", "{format:?}");
            let value: serde_json::Value = serde_json::from_slice(message.value.as_ref().unwrap()).unwrap();
            assert!(value.to_string().contains("192.0.2.1"), "{format:?}: {value}");
        }
    }
}
