//! Reduces the strict changes of a table with a key to their net effect on each key.
//!
//! Deletes only free unique values, so they go first; inserts only take them, so they go last. An update of the key or of another
//! unique value does both. It becomes a delete and an insert where that is possible, and otherwise stays between them.

use oms_core::{Failure, Row};

use crate::{
    BatchRow, BatchStep, Presence, RowUpdate, TableRules,
    plan::{Change, IndexedChange, MIN_REORDERED_UPDATES, ordered_steps},
    rules::KeyMap,
};

pub(crate) fn steps(
    rules: &TableRules,
    changes: &[IndexedChange<'_>],
    may_reorder: bool,
) -> Result<Vec<BatchStep>, Failure> {
    let mut merged = NetChanges::new(rules, changes.len());
    let mut places = Vec::with_capacity(changes.len());
    for &(at, change) in changes {
        match merged.add(at, change)? {
            Some(place) => places.push(place),
            // The server reports which change contradicts an earlier one.
            None => return Ok(ordered_steps(changes)),
        }
    }

    let strategy = merged.strategy(may_reorder);
    let mut nets = merged.nets;
    let ordered: Vec<IndexedChange<'_>> = changes
        .iter()
        .zip(places)
        .filter(|(_, place)| strategy.keeps_order(&nets[*place]))
        .map(|(change, _)| *change)
        .collect();
    nets.retain(|net| !strategy.keeps_order(net));
    // Neighbouring keys share pages.
    nets.sort_by_cached_key(|net| rules.rank(&net.first));

    let mut deletes = Vec::new();
    let mut transient = Vec::new();
    let mut updates = Vec::new();
    let mut inserts = Vec::new();
    for net in nets {
        let is_reinserted = strategy.reinserts(rules, &net);
        match (net.existed, net.last) {
            (true, None) => deletes.push(BatchRow::new(net.at, net.first)),
            (true, Some(last)) if is_reinserted => {
                inserts.push(BatchRow::new(net.at, last));
                deletes.push(BatchRow::new(net.at, net.first));
            }
            (true, Some(last)) => updates.push(RowUpdate::new(net.at, net.first, last)),
            (false, Some(last)) => inserts.push(BatchRow::new(net.at, last)),
            (false, None) => transient.push(BatchRow::new(net.at, net.first)),
        }
    }

    let mut steps = vec![
        BatchStep::delete(deletes, Presence::Present),
        BatchStep::delete(transient, Presence::Absent),
    ];
    steps.extend(ordered_steps(&ordered));
    steps.push(BatchStep::Update {
        rows: updates,
        presence: Presence::Present,
        is_reordered: strategy.unique_updates == UniqueUpdates::Reordered,
    });
    steps.push(BatchStep::Insert(inserts));
    Ok(steps)
}

/// The net effect of the changes of one key.
struct NetChange {
    at: usize,
    /// The key had a row before the batch.
    existed: bool,
    /// The first image, which is that row's if it existed.
    first: Row,
    /// The row after the batch.
    last: Option<Row>,
    /// The key lost a row during the batch.
    was_vacated: bool,
    /// An update moved a row from or to this key.
    has_move: bool,
    /// The number of updates that changed another unique value.
    unique_updates: usize,
}

impl NetChange {
    /// Whether the key has a row only within the batch.
    fn is_transient(&self) -> bool {
        !self.existed && self.last.is_none()
    }

    fn is_only_updated(&self) -> bool {
        self.existed && !self.was_vacated
    }

    fn changes_unique(&self, rules: &TableRules) -> bool {
        self.existed
            && self
                .last
                .as_ref()
                .is_some_and(|last| rules.changes_unique(&self.first, last))
    }
}

/// How the updates that change a key or another unique value are executed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum UniqueUpdates {
    /// As a delete and an insert.
    Reinserted,
    /// The net effect has none.
    None,
    /// With all other updates, at the risk of a duplicate.
    Reordered,
    /// One by one, in the log's order.
    Ordered,
}

struct Strategy {
    unique_updates: UniqueUpdates,
    has_moves: bool,
    /// A transient key may be another spelling of a key that was vacant meanwhile. The check of its absence must not find that row.
    has_inexact_transient: bool,
}

impl Strategy {
    fn keeps_order(&self, net: &NetChange) -> bool {
        let may_equal_moved_key = self.has_moves && self.has_inexact_transient && net.is_transient();
        self.unique_updates == UniqueUpdates::Ordered
            && (net.has_move || may_equal_moved_key || net.is_only_updated() && net.unique_updates > 0)
    }

