//! Derives from logged changes which copied rows of cascade sets may be out of date. No I/O.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use oms_core::{Row, RowChange};

use super::{
    refresh_plan::RefreshPlan,
    row_lookup::{build_row, has_null},
};

/// Bytes that an entry takes besides its values.
const ENTRY_BYTES: usize = 64;

/// A way to find rows that may be out of date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StaleRowLookup {
    /// Rows are found by their keys in this table.
    Key(usize),
    /// At the destination, as the children of this reference of the plan.
    CopiedChildren(usize),
    /// At the source, as the children of this reference: an update may have given them keys that the destination lacks.
    PresentChildren(usize),
}

/// The lookup values of one set's rows that may be out of date. The children of one parent share its values.
#[derive(Debug, Default)]
pub(super) struct StaleRows {
    pub(super) values: BTreeMap<StaleRowLookup, Arc<[Row]>>,
    pub(super) seen: LoggedActions,
}

/// The kinds of actions that the log has shown.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LoggedActions {
    pub(super) deletes: bool,
    pub(super) updates: bool,
}

impl LoggedActions {
    pub(super) fn add(&mut self, other: Self) {
        self.deletes |= other.deletes;
        self.updates |= other.updates;
    }
}

/// The values of some columns in one of a change's rows.
fn image(change: &RowChange, row: Option<&Row>, columns: &[usize]) -> Result<Option<Row>, String> {
    let Some(row) = row else {
        return Ok(None);
    };
    let values = build_row(columns.iter().map(|c| match (row.get(*c), &change.before) {
        (value, Some(before)) if value.is_absent() => before.get(*c),
        (value, _) => value,
    }));

    let values = values.map_err(|failure| failure.to_string())?;
    if values.iter().any(|value| value.is_absent()) {
        return Err("a logged row lacks a key column".to_owned());
    }
    Ok(Some(values))
}

/// The values of some columns before and after a change.
fn images(change: &RowChange, columns: &[usize]) -> Result<(Option<Row>, Option<Row>), String> {
    Ok((
        image(change, change.before.as_ref(), columns)?,
        image(change, change.after.as_ref(), columns)?,
    ))
}

/// Adds values that can find a row, and returns the bytes that this takes.
fn insert(all: &mut HashSet<Row>, values: Option<Row>) -> usize {
    let Some(values) = values.filter(|values| !has_null(values)) else {
        return 0;
    };
    let bytes = values.size() + ENTRY_BYTES;
    if all.insert(values) { bytes } else { 0 }
}

/// The changed keys of a set's table.
struct MemberChanges {
    set: usize,
    key_columns: Vec<usize>,
    unique_columns: Vec<Vec<usize>>,
    keys: HashSet<Row>,
}

/// The properties of a reference that decide which of its parent's values are looked up.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ReferenceKind {
    columns: Vec<usize>,
    on_delete: bool,
    on_update: bool,
    is_unlogged: bool,
}

/// The changed values of a parent, for all references of one kind.
#[derive(Default)]
struct ParentChanges {
    /// The numbers of each reference's set, and of it in that set's plan.
    references: Vec<(usize, usize)>,
    copied: HashSet<Row>,
    present: HashSet<Row>,
    seen: LoggedActions,
}

/// Collects the stale rows of all sets. The time and memory of a change do not grow with its table's children.
#[derive(Default)]
pub(super) struct StaleRowCollector {
    members: BTreeMap<usize, MemberChanges>,
    parents: BTreeMap<usize, BTreeMap<ReferenceKind, ParentChanges>>,
    bytes: usize,
}

impl StaleRowCollector {
    pub(super) fn add_set(&mut self, set: usize, plan: &RefreshPlan) {
        for (&table, member) in &plan.members {
            let changes = MemberChanges {
                set,
                key_columns: member.key.columns.clone(),
                unique_columns: member.unique.iter().map(|key| key.columns.clone()).collect(),
                keys: HashSet::new(),
            };
            self.members.insert(table, changes);
        }

        for (number, reference) in plan.references.iter().enumerate() {
            let kind = ReferenceKind {
                columns: reference.columns.clone(),
                on_delete: reference.on_delete,
                on_update: reference.on_update,
                is_unlogged: reference.unlogged.is_some(),
            };
            let kinds = self.parents.entry(reference.parent).or_default();
            kinds.entry(kind).or_default().references.push((set, number));
        }
    }

    /// The memory that the collected values take.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Notes a change, or fails with the reason for people. It does not matter whether foreign keys were checked: a row that is
    /// read needlessly stays right.
    pub(super) fn note(&mut self, change: &RowChange) -> Result<(), String> {
        let table = change.table as usize;
        let mut changes_unique_key = false;
        if let Some(member) = self.members.get_mut(&table) {
            let (before, after) = images(change, &member.key_columns)?;
            changes_unique_key = before != after;
            self.bytes += insert(&mut member.keys, before) + insert(&mut member.keys, after);
            for columns in &member.unique_columns {
                let (before, after) = images(change, columns)?;
                changes_unique_key |= before != after;
            }
        }

        for (kind, parent) in self.parents.get_mut(&table).into_iter().flatten() {
            let (before, after) = images(change, &kind.columns)?;
            let deletes = kind.on_delete && after.is_none();
            let updates = kind.on_update && before.is_some() && after.is_some() && before != after;
            // An action may delete this row before it is read, and then only its children at the destination remain of it.
            let may_vanish = kind.is_unlogged && (changes_unique_key || before != after);

            parent.seen.add(LoggedActions { deletes, updates });
            if updates {
                self.bytes += insert(&mut parent.present, after.clone());
            }
            if deletes || updates || may_vanish {
                self.bytes += insert(&mut parent.copied, before) + insert(&mut parent.copied, after);
            }
        }
        Ok(())
    }

    /// Takes the collected rows, by set.
    pub(super) fn take(&mut self) -> BTreeMap<usize, StaleRows> {
        let mut by_set: BTreeMap<usize, StaleRows> = BTreeMap::new();
        for (&table, member) in &mut self.members {
            if !member.keys.is_empty() {
                let keys = Arc::from_iter(std::mem::take(&mut member.keys));
                by_set
                    .entry(member.set)
                    .or_default()
                    .values
                    .insert(StaleRowLookup::Key(table), keys);
            }
        }

        // An action has acted on no row unless it has left a value in `copied`.
        let parents = self.parents.values_mut().flat_map(BTreeMap::values_mut);
        for parent in parents.filter(|parent| !parent.copied.is_empty()) {
            let copied: Arc<[Row]> = Arc::from_iter(std::mem::take(&mut parent.copied));
            let present: Arc<[Row]> = Arc::from_iter(std::mem::take(&mut parent.present));
            let seen = std::mem::take(&mut parent.seen);
            for &(set, number) in &parent.references {
                let stale = by_set.entry(set).or_default();
                stale
                    .values
                    .insert(StaleRowLookup::CopiedChildren(number), copied.clone());
                stale
                    .values
                    .insert(StaleRowLookup::PresentChildren(number), present.clone());
                stale.seen.add(seen);
            }
        }

        self.bytes = 0;
        by_set
    }
}
