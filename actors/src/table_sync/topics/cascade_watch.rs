//! For a queue destination: detects the foreign key actions that the source does not log, and that therefore have no messages.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use async_trait::async_trait;
use oms_apply::{EventFeed, EventSource};
use oms_core::{
    Cascade, CascadeAction, Failure, LogEvent, Position, Row, RowChange, Source, TableMap, TableName,
    TablePair, TableSchema,
};
use oms_plan::CascadeTie;

use super::{TopicKeeper, stale::StaleTables};
use crate::{
    change_log::log_feed::LogEventSource,
    table_sync::{
        TableStates,
        outcome::StateChange,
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

/// Each key with its child table.
fn all_keys(keys: &UnloggedKeys) -> impl Iterator<Item = (&TableName, &Cascade)> {
    keys.iter()
        .flat_map(|(child, keys)| keys.iter().map(move |key| (child, key)))
}

/// The ties between a child that the main stream applies and a parent whose changes were skipped.
fn ties_to_skipped_parents(record: &TableStateRecord) -> Vec<CascadeTie> {
    let mut ties = Vec::new();
    for (child, key) in all_keys(&record.unlogged_keys) {
        let is_streamed = record.tables.get(child).is_none_or(|table| table.is_streamed());
        let parent = record.tables.get(&key.parent);
        let was_skipped = parent.is_some_and(|table| table.phase == TablePhase::Waiting && !table.is_added());
        if is_streamed && was_skipped {
            ties.push((child.clone(), key.parent.clone()));
        }
    }
    ties
}

impl TopicKeeper {
    /// Records the keys of the streaming tables. Those of other tables stay, because an action can also change a table
    /// that is being copied.
    pub(crate) async fn record_keys(&self, pairs: &[TablePair], are_unlogged: bool) -> Result<(), Failure> {
        self.states
            .update(|record| {
                let tables = &record.tables;
                record.unlogged_keys.retain(|child, _| tables.contains_key(child));
                if are_unlogged {
                    replace_keys(&mut record.unlogged_keys, pairs.iter().map(|pair| &*pair.source));
                }
            })
            .await
            .map(drop)
    }

    /// Lets the children of a table whose changes were skipped be sent again with it, because the skipped changes may have cascaded.
    /// Where that needs the user's consent, they are reported instead.
    pub(crate) async fn detach_children(&self) -> Result<StateChange, Failure> {
        let ties = ties_to_skipped_parents(&self.states.record());
        if ties.is_empty() {
            return Ok(StateChange::Unchanged);
        }

        let children: BTreeSet<TableName> = ties.iter().map(|(child, _)| child.clone()).collect();
        if self.settings.removals.rebuilds && self.policy.rebuild_obstacle(&children).await?.is_none() {
            return self.copy_sets.follow_parents(&ties).await;
        }

        let stale = ties.into_iter().map(|(child, parent)| {
            let reason =
                format!("changes of {parent} were skipped, and its cascading foreign key may have acted");
            (child, reason)
        });
        self.states.stale_topics().report_stale(stale.collect()).await?;
        Ok(StateChange::Unchanged)
    }

    /// The log of a run over these tables. To a queue it reports the actions of foreign keys before it hands on their causes.
    pub(crate) fn watching_cascades(&self, log: LogEventSource) -> Box<dyn EventSource> {
        if !self.settings.publishes() {
            return Box::new(log);
        }
        Box::new(WatchedLog {
            log,
            states: self.states.clone(),
        })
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
    /// Whether this change of the parent may trigger the key's action.
    fn acts_on(&self, change: &RowChange) -> bool {
        if !change.cascades {
            return false;
        }
        match (&change.before, &change.after) {
            (None, _) => false,
            (Some(_), None) => self.key.on_delete.is_some(),
            (Some(before), Some(after)) => self.key.on_update.is_some() && self.may_differ(before, after),
        }
    }

    /// Whether an update may have changed a column that the key refers to.
    fn may_differ(&self, before: &Row, after: &Row) -> bool {
        let Some(columns) = &self.columns else {
            return true;
        };
        columns
            .iter()
            .any(|&column| !after.get(column).is_absent() && after.cell(column) != before.cell(column))
    }
}

/// An action of a foreign key on its child table.
#[derive(Clone, Copy)]
struct TriggeredAction<'k> {
    child: &'k TableName,
    key: &'k Cascade,
    /// Rows of the parent were deleted, not updated.
    is_delete: bool,
}

impl TriggeredAction<'_> {
    /// Why the child's topic is stale, for the user.
    fn stale_reason(&self) -> String {
        let cause = if self.is_delete { "delete" } else { "update" };
        format!(
            "its foreign key `{}` cascades on {cause} of {}, and the source does not log the rows that this changed",
            self.key.name, self.key.parent
        )
    }
}

/// The actions whose consequences are yet to be traced. Takes each action only once, so that a cycle of keys ends.
#[derive(Default)]
struct PendingActions<'k> {
    stack: Vec<TriggeredAction<'k>>,
    seen: BTreeSet<(&'k TableName, &'k str, bool)>,
}

