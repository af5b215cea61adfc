//! The scope of a switchover, read from the metadata.

mod item_name;
pub mod items;
pub mod kept;

use std::{collections::BTreeMap, sync::Arc};

use oms_core::TableName;
use oms_meta::{MetaState, switched_over};
use oms_proto::{
    meta::ProjectRecord,
    v1::{Switchover, SwitchoverAccount, SwitchoverItem},
};
use oms_schema::TableDefinition;

pub use self::item_name::{ItemKind, ItemName};
use crate::{all_mappings, mappings};

/// The metadata of a project that its switchover needs.
#[derive(Clone, Debug)]
pub struct SwitchoverScope {
    /// The project. Shared, because it holds the DDL of every object.
    pub record: Arc<ProjectRecord>,
    /// For a reverse project: the items of the switchover that ended the other direction, with the routines that it saved.
    pub earlier: Vec<SwitchoverItem>,
    /// Whether a project reads the destination's log already.
    pub is_read_back: bool,
    /// The definitions that replication has given the destination's tables. Only a comparison of schemas loads them.
    pub applied: BTreeMap<TableName, TableDefinition>,
}

impl SwitchoverScope {
    /// Reads the scope of a project's switchover.
    pub fn of(state: &MetaState, record: &ProjectRecord) -> Self {
        let public = record.public.as_ref();
        let forward = public.and_then(|p| state.project(&p.reverse_of)?.public.as_ref());
        Self {
            record: state.shared_project(record),
            applied: BTreeMap::new(),
            earlier: forward
                .and_then(switched_over)
                .map(|s| s.items.clone())
                .unwrap_or_default(),
            is_read_back: public.is_some_and(|p| state.opposite_project(p).is_some()),
        }
    }

    /// The switchover that is under way.
    pub fn switchover(&self) -> Option<&Switchover> {
        self.record.public.as_ref()?.switchovers.last()
    }

    /// Whether changes of the destination are to be replicated back afterwards.
    pub fn has_reverse(&self) -> bool {
        self.switchover().is_some_and(Switchover::has_reverse)
    }

    /// Whether the project is the reverse of another, so that its switchover goes back.
    pub fn is_reverse(&self) -> bool {
        self.record
            .public
            .as_ref()
            .is_some_and(|p| !p.reverse_of.is_empty())
    }

    /// The tables at the source; of those that are merged, the first.
    pub fn tables(&self) -> Vec<TableName> {
        mappings(&self.record).into_iter().map(|m| m.source).collect()
    }

    /// All tables with their destinations.
    pub fn all_tables(&self) -> Vec<(TableName, TableName)> {
        let all = all_mappings(&self.record).into_iter();
        all.map(|m| (m.source, m.destination)).collect()
    }

    /// The switchovers that the project remembers, the oldest first.
    fn switchovers(&self) -> &[Switchover] {
        self.record.public.as_ref().map_or(&[], |p| &p.switchovers)
    }

    /// The latest creation mark of an item, also from a cancelled switchover; empty if there is none.
    pub fn creation_mark(&self, name: &str) -> &str {
        let mut items = self.switchovers().iter().rev().flat_map(|s| &s.items);
        items
            .find(|i| i.name == name && !i.creation_mark.is_empty())
            .map_or("", |i| &i.creation_mark)
    }

    /// The accounts as they were last moved, also by a cancelled switchover.
    pub fn moved_accounts(&self) -> &[SwitchoverAccount] {
        let mut all = self.switchovers().iter().rev();
        all.find(|s| s.move_accounts && !s.accounts.is_empty())
            .map_or(&[], |s| &s.accounts)
    }

    /// The items of the switchover that is under way.
    pub fn items(&self) -> &[SwitchoverItem] {
        self.switchover().map_or(&[], |s| &s.items)
    }
}
