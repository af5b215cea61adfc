//! Formats geometries as well-known text (WKT).

use std::io::Write as _;

/// How deep collections may lie in each other.
const MAX_DEPTH: u8 = 32;

/// Appends a geometry in its well-known binary form as well-known text. `None`: it is cut off or of an unknown kind.
pub(crate) fn well_known_text(wkb: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let mut rest = wkb;
    geometry(&mut rest, true, MAX_DEPTH, out)?;
    rest.is_empty().then_some(())
}

fn geometry(rest: &mut &[u8], named: bool, depth: u8, out: &mut Vec<u8>) -> Option<()> {
    let depth = depth.checked_sub(1)?;
    let (order, tail) = rest.split_first()?;
    let little = *order == 1;
    *rest = tail;
    let kind = count(rest, little)?;
    let name = match kind {
        1 => "POINT",
        2 => "LINESTRING",
        3 => "POLYGON",
        4 => "MULTIPOINT",
        5 => "MULTILINESTRING",
        6 => "MULTIPOLYGON",
        7 => "GEOMETRYCOLLECTION",
        _ => return None,
    };
    if named {
        out.extend_from_slice(name.as_bytes());
        out.push(b' ');
    }
    match kind {
        1 => {
            out.push(b'(');
            point(rest, little, out)?;
            out.push(b')');
            Some(())
        }
        2 => list(rest, little, out, |rest, out| point(rest, little, out)),
        3 => list(rest, little, out, |rest, out| {
            list(rest, little, out, |rest, out| point(rest, little, out))
        }),
        _ => list(rest, little, out, |rest, out| {
            geometry(rest, kind == 7, depth, out)
        }),
    }
}

fn list(
    rest: &mut &[u8],
    little: bool,
    out: &mut Vec<u8>,
    mut each: impl FnMut(&mut &[u8], &mut Vec<u8>) -> Option<()>,
) -> Option<()> {
    let length = count(rest, little)?;
    if length == 0 {
        out.extend_from_slice(b"EMPTY");
        return Some(());
    }
    out.push(b'(');
    for i in 0..length {
        if i > 0 {
            out.extend_from_slice(b", ");
        }
        each(rest, out)?;
    }
    out.push(b')');
    Some(())
}

fn point(rest: &mut &[u8], little: bool, out: &mut Vec<u8>) -> Option<()> {
    for i in 0..2 {
        let (eight, tail) = rest.split_first_chunk::<8>()?;
        *rest = tail;
        let number = if little {
            f64::from_le_bytes(*eight)
        } else {
            f64::from_be_bytes(*eight)
        };
        if i > 0 {
            out.push(b' ');
        }
        write!(out, "{number}").ok()?;
    }
    Some(())
}

fn count(rest: &mut &[u8], little: bool) -> Option<u32> {
    let (four, tail) = rest.split_first_chunk::<4>()?;
    *rest = tail;
    Some(if little {
        u32::from_le_bytes(*four)
    } else {
        u32::from_be_bytes(*four)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(wkb: &[u8]) -> Option<String> {
        let mut out = Vec::new();
        well_known_text(wkb, &mut out)?;
        String::from_utf8(out).ok()
    }

    fn wkb(kind: u8, rest: &[&[u8]]) -> Vec<u8> {
        let mut all = vec![1, kind, 0, 0, 0];
        rest.iter().for_each(|part| all.extend_from_slice(part));
        all
    }

    #[test]
    fn geometries_are_those_of_jts() {
        let at = |x: f64, y: f64| [x.to_le_bytes(), y.to_le_bytes()].concat();
        let (a, b) = (at(0.0, -1.5), at(1.0, 2.0));
        let one = &[1u8, 0, 0, 0][..];
        let two = &[2u8, 0, 0, 0][..];
        let point = wkb(1, &[&b]);
        let line = wkb(2, &[two, &a, &b]);
        assert_eq!(text(&point).as_deref(), Some("POINT (1 2)"));
        assert_eq!(text(&line).as_deref(), Some("LINESTRING (0 -1.5, 1 2)"));
        let polygon = wkb(3, &[one, two, &a, &b]);
        assert_eq!(text(&polygon).as_deref(), Some("POLYGON ((0 -1.5, 1 2))"));
        let points = wkb(4, &[two, &point, &point]);
        assert_eq!(text(&points).as_deref(), Some("MULTIPOINT ((1 2), (1 2))"));
        let all = wkb(7, &[two, &point, &line]);
        assert_eq!(
            text(&all).as_deref(),
            Some("GEOMETRYCOLLECTION (POINT (1 2), LINESTRING (0 -1.5, 1 2))")
        );
        assert_eq!(
            text(&wkb(7, &[&[0; 4]])).as_deref(),
            Some("GEOMETRYCOLLECTION EMPTY")
        );
        assert_eq!(text(&point[..20]), None);
        assert_eq!(text(&wkb(9, &[])), None);
    }

    #[test]
    fn nesting_is_bounded() {
        let deep = |levels: usize| {
            let mut all = wkb(7, &[&[0; 4]]);
            for _ in 1..levels {
                all = wkb(7, &[&[1, 0, 0, 0], &all]);
            }
            all
        };
        assert!(text(&deep(32)).is_some());
        assert!(text(&deep(33)).is_none());
    }
}
