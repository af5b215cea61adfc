//! Settles the rows that refer to a parent which a concurrent write has removed.
//!
//! Their foreign keys act as if the removal had come last: CASCADE and SET NULL change them, and RESTRICT refuses the removal. Where
//! the parent cannot return, or a link has removed it, they stay and are recorded.

use std::{
    collections::{HashMap, hash_map::Entry},
    sync::Arc,
};

use oms_core::{
    CascadeAction, ChangeKind, ConflictCause, ConflictRule, Failure, LossDetail, LostRow, Row, codes,
};

use super::{
    Resolver,
    decision::stopped,
    foreign_keys::{PAGE_ROWS, ParentChange, parent_finder, transpose},
    is_refusal, strict_op,
};
use crate::{table::is_equal_at, tables::ForeignKey};

/// A row that refers to a missing parent by this key.
struct Orphan<'k> {
    key: &'k ForeignKey,
    row: Row,
}

impl Resolver {
    /// Settles the children of the removed parents, level by level.
    pub(super) async fn settle_orphans(&mut self) -> Result<(), Failure> {
        let tables = self.tables.clone();
        let mut removed: Vec<ParentChange> = Vec::new();

        while !self.removed_parents.is_empty() {
            let start = removed.len();
            removed.append(&mut self.removed_parents);
            removed[start..].sort_by_key(|parent| parent.table);

            // Refusals come first, since no action runs for a parent that returns.
            for is_refusing in [true, false] {
                for parents in removed[start..].chunk_by(ParentChange::is_like) {
                    for key in tables.children(parents[0].table) {
                        match parents[0].action(key) {
                            None if is_refusing => {
                                Box::pin(self.refuse_removals(key, parents, &removed)).await?
                            }
                            Some(action) if !is_refusing => {
                                while Box::pin(self.act_on_page(key, parents, action)).await? {}
                            }
                            _ => {}
                        }
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns whether more orphans may be left.
    async fn act_on_page(
        &mut self,
        key: &ForeignKey,
        parents: &[ParentChange],
        action: CascadeAction,
    ) -> Result<bool, Failure> {
        let (orphans, is_full) = self.lock_orphans(key, parents).await?;
        let may_have_more = is_full && !orphans.is_empty();

        let parent_of = parent_finder(key, parents);
        for orphan in orphans {
            let parent = parent_of(&orphan);
            self.act_on_orphan(key, orphan, parent, action)?;
        }
        Ok(may_have_more)
    }

    pub(super) fn act_on_orphan(
        &mut self,
        key: &ForeignKey,
        orphan: Row,
        parent: &ParentChange,
        action: CascadeAction,
    ) -> Result<(), Failure> {
        let after = parent.acted_on(&orphan, key, action)?;
        let next = self.next_level(key.child, &orphan, after.as_ref(), parent, &Arc::default());
        self.note_removed_parent(next, parent.is_eviction);
        self.change_child(key.child, orphan, after, parent, action)
    }

    /// Brings back the parents that still have children, and the `removed` rows that those refer to.
    async fn refuse_removals(
        &mut self,
        key: &ForeignKey,
        parents: &[ParentChange],
        removed: &[ParentChange],
    ) -> Result<(), Failure> {
        let tables = self.tables.clone();
        let (orphans, is_full) = self.lock_orphans(key, parents).await?;
        // The children of one parent may fill the page.
        if is_full && parents.len() > 1 {
            let (first, second) = parents.split_at(parents.len() / 2);
            Box::pin(self.refuse_removals(key, first, removed)).await?;
            return Box::pin(self.refuse_removals(key, second, removed)).await;
        }

        let mut waiting: Vec<Orphan<'_>> = orphans.into_iter().map(|row| Orphan { key, row }).collect();
        let mut last_lookup = None;
        let mut winners = HashMap::new();
        while let Some(orphan) = waiting.pop() {
            self.check_orphan_rule(orphan.key.child, &orphan.row)?;
            if self.has_parent(orphan.key, &orphan.row, &mut last_lookup).await? {
                continue;
            }

            let Some(parent) = self.restore_parent(&orphan, removed).await? else {
                let winner = match winners.entry(orphan.key.reference_of(&orphan.row)) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(unknown) => unknown.insert(self.find_winner(&orphan, removed).await?),
                };
                self.keep_orphan(orphan.key, orphan.row, winner.clone());
                continue;
            };
            last_lookup = None;
            let keys = tables
                .parents(orphan.key.parent)
                .filter(|key| key.is_set(&parent));
            waiting.extend(keys.map(|key| Orphan {
                key,
                row: parent.clone(),
            }));
        }
        Ok(())
    }

    /// A page of the children that replication has made orphans, and whether the page was full.
    async fn lock_orphans(
        &mut self,
        key: &ForeignKey,
        parents: &[ParentChange],
    ) -> Result<(Vec<Row>, bool), Failure> {
        let children = self.lock_children(key, parents).await?;
        let is_full = children.len() == PAGE_ROWS;

        let mut orphans = Vec::new();
        let mut last_lookup = None;
        for child in children {
            // The parent may have been inserted again, perhaps in another spelling.
            if !self.has_parent(key, &child, &mut last_lookup).await? {
                self.catch_up().await?;
                orphans.extend(
                    self.is_crossed(key.child, &child, &parents[0].stamp)?
                        .then_some(child),
                );
            }
        }
        Ok((orphans, is_full))
    }

    /// `last_lookup` saves the query for a child's siblings.
    pub(super) async fn has_parent(
        &mut self,
        key: &ForeignKey,
        child: &Row,
        last_lookup: &mut Option<(u32, Row, bool)>,
    ) -> Result<bool, Failure> {
        let width = self.tables[key.parent].schema.columns.len();
        let wanted = transpose(child, &key.columns, &key.referenced, width)?;
        if let Some((table, known, exists)) = last_lookup
            && (*table, &*known) == (key.parent, &wanted)
        {
            return Ok(*exists);
        }

        let found = self
            .writer
            .lock_rows(key.parent, &key.referenced, std::slice::from_ref(&wanted), 1)
            .await?;
        *last_lookup = Some((key.parent, wanted, !found.is_empty()));
        Ok(!found.is_empty())
    }

    /// Inserts the deleted parent again, and publishes it. `None` if it was not deleted just now, or its unique values are taken.
    async fn restore_parent(
        &mut self,
        orphan: &Orphan<'_>,
        removed: &[ParentChange],
    ) -> Result<Option<Row>, Failure> {
        let tables = self.tables.clone();
        let ForeignKey {
            parent: number,
            columns,
            referenced,
            ..
        } = orphan.key;
        let table = &tables[*number];
        let wanted = transpose(&orphan.row, columns, referenced, table.schema.columns.len())?;

        let is_wanted = |change: &&ParentChange| {
            change.table == *number
                && referenced
                    .iter()
                    .all(|at| is_equal_at(&change.before, &wanted, *at))
        };
        let deletes = removed
            .iter()
            .filter(|change| change.after.is_none() && !change.is_eviction);
        let Some(delete) = deletes.filter(|_| table.key.is_some()).rfind(is_wanted) else {
            return Ok(None);
        };

        let row = &delete.before;
        let insert = strict_op(*number, None, Some(row.clone()));
        if self.writer.try_write(&[insert], is_refusal).await?.is_some() {
            return Ok(None);
        }

        let id = self.note_returned(*number, row.clone(), Some(delete.transaction))?;
        self.record(id, None, Some(row), false, ConflictCause::Orphan, None);
        self.note_undone_correction(delete);
        Ok(Some(row.clone()))
    }

    /// The row that has the unique value for which the orphan's parent was evicted, if it was.
    async fn find_winner(
        &mut self,
        orphan: &Orphan<'_>,
        removed: &[ParentChange],
    ) -> Result<Option<Row>, Failure> {
        let key = orphan.key;
        let reference = key.reference_of(&orphan.row);
        let mut evictions = removed
            .iter()
            .filter(|change| change.is_eviction && change.table == key.parent);
        let Some(eviction) = evictions.rfind(|change| key.reference_to(&change.before) == reference) else {
            return Ok(None);
        };

        let table = &self.tables[key.parent];
        match self.writer.lock_duplicate(key.parent, &eviction.before).await {
            Ok(found) => Ok(found.filter(|row| table.id(row) != table.id(&eviction.before))),
            Err(failure) if failure.code() == codes::verify::CORRECTION_BLOCKED => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    pub(super) fn keep_orphan(&mut self, key: &ForeignKey, row: Row, winner: Option<Row>) -> &mut LostRow {
        let at = self.losses.len();
        self.losses.push(LostRow {
            table: key.child,
            key: row.clone(),
            change: ChangeKind::Delete,
            source_won: false,
            lost: Some(row.clone()),
            kept: Some(row),
            cause: ConflictCause::Orphan,
            losing_site: None,
            detail: Some(LossDetail::MissingParent {
                table: key.parent,
                columns: key.columns.clone(),
                referenced: key.referenced.clone(),
                winner,
            }),
        });
        &mut self.losses[at]
    }

    /// Fails if the table's rule is to stop.
    pub(super) fn check_orphan_rule(&self, number: u32, orphan: &Row) -> Result<(), Failure> {
        let table = &self.tables[number];
        match table.rule == Some(ConflictRule::Stop) && !self.is_joining {
            true => Err(stopped(
                table,
                orphan,
                "one end has written a row whose parent the other has removed",
            )),
            false => Ok(()),
        }
    }
}
