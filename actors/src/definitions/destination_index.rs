//! Finds the source's objects by their names at the destination.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{TableName, table_rules::folded};
use oms_schema::SchemaTracker;

use super::selection::FollowedSelection;

/// The named objects and the tracked tables of a selection, whether or not they are replicated now.
#[derive(Debug)]
pub(super) struct DestinationIndex {
    selection: FollowedSelection,
    /// The destination ignores the case of names.
    folds: bool,
    /// The definitions whose tables are indexed.
    indexed: Option<SchemaTracker>,
    sources: BTreeMap<TableName, BTreeSet<TableName>>,
}

impl DestinationIndex {
    pub(super) fn new(selection: FollowedSelection, folds: bool) -> Self {
        let mut sources: BTreeMap<TableName, BTreeSet<TableName>> = BTreeMap::new();
        for (from, to) in &selection.named {
            sources.entry(folded(to, folds)).or_default().insert(from.clone());
        }
        Self {
            selection,
            folds,
            indexed: None,
            sources,
        }
    }

    /// These objects, and all that have the destination of one of them.
    pub(super) fn with_same_destination<'n>(
        &mut self,
        tracker: &SchemaTracker,
        names: impl IntoIterator<Item = &'n TableName>,
    ) -> BTreeSet<TableName> {
        self.update(tracker);

        let mut found = BTreeSet::new();
        for name in names {
            found.insert(name.clone());
            if let Some(sources) = self.key(name).and_then(|key| self.sources.get(&key)) {
                found.extend(sources.iter().cloned());
            }
        }
        found
    }

    fn key(&self, name: &TableName) -> Option<TableName> {
        Some(folded(&self.selection.mapped(name)?, self.folds))
    }

    fn update(&mut self, tracker: &SchemaTracker) {
        let changed = match self.indexed.replace(tracker.clone()) {
            Some(earlier) => tracker.changed_since(&earlier),
            None => tracker.tables().map(|(name, _)| name).collect(),
        };

        for name in changed {
            let Some(key) = self.key(&name) else { continue };
            let sources = self.sources.entry(key.clone()).or_default();
            if tracker.table(&name).is_some() || self.selection.named.contains_key(&name) {
                sources.insert(name);
            } else {
                sources.remove(&name);
            }
            if sources.is_empty() {
                self.sources.remove(&key);
            }
        }
    }
}
