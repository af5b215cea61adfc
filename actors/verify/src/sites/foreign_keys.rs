//! The foreign keys between a topology's tables, and the parents whose children are to be compared. No I/O.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use oms_converge::{RowKey, SiteId};
use oms_core::{Cascade, CascadeAction, Row, TableName, TableSchema};

use super::table::SharedTable;
use crate::compare::ComparisonForm;

/// The number of a foreign key, and common values of its columns.
pub(super) type ParentReference = (usize, Row);

/// A foreign key between two shared tables.
#[derive(Clone, Debug)]
pub(super) struct ForeignKey {
    pub(super) child: u32,
    pub(super) columns: Vec<usize>,
    pub(super) parent: u32,
    /// In the order of the parent's key, if that is what is referenced.
    pub(super) referenced: Vec<usize>,
    /// It has CASCADE or SET NULL at some site.
    pub(super) has_action: bool,
    /// It has ON DELETE SET NULL at some site.
    pub(super) sets_null: bool,
    /// It has an ON UPDATE action at some site, and the child has no key.
    moves_keyless_rows: bool,
    /// It has an ON UPDATE action at some site, which changes the child's key.
    pub(super) moves_keys: bool,
    /// All sites have it. Otherwise it makes no orphans.
    pub(super) is_everywhere: bool,
    sites: BTreeSet<SiteId>,
}

impl ForeignKey {
    /// `None` if a column is generated, or the child's common values are not the parent's.
    fn new(child: &SharedTable, parent: &SharedTable, key: &Cascade) -> Option<Self> {
        let referenced = match key.parent_columns.is_empty() {
            true => parent.key.clone(),
            false => parent.columns_named(&key.parent_columns)?,
        };
        let columns = child.columns_named(&key.columns)?;
        let is_alike = |(own, theirs): (&usize, &usize)| {
            let (own, theirs) = (child.column(0, *own), parent.column(0, *theirs));
            let is_by_value = matches!(
                own.form,
                ComparisonForm::Same | ComparisonForm::Exact | ComparisonForm::Text
            );
            own.form == theirs.form && (is_by_value || own.source_type == theirs.source_type)
        };
        if columns.len() != referenced.len() || !columns.iter().zip(&referenced).all(is_alike) {
            return None;
        }
        let mut pairs: Vec<(usize, usize)> = columns.into_iter().zip(referenced).collect();
        pairs.sort_by_key(|(_, referenced)| parent.key.iter().position(|c| c == referenced));
        let (columns, referenced) = pairs.into_iter().unzip();
        Some(Self {
            child: child.number,
            columns,
            parent: parent.number,
            referenced,
            has_action: false,
            sets_null: false,
            moves_keyless_rows: false,
            moves_keys: false,
            is_everywhere: false,
            sites: BTreeSet::new(),
        })
    }

    fn is_same(&self, other: &Self) -> bool {
        (self.child, &self.columns, self.parent, &self.referenced)
            == (other.child, &other.columns, other.parent, &other.referenced)
    }

    /// The key of the parent with these values. If they are not its row key, the result equals no row's key and cannot be read.
    pub(super) fn parent_key(&self, parent: &SharedTable, values: &Row) -> RowKey {
        if self.referenced == parent.key {
            return parent.key_with(values);
        }
        // The identity of a row key begins with a length.
        let mut identity = format!("by {:?}", self.referenced).into_bytes();
        identity.extend(parent.identity(&self.referenced, values));
        RowKey {
            table: self.parent,
            identity,
            values: Vec::new(),
        }
    }
}

/// The foreign keys that any site has, numbered.
#[derive(Debug, Default)]
pub(super) struct ForeignKeys {
    keys: Vec<ForeignKey>,
    by_parent: BTreeMap<u32, Vec<usize>>,
    by_child: BTreeMap<u32, Vec<usize>>,
}

impl ForeignKeys {
    /// Takes the definitions by site, then by table.
    pub(super) fn new(tables: &[Result<SharedTable, String>], schemas: &[Vec<Option<TableSchema>>]) -> Self {
        let mut all = Self::default();
        for (site, of_site) in schemas.iter().enumerate() {
            let by_name: BTreeMap<&TableName, &SharedTable> = tables
                .iter()
                .flatten()
                .map(|table| (&table.schema(site).name, table))
                .collect();
            for (child, schema) in tables.iter().zip(of_site) {
                let (Ok(child), Some(schema)) = (child, schema) else {
                    continue;
                };
                for defined in &schema.cascades {
                    let parent = by_name.get(&defined.parent);
                    if let Some(key) = parent.and_then(|parent| ForeignKey::new(child, parent, defined)) {
                        let key = all.entry(key);
                        key.has_action |= defined.on_delete.or(defined.on_update).is_some();
                        key.sets_null |= defined.on_delete == Some(CascadeAction::SetNull);
                        key.moves_keyless_rows |= defined.on_update.is_some() && child.is_keyless();
                        let is_in_key = key.columns.iter().any(|column| child.key.contains(column));
                        key.moves_keys |= defined.on_update.is_some() && is_in_key;
                        key.sites.insert(site);
                        key.is_everywhere = key.sites.len() == schemas.len();
                    }
                }
            }
        }
        all
    }

