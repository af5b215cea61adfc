//! The fuzzing entry point: runs a Kafka message through parsing and decoding, without a server.

use std::sync::Arc;

use jiff::tz::TimeZone;
use oms_core::{
    CapturedRecord, Column, ColumnType, Failure, Key, KeyPart, LogDecoder as _, LogEvent, RecordFlags,
    TableMap, TableName, TableSchema, TsoPosition,
};

use super::EntryDecoder;
use crate::capture::{
    entry,
    message::{self, EventBody},
};

/// Decodes a Kafka message as changes of the table `d`.`t`, whose columns `a` to `q` have all types. `a` is its key.
///
/// # Errors
/// Those of a capture and of its decoder.
pub fn decode_any(key: &[u8], value: &[u8]) -> Result<Vec<LogEvent>, Failure> {
    let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap_or(TimeZone::UTC);
    let mut decoder = EntryDecoder::new(&TableMap::new(vec![Arc::new(table())]));
    let mut out = Vec::new();
    for event in message::events(key, value, &zone)? {
        let entries = match event.body {
            EventBody::Resolved => continue,
            EventBody::Ddl { table, statement } => vec![entry::of_ddl(&table, &statement)],
            EventBody::Row(row) => entry::of_row(&row),
        };
        let mut payload = Vec::new();
        entries.iter().for_each(|entry| entry::put(&mut payload, entry));
        let position = TsoPosition {
            tso: event.tso,
            ..TsoPosition::default()
        };
        let record = CapturedRecord {
            flags: RecordFlags::TXN_FIRST | RecordFlags::TXN_LAST,
            source_time_us: crate::tso::micros(event.tso),
            position: Some(position.into()),
            payload: payload.into(),
        };
        decoder.decode(&record, &mut out)?;
    }
    Ok(out)
}

fn table() -> TableSchema {
    let (charset, collation) = (|| "utf8mb4".to_owned(), || "utf8mb4_bin".to_owned());
    let integer = |unsigned| ColumnType::Integer { bytes: 8, unsigned };
    let types = [
        integer(false),
        integer(true),
        ColumnType::Decimal {
            precision: 20,
            scale: 4,
            unsigned: false,
        },
        ColumnType::Float,
        ColumnType::Double,
        ColumnType::Bit { bits: 64 },
        ColumnType::Year,
        ColumnType::Date,
        ColumnType::Time { fraction: 6 },
        ColumnType::DateTime { fraction: 6 },
        ColumnType::Timestamp { fraction: 6 },
        ColumnType::Char {
            length: 10,
            charset: charset(),
            collation: collation(),
        },
        ColumnType::Text {
            tier: 2,
            charset: charset(),
            collation: collation(),
        },
        ColumnType::Binary { length: 4 },
        ColumnType::Blob { tier: 2 },
        ColumnType::Enum {
            members: vec!["x".to_owned(), "y".to_owned()],
            charset: charset(),
            collation: collation(),
        },
        ColumnType::Json,
    ];
    let column = |(name, ty): (char, ColumnType)| Column {
        name: name.to_string(),
        ty,
        nullable: name != 'a',
        generated: None,
        invisible: false,
        declared: Default::default(),
    };
    TableSchema {
        name: TableName::new("d", "t"),
        engine: "InnoDB".to_owned(),
        columns: ('a'..='z').zip(types).map(column).collect(),
        keys: vec![Key {
            name: "PRIMARY".to_owned(),
            primary: true,
            parts: vec![KeyPart {
                column: Some(0),
                prefix: None,
            }],
        }],
        estimated_rows: 0,
        estimated_bytes: 0,
        cascades: Vec::new(),
    }
}
