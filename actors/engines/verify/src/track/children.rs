//! Finds, at the destination, the children of the parents that the source has deleted or changed.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use oms_core::Row;

use super::{
    ChangeTracker,
    changed_keys::{ChangedKey, ParentKey},
};
use crate::{
    ReadRateLimit, Side, VerifyError,
    scan::{ReadThrottle, ReaderPair, RowStream},
};

/// The parents to ask for through one foreign key.
pub(super) struct DueParents {
    pub(super) child: usize,
    foreign_key: usize,
    values: Vec<Row>,
    /// The earliest round in which one was noted.
    round: u64,
}

impl ChangeTracker {
    /// The parents noted up to a round that are not among `asked`, and are then. A cycle of rows would never end otherwise.
    pub(super) fn due_parents(&self, round: u64, asked: &mut HashSet<ParentKey>) -> Vec<DueParents> {
        let mut due = BTreeMap::new();
        for (child, table) in self.keys.iter() {
            for (parent, noted) in &table.parents {
                if *noted > round || !asked.insert(parent.clone()) {
                    continue;
                }
                let (foreign_key, values) = parent;
                let of_key = due.entry(*foreign_key).or_insert_with(|| DueParents {
                    child,
                    foreign_key: *foreign_key,
                    values: Vec::new(),
                    round: *noted,
                });
                of_key.values.push(values.clone());
                of_key.round = of_key.round.min(*noted);
            }
        }
        due.into_values().collect()
    }

    /// Notes the keys of the parents' children, and forgets the parents. Gives the keys that were not noted before.
    pub(super) async fn find_children(
        &mut self,
        readers: &mut ReaderPair,
        due: &DueParents,
    ) -> Result<Vec<(Vec<u8>, ChangedKey)>, VerifyError> {
        let (side, child) = (Side::Destination, due.child);
        let rule = self.rules.get(child).and_then(Option::as_ref);
        let lookup = self
            .cascades
            .get(due.foreign_key)
            .and_then(|key| key.lookup.as_ref());
        let (Some((rule, key_rule)), Some(lookup)) = (rule.and_then(|r| Some((r, r.key.as_ref()?))), lookup)
        else {
            return Err(VerifyError::Internal("children that cannot be looked up"));
        };
        let pace = ReadThrottle::new(ReadRateLimit::default(), Arc::default());
        let mut found = Vec::new();
        for part in due.values.chunks(self.plan.options.lookup_keys.max(1)) {
            let reader = readers.get(side);
            reader.read_keys(lookup.view.clone(), part).await?;
            let mut rows = RowStream::new(reader, rule, side, &pace, self.plan.options.batch_bytes());
            while let Some(row) = rows.next().await? {
                let key = key_rule.key_of(side, &row)?;
                let identity = key_rule.identity(side, &key, rule.charsets.as_ref());
                if !self.keys.holds(child, &identity) {
                    let changed = ChangedKey::new(side, key, due.round);
                    self.keys.note(child, identity.clone(), changed.clone());
                    found.push((identity, changed));
                }
                if !self.keys.is_tracked(child) {
                    return Ok(Vec::new());
                }
            }
            for values in part {
                self.keys.forget_parent(child, &(due.foreign_key, values.clone()));
            }
        }
        Ok(found)
    }
}
