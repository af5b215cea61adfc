//! Runs the actions of foreign keys that the source did not log.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

use oms_core::{CascadeAction, ChangeKind, ConflictCause, Failure, LostRow, Row, Value};

use super::{Resolver, decision::Encounter, strict_op, undo::Children};
use crate::{
    counters::Counts,
    table::{build_row, is_equal_at, overlay},
    tables::ForeignKey,
    transaction::{Change, KeyChecks, Stamp, WriteKind},
    vector::Dot,
};

/// The most children that one query reads.
pub(super) const PAGE_ROWS: usize = 10_000;
/// The parents that the rows of a page may have. A foreign key need not refer to a unique one.
const MAX_PARENTS: usize = 10 * PAGE_ROWS;

/// A change of a row that others may refer to.
#[derive(Clone)]
pub(super) struct ParentChange {
    pub(super) table: u32,
    pub(super) before: Row,
    pub(super) after: Option<Row>,
    /// The stamp of an application's write, or else of a correction.
    pub(super) stamp: Arc<Stamp>,
    /// The [`Stamp::removal`] of the change at the top of its cascade.
    pub(super) transaction: Dot,
    /// A link has made the change, for a unique key. No foreign key can refuse it, and it takes nothing from the children.
    pub(super) is_eviction: bool,
}

impl ParentChange {
    fn concerns(&self, key: &ForeignKey) -> bool {
        let has_value = key
            .referenced
            .iter()
            .all(|at| !matches!(self.before.get(*at), Value::Null | Value::Absent));
        has_value
            && self.after.as_ref().is_none_or(|after| {
                key.referenced
                    .iter()
                    .any(|at| !is_equal_at(&self.before, after, *at))
            })
    }

    pub(super) fn action(&self, key: &ForeignKey) -> Option<CascadeAction> {
        match (&self.after, self.is_eviction) {
            (None, false) => key.on_delete,
            (None, true) => None,
            (Some(_), false) => key.on_update,
            (Some(_), true) => key.on_update.filter(|action| *action == CascadeAction::Cascade),
        }
    }

    /// What an action makes of a child.
    pub(super) fn acted_on(
        &self,
        child: &Row,
        key: &ForeignKey,
        action: CascadeAction,
    ) -> Result<Option<Row>, Failure> {
        match (action, &self.after) {
            (CascadeAction::SetNull, _) => with_null(child, key).map(Some),
            (_, Some(new)) => {
                let reference = transpose(new, &key.referenced, &key.columns, child.len())?;
                overlay(child, &reference, |_| true).map(Some)
            }
            (_, None) => Ok(None),
        }
    }

    /// Whether both delete rows of one table, having seen the same. One query then serves both.
    fn goes_with(&self, table: u32, is_delete: bool, stamp: &Stamp) -> bool {
        let own = &self.stamp;
        self.table == table
            && self.after.is_none()
            && is_delete
            && (own.kind, own.dot.origin, &own.seen) == (stamp.kind, stamp.dot.origin, &stamp.seen)
    }

    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.is_eviction == other.is_eviction
            && self.goes_with(other.table, other.after.is_none(), &other.stamp)
    }
}

/// Finds a child's own among the parents of one query, which must not be empty.
pub(super) fn parent_finder<'p>(
    key: &'p ForeignKey,
    parents: &'p [ParentChange],
) -> impl Fn(&Row) -> &'p ParentChange {
    let by_reference: HashMap<u128, &ParentChange> = parents
        .iter()
        .map(|parent| (key.reference_to(&parent.before), parent))
        .collect();
    move |child| {
        by_reference
            .get(&key.reference_of(child))
            .copied()
            .unwrap_or(&parents[0])
    }
}

/// A row of `width` columns that has only the values of `row` in `from`, in the columns `to`.
pub(super) fn transpose(row: &Row, from: &[usize], to: &[usize], width: usize) -> Result<Row, Failure> {
    build_row(width, |at| {
        to.iter()
            .zip(from)
            .find(|(to, _)| **to == at)
            .map_or(Value::Absent, |(_, from)| row.get(*from))
    })
}

impl Resolver {
    pub(super) fn parent_change(
        &self,
        table: u32,
        before: Option<&Row>,
        after: Option<&Row>,
        stamp: &Arc<Stamp>,
    ) -> Option<ParentChange> {
        let keys = self.tables.children(table);
        let change = ParentChange {
            table,
            before: before.filter(|_| !keys.is_empty())?.clone(),
            after: after.cloned(),
            stamp: stamp.clone(),
            transaction: stamp.removal(),
            is_eviction: false,
        };
        keys.iter().any(|key| change.concerns(key)).then_some(change)
    }