impl<'k> PendingActions<'k> {
    fn push(&mut self, child: &'k TableName, key: &'k Cascade, is_delete: bool) {
        if self.seen.insert((child, key.name.as_str(), is_delete)) {
            self.stack.push(TriggeredAction {
                child,
                key,
                is_delete,
            });
        }
    }

    fn pop(&mut self) -> Option<TriggeredAction<'k>> {
        self.stack.pop()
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
        for (child, key) in all_keys(keys) {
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
        let mut pending = PendingActions::default();
        for event in events {
            let LogEvent::Row(change) = event else { continue };
            let Some(referring) = self.0.get(&change.table) else {
                continue;
            };
            for found in referring.iter().filter(|found| found.acts_on(change)) {
                pending.push(&found.child, &found.key, change.after.is_none());
            }
        }

        // An action changes its child, which may trigger the keys that refer to that child.
        let mut stale = StaleTables::new();
        while let Some(action) = pending.pop() {
            stale
                .entry(action.child.clone())
                .or_insert_with(|| action.stale_reason());

            let deletes = action.is_delete && action.key.on_delete == Some(CascadeAction::Cascade);
            for (child, next) in all_keys(keys) {
                if next.parent == *action.child && passes_on(action.key, next, deletes) {
                    pending.push(child, next, deletes);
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

    // A key without parent columns refers to the row key, which any update may have changed.
    let refers_to_changed_column = next.parent_columns.is_empty()
        || next.parent_columns.iter().any(|column| {
            key.columns
                .iter()
                .any(|changed| changed.eq_ignore_ascii_case(column))
        });
    next.on_update.is_some() && refers_to_changed_column
}

/// A change log that reports the topics which its changes make stale.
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

impl WatchedFeed {
    /// Rebuilds `keys` if the table states have changed.
    fn refresh_keys(&mut self) {
        let record = self.states.record();
        if Arc::ptr_eq(&record, &self.record) {
            return;
        }

        let tables = &self.tables;
        self.keys = ReferringKeys::by_parent(&record.unlogged_keys, |name| {
            let number = tables.find(name)?;
            Some((number, &**tables.get(number)?))
        });
        self.record = record;
    }
}

#[async_trait]
impl EventFeed for WatchedFeed {
    async fn next(&mut self, max_bytes: usize) -> Result<Option<Vec<LogEvent>>, Failure> {
        let Some(events) = self.feed.next(max_bytes).await? else {
            return Ok(None);
        };

        self.refresh_keys();
        if !self.keys.0.is_empty() {
            let stale = self.keys.changed_by(&events, &self.record.unlogged_keys);
            self.states.stale_topics().report_stale(stale).await?;
        }
        Ok(Some(events))
    }
}

#[cfg(test)]
mod tests {
    use oms_core::{RowBuilder, Value};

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
