//! For a queue destination: detects the foreign key actions that the source does not log, and that therefore have no messages.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use async_trait::async_trait;
use oms_apply::{EventFeed, EventSource};
use oms_core::{
    Cascade, CascadeAction, Failure, LogEvent, Position, RowChange, Source, TableMap, TableName, TablePair,
    TableSchema,
};
use oms_plan::CascadeTie;

use super::stale::StaleTables;
use crate::{
    change_log::log_feed::LogEventSource,
    table_sync::{
        TableStates,
        state::{record::TableStateRecord, transitions::TablePhase},
    },
};

/// The foreign keys with unlogged actions, by their child tables.
pub(crate) type UnloggedKeys = BTreeMap<TableName, Vec<Cascade>>;

/// Gives each of these tables its present keys.
pub(crate) fn replace_keys<'t>(keys: &mut UnloggedKeys, tables: impl IntoIterator<Item = &'t TableSchema>) {
    for table in tables {
        if table.cascades.is_empty() {
            keys.remove(&table.name);
        } else {
            keys.insert(table.name.clone(), table.cascades.clone());
        }
    }
}

impl TableStates {
    /// Records the keys of the streaming tables. Those of other tables stay, because an action can also change a table
    /// that is being copied.
    pub(crate) async fn record_keys(&self, pairs: &[TablePair], are_unlogged: bool) -> Result<(), Failure> {
        self.update(|record| {
            let tables = &record.tables;
            record.unlogged_keys.retain(|child, _| tables.contains_key(child));
            if are_unlogged {
                replace_keys(&mut record.unlogged_keys, pairs.iter().map(|pair| &*pair.source));
            }
        })
        .await
        .map(drop)
    }

    /// Lets the children of a table whose changes were skipped be sent again with it: nobody has seen whether keys acted.
    /// Where that needs the user's consent, they are reported instead. Says whether a state has changed.
    pub(crate) async fn detach_children(&self) -> Result<bool, Failure> {
        let record = self.record();
        let was_skipped = |parent: &TableName| {
            let state = record.tables.get(parent);
            state.is_some_and(|t| t.phase == TablePhase::Waiting && !t.is_added())
        };
        let mut ties: Vec<CascadeTie> = Vec::new();
        for (child, keys) in &record.unlogged_keys {
            if record.tables.get(child).is_none_or(|table| table.is_streamed()) {
                let keys = keys.iter().filter(|key| was_skipped(&key.parent));
                ties.extend(keys.map(|key| (child.clone(), key.parent.clone())));
            }
        }
        if ties.is_empty() {
            return Ok(false);
        }
        let children: BTreeSet<TableName> = ties.iter().map(|(child, _)| child.clone()).collect();
        if self.settings.removals.rebuilds && self.rebuild_obstacle(&children).await?.is_none() {
            return self.follow_parents(&ties).await;
        }
        let stale = ties.into_iter().map(|(child, parent)| {
            let reason =
                format!("changes of {parent} were skipped, and its cascading foreign key may have acted");
            (child, reason)
        });
        self.report_stale(stale.collect()).await?;
        Ok(false)
    }

    /// The log of a run over these tables. To a queue it reports the actions of foreign keys before it hands on their causes.
    pub(crate) fn watching_cascades(self: &Arc<Self>, log: LogEventSource) -> Box<dyn EventSource> {
        match self.settings.publishes() {
            true => Box::new(WatchedLog {
                log,
                states: self.clone(),
            }),
            false => Box::new(log),
        }
    }
}

/// A key that refers to a table of the log.
struct ReferringKey {
    child: TableName,
    key: Cascade,
    /// The parent's columns in its rows. `None`: the spec leaves out or renames one, so any update may have changed it.
    columns: Option<Vec<usize>>,
}

impl ReferringKey {
    fn acts_on(&self, change: &RowChange) -> bool {
        let Some(before) = change.before.as_ref().filter(|_| change.cascades) else {
            return false;
        };
        let Some(after) = &change.after else {
            return self.key.on_delete.is_some();
        };
        let differs =
            |column: &usize| !after.get(*column).is_absent() && after.cell(*column) != before.cell(*column);
        self.key.on_update.is_some()
            && self
                .columns
                .as_ref()
                .is_none_or(|columns| columns.iter().any(differs))
    }
}

/// The keys that refer to each table of a log, by its number.
#[derive(Default)]
struct ReferringKeys(BTreeMap<u32, Vec<ReferringKey>>);

impl ReferringKeys {
    fn by_parent<'t>(
        keys: &UnloggedKeys,
        parent_named: impl Fn(&TableName) -> Option<(u32, &'t TableSchema)>,
    ) -> Self {
        let mut all = Self::default();
        for (child, key) in keys
            .iter()
            .flat_map(|(child, keys)| keys.iter().map(move |key| (child, key)))
        {
            let Some((number, parent)) = parent_named(&key.parent) else {
                continue;
            };
            let columns = match key.parent_columns.as_slice() {
                [] => parent.row_key_columns(),
                named => named.iter().map(|name| parent.column_index(name)).collect(),
            };
            all.0.entry(number).or_default().push(ReferringKey {
                child: child.clone(),
                key: key.clone(),
                columns,
            });
        }
        all
    }

