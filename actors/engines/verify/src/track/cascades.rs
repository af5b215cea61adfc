//! The foreign keys whose actions a log omits, and which of the rows that they change can be found. No I/O.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    mem::discriminant,
    sync::Arc,
};

use oms_core::{
    CascadeAction, ColumnType, Key, KeyPart, Row, RowBuilder, RowChange, TableName, TableSchema, Value,
};

use super::{IndirectTracking, TrackedTableTraits, UntrackedReason, changed_keys::ChangedKeys};
use crate::compare::{ColumnRule, ComparisonForm, TableRule, is_utf8_family};

/// The foreign keys with referential actions among one side's tables, where its log omits the cascaded changes.
#[derive(Clone, Debug, Default)]
pub(super) struct ForeignKeyCascades {
    keys: Vec<ForeignKey>,
    /// The numbers of the keys, by the place of the parent.
    by_parent: HashMap<usize, Vec<usize>>,
    /// Tables with a parent whose changes are not all seen.
    pub(super) unseen: Vec<usize>,
}

#[derive(Clone, Debug)]
pub(super) struct ForeignKey {
    pub(super) name: String,
    pub(super) parent: usize,
    pub(super) child: usize,
    columns: Vec<usize>,
    referenced: Vec<usize>,
    on_delete: Option<CascadeAction>,
    acts_on_update: bool,
    /// `None`: an action makes the child untracked.
    pub(super) lookup: Option<ChildLookup>,
}

/// The lookup that finds a parent's children at the destination.
#[derive(Clone, Debug)]
pub(super) struct ChildLookup {
    /// The child at the destination, with the foreign key as its only key.
    pub(super) view: Arc<TableSchema>,
    /// The foreign key shares a column with the child's row key, so an update makes keys that no log names.
    changes_row_key: bool,
    /// The place of each column in the parent's row key, if that key is what is referenced.
    pub(super) in_parent_key: Option<Vec<usize>>,
}

/// The tables that one action can change, through all levels.
#[derive(Debug, Default)]
struct AffectedTables {
    /// Tables whose changed rows cannot be found.
    untracked: Vec<usize>,
    /// Tables that may lose rows.
    deleted_from: Vec<usize>,
}

/// The values of these columns; `None` if the row lacks one.
pub(super) fn project(row: &Row, columns: &[usize]) -> Option<Row> {
    let mut values = RowBuilder::new();
    values.begin(u16::try_from(columns.len()).ok()?);
    for column in columns {
        if matches!(row.get(*column), Value::Absent) {
            return None;
        }
        values.push_cell(row.cell(*column));
    }
    values.finish().ok()
}

/// A collation's name, without the character set where that is UTF-8.
fn collation(ty: &ColumnType) -> Option<&str> {
    let name = ty.collation()?;
    match ty.charset().is_some_and(is_utf8_family) {
        true => name.split_once('_').map(|(_, rest)| rest),
        false => Some(name),
    }
}

/// Whether the destination's column takes the source's values as they are, and finds the same rows for them.
fn matches_alike(column: &ColumnRule, indirect: IndirectTracking) -> bool {
    let (from, to) = (&*column.source_type, &*column.destination_type);
    let is_trusted = |name: &str| {
        indirect.same_collations || name == "general_ci" || name == "bin" || name.ends_with("_bin")
    };
    column.form == ComparisonForm::Same
        && discriminant(from) == discriminant(to)
        && !matches!(
            from,
            ColumnType::Float | ColumnType::Double | ColumnType::Geometry { .. }
        )
        && collation(from) == collation(to)
        && collation(from).is_none_or(is_trusted)
}

fn column_of(rule: &TableRule, source: usize) -> Option<&ColumnRule> {
    rule.columns.iter().find(|c| c.source == source)
}

