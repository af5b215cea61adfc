//! Settles the rows that corrections or merges bring without their parents.
//!
//! A correction states a row as its site had it, which may be before a parent's delete had arrived there.

use std::{collections::BTreeMap, sync::Arc};

use oms_core::{CascadeAction, Failure, Row};

use super::{
    Resolver,
    foreign_keys::{PAGE_ROWS, transpose},
};
use crate::{table::project, tables::ForeignKey};

/// The key and references of a row that a correction has stated, and of the version that it replaced.
pub(super) struct RestatedChild {
    former: Option<Row>,
    row: Row,
    /// The row is a merge of writes, so not even a key without an action has been checked for it.
    is_merged: bool,
}

/// By table.
pub(super) type RestatedChildren = BTreeMap<u32, Vec<RestatedChild>>;

impl RestatedChild {
    fn has_new_parent(&self, key: &ForeignKey) -> bool {
        let is_other = |former: &Row| key.reference_of(former) != key.reference_of(&self.row);
        let is_unchecked = key.on_delete.is_some() || self.is_merged;
        is_unchecked && key.is_set(&self.row) && self.former.as_ref().is_none_or(is_other)
    }

    /// Whether the row was as the action leaves it.
    fn was_acted_on(&self, key: &ForeignKey) -> bool {
        let is_cleared = |former: &Row| key.on_delete == Some(CascadeAction::SetNull) && !key.is_set(former);
        self.former.as_ref().is_none_or(is_cleared)
    }
}

impl Resolver {
    pub(super) fn note_restated_child(
        &mut self,
        table: u32,
        former: Option<&Row>,
        row: &Row,
    ) -> Result<(), Failure> {
        self.note_child(table, former, row, false)
    }

    /// Notes a row that a write brings back, if it returns with the reference of another write. No site has had that version,
    /// so none would notice that its parent is gone.
    pub(super) fn note_merged_child(
        &mut self,
        table: u32,
        revived: &Row,
        written: &Row,
    ) -> Result<(), Failure> {
        let is_merged = |key: &ForeignKey| key.reference_of(revived) != key.reference_of(written);
        if !self.tables.parents(table).any(is_merged) {
            return Ok(());
        }
        self.note_child(table, None, revived, true)
    }

    fn note_child(
        &mut self,
        table: u32,
        former: Option<&Row>,
        row: &Row,
        is_merged: bool,
    ) -> Result<(), Failure> {
        let keys = self.tables.parents(table);
        let mut columns: Vec<usize> = keys.flat_map(|key| key.columns.clone()).collect();
        if columns.is_empty() || self.is_joining {
            return Ok(());
        }
        columns.extend(self.tables[table].identifying());

        let restated = RestatedChild {
            former: former.map(|former| project(former, &columns)).transpose()?,
            row: project(row, &columns)?,
            is_merged,
        };
        if self.tables.parents(table).any(|key| restated.has_new_parent(key)) {
            self.restated_children.entry(table).or_default().push(restated);
        }
        Ok(())
    }

    /// Must follow all corrections of the transaction, among which a parent may come after its children.
    pub(super) async fn settle_restated_children(&mut self) -> Result<(), Failure> {
        let tables = self.tables.clone();
        for (table, all) in std::mem::take(&mut self.restated_children) {
            for key in tables.parents(table) {
                let children: Vec<&RestatedChild> =
                    all.iter().filter(|child| child.has_new_parent(key)).collect();
                for page in children.chunks(PAGE_ROWS) {
                    self.flush().await?;
                    let parents = self
                        .lock_parents(key, page.iter().map(|child| &child.row))
                        .await?;
                    for child in page
                        .iter()
                        .filter(|child| !parents.contains(&key.reference_of(&child.row)))
                    {
                        Box::pin(self.settle_restated_child(key, child)).await?;
                    }
                }
            }
        }
        Ok(())
    }

    /// The parent may have been evicted, which takes nothing. So the key's action is repeated only where it had been run here.
    async fn settle_restated_child(
        &mut self,
        key: &ForeignKey,
        restated: &RestatedChild,
    ) -> Result<(), Failure> {
        self.flush().await?;
        let tables = self.tables.clone();
        let identifying = tables[key.child].identifying();
        let image = std::slice::from_ref(&restated.row);
        let locked = self.writer.lock_rows(key.child, identifying, image, 1).await?;

        let is_unchanged = |row: &Row| key.reference_of(row) == key.reference_of(&restated.row);
        let Some(row) = locked.into_iter().find(is_unchanged) else {
            return Ok(());
        };
        if self.has_parent(key, &row, &mut None).await? {
            return Ok(());
        }

        let width = tables[key.parent].schema.columns.len();
        let missing = transpose(&row, &key.columns, &key.referenced, width)?;
        let removal = self.parent_change(key.parent, Some(&missing), None, &Arc::default());
        match removal.zip(key.on_delete).filter(|_| restated.was_acted_on(key)) {
            Some((removal, action)) => self.act_on_orphan(key, row, &removal, action),
            None => {
                self.keep_orphan(key, row, None);
                Ok(())
            }
        }
    }
}