    pub(super) fn note_cascade(&mut self, stamp: &Arc<Stamp>, change: &Change, is_applied: bool) {
        if change.checks == KeyChecks::Unlogged
            && (is_applied || self.history.is_some())
            && let Some(parent) =
                self.parent_change(change.table, change.before.as_ref(), change.after.as_ref(), stamp)
            && self
                .tables
                .children(change.table)
                .iter()
                .any(|key| parent.action(key).is_some())
        {
            match is_applied {
                true => self.cascading.push(parent),
                false => self.note_undone(Some(parent), Children::Untouched),
            }
        }
    }

    /// Notes what an arriving change has done to the site's row.
    pub(super) fn note_removal(&mut self, met: &Encounter<'_>, decided: Option<&Row>) {
        let Encounter { stamp, change, .. } = *met;
        if change.checks == KeyChecks::Off || stamp.kind == WriteKind::Repair {
            return;
        }

        // A correction that names no cause may state that an evicted row is gone.
        let is_eviction = match change.cause {
            _ if stamp.kind == WriteKind::Application => false,
            Some(ConflictCause::UniqueKey) => true,
            Some(ConflictCause::Orphan) => false,
            _ => change.after.is_none() && !met.versions.is_deleted,
        };

        // A row whose key changes is removed, but its foreign keys see an update.
        let after = decided.or(change.after.as_ref());
        let parent = self.parent_change(change.table, met.row, after, stamp);
        self.note_removed_parent(parent, is_eviction);
    }

    /// Notes that the link has taken a row or its unique values by itself.
    pub(super) fn note_eviction(&mut self, table: u32, before: &Row, after: Option<&Row>) {
        self.note_removed_parent(
            self.parent_change(table, Some(before), after, &Arc::default()),
            true,
        );
    }

    pub(super) fn note_removed_parent(&mut self, parent: Option<ParentChange>, is_eviction: bool) {
        let settles_orphans = self.history.is_some() && !self.is_joining;
        let parent = parent.filter(|parent| settles_orphans && self.tables[parent.table].rule.is_some());
        self.removed_parents.extend(parent.map(|parent| ParentChange {
            is_eviction,
            ..parent
        }));
    }

    /// Whether the actions of earlier changes, or the undo of their deletes, must precede this change.
    pub(super) fn must_cascade_before(&self, stamp: &Stamp, change: &Change) -> bool {
        let is_joined = |last: &ParentChange| last.goes_with(change.table, change.after.is_none(), stamp);
        let last = [
            self.cascading.last(),
            self.undone.last().map(|change| &change.parent),
        ];
        !last.into_iter().flatten().all(is_joined) || self.has_ended_deletes(Some(stamp.removal()))
    }

    pub(super) fn has_many_removed_parents(&self) -> bool {
        self.removed_parents.len() > PAGE_ROWS
    }

    pub(super) async fn lock_children(
        &mut self,
        key: &ForeignKey,
        parents: &[ParentChange],
    ) -> Result<Vec<Row>, Failure> {
        let width = self.tables[key.child].schema.columns.len();
        let values = parents
            .iter()
            .filter(|parent| parent.concerns(key))
            .map(|parent| transpose(&parent.before, &key.referenced, &key.columns, width));
        let values = values.collect::<Result<Vec<Row>, _>>()?;
        self.flush().await?;
        let children = self
            .writer
            .lock_rows(key.child, &key.columns, &values, PAGE_ROWS)
            .await?;
        self.is_current &= children.is_empty();
        Ok(children)
    }

    /// The [`ForeignKey::reference_to`] those parents of up to a page of children that exist.
    pub(super) async fn lock_parents(
        &mut self,
        key: &ForeignKey,
        children: impl Iterator<Item = &Row>,
    ) -> Result<HashSet<u128>, Failure> {
        let width = self.tables[key.parent].schema.columns.len();
        let mut wanted = BTreeMap::new();
        for child in children {
            wanted.insert(
                key.reference_of(child),
                transpose(child, &key.columns, &key.referenced, width)?,
            );
        }

        let wanted: Vec<Row> = wanted.into_values().collect();
        let parents = self
            .writer
            .lock_rows(key.parent, &key.referenced, &wanted, MAX_PARENTS)
            .await?;
        Ok(parents.iter().map(|parent| key.reference_to(parent)).collect())
    }

