//! The decoder on arbitrary bytes, for fuzzing.

use std::sync::Arc;

use bytes::{BufMut as _, Bytes, BytesMut};
use oms_core::{
    CapturedRecord, ContinuityProof, Failure, LogDecoder as _, LogEvent, LsnPosition, RecordFlags, TableName,
};

use super::{DecodedTable, PgoutputDecoder, table::DecodedColumn};
use crate::{
    capture::frame,
    types::{ArrayElementKind, TypeKind},
};

/// Decodes bytes as the frames that follow the description of relation 1, which has a column of every kind; its first is the key.
///
/// # Errors
/// Those of [`oms_core::LogDecoder::decode`].
#[doc(hidden)]
pub fn decode_any(frames: &[u8]) -> Result<Vec<LogEvent>, Failure> {
    let kinds = [
        TypeKind::Integer(8),
        TypeKind::Text(None),
        TypeKind::Boolean,
        TypeKind::Unsigned,
        TypeKind::Float,
        TypeKind::Double,
        TypeKind::Numeric {
            precision: 9,
            scale: 2,
            bounded: true,
        },
        TypeKind::Money { scale: 2 },
        TypeKind::Date,
        TypeKind::Time(6),
        TypeKind::Timestamp(6),
        TypeKind::TimestampTz(6),
        TypeKind::Padded(4),
        TypeKind::Bytes,
        TypeKind::Bit(8),
        TypeKind::Jsonb,
        TypeKind::Array(ArrayElementKind::Integer),
        TypeKind::Array(ArrayElementKind::Text),
        TypeKind::Point,
        TypeKind::PostGis,
    ];
    let mut relation = b"s\0t\0\0\0\0\x01s\0t\0d".to_vec();
    relation.put_u16(kinds.len() as u16);
    let mut columns = Vec::new();
    for (at, kind) in kinds.into_iter().enumerate() {
        let name = format!("c{at}");
        relation.extend([&[u8::from(at == 0)], name.as_bytes(), &[0; 9]].concat());
        columns.push(DecodedColumn {
            comparison: Default::default(),
            is_key: false,
            former_names: Vec::new(),
            name,
            ty: (0, 0),
            kind,
            substitution: Default::default(),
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
                proof: ContinuityProof::default(),
            }
            .into(),
        ),
        payload: Bytes::from(payload),
    };
    let table = DecodedTable {
        redefined_at: 0,
        name: TableName::new("s", "t"),
        columns,
        read_at: 1,
    };
    let mut events = Vec::new();
    PgoutputDecoder::new(vec![Arc::new(table)], None).decode(&record, &mut events)?;
    Ok(events)
}
