//! The decoder on arbitrary bytes, for fuzzing.

use std::sync::Arc;

use bytes::{BufMut as _, Bytes, BytesMut};
use oms_core::{
    CapturedRecord, Failure, LogDecoder as _, LogEvent, LsnPosition, Proof, RecordFlags, TableName,
};

use super::{DecodedTable, Decoder, table::DecodedColumn};
use crate::{
    capture::frame,
    types::{Element, Kind},
};

/// Decodes bytes as the frames that follow the description of relation 1, which has a column of every kind; its first is the key.
///
/// # Errors
/// Those of [`oms_core::LogDecoder::decode`].
#[doc(hidden)]
pub fn decode_any(frames: &[u8]) -> Result<Vec<LogEvent>, Failure> {
    let kinds = [
        Kind::Integer(8),
        Kind::Text(None),
        Kind::Boolean,
        Kind::Unsigned,
        Kind::Float,
        Kind::Double,
        Kind::Numeric {
            precision: 9,
            scale: 2,
            bounded: true,
        },
        Kind::Money { scale: 2 },
        Kind::Date,
        Kind::Time(6),
        Kind::Timestamp(6),
        Kind::TimestampTz(6),
        Kind::Padded(4),
        Kind::Bytes,
        Kind::Bit(8),
        Kind::Jsonb,
        Kind::Array(Element::Integer),
        Kind::Array(Element::Text),
        Kind::Point,
        Kind::PostGis,
    ];
    let mut relation = b"s\0t\0\0\0\0\x01s\0t\0d".to_vec();
    relation.put_u16(kinds.len() as u16);
    let mut columns = Vec::new();
    for (at, kind) in kinds.into_iter().enumerate() {
        let name = format!("c{at}");
        relation.extend([&[u8::from(at == 0)], name.as_bytes(), &[0; 9]].concat());
        columns.push(DecodedColumn {
            name,
            ty: (0, 0),
            kind,
            is_generated: false,
            in_older_rows: Some(None),
        });
    }
    let mut payload = BytesMut::new();
    frame::put(&mut payload, frame::BEGIN, &[0; 8]);
    frame::put(&mut payload, frame::RELATION, &relation);
    payload.put_slice(frames);
    let record = CapturedRecord {
        flags: RecordFlags::TXN_FIRST | RecordFlags::TXN_LAST,
        source_time_us: 0,
        position: Some(
            LsnPosition {
                system: 0,
                lsn: 1,
                part: 0,
                proof: Proof::default(),
            }
            .into(),
        ),
        payload: Bytes::from(payload),
    };
    let table = DecodedTable {
        name: TableName::new("s", "t"),
        columns,
        read_at: 1,
    };
    let mut events = Vec::new();
    Decoder::new(vec![Arc::new(table)], None).decode(&record, &mut events)?;
    Ok(events)
}