impl ForeignKey {
    fn child_lookup(&self, rules: &[Option<TableRule>], indirect: IndirectTracking) -> Option<ChildLookup> {
        let (parent, child) = (
            rules.get(self.parent)?.as_ref()?,
            rules.get(self.child)?.as_ref()?,
        );
        if self.columns.is_empty() || self.columns.len() != self.referenced.len() {
            return None;
        }
        let mut view = TableSchema::clone(&child.pair.destination);
        let mut parts = Vec::new();
        for (column, referenced) in self.columns.iter().zip(&self.referenced) {
            let (column, referenced) = (column_of(child, *column)?, column_of(parent, *referenced)?);
            let (own, parents) = (&*column.source_type, &*referenced.source_type);
            let is_text = own.charset().is_some();
            // InnoDB matches CHAR with VARCHAR, or one ENUM with another, by what it stores.
            let is_same_type = match own {
                ColumnType::Enum { .. } | ColumnType::Set { .. } => own == parents,
                _ if is_text => {
                    discriminant(own) == discriminant(parents) && own.collation() == parents.collation()
                }
                ColumnType::VarBinary { .. } => matches!(parents, ColumnType::VarBinary { .. }),
                _ => own == parents,
            };
            if !is_same_type || !matches_alike(column, indirect) {
                return None;
            }
            view.columns.get_mut(column.destination)?.nullable = false;
            parts.push(KeyPart {
                column: Some(column.destination),
                prefix: None,
            });
        }
        view.keys = vec![Key {
            name: self.name.clone(),
            primary: false,
            parts,
        }];
        let is_referenced = |columns: &&[ColumnRule]| {
            columns.len() == self.referenced.len()
                && columns
                    .iter()
                    .all(|c| self.referenced.contains(&c.source) && matches_alike(c, indirect))
        };
        let parent_key = parent.key.as_ref().map(|key| key.columns.as_slice());
        let in_parent_key: Option<Vec<usize>> = parent_key.filter(is_referenced).and_then(|columns| {
            let place = |referenced: &usize| columns.iter().position(|c| c.source == *referenced);
            self.referenced.iter().map(place).collect()
        });
        let row_key = &child.key.as_ref()?.columns;
        Some(ChildLookup {
            view: Arc::new(view),
            changes_row_key: row_key.iter().any(|c| self.columns.contains(&c.source)),
            in_parent_key,
        })
    }

    /// The positions of its columns in the key of a deleted parent, if that key finds the children.
    fn in_deleted_key(&self) -> Option<&[usize]> {
        self.on_delete?;
        self.lookup.as_ref()?.in_parent_key.as_deref()
    }
}

impl ForeignKeyCascades {
    /// Among tables with their places. Every action makes its child untracked, until [`Self::track_children`].
    pub(super) fn among(
        tables: &[(usize, Arc<TableSchema>)],
        traits: &BTreeMap<TableName, TrackedTableTraits>,
    ) -> Self {
        let is_plain = |name: &TableName| traits.get(name).is_none_or(TrackedTableTraits::is_plain);
        let by_name: HashMap<_, _> = tables.iter().map(|(place, t)| (&t.name, (*place, t))).collect();
        let mut all = Self::default();
        for (table, child) in tables {
            for key in &child.cascades {
                let seen =
                    is_plain(&key.parent) && traits.get(&child.name).is_none_or(|t| t.members.is_empty());
                let parent = by_name.get(&key.parent).filter(|_| seen);
                let referenced = parent.and_then(|(place, parent)| {
                    let columns = match key.parent_columns.is_empty() {
                        true => parent.row_key_columns(),
                        false => key
                            .parent_columns
                            .iter()
                            .map(|c| parent.column_index(c))
                            .collect(),
                    };
                    Some((*place, columns?))
                });
                let Some((parent, referenced)) = referenced else {
                    all.unseen.push(*table);
                    continue;
                };
                // An action may move a row into a filter, and the destination does not have that row.
                let columns = key.columns.iter().filter(|_| is_plain(&child.name));
                all.by_parent.entry(parent).or_default().push(all.keys.len());
                all.keys.push(ForeignKey {
                    name: key.name.clone(),
                    parent,
                    child: *table,
                    columns: columns.filter_map(|c| child.column_index(c)).collect(),
                    referenced,
                    on_delete: key.on_delete,
                    acts_on_update: key.on_update.is_some(),
                    lookup: None,
                });
            }
        }
        all
    }

    /// From now on children are found by their parents' keys, where that finds them all. Only for the source's keys.
    pub(super) fn track_children(&mut self, rules: &[Option<TableRule>], indirect: IndirectTracking) {
        for key in &mut self.keys {
            key.lookup = key.child_lookup(rules, indirect);
        }
    }

    pub(super) fn get(&self, number: usize) -> Option<&ForeignKey> {
        self.keys.get(number)
    }

    /// The number of a child's foreign key, if it finds children.
    pub(super) fn find(&self, child: usize, name: &str) -> Option<usize> {
        let mut keys = self.keys.iter();
        keys.position(|key| key.child == child && key.name == name && key.lookup.is_some())
    }

    /// The keys that refer to a table, with their numbers.
    pub(super) fn referring_to(&self, parent: usize) -> impl Iterator<Item = (usize, &ForeignKey)> {
        let numbers = self.by_parent.get(&parent).into_iter().flatten();
        numbers.filter_map(|number| Some((*number, self.keys.get(*number)?)))
    }

