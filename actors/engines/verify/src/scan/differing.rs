//! Locates the differing row ranges of a chunk from the per-row checksums of both sides.

use std::{collections::HashMap, ops::Range};

use oms_core::RowDigest;

/// The places of the source's rows that are not at the destination, in order; an empty range where only the destination has rows.
/// Places with fewer than `apart` equal rows between them are one. Both lists are in key order, and rows with equal digests
/// have equal keys. `None`: equal rows do not come in the same order.
pub(super) fn differing(
    source: &[RowDigest],
    destination: &[RowDigest],
    apart: usize,
) -> Option<Vec<Range<usize>>> {
    let equal = |(a, b): &(&RowDigest, &RowDigest)| a == b;
    let before = source.iter().zip(destination).take_while(equal).count();
    let rests = (source.get(before..)?, destination.get(before..)?);
    // Most often one row differs: what is equal at the end is not looked up either.
    let equal_suffix = rests
        .0
        .iter()
        .rev()
        .zip(rests.1.iter().rev())
        .take_while(equal)
        .count();
    let source_rest = rests.0.get(..rests.0.len() - equal_suffix)?;
    let destination_rest = rests.1.get(..rests.1.len() - equal_suffix)?;
    let places: HashMap<_, _> = destination_rest.iter().zip(0..).collect();
    let mut found: Vec<Range<usize>> = Vec::new();
    // The first row of either side that no equal row was found for yet.
    let (mut open, mut next) = (0, 0);
    let mut close = |open: usize, end: usize| match found.last_mut() {
        Some(last) if before + open < last.end + apart => last.end = before + end,
        _ => found.push(before + open..before + end),
    };
    for (at, digest) in source_rest.iter().enumerate() {
        let Some(&place) = places.get(digest) else {
            continue;
        };
        if place < next {
            return None;
        }
        if at > open || place > next {
            close(open, at);
        }
        (open, next) = (at + 1, place + 1);
    }
    if open < source_rest.len() || next < destination_rest.len() {
        close(open, source_rest.len());
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Rows by key and content.
    fn digests(rows: &[(u8, u8)]) -> Vec<RowDigest> {
        let digest = |(key, content): &(u8, u8)| {
            let mut digest = [0; 64];
            digest[..2].copy_from_slice(&[*key, *content]);
            digest
        };
        rows.iter().map(digest).collect()
    }

    #[test]
    fn places_are_told() {
        let all: Vec<(u8, u8)> = (0..20).map(|key| (key, 0)).collect();
        let ranges = |rows: &[(u8, u8)], apart| -> Vec<(usize, usize)> {
            let places = differing(&digests(&all), &digests(rows), apart).unwrap();
            places.into_iter().map(|place| (place.start, place.end)).collect()
        };
        assert!(ranges(&all, 1).is_empty());
        assert_eq!(ranges(&[], 1), [(0, 20)]);
        assert_eq!(ranges(&all[1..], 1), [(0, 1)]);
        assert_eq!(ranges(&all[..19], 1), [(19, 20)]);
        let mut changed = all.clone();
        changed[5].1 = 1;
        changed.remove(12);
        assert_eq!(ranges(&changed, 1), [(5, 6), (12, 13)]);
        assert_eq!(ranges(&changed, 6), [(5, 6), (12, 13)]);
        assert_eq!(ranges(&changed, 7), [(5, 13)]);
        changed.push((20, 0));
        assert_eq!(ranges(&changed, 1), [(5, 6), (12, 13), (20, 20)]);
        changed.swap(1, 2);
        assert_eq!(differing(&digests(&all), &digests(&changed), 1), None);
    }

    proptest! {
        /// The rows between the differing ranges are equal at both sides, in the same order and by the same bounds.
        #[test]
        fn outside_all_is_equal(
            source in prop::collection::btree_map(0..40u8, 0..3u8, 0..30),
            destination in prop::collection::btree_map(0..40u8, 0..3u8, 0..30),
            apart in 1..5usize,
        ) {
            let rows = |side: &std::collections::BTreeMap<u8, u8>| side.iter().map(|(k, v)| (*k, *v)).collect::<Vec<_>>();
            let (source, destination) = (rows(&source), rows(&destination));
            let places = differing(&digests(&source), &digests(&destination), apart).unwrap();
            let key = |at: usize| source.get(at).map(|row| row.0);
            // As chunks are bounded: after the last equal row before a place, through the first one after it.
            let inside = |k: u8| {
                places.iter().any(|place| {
                    let after = place.start.checked_sub(1).and_then(key);
                    after.is_none_or(|after| k > after) && key(place.end).is_none_or(|through| k <= through)
                })
            };
            let outside = |rows: &[(u8, u8)]| rows.iter().copied().filter(|row| !inside(row.0)).collect::<Vec<_>>();
            prop_assert_eq!(outside(&source), outside(&destination));
            prop_assert_eq!(places.is_empty(), source == destination);
        }
    }
}