    /// The children and further descendants that these events may have changed.
    fn changed_by(&self, events: &[LogEvent], keys: &UnloggedKeys) -> StaleTables {
        // A child, its key, and whether rows of the parent were deleted.
        let mut open: Vec<(&TableName, &Cascade, bool)> = Vec::new();
        let mut known: BTreeSet<(&TableName, &str, bool)> = BTreeSet::new();
        for event in events {
            let LogEvent::Row(change) = event else { continue };
            let is_delete = change.after.is_none();
            for found in self.0.get(&change.table).into_iter().flatten() {
                if found.acts_on(change) && known.insert((&found.child, found.key.name.as_str(), is_delete)) {
                    open.push((&found.child, &found.key, is_delete));
                }
            }
        }
        let mut stale = StaleTables::new();
        while let Some((table, key, is_delete)) = open.pop() {
            stale.entry(table.clone()).or_insert_with(|| {
                let cause = if is_delete { "delete" } else { "update" };
                format!(
                    "its foreign key `{}` cascades on {cause} of {}, and the source does not log the rows that this changed",
                    key.name, key.parent
                )
            });
            let deletes = is_delete && key.on_delete == Some(CascadeAction::Cascade);
            for (child, next) in keys
                .iter()
                .flat_map(|(child, keys)| keys.iter().map(move |key| (child, key)))
            {
                if next.parent == *table
                    && passes_on(key, next, deletes)
                    && known.insert((child, next.name.as_str(), deletes))
                {
                    open.push((child, next, deletes));
                }
            }
        }
        stale
    }
}

/// Whether the action of `key` makes `next` act, which refers to its child.
fn passes_on(key: &Cascade, next: &Cascade, deletes: bool) -> bool {
    if deletes {
        return next.on_delete.is_some();
    }
    let is_changed = |column: &String| key.columns.iter().any(|own| own.eq_ignore_ascii_case(column));
    next.on_update.is_some() && (next.parent_columns.is_empty() || next.parent_columns.iter().any(is_changed))
}

struct WatchedLog {
    log: LogEventSource,
    states: Arc<TableStates>,
}

#[async_trait]
impl EventSource for WatchedLog {
    async fn open(&self, from: &Position) -> Result<Box<dyn EventFeed>, Failure> {
        Ok(Box::new(WatchedFeed {
            feed: self.log.open(from).await?,
            states: self.states.clone(),
            tables: self.log.tables.clone(),
            record: Arc::default(),
            keys: ReferringKeys::default(),
        }))
    }

    fn database(&self) -> Option<Arc<dyn Source>> {
        self.log.database()
    }
}

struct WatchedFeed {
    feed: Box<dyn EventFeed>,
    states: Arc<TableStates>,
    tables: Arc<TableMap>,
    /// The record of which `keys` was made.
    record: Arc<TableStateRecord>,
    keys: ReferringKeys,
}

#[async_trait]
impl EventFeed for WatchedFeed {
    async fn next(&mut self, max_bytes: usize) -> Result<Option<Vec<LogEvent>>, Failure> {
        let Some(events) = self.feed.next(max_bytes).await? else {
            return Ok(None);
        };
        let record = self.states.record();
        if !Arc::ptr_eq(&record, &self.record) {
            let tables = &self.tables;
            self.keys = ReferringKeys::by_parent(&record.unlogged_keys, |name| {
                let number = tables.find(name)?;
                Some((number, &**tables.get(number)?))
            });
            self.record = record;
        }
        if !self.keys.0.is_empty() {
            let stale = self.keys.changed_by(&events, &self.record.unlogged_keys);
            self.states.report_stale(stale).await?;
        }
        Ok(Some(events))
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{Row, RowBuilder, Value};

    use super::*;

    fn name(table: &str) -> TableName {
        TableName::new("d", table)
    }

    fn row(values: [i64; 2]) -> Option<Row> {
        RowBuilder::build(values.into_iter().map(Value::Int)).ok()
    }

    #[test]
    fn only_changes_that_make_a_key_act_name_its_descendants() {
        use CascadeAction::{Cascade as Passed, SetNull};
        let key = |parent: &str, on_delete, on_update| {
            vec![Cascade {
                name: "fk".into(),
                columns: vec!["parent_id".into()],
                parent: name(parent),
                parent_columns: vec!["id".into()],
                on_delete,
                on_update,
            }]
        };
        let keys = UnloggedKeys::from([
            (name("deleted"), key("parent", Some(Passed), None)),
            (name("moved"), key("parent", None, Some(Passed))),
            (name("nulled"), key("parent", Some(SetNull), None)),
            (name("below_deleted"), key("deleted", Some(Passed), Some(Passed))),
            (name("below_moved"), key("moved", Some(Passed), Some(Passed))),
            (name("below_nulled"), key("nulled", Some(Passed), Some(Passed))),
        ]);
        let referring = ["deleted", "moved", "nulled"].map(|child| ReferringKey {
            child: name(child),
            key: keys[&name(child)][0].clone(),
            columns: Some(vec![0]),
        });
        let referring = ReferringKeys(BTreeMap::from([(0, Vec::from(referring))]));
        let changed = |table, before, after, cascades| {
            let events = [LogEvent::Row(RowChange {
                table,
                before,
                after,
                cascades,
            })];
            let stale = referring.changed_by(&events, &keys);
            stale.into_keys().map(|name| name.table).collect::<Vec<_>>()
        };
        assert_eq!(
            changed(0, row([1, 1]), None, true),
            ["below_deleted", "deleted", "nulled"]
        );
        assert_eq!(changed(0, row([1, 1]), row([2, 1]), true), ["moved"]);
        assert!(changed(0, row([1, 1]), row([1, 2]), true).is_empty());
        assert!(changed(0, None, row([1, 1]), true).is_empty());
        // Under `foreign_key_checks = 0`, and in a table without children.
        assert!(changed(0, row([1, 1]), None, false).is_empty());
        assert!(changed(1, row([1, 1]), None, true).is_empty());
    }
}