    /// The keys whose children are found by the key of a deleted parent, with their numbers.
    pub(super) fn by_deleted_key(&self) -> impl Iterator<Item = (usize, &ForeignKey)> {
        let keys = self.keys.iter().enumerate();
        keys.filter(|(_, key)| key.in_deleted_key().is_some())
    }

    pub(super) fn can_change(&self, table: usize) -> bool {
        self.keys.iter().any(|key| key.child == table)
    }

    pub(super) fn can_delete_from(&self, table: usize) -> bool {
        let mut keys = self.keys.iter();
        keys.any(|key| key.child == table && key.on_delete == Some(CascadeAction::Cascade))
    }

    /// The tables affected by an action that deletes the key's children, or else updates them.
    fn reach(&self, number: usize, deletes: bool) -> AffectedTables {
        let (mut reach, mut open) = (AffectedTables::default(), vec![(number, deletes)]);
        while let Some((number, deletes)) = open.pop() {
            let Some(key) = self.keys.get(number) else {
                continue;
            };
            let lookup = key.lookup.as_ref();
            if lookup.is_none_or(|lookup| lookup.changes_row_key && !deletes) {
                reach.untracked.push(key.child);
            } else if !deletes {
                let next = self.referring_to(key.child).map(|(_, next)| next);
                let follows = |next: &&ForeignKey| {
                    next.acts_on_update && next.referenced.iter().any(|c| key.columns.contains(c))
                };
                reach
                    .untracked
                    .extend(next.filter(follows).map(|next| next.child));
            } else if !reach.deleted_from.contains(&key.child) {
                reach.deleted_from.push(key.child);
                for (number, next) in self.referring_to(key.child) {
                    match (next.on_delete, next.in_deleted_key()) {
                        (None, _) => {}
                        (Some(_), None) => reach.untracked.push(next.child),
                        (Some(action), Some(_)) => open.push((number, action == CascadeAction::Cascade)),
                    }
                }
            }
        }
        reach
    }

    /// The tables that some action would make untracked.
    pub(super) fn untracked_by_actions(&self) -> BTreeSet<usize> {
        let mut open: Vec<usize> = Vec::new();
        for (number, key) in self.keys.iter().enumerate() {
            let on_delete = key.on_delete.map(|action| action == CascadeAction::Cascade);
            for deletes in on_delete.into_iter().chain(key.acts_on_update.then_some(false)) {
                open.extend(self.reach(number, deletes).untracked);
            }
        }
        open.extend(&self.unseen);
        let mut all = BTreeSet::new();
        while let Some(table) = open.pop() {
            if all.insert(table) {
                open.extend(self.referring_to(table).map(|(_, key)| key.child));
            }
        }
        all
    }

    /// Notes what the actions of a logged change may have done.
    pub(super) fn note_actions(&self, parent: usize, change: &RowChange, keys: &mut ChangedKeys, round: u64) {
        let Some(before) = change.before.as_ref().filter(|_| change.cascades) else {
            return;
        };
        for (number, key) in self.referring_to(parent) {
            let deletes = match &change.after {
                None => key.on_delete.map(|action| action == CascadeAction::Cascade),
                Some(after) => {
                    let changed = |c: &usize| {
                        !matches!(after.get(*c), Value::Absent) && before.cell(*c) != after.cell(*c)
                    };
                    (key.acts_on_update && key.referenced.iter().any(changed)).then_some(false)
                }
            };
            let Some(deletes) = deletes else { continue };
            let Some(values) = project(before, &key.referenced) else {
                keys.untrack(key.child, &UntrackedReason::Cascade);
                continue;
            };
            if values.iter().any(|value| value.is_null()) {
                continue;
            }
            let reach = self.reach(number, deletes);
            for table in reach.untracked {
                keys.untrack(table, &UntrackedReason::Cascade);
            }
            for table in reach.deleted_from {
                keys.note_unlogged_deletes(table);
            }
            keys.note_parent(key.child, (number, values), round);
        }
    }

    /// Notes the children of a row that an action may have deleted, by its row key.
    pub(super) fn note_deleted(&self, table: usize, row_key: &Row, keys: &mut ChangedKeys, round: u64) {
        for (number, key) in self.referring_to(table) {
            match key.in_deleted_key().map(|places| project(row_key, places)) {
                None => {}
                Some(Some(values)) => keys.note_parent(key.child, (number, values), round),
                Some(None) => keys.untrack(key.child, &UntrackedReason::Cascade),
            }
        }
    }
}
