//! Points and PostGIS geometries as Debezium's structs.

use crate::{connect::ValueWriter, number::FloatValue};

/// The flag of extended WKB for an SRID after the type.
const HAS_SRID: u32 = 0x2000_0000;

/// Writes `(x,y)`.
pub(crate) fn write_point(text: &str, writer: &mut ValueWriter<'_>) -> Option<()> {
    let (x, y) = text.strip_prefix('(')?.strip_suffix(')')?.split_once(',')?;
    // Little endian, a point.
    let mut wkb = vec![1, 1, 0, 0, 0];
    writer.open();
    for (label, coordinate) in [(b"\"x\":", x), (b"\"y\":", y)] {
        let coordinate: f64 = coordinate.parse().ok()?;
        wkb.extend_from_slice(&coordinate.to_le_bytes());
        writer.field(label);
        writer.float(FloatValue::Double(coordinate)).then_some(())?;
    }
    writer.field(b"\"wkb\":");
    writer.some();
    writer.bytes(&wkb);
    writer.field(b"\"srid\":");
    writer.null();
    writer.close();
    Some(())
}

/// Writes extended WKB that is given as hexadecimal digits. It keeps its SRID.
pub(crate) fn write_geometry(digits: &str, writer: &mut ValueWriter<'_>) -> Option<()> {
    let ewkb = super::from_hex(digits)?;
    let is_little_endian = *ewkb.first()? != 0;
    let word = |at: usize| {
        let bytes = *ewkb.get(at..)?.first_chunk::<4>()?;
        Some(match is_little_endian {
            true => u32::from_le_bytes(bytes),
            false => u32::from_be_bytes(bytes),
        })
    };
    writer.open();
    writer.field(b"\"wkb\":");
    writer.bytes(&ewkb);
    writer.field(b"\"srid\":");
    if word(1)? & HAS_SRID == 0 {
        writer.null();
    } else {
        writer.some();
        writer.integer(word(5)?.cast_signed().into());
    }
    writer.close();
    Some(())
}
