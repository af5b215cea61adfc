//! Splits the rows and columns that edits touch into parts that are read back and applied in parallel. Pure.

use bytes::Bytes;

use crate::connection::cluster::RowSelection;

/// Most columns of a part, and about the most bytes of their edits.
const PART_LIMITS: (usize, usize) = (1_000, 4 << 20);

/// Splits what so many cells with so many bytes have touched.
///
/// Parts are runs of adjacent rows, so most go to one region server. Two parts share a row only if it is too wide for one.
pub(super) fn split(touched: RowSelection, cells: usize, bytes: usize) -> Vec<RowSelection> {
    let most = (PART_LIMITS.1.saturating_mul(cells) / bytes.max(1)).clamp(1, PART_LIMITS.0);
    let mut parts = Vec::new();
    let (mut part, mut size) = (RowSelection::default(), 0);
    let mut add = |row: &Bytes, qualifiers: Option<&[Bytes]>| {
        let width = qualifiers.map_or(1, <[Bytes]>::len);
        if size + width > most {
            parts.push(std::mem::take(&mut part));
            size = 0;
        }
        size += width;
        let qualifiers = qualifiers.map(|qualifiers| qualifiers.iter().cloned().collect());
        part.0.insert(row.clone(), qualifiers);
    };
    for (row, qualifiers) in touched.0 {
        let Some(qualifiers) = qualifiers else {
            add(&row, None);
            continue;
        };
        // Each piece but the last fills a part, so no part gets the row twice.
        for piece in Vec::from_iter(qualifiers).chunks(most) {
            add(&row, Some(piece));
        }
    }
    if !part.0.is_empty() {
        parts.push(part);
    }
    parts
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A row for each width; 0 selects the whole row.
    fn selection(widths: &[usize]) -> RowSelection {
        let mut touched = RowSelection::default();
        for (number, width) in widths.iter().enumerate() {
            let row = Bytes::from(format!("r{number:04}"));
            if *width == 0 {
                touched.add_row(row.clone());
            }
            for column in 0..*width {
                touched.add_column(row.clone(), Bytes::from(format!("q{column:04}")));
            }
        }
        touched
    }

    fn places(touched: &RowSelection) -> Vec<(Bytes, Option<Bytes>)> {
        let mut all = Vec::new();
        for (row, qualifiers) in &touched.0 {
            match qualifiers {
                Some(qualifiers) => all.extend(qualifiers.iter().map(|q| (row.clone(), Some(q.clone())))),
                None => all.push((row.clone(), None)),
            }
        }
        all
    }

    fn sizes(widths: &[usize], cell_bytes: usize) -> Vec<usize> {
        let parts = split(selection(widths), 1, cell_bytes);
        parts.iter().map(|part| places(part).len()).collect()
    }

    #[test]
    fn a_row_is_split_only_if_it_is_wider_than_a_part() {
        assert_eq!(sizes(&[600, 600, 0], 100), [600, 601]);
        assert_eq!(sizes(&[1, 2_500, 1], 100), [1, 1_000, 1_000, 501]);
        assert!(sizes(&[], 100).is_empty());
    }

    #[test]
    fn large_cells_make_small_parts() {
        assert_eq!(sizes(&[1; 6], 1 << 20), [4, 2]);
        assert_eq!(sizes(&[2], 10 << 20), [1, 1]);
    }

    proptest! {
        #[test]
        fn every_place_is_in_one_part(widths in prop::collection::vec(0..12usize, 0..20), most in 1..9usize) {
            let touched = selection(&widths);
            let parts = split(touched.clone(), most, PART_LIMITS.1);
            prop_assert!(parts.iter().all(|part| (1..=most).contains(&places(part).len())));
            prop_assert_eq!(parts.iter().flat_map(places).collect::<Vec<_>>(), places(&touched));
        }
    }
}