    /// Whether a key that has a row before and after the batch gets a delete and an insert instead of an update.
    fn reinserts(&self, rules: &TableRules, net: &NetChange) -> bool {
        match self.unique_updates {
            UniqueUpdates::Reinserted => {
                // An update would keep the values that the new row lacks.
                let is_partial = net.last.as_ref().is_some_and(|row| !rules.is_full(row));
                net.changes_unique(rules) || net.was_vacated && (self.has_inexact_transient || is_partial)
            }
            _ => net.was_vacated,
        }
    }
}

struct NetChanges<'r> {
    rules: &'r TableRules,
    nets: Vec<NetChange>,
    /// Indexes into `nets`.
    places: KeyMap<usize>,
    /// A row whose key changed is not known in full.
    has_partial_move: bool,
}

impl<'r> NetChanges<'r> {
    fn new(rules: &'r TableRules, capacity: usize) -> Self {
        Self {
            rules,
            nets: Vec::with_capacity(capacity),
            places: KeyMap::with_capacity_and_hasher(capacity, Default::default()),
            has_partial_move: false,
        }
    }

    /// The place of a row's key, for a change that needs the row to exist or not. `None`: an earlier change contradicts that.
    fn place(&mut self, at: usize, row: &Row, exists: bool) -> Option<usize> {
        let place = *self
            .places
            .entry(self.rules.identity(row))
            .or_insert(self.nets.len());
        if place == self.nets.len() {
            self.nets.push(NetChange {
                at,
                existed: exists,
                first: row.clone(),
                last: exists.then(|| row.clone()),
                was_vacated: false,
                has_move: false,
                unique_updates: 0,
            });
        }
        (self.nets[place].last.is_some() == exists).then_some(place)
    }

    /// Merges a change, and returns the [place](Self::place) of its key.
    fn add(&mut self, at: usize, change: Change<'_>) -> Result<Option<usize>, Failure> {
        match change {
            Change::Insert(row) => Ok(self.insert(at, row)),
            Change::Delete(row) => Ok(self.place(at, row, true).inspect(|place| self.vacate(*place))),
            Change::Update { before, after } => self.update(at, before, after),
        }
    }

    fn insert(&mut self, at: usize, row: &Row) -> Option<usize> {
        let place = self.place(at, row, false)?;
        self.nets[place].last = Some(row.clone());
        Some(place)
    }

    fn vacate(&mut self, place: usize) {
        self.nets[place].last = None;
        self.nets[place].was_vacated = true;
    }

    fn update(&mut self, at: usize, before: &Row, after: &Row) -> Result<Option<usize>, Failure> {
        let Some(place) = self.place(at, before, true) else {
            return Ok(None);
        };
        let net = &mut self.nets[place];
        let updated = self.rules.overlay(net.last.as_ref().unwrap_or(before), after)?;

        if !self.rules.changes_key(before, after) {
            net.last = Some(updated);
            net.unique_updates += usize::from(self.rules.changes_unique(before, after));
            return Ok(Some(place));
        }

        net.has_move = true;
        self.vacate(place);
        self.has_partial_move |= !self.rules.is_full(&updated);
        Ok(self
            .insert(at, &updated)
            .inspect(|place| self.nets[*place].has_move = true))
    }

    fn strategy(&self, may_reorder: bool) -> Strategy {
        let rules = self.rules;
        let changing = || {
            self.nets
                .iter()
                .filter(|net| net.is_only_updated() && net.changes_unique(rules))
        };
        let has_full_rows =
            !self.has_partial_move && changing().flat_map(|net| &net.last).all(|row| rules.is_full(row));
        let has_moves = self.nets.iter().any(|net| net.has_move);
        let update_count: usize = self.nets.iter().map(|net| net.unique_updates).sum();

        let unique_updates = if rules.may_reinsert && has_full_rows {
            UniqueUpdates::Reinserted
        } else if has_moves {
            UniqueUpdates::Ordered
        } else if changing().next().is_none() {
            UniqueUpdates::None
        } else if may_reorder && update_count >= MIN_REORDERED_UPDATES {
            UniqueUpdates::Reordered
        } else {
            UniqueUpdates::Ordered
        };

        Strategy {
            unique_updates,
            has_moves,
            has_inexact_transient: !rules.has_exact_key && self.nets.iter().any(NetChange::is_transient),
        }
    }
}
