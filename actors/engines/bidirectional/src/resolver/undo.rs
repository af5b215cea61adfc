//! Undoes a delete that has lost, whatever it has lost to: the rows that its transaction took below it return as well.
//!
//! A site that still had the row when the delete arrived has those rows too: they are in its tables if the delete's cascade was not
//! run, and else among the [`TakenRows`](super::taken_rows::TakenRows). It puts them back, and publishes them as corrections.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use oms_core::{CascadeAction, ChangeKind, ConflictCause, Failure, LostRow, Row};

use super::{
    LockedRow, Resolver,
    decision::Encounter,
    foreign_keys::{PAGE_ROWS, ParentChange},
    locking::lock_keys,
    strict_op,
    taken_rows::{Siblings, TakenRow},
};
use crate::{
    table::{RowId, overlay, project},
    tables::ForeignKey,
    transaction::{Change, KeyChecks, WriteKind},
    vector::Dot,
};

/// A change of a parent that does not stand.
pub(super) struct UndoneChange {
    pub(super) parent: ParentChange,
    pub(super) children: Children,
}

/// The state of an undone change's children at this site.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Children {
    /// The change's transaction has taken them.
    Taken,
    /// The unlogged actions of the foreign keys have run only at other sites.
    Untouched,
}

/// A taken row on its way back.
struct Returning {
    transaction: Dot,
    taken: TakenRow,
    /// The row as the site has it, and as it is to be.
    present: Option<Row>,
    wanted: Row,
}

/// The records of rows that may yet return before the transaction ends.
#[derive(Default)]
pub(super) struct PendingLosses {
    /// By row, and without a key by copy. The number keeps their order, in which parents precede their children.
    records: HashMap<(RowId, u64), (u64, LostRow)>,
    count: u64,
}

impl PendingLosses {
    /// Returns whether the row had no record yet.
    fn add(&mut self, id: RowId, copy: u64, loss: LostRow) -> bool {
        self.count += 1;
        let (number, _) = self.records.entry((id, copy)).or_insert((self.count, loss));
        *number == self.count
    }

