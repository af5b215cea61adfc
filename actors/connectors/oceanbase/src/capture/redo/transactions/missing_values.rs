//! Gives changes the values that the log lacks: from other changes of their rows, and else from snapshots.
//!
//! The changes are all those of consecutive commits, so the snapshot before the first commit shows every row as its first change
//! finds it. One query at that SCN therefore serves many transactions. Only a value that may have changed is read at its own commit.

use std::collections::{BTreeMap, HashMap, HashSet};

use oms_core::{Failure, Row};

use super::{
    CaptureTables,
    decoded_change::{DecodedChange, ImageSide, RowId, outermost_images},
    images::{Columns, ImageDecoders},
    refusal_reason,
    snapshot_rows::{agrees, rows_by_key},
};

/// The images to read, each with the number of its change, by the index of the scope and the SCN.
type Lookups = BTreeMap<(usize, u64), Vec<(usize, ImageSide)>>;

/// Completes these columns as far as that is possible.
///
/// # Errors
/// Transient ones. A refusal becomes the obstacle of the changes that stay incomplete by it.
pub(super) async fn fetch(
    changes: &mut [DecodedChange],
    columns: Columns,
    decoders: &mut ImageDecoders,
    tables: &mut CaptureTables<'_>,
) -> Result<(), Failure> {
    let is_incomplete = |change: &&DecodedChange| {
        let decoder = decoders.get(&change.scope.index);
        decoder.is_some_and(|decoder| decoder.is_incomplete(change, columns))
    };
    let incomplete = changes.iter().filter(is_incomplete);
    let rows: HashSet<RowId> = incomplete.map(|change| change.row.clone()).collect();
    if rows.is_empty() {
        return Ok(());
    }

    for ((index, scn), images) in plan_lookups(changes, &rows, columns, decoders) {
        let Some(decoder) = decoders.get_mut(&index) else {
            continue;
        };
        let Some(polled) = tables.scopes.get(index) else {
            continue;
        };
        let wanted = images.iter().filter_map(|(number, _)| changes.get(*number));
        let keys: Vec<Row> = wanted.map(|change| change.row.key.clone()).collect();
        let found = match rows_by_key(tables.conn, &polled.scope, &decoder.key_columns, &keys, scn).await {
            Err(failure) if failure.is_transient() => return Err(failure),
            found => found,
        };

        for (number, side) in images {
            let Some(change) = changes.get_mut(number) else {
                continue;
            };
            let row = match &found {
                Ok(found) => {
                    row_of(change, side, found).ok_or_else(|| "a key does not find its row".to_owned())
                }
                Err(refusal) => Err(refusal_reason(refusal)),
            };

            let columns = visible_columns(change, columns);
            match (row, change.image_mut(side)) {
                (Ok(row), Some(image)) => decoder.fill(image, row, columns),
                (row, _) => change.obstacle = row.err(),
            }
        }
    }

    carry_values(changes, &rows, columns, decoders);
    Ok(())
}

/// In a part of a large transaction, a snapshot may show another version of the row. Only its unchanged values hold for all.
fn visible_columns(change: &DecodedChange, columns: Columns) -> Columns {
    if change.is_whole { columns } else { Columns::Stored }
}

fn plan_lookups(
    changes: &[DecodedChange],
    rows: &HashSet<RowId>,
    columns: Columns,
    decoders: &ImageDecoders,
) -> Lookups {
    let start = changes.first().map_or(0, |first| first.commit_scn - 1);
    let outermost = outermost_images(changes);
    let mut seen = HashSet::new();
    let mut lookups = Lookups::new();

    for (number, change) in changes.iter().enumerate() {
        let index = change.scope.index;
        let Some(decoder) = decoders.get(&index).filter(|_| rows.contains(&change.row)) else {
            continue;
        };
        let is_first = seen.insert(&change.row);
        if !change.scope.is_readable || change.has_missing && !change.is_whole {
            continue;
        }

        let visible = visible_columns(change, columns);
        let lacks = |side| {
            change
                .image(side)
                .is_some_and(|image| decoder.lacks(image, visible))
        };
        if is_first && lacks(ImageSide::Before) {
            let images = lookups.entry((index, start)).or_default();
            images.push((number, ImageSide::Before));
        }

        let may_have_changed = change.has_missing || visible == Columns::All;
        if may_have_changed && lacks(ImageSide::After) && outermost.contains(&(number, ImageSide::After)) {
            let images = lookups.entry((index, change.commit_scn)).or_default();
            images.push((number, ImageSide::After));
        }
    }
    lookups
}

/// The one row of a snapshot that an image can be.
fn row_of<'r>(change: &DecodedChange, side: ImageSide, found: &'r HashMap<Row, Vec<Row>>) -> Option<&'r Row> {
    let image = change.image(side)?;
    let candidates = found.get(&change.row.key)?;
    if !change.is_whole
        && let [only] = candidates.as_slice()
    {
        return Some(only);
    }

    let mut agreeing = candidates.iter().filter(|row| agrees(image, row));
    let row = agreeing.next()?;
    agreeing.next().is_none().then_some(row)
}

/// A change finds its row as the one before has left it, and leaves unchanged values as it has found them.
fn carry_values(
    changes: &mut [DecodedChange],
    rows: &HashSet<RowId>,
    columns: Columns,
    decoders: &mut ImageDecoders,
) {
    let mut latest: HashMap<&RowId, &mut Row> = HashMap::new();

    for change in changes {
        let Some(row) = rows.get(&change.row) else {
            continue;
        };
        let Some(decoder) = decoders.get_mut(&change.scope.index) else {
            continue;
        };

        if let Some(left) = latest.remove(row)
            && let Some(before) = &mut change.before
        {
            decoder.fill(before, left, columns);
            decoder.fill(left, before, columns);
        }
        if !change.has_missing
            && let Some(before) = &change.before
            && let Some(after) = &mut change.after
        {
            decoder.fill(after, before, Columns::Stored);
        }
        if let Some(after) = &mut change.after {
            latest.insert(row, after);
        }
    }
}
