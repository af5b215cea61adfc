//! Caches the destination's schemas of the replicated tables.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_core::{Failure, Sink, TableName, TableSchema, codes};
use parking_lot::Mutex;

/// A cache of the destination's table schemas. Each is reloaded only after a statement that may have changed it.
///
/// Only the component's owner executes DDL for it, so an entry stays valid until the owner executes a statement.
/// Changes made by anyone else are noticed when the next owner starts.
#[derive(Debug, Default)]
pub(super) struct DestinationTables {
    known: Mutex<BTreeMap<TableName, Arc<TableSchema>>>,
}

impl DestinationTables {
    /// Forgets tables that a statement may have changed.
    pub(super) fn forget(&self, changed: &BTreeSet<TableName>) {
        self.known.lock().retain(|name, _| !changed.contains(name));
    }

    /// Forgets all: nothing is known of what a statement changed.
    pub(super) fn forget_all(&self) {
        self.known.lock().clear();
    }

    /// The named tables, in their order. Others are forgotten.
    ///
    /// # Errors
    /// `OMS-DST-0009` names tables that are missing; those of [`Sink::load_tables`].
    pub(super) async fn load(
        &self,
        sink: &dyn Sink,
        names: &[TableName],
    ) -> Result<Vec<Arc<TableSchema>>, Failure> {
        let mut known = std::mem::take(&mut *self.known.lock());
        let unknown: Vec<TableName> = names
            .iter()
            .filter(|name| !known.contains_key(*name))
            .cloned()
            .collect();
        if !unknown.is_empty() {
            let read = sink.load_tables(&unknown).await?;
            let found = unknown.into_iter().zip(read);
            known.extend(found.filter_map(|(name, table)| Some((name, Arc::new(table?)))));
        }
        let (mut all, mut absent) = (Vec::with_capacity(names.len()), Vec::new());
        for name in names {
            match known.get(name) {
                Some(table) => all.push(table.clone()),
                None => absent.push(name.to_string()),
            }
        }
        if !absent.is_empty() {
            return Err(Failure::new(codes::dst::TABLE_MISSING, absent.join(", ")));
        }
        *self.known.lock() = names.iter().cloned().zip(all.iter().cloned()).collect();
        Ok(all)
    }
}