    /// Records a row with a key that may have been inserted and lost again.
    pub(super) fn replace(&mut self, id: RowId, loss: LostRow) {
        self.count += 1;
        if let Some(earlier) = self.records.insert((id, 0), (self.count, loss)) {
            self.records.insert((id, earlier.0), earlier);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    pub(super) fn take(&mut self) -> impl Iterator<Item = LostRow> + use<> {
        let ordered: BTreeMap<u64, LostRow> = std::mem::take(&mut self.records).into_values().collect();
        ordered.into_values()
    }
}

impl Resolver {
    /// Notes what a decided write means for an undo: it takes a row from its parents, or is a delete that has lost.
    pub(super) fn note_for_undo(
        &mut self,
        met: &Encounter<'_>,
        decided: Option<&Row>,
    ) -> Result<(), Failure> {
        let Encounter { stamp, change, .. } = *met;
        let is_application = stamp.kind == WriteKind::Application;
        let is_key_change = met.write.after.is_none() && change.after.is_some();
        if is_key_change || !is_application && change.cause != Some(ConflictCause::Orphan) {
            return Ok(());
        }

        match (met.row, &change.after) {
            (None, None) if is_application => self.note_second_delete(met),
            (None, _) => Ok(()),
            (Some(row), None) if decided.is_some() => {
                let parent = self.parent_change(change.table, Some(row), None, stamp);
                parent
                    .iter()
                    .for_each(|parent| self.note_undone_correction(parent));
                self.lost_deletes.extend(parent);
                Ok(())
            }
            (Some(row), _) => self.note_taken(stamp.removal(), change.table, row, decided),
        }
    }

    /// Another site has deleted the row too.
    fn note_second_delete(&mut self, met: &Encounter<'_>) -> Result<(), Failure> {
        // The children are gone, so this cascade cannot reach the rows that have arrived below them since.
        if met.change.checks == KeyChecks::Unlogged && met.versions.crosses(met.stamp) {
            let keys = self.tables.children(met.change.table).iter();
            for key in keys.filter(|key| key.on_delete == Some(CascadeAction::Cascade)) {
                self.suspect_descendants(key.child);
            }
        }

        match &mut self.taken {
            Some(taken) => taken.confirm_delete(met.write.id),
            None => Ok(()),
        }
    }

    /// Keeps a row that is deleted, or loses a reference.
    pub(super) fn note_taken(
        &mut self,
        transaction: Dot,
        table: u32,
        before: &Row,
        after: Option<&Row>,
    ) -> Result<(), Failure> {
        let decides = !self.is_joining && self.tables[table].rule.is_some();
        let Some(taken) = self.taken.as_mut().filter(|_| decides) else {
            return Ok(());
        };

        let is_left = |key: &&ForeignKey| key.is_set(before) && after.is_none_or(|after| !key.is_set(after));
        let keys = self.tables.parents(table).filter(is_left);
        taken.add(transaction, keys, before, after.is_none())
    }

    pub(super) fn note_undone(&mut self, parent: Option<ParentChange>, children: Children) {
        let parent = parent.filter(|_| self.history.is_some() && !self.is_joining);
        self.undone
            .extend(parent.map(|parent| UndoneChange { parent, children }));
    }

    /// A correction stands for a cascade at its site, and does not name all the rows that this has taken there.
    pub(super) fn note_undone_correction(&mut self, delete: &ParentChange) {
        if delete.stamp.kind == WriteKind::Correction {
            self.note_undone(Some(delete.clone()), Children::Untouched);
        }
    }

    /// An update has brought back a row that no logged delete had removed. If a cascade did, only other sites have its children.
    pub(super) fn note_revival(&mut self, met: &Encounter<'_>) -> Result<(), Failure> {
        let table = met.change.table;
        let last = met.versions.row.last();
        let was_deleted = last.is_some_and(|last| last.is_application() && !last.has_row);
        let cascades = |key: &ForeignKey| key.on_delete == Some(CascadeAction::Cascade);
        if was_deleted
            || self.history.is_none()
            || self.is_joining
            || !self.tables.parents(table).any(cascades)
        {
            return Ok(());
        }

        let keys = self.tables.children(table).iter();
        let referenced: Vec<usize> = keys
            .filter(|key| key.on_delete.is_some())
            .flat_map(|key| key.referenced.clone())
            .collect();
        if !referenced.is_empty() {
            self.revived.push(Change {
                table,
                before: Some(project(met.write.image, &referenced)?),
                ..Change::default()
            });
        }
        Ok(())
    }

    /// Whether deletes have lost in a source transaction that has ended. A logged cascade may follow its parent's delete.
    pub(super) fn has_ended_deletes(&self, open: Option<Dot>) -> bool {
        self.lost_deletes
            .last()
            .is_some_and(|delete| Some(delete.transaction) != open)
    }

    /// Brings back the children of the undone changes level by level, except those that the `open` source transaction may still take.
    pub(super) async fn undo_changes(&mut self, open: Option<Dot>) -> Result<(), Failure> {
        if self.has_ended_deletes(open) {
            for delete in std::mem::take(&mut self.lost_deletes) {
                self.note_undone(Some(delete), Children::Taken);
            }
        }

        let tables = self.tables.clone();
        let mut restated = BTreeSet::new();
        let is_like = |a: &UndoneChange, b: &UndoneChange| {
            let are_deletes = a.parent.after.is_none() && b.parent.after.is_none();
            are_deletes && (a.parent.table, a.children) == (b.parent.table, b.children)
        };

        while !self.undone.is_empty() {
            let level = std::mem::take(&mut self.undone);
            for undone in level.chunk_by(is_like) {
                let parents: Vec<ParentChange> = undone.iter().map(|change| change.parent.clone()).collect();
                for key in tables.children(parents[0].table) {
                    match undone[0].children {
                        Children::Untouched if parents[0].action(key).is_none() => {}
                        Children::Untouched => {
                            Box::pin(self.restate_children(key, &parents, &mut restated)).await?
                        }
                        Children::Taken => Box::pin(self.put_children_back(key, &parents)).await?,
                    }
                }
            }
        }
        Ok(())
    }

    /// Publishes the children that the foreign key has acted on at other sites.
    async fn restate_children(
        &mut self,
        key: &ForeignKey,
        parents: &[ParentChange],
        restated: &mut BTreeSet<RowId>,
    ) -> Result<(), Failure> {
        let children = self.lock_children(key, parents).await?;
        let parent = &parents[0];
        let has_key = self.tables[key.child].key.is_some();
        if children.len() == PAGE_ROWS || !children.is_empty() && (!has_key || parent.after.is_some()) {
            self.suspect_descendants(parent.table);
        }

        let were_deleted = parent.after.is_none() && key.on_delete == Some(CascadeAction::Cascade);
        for child in children.into_iter().filter(|_| has_key) {
            let next = self.parent_change(key.child, Some(&child), None, &parent.stamp);
            let id = self.adopt(key.child, child);
            self.correct(id, None)?;
            if were_deleted && restated.insert(id) {
                self.note_undone(next, Children::Untouched);
            }
        }
        Ok(())
    }

    fn suspect_descendants(&self, table: u32) {
        let mut waiting = vec![table];
        let mut found = BTreeSet::new();
        while let Some(parent) = waiting.pop() {
            let children = self.tables.children(parent).iter().map(|key| key.child);
            waiting.extend(children.filter(|child| found.insert(*child)));
        }
        found.into_iter().for_each(|table| self.suspect(table));
    }

    /// Puts back the rows that the parents' transactions took from them, page by page.
    async fn put_children_back(&mut self, key: &ForeignKey, parents: &[ParentChange]) -> Result<(), Failure> {
        let mut page = Vec::new();
        for parent in parents {
            let siblings = Siblings::new(parent.transaction, key.reference_to(&parent.before));
            let mut end = u64::MAX;

            while let Some(taken) = &self.taken {
                let rows = taken.page(siblings, end, PAGE_ROWS)?;
                let Some(last) = rows.last() else { break };
                end = last.number;
                page.extend(rows.into_iter().map(|row| (parent.transaction, row)));

                if page.len() >= PAGE_ROWS {
                    self.put_back(key, std::mem::take(&mut page)).await?;
                    self.rows.retain(|_, row| row.is_written);
                }
            }
        }
        self.put_back(key, page).await
    }

    async fn put_back(&mut self, key: &ForeignKey, page: Vec<(Dot, TakenRow)>) -> Result<(), Failure> {
        // Several sites may undo one delete, and each would add its own copies of a row without a key.
        if self.tables[key.child].key.is_none() {
            for (transaction, taken) in &page {
                self.give_up(key.child, *transaction, taken, ConflictCause::Row);
            }
            return Ok(());
        }

        let missing = self.lock_missing(key, page).await?;
        let returning = self.with_parents(key.child, missing).await?;

        let op = |row: &Returning| strict_op(key.child, row.present.clone(), Some(row.wanted.clone()));
        let refused = self
            .write_accepted(&returning.iter().map(op).collect::<Vec<_>>())
            .await?;
        for (at, row) in returning.into_iter().enumerate() {
            if refused.binary_search(&at).is_ok() {
                self.give_up(key.child, row.transaction, &row.taken, ConflictCause::UniqueKey);
            } else {
                let deleted_by = row.taken.is_deleted.then_some(row.transaction);
                self.note_returned(key.child, row.wanted, deleted_by)?;
            }
        }
        Ok(())
    }

    /// The taken rows that are still deleted, or still lack their reference.
    async fn lock_missing(
        &mut self,
        key: &ForeignKey,
        page: Vec<(Dot, TakenRow)>,
    ) -> Result<Vec<Returning>, Failure> {
        if page.is_empty() {
            return Ok(Vec::new());
        }
        self.flush().await?;

        let tables = self.tables.clone();
        let images = page.iter().map(|(_, taken)| taken.row.clone()).collect();
        let locked = lock_keys(&mut *self.writer, &tables, BTreeMap::from([(key.child, images)])).await?;
        let present_rows: HashMap<RowId, Row> = locked.into_iter().collect();
        self.is_current = false;

        let mut missing = Vec::new();
        let mut ids = HashSet::new();
        for (transaction, taken) in page {
            let id = tables[key.child].id(&taken.row);
            let present = present_rows.get(&id).cloned();
            let wanted = match &present {
                None if taken.is_deleted => taken.row.clone(),
                Some(row) if !taken.is_deleted && !key.is_set(row) => {
                    overlay(row, &taken.row, |at| key.columns.contains(&at))?
                }
                _ => continue,
            };

            let is_confirmed = self.taken.as_ref().map(|all| all.is_confirmed(id, &taken));
            if is_confirmed.transpose()? != Some(true) && ids.insert(id) {
                missing.push(Returning {
                    transaction,
                    taken,
                    present,
                    wanted,
                });
            }
        }
        Ok(missing)
    }

    /// Gives up the rows that would be orphans. One whose other parent returns later is tried again then.
    async fn with_parents(
        &mut self,
        table: u32,
        mut rows: Vec<Returning>,
    ) -> Result<Vec<Returning>, Failure> {
        let tables = self.tables.clone();
        for key in tables.parents(table) {
            let needs_parent = |row: &Returning| {
                key.is_set(&row.wanted) && row.present.as_ref().is_none_or(|present| !key.is_set(present))
            };

            let children: Vec<&Row> = rows
                .iter()
                .filter(|row| needs_parent(row))
                .map(|row| &row.wanted)
                .collect();
            let mut found = self.lock_parents(key, children.into_iter()).await?;
            // Rows may refer to each other, or to themselves.
            if key.parent == table {
                found.extend(rows.iter().map(|row| key.reference_to(&row.wanted)));
            }

            let is_orphan =
                |row: &mut Returning| needs_parent(row) && !found.contains(&key.reference_of(&row.wanted));
            let orphans: Vec<Returning> = rows.extract_if(.., is_orphan).collect();
            for row in orphans {
                self.give_up(table, row.transaction, &row.taken, ConflictCause::Orphan);
            }
        }
        Ok(rows)
    }

    /// Publishes a row that was stored again. `deleted_by`: the transaction whose delete that undoes.
    pub(super) fn note_returned(
        &mut self,
        number: u32,
        row: Row,
        deleted_by: Option<Dot>,
    ) -> Result<RowId, Failure> {
        let tables = self.tables.clone();
        let table = &tables[number];
        let id = table.id(&row);
        if let Some(transaction) = deleted_by {
            self.note_undone(self.removal_by(transaction, number, &row), Children::Taken);
        }

        let locked = self.rows.entry(id);
        locked
            .or_insert_with(|| LockedRow::absent(number, table, &row))
            .set_stored(table, row);

        self.pending_losses.records.remove(&(id, 0));
        self.cancel_orphan_correction(id);
        self.correct(id, None)?;
        Ok(id)
    }

    fn removal_by(&self, transaction: Dot, table: u32, row: &Row) -> Option<ParentChange> {
        let parent = self.parent_change(table, Some(row), None, &Default::default());
        parent.map(|parent| ParentChange {
            transaction,
            ..parent
        })
    }

    /// Records a row that cannot return. Its children are tried next, and so recorded in turn.
    fn give_up(&mut self, number: u32, transaction: Dot, taken: &TakenRow, cause: ConflictCause) {
        let table = &self.tables[number];
        let copy = if table.key.is_some() { 0 } else { taken.number };
        let loss = LostRow {
            table: number,
            key: taken.row.clone(),
            change: if taken.is_deleted {
                ChangeKind::Delete
            } else {
                ChangeKind::Update
            },
            // The copy of a row without a key is still there if it has only lost its reference.
            source_won: taken.is_deleted || table.key.is_some(),
            lost: Some(taken.row.clone()),
            kept: None,
            cause,
            losing_site: None,
            detail: None,
        };

        if self.pending_losses.add(table.id(&taken.row), copy, loss) && taken.is_deleted {
            self.note_undone(self.removal_by(transaction, number, &taken.row), Children::Taken);
        }
    }
}
