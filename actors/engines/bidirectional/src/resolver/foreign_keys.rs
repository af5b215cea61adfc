//! Runs the actions of foreign keys that the source did not log.

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{CascadeAction, ChangeKind, ConflictCause, Failure, LostRow, Row, Value};

use super::{Resolver, strict_op};
use crate::{
    counters::Counts,
    table::{RowId, build_row, is_equal_at, overlay},
    tables::ForeignKey,
    transaction::{Change, KeyChecks, Stamp, WriteKind},
};

/// The most children that one query reads.
pub(super) const PAGE_ROWS: usize = 10_000;

/// A change of a row that others may refer to.
#[derive(Clone)]
pub(super) struct ParentChange {
    pub(super) table: u32,
    pub(super) before: Row,
    pub(super) after: Option<Row>,
    /// The stamp of an application's write, or else of a correction.
    pub(super) stamp: Arc<Stamp>,
    /// The change has lost here, but its actions have run at its site.
    is_undone: bool,
    /// A unique key demands the change, so no foreign key can refuse it.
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
        if self.after.is_some() {
            key.on_update
        } else {
            key.on_delete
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
        self.is_undone == other.is_undone
            && self.is_eviction == other.is_eviction
            && self.goes_with(other.table, other.after.is_none(), &other.stamp)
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
            is_undone: false,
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
            self.cascading.push(ParentChange {
                is_undone: !is_applied,
                ..parent
            });
        }
    }

    /// Notes what an arriving change has done to the site's row.
    pub(super) fn note_removal(
        &mut self,
        stamp: &Arc<Stamp>,
        change: &Change,
        before: Option<&Row>,
        after: Option<&Row>,
    ) {
        if change.checks == KeyChecks::Off || stamp.kind == WriteKind::Repair {
            return;
        }

        // A row whose key changes is removed, but its foreign keys see an update.
        let after = after.or(change.after.as_ref());
        let parent = self.parent_change(change.table, before, after, stamp);
        self.note_removed_parent(parent, change.cause == Some(ConflictCause::UniqueKey));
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

    /// A row that moves away from a deleted parent comes back, but without the children that the cascade took from it.
    pub(super) fn note_revival(&self, change: &Change) {
        let images = change.before.as_ref().zip(change.after.as_ref());
        if images.is_some_and(|(old, new)| {
            self.tables
                .cascaded_columns(change.table)
                .iter()
                .any(|at| !is_equal_at(old, new, *at))
        }) {
            self.suspect_descendants(change.table);
        }
    }

    fn suspect_descendants(&self, table: u32) {
        let (mut waiting, mut found) = (vec![table], BTreeSet::new());
        while let Some(parent) = waiting.pop() {
            waiting.extend(
                self.tables
                    .children(parent)
                    .iter()
                    .map(|key| key.child)
                    .filter(|child| found.insert(*child)),
            );
        }
        found.into_iter().for_each(|table| self.suspect(table));
    }

    pub(super) fn must_cascade_before(&self, stamp: &Stamp, change: &Change) -> bool {
        self.cascading
            .last()
            .is_some_and(|last| !last.goes_with(change.table, change.after.is_none(), stamp))
    }

    pub(super) fn has_many_removed_parents(&self) -> bool {
        self.removed_parents.len() + self.restated_children.len() > PAGE_ROWS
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

    /// Runs the actions that the source did not log, level by level.
    pub(super) async fn run_cascades(&mut self) -> Result<(), Failure> {
        let (tables, mut restated) = (self.tables.clone(), BTreeSet::new());
        while !self.cascading.is_empty() {
            let level = std::mem::take(&mut self.cascading);
            for parents in level.chunk_by(ParentChange::is_like) {
                for key in tables.children(parents[0].table) {
                    match parents[0].action(key) {
                        Some(_) if parents[0].is_undone => {
                            Box::pin(self.restate_children(key, parents, &mut restated)).await?
                        }
                        Some(action) => while Box::pin(self.cascade_page(key, parents, action)).await? {},
                        None => {}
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
        let (children, parent) = (self.lock_children(key, parents).await?, &parents[0]);
        if !self.is_delayed() {
            self.catch_up().await?;
        }
        let (is_full, mut has_changed) = (children.len() == PAGE_ROWS, false);
        for child in children {
            let after = parent.acted_on(&child, key, action)?;
            has_changed |= after.as_ref() != Some(&child);
            let next = self.parent_change(key.child, Some(&child), after.as_ref(), &parent.stamp);
            self.cascading.extend(next.clone());
            self.note_removed_parent(next, parent.is_eviction);
            let is_lost = action == CascadeAction::SetNull || after.is_none();
            self.change_child(key.child, child, after, &parent.stamp, is_lost)?;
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

    /// Publishes the children that a losing change has removed at its site.
    async fn restate_children(
        &mut self,
        key: &ForeignKey,
        parents: &[ParentChange],
        restated: &mut BTreeSet<RowId>,
    ) -> Result<(), Failure> {
        let (children, parent) = (self.lock_children(key, parents).await?, &parents[0]);
        let has_key = self.tables[key.child].key.is_some();
        if children.len() == PAGE_ROWS || !children.is_empty() && (!has_key || parent.after.is_some()) {
            self.suspect_descendants(parent.table);
        }
        for child in children.into_iter().filter(|_| has_key) {
            let next = self.parent_change(key.child, Some(&child), None, &parent.stamp);
            let id = self.adopt(key.child, child);
            self.correct(id, None)?;
            if parent.after.is_none() && key.on_delete == Some(CascadeAction::Cascade) && restated.insert(id)
            {
                self.cascading.extend(next.map(|next| ParentChange {
                    is_undone: true,
                    ..next
                }));
            }
        }
        Ok(())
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

    /// `is_lost`: the child loses its row or its reference.
    pub(super) fn change_child(
        &mut self,
        number: u32,
        child: Row,
        after: Option<Row>,
        stamp: &Arc<Stamp>,
        is_lost: bool,
    ) -> Result<(), Failure> {
        let (tables, is_crossed) = (self.tables.clone(), self.is_crossed(number, &child, stamp)?);
        let (table, id) = (&tables[number], tables[number].id(&child));
        let versions = self.versions(id)?;
        if is_crossed
            && is_lost
            && (versions.rival(stamp, None).is_some()
                || stamp.kind != WriteKind::Application
                || table.key.is_none())
        {
            self.check_orphan_rule(number, &child)?;
            self.losses.push(LostRow {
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
            });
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