    fn entry(&mut self, key: ForeignKey) -> &mut ForeignKey {
        let numbers = self.by_parent.entry(key.parent).or_default();
        let known = numbers
            .iter()
            .copied()
            .find(|number| self.keys[*number].is_same(&key));
        let number = known.unwrap_or(self.keys.len());
        if known.is_none() {
            numbers.push(number);
            self.by_child.entry(key.child).or_default().push(number);
            self.keys.push(key);
        }
        &mut self.keys[number]
    }

    pub(super) fn all(&self) -> &[ForeignKey] {
        &self.keys
    }

    /// The keys that refer to a table, with their numbers.
    pub(super) fn referring_to(&self, parent: u32) -> impl Iterator<Item = (usize, &ForeignKey)> {
        let numbers = self.by_parent.get(&parent).into_iter().flatten();
        numbers.map(|number| (*number, &self.keys[*number]))
    }

    /// The keys by which a table refers to others.
    pub(super) fn of_child(&self, child: u32) -> impl Iterator<Item = &ForeignKey> {
        let numbers = self.by_child.get(&child).into_iter().flatten();
        numbers.map(|number| &self.keys[*number])
    }

    /// The references to a row, which comes with the site whose columns it has.
    pub(super) fn references_to(
        &self,
        table: &SharedTable,
        (site, row): (SiteId, &Row),
    ) -> Vec<ParentReference> {
        self.referring_to(table.number)
            .filter_map(|(number, key)| Some((number, table.values(site, &key.referenced, row)?)))
            .collect()
    }

    /// Whether an insert or update at a site makes the row refer to a parent to which it did not refer.
    pub(super) fn gains_parent(
        &self,
        table: &SharedTable,
        site: SiteId,
        before: Option<&Row>,
        after: &Row,
    ) -> bool {
        let mut numbers = self.by_child.get(&table.number).into_iter().flatten();
        numbers.any(|number| {
            let columns = &self.keys[*number].columns;
            let new = table.values(site, columns, after);
            new.is_some() && new != before.and_then(|row| table.values(site, columns, row))
        })
    }

    /// Adds the tables that actions can change when these do.
    pub(super) fn add_descendants(&self, tables: &mut BTreeSet<u32>) {
        let mut open: Vec<u32> = tables.iter().copied().collect();
        while let Some(parent) = open.pop() {
            for (_, key) in self.referring_to(parent) {
                if key.has_action && tables.insert(key.child) {
                    open.push(key.child);
                }
            }
        }
    }

    /// The references that a change of a row may have broken or moved. Each image comes with the site whose columns it has. A child
    /// table is added to `untracked` if an image lacks the values, or if an action updates its rows and it has no key.
    pub(super) fn changed_by(
        &self,
        table: &SharedTable,
        before: (SiteId, &Row),
        after: Option<(SiteId, &Row)>,
        untracked: &mut BTreeSet<u32>,
    ) -> Vec<ParentReference> {
        let mut references = Vec::new();
        for (number, key) in self.referring_to(table.number) {
            let lacks = |(site, row): (SiteId, &Row)| table.lacks(site, &key.referenced, row);
            let values = |(site, row): (SiteId, &Row)| table.values(site, &key.referenced, row);
            if lacks(before) {
                let is_written = |(site, row): (SiteId, &Row)| {
                    let mut columns = key.referenced.iter();
                    columns.any(|column| !table.lacks(site, &[*column], row))
                };
                if key.has_action && after.is_none_or(is_written) {
                    untracked.insert(key.child);
                }
                continue;
            }
            let (old, new) = (values(before), after.and_then(values));
            if old.is_some() && old != new {
                // The action makes other rows of them, which a lookup misses at a site that has yet to apply the change.
                if key.moves_keyless_rows && after.is_some() {
                    untracked.insert(key.child);
                }
                // Children that one site moved to the new values may be gone at all others.
                references.extend(old.into_iter().chain(new).map(|values| (number, values)));
            }
        }
        references
    }
}

/// The references whose children have not been looked up yet.
#[derive(Debug, Default)]
pub(super) struct ReferenceQueue {
    waiting: BTreeMap<usize, Vec<Row>>,
    /// The references that lookups have added since the queue was empty. A cycle of rows would never end otherwise.
    followed: HashSet<ParentReference>,
}

impl ReferenceQueue {
    const MAX_FOLLOWED: usize = 100_000;

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn extend(&mut self, references: Vec<ParentReference>) {
        if self.is_empty() {
            self.followed.clear();
        }
        for (key, values) in references {
            self.waiting.entry(key).or_default().push(values);
        }
    }

    /// Adds a reference to a child that a lookup found. `false`: there is no room.
    pub(super) fn follow(&mut self, reference: ParentReference) -> bool {
        if self.followed.len() >= Self::MAX_FOLLOWED {
            return false;
        }
        if self.followed.insert(reference.clone()) {
            self.waiting.entry(reference.0).or_default().push(reference.1);
        }
        true
    }

    /// Takes some values of one foreign key.
    pub(super) fn take(&mut self, most: usize) -> Option<(usize, Vec<Row>)> {
        let (key, mut values) = self.waiting.pop_first()?;
        let taken = values.split_off(values.len().saturating_sub(most));
        if !values.is_empty() {
            self.waiting.insert(key, values);
        }
        Some((key, taken))
    }
}
