//! Converts points and PostGIS geometries from and to an SRID with WKB.

/// The flag of extended WKB for an SRID after the type.
const HAS_SRID: u32 = 0x2000_0000;
/// No SRID, little endian, a point.
const POINT: [u8; 9] = [0, 0, 0, 0, 1, 1, 0, 0, 0];

/// Converts `(x,y)`; `None` unless both are finite.
pub(super) fn from_point(text: &str, out: &mut Vec<u8>) -> Option<()> {
    let (x, y) = text.strip_prefix('(')?.strip_suffix(')')?.split_once(',')?;
    out.extend_from_slice(&POINT);
    for coordinate in [x, y] {
        let coordinate = coordinate.parse::<f64>().ok().filter(|c| c.is_finite())?;
        out.extend_from_slice(&coordinate.to_le_bytes());
    }
    Some(())
}

pub(super) fn to_point(geometry: &[u8]) -> Option<String> {
    let (&[x, y], []) = geometry.strip_prefix(&POINT)?.as_chunks() else {
        return None;
    };
    Some(format!(
        "({:e},{:e})",
        f64::from_le_bytes(x),
        f64::from_le_bytes(y)
    ))
}

/// `None` for Z or M coordinates, curves and surfaces, which the MySQL family lacks.
pub(super) fn from_ewkb(ewkb: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let (kind, rest) = ewkb.strip_prefix(&[1])?.split_first_chunk()?;
    let kind = u32::from_le_bytes(*kind);
    let (srid, rest) = match kind & HAS_SRID {
        0 => (&[0; 4], rest),
        _ => rest.split_first_chunk()?,
    };
    let kind = Some(kind & !HAS_SRID).filter(|kind| (1..=7).contains(kind))?;
    [srid, &[1][..], &kind.to_le_bytes(), rest]
        .iter()
        .for_each(|part| out.extend_from_slice(part));
    Some(())
}

pub(super) fn to_ewkb(geometry: &[u8]) -> Option<Vec<u8>> {
    let (srid, wkb) = geometry.split_first_chunk::<4>()?;
    if *srid == [0; 4] {
        return Some(wkb.to_vec());
    }
    let (kind, rest) = wkb.strip_prefix(&[1])?.split_first_chunk()?;
    Some(
        [
            &[1][..],
            &(u32::from_le_bytes(*kind) | HAS_SRID).to_le_bytes(),
            srid,
            rest,
        ]
        .concat(),
    )
}
