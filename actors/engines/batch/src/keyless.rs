//! Reduces the changes of a table without a key to their net effect on its rows as a multiset.
//!
//! Equal rows are interchangeable. So a change continues a row that the batch has written, if one equals its old image.

use oms_core::{Failure, Row};

use crate::{
    BatchRow, BatchStep, Presence, RowUpdate, TableRules,
    plan::{Change, IndexedChange, MIN_REORDERED_UPDATES, ordered_steps},
    rules::{KeyBytes, KeyMap},
};

/// One row before and after the batch.
struct NetChange {
    at: usize,
    before: Option<Row>,
    after: Option<Row>,
}

pub(crate) fn steps(
    rules: &TableRules,
    changes: &[IndexedChange<'_>],
    may_reorder: bool,
) -> Result<Vec<BatchStep>, Failure> {
    if changes
        .iter()
        .all(|(_, change)| matches!(change, Change::Insert(_)))
    {
        return Ok(ordered_steps(changes));
    }

    let mut deletes = Vec::new();
    let mut updates = Vec::new();
    let mut inserts = Vec::new();
    for NetChange { at, before, after } in merge(rules, changes)? {
        match (before, after) {
            (Some(before), None) => deletes.push(BatchRow::new(at, before)),
            (Some(before), Some(after)) => updates.push(RowUpdate::new(at, before, after)),
            (None, Some(after)) => inserts.push(BatchRow::new(at, after)),
            (None, None) => {}
        }
    }

    // A table without a key may still have unique keys with nullable columns.
    let is_reordered = updates
        .iter()
        .any(|update| rules.changes_unique(&update.before, &update.after));
    let existing_rows = changes
        .iter()
        .filter(|(_, change)| !matches!(change, Change::Insert(_)));
    if is_reordered && !(may_reorder && existing_rows.count() >= MIN_REORDERED_UPDATES) {
        return Ok(ordered_steps(changes));
    }

    let both_images = |update: &RowUpdate| {
        let mut identity = rules.identity(&update.before);
        identity.extend_from_slice_copy(&rules.identity(&update.after));
        identity
    };
    let deletes = count_equal(
        deletes,
        |delete| rules.identity(&delete.row),
        |delete| delete.count += 1,
    );
    let updates = count_equal(updates, both_images, |update| update.count += 1);
    Ok(vec![
        BatchStep::delete(deletes, Presence::Present),
        BatchStep::Update {
            rows: updates,
            presence: Presence::Present,
            is_reordered,
        },
        BatchStep::Insert(inserts),
    ])
}

/// A row that is deleted and inserted again becomes an update without effect, which still checks that it exists.
fn merge(rules: &TableRules, changes: &[IndexedChange<'_>]) -> Result<Vec<NetChange>, Failure> {
    let mut nets: Vec<NetChange> = Vec::with_capacity(changes.len());
    // Indexes into `nets`, by the latest image.
    let mut written: KeyMap<Vec<usize>> = KeyMap::default();
    let mut deleted: KeyMap<Vec<usize>> = KeyMap::default();

    for &(at, change) in changes {
        let (candidates, image, after) = match change {
            Change::Insert(row) => (&mut deleted, row, Some(row.clone())),
            Change::Update { before, after } => (&mut written, before, Some(rules.overlay(before, after)?)),
            Change::Delete(row) => (&mut written, row, None),
        };
        let identity = rules.identity(image);

        let place = candidates
            .get_mut(&identity)
            .and_then(Vec::pop)
            .unwrap_or(nets.len());
        if place == nets.len() {
            let before = (!matches!(change, Change::Insert(_))).then(|| image.clone());
            nets.push(NetChange {
                at,
                before,
                after: None,
            });
        }

        match &after {
            Some(after) => written.entry(rules.identity(after)).or_default().push(place),
            None if rules.may_reinsert && rules.is_full(image) => {
                deleted.entry(identity).or_default().push(place)
            }
            None => {}
        }
        nets[place].after = after;
    }
    Ok(nets)
}

/// Keeps the first of equal changes. One by one, each would scan past the index entries of the earlier ones.
fn count_equal<T>(changes: Vec<T>, identity: impl Fn(&T) -> KeyBytes, increment: impl Fn(&mut T)) -> Vec<T> {
    let mut distinct = Vec::with_capacity(changes.len());
    let mut places: KeyMap<usize> = KeyMap::default();
    for change in changes {
        let place = *places.entry(identity(&change)).or_insert(distinct.len());
        match distinct.get_mut(place) {
            Some(first) => increment(first),
            None => distinct.push(change),
        }
    }
    distinct
}