    /// Runs the actions that the source did not log, level by level.
    pub(super) async fn run_cascades(&mut self) -> Result<(), Failure> {
        let tables = self.tables.clone();
        while !self.cascading.is_empty() {
            let level = std::mem::take(&mut self.cascading);
            for parents in level.chunk_by(ParentChange::is_like) {
                for key in tables.children(parents[0].table) {
                    if let Some(action) = parents[0].action(key) {
                        while Box::pin(self.cascade_page(key, parents, action)).await? {}
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns whether more children may be left.
    async fn cascade_page(
        &mut self,
        key: &ForeignKey,
        parents: &[ParentChange],
        action: CascadeAction,
    ) -> Result<bool, Failure> {
        let children = self.lock_children(key, parents).await?;
        if !self.is_delayed() {
            self.catch_up().await?;
        }
        let (is_full, mut has_changed) = (children.len() == PAGE_ROWS, false);
        let parent_of = parent_finder(key, parents);
        for child in children {
            let parent = parent_of(&child);
            let after = parent.acted_on(&child, key, action)?;
            has_changed |= after.as_ref() != Some(&child);

            let next = self.next_level(key.child, &child, after.as_ref(), parent, &parent.stamp);
            self.cascading.extend(next.clone());
            self.note_removed_parent(next, false);
            self.change_child(key.child, child, after, parent, action)?;
        }
        if is_full {
            self.flush().await?;
            self.rows.retain(|_, row| row.is_written);
            // A key that changes only in case still matches its children.
            if !has_changed {
                self.suspect(key.child);
            }
        }
        Ok(is_full && has_changed)
    }

    /// A child's change, as a part of its parent's cascade.
    pub(super) fn next_level(
        &self,
        table: u32,
        child: &Row,
        after: Option<&Row>,
        parent: &ParentChange,
        stamp: &Arc<Stamp>,
    ) -> Option<ParentChange> {
        let change = self.parent_change(table, Some(child), after, stamp)?;
        Some(ParentChange {
            transaction: parent.transaction,
            ..change
        })
    }

    /// Whether the site of the parent's change may have had another version of the child.
    pub(super) fn is_crossed(&self, number: u32, child: &Row, stamp: &Stamp) -> Result<bool, Failure> {
        let (table, Some(history)) = (&self.tables[number], &self.history) else {
            return Ok(false);
        };
        let (id, history) = (table.id(child), history.lock());
        Ok(stamp.kind != WriteKind::Application
            || self.corrections.contains_key(&id)
            || history.writes.versions(id)?.crosses(stamp)
            || table.key.is_none()
                && history
                    .writes
                    .last_change(table, id, |change| !stamp.has_seen(change.version.dot))?
                    .is_some())
    }

    /// Applies the action of a foreign key to one child.
    pub(super) fn change_child(
        &mut self,
        number: u32,
        child: Row,
        after: Option<Row>,
        parent: &ParentChange,
        action: CascadeAction,
    ) -> Result<(), Failure> {
        let stamp = &parent.stamp;
        let is_lost = action == CascadeAction::SetNull || after.is_none();
        let (tables, is_crossed) = (self.tables.clone(), self.is_crossed(number, &child, stamp)?);
        let (table, id) = (&tables[number], tables[number].id(&child));
        let versions = self.versions(id)?;
        let is_recorded = is_crossed
            && is_lost
            && (versions.rival(stamp, None).is_some()
                || stamp.kind != WriteKind::Application
                || table.key.is_none());
        if table.key.is_some() || !is_recorded {
            self.note_taken(parent.transaction, number, &child, after.as_ref())?;
        }

        if is_recorded {
            self.check_orphan_rule(number, &child)?;
            let loss = LostRow {
                table: number,
                key: child.clone(),
                change: if after.is_some() {
                    ChangeKind::Update
                } else {
                    ChangeKind::Delete
                },
                source_won: true,
                lost: Some(child.clone()),
                kept: after.clone(),
                cause: ConflictCause::Orphan,
                losing_site: versions.row.author().map(|version| version.site),
                detail: None,
            };
            match table.key {
                Some(_) => self.pending_losses.replace(id, loss),
                None => self.losses.push(loss),
            }
        }

        if table.key.is_none() {
            if is_crossed && !self.is_joining {
                self.suspect(number);
                self.own_changes.push(Change {
                    table: number,
                    before: Some(child.clone()),
                    after: after.clone(),
                    ..Change::default()
                });
            }
            self.keyless
                .push((strict_op(number, Some(child), after), stamp.clone()));
            return Ok(());
        }
        self.adopt(number, child.clone());
        let change = Change {
            table: number,
            before: Some(child),
            after,
            ..Change::default()
        };
        for write in change.writes(table) {
            self.rows
                .entry(write.id)
                .or_insert_with(|| super::LockedRow::absent(number, table, write.image))
                .counts = Counts::of(table, write.after);
            self.set(write.id, write.after.cloned());
            // A delayed log may hold a write of the child that was not read yet.
            if is_crossed || self.is_delayed() {
                self.correct(write.id, is_lost.then_some(ConflictCause::Orphan))?;
            }
        }
        Ok(())
    }
}

fn with_null(child: &Row, key: &ForeignKey) -> Result<Row, Failure> {
    build_row(child.len(), |at| {
        if key.columns.contains(&at) {
            Value::Null
        } else {
            child.get(at)
        }
    })
}
