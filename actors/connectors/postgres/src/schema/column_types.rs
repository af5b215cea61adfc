//! Chooses the destination's column types, within its limits on key and row size.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::ColumnType;
use oms_schema::{DataType, Flavor, IntegerKind};

use super::SelectedTables;
use crate::{
    catalog::{Index, Table},
    types::TypeKind,
};

/// Bytes of a key in InnoDB, and of a row's VARCHAR columns in MySQL less a margin.
const KEY_BYTES: u32 = 3_072;
const ROW_BYTES: u32 = 64_000;
/// OceanBase's limit on key bytes, less a margin.
const OCEANBASE_KEY_BYTES: u32 = 16_000;
const OCEANBASE_ROW_BYTES: u32 = 1_000_000;
/// No number or time has more bytes.
const FIXED_BYTES: u32 = 32;

/// The destination's column types, by table OID and `attnum`.
pub(super) struct ColumnTypes(BTreeMap<(u32, i16), DataType>);

/// The type where no limit applies.
pub(super) fn default_type(kind: &TypeKind) -> DataType {
    // Members lose trailing spaces, and catalogues show no characters beyond U+FFFF.
    let is_member = |label: &String| !label.ends_with(' ') && label.chars().all(|c| c <= '\u{ffff}');
    match (kind, kind.column_type()) {
        (TypeKind::Enum(labels), _) if !labels.is_empty() && labels.iter().all(is_member) => {
            DataType::Enum(labels.clone())
        }
        (_, ColumnType::Integer { bytes: 1, .. }) => DataType::Integer {
            kind: IntegerKind::TinyInt,
            width: Some(1),
            unsigned: false,
            zerofill: false,
        },
        (_, ty) => DataType::from(&ty),
    }
}

/// The most bytes of a value in a key.
pub(super) fn bytes(ty: &DataType) -> u32 {
    match ty {
        DataType::Char(length) | DataType::VarChar(length) => length * 4,
        DataType::VarBinary(length) => *length,
        DataType::Text(_) | DataType::Blob(_) => u32::MAX,
        _ => FIXED_BYTES,
    }
}

fn has_long_keys(selected: &SelectedTables<'_>) -> bool {
    selected.options.keeps_behaviour && selected.destination.flavor == Flavor::OceanBase
}

/// The most bytes of a key at the destination.
pub(super) fn key_bytes(selected: &SelectedTables<'_>) -> u32 {
    if has_long_keys(selected) {
        OCEANBASE_KEY_BYTES
    } else {
        KEY_BYTES
    }
}

/// Whether a key becomes one of MariaDB's unique keys by hash, which have no limit. A B-tree would leave a column less than its declared
/// length, or a `text` less than 255 characters. Foreign keys and AUTO_INCREMENT need a B-tree.
pub(super) fn is_hashed(selected: &SelectedTables<'_>, table: &Table, index: &Index) -> bool {
    let numbers = || index.parts.iter().map(|(number, _)| *number);
    let columns = || numbers().filter_map(|number| table.columns.get(table.column_index(number)?));
    let needed = columns().map(|column| match bytes(&default_type(&column.ty.kind)) {
        u32::MAX if keeps_text(selected, table, index) => KEY_BYTES + 1,
        u32::MAX => 255 * 4,
        FIXED_BYTES => 8,
        declared => declared,
    });
    let is_referenced = selected.constraints.iter().any(|key| {
        key.is_enforced_foreign_key()
            && key.parent == table.relation.oid
            && numbers().eq(key.parent_columns.iter().copied())
    });
    selected.options.keeps_behaviour
        && selected.destination.supports.unique_over_large
        && needed.sum::<u32>() > KEY_BYTES
        && !is_referenced
        && !columns().any(super::column::is_serial)
}

/// Whether a key by hash leaves a `text` without a length. The row key is also read in its order, which needs one.
fn keeps_text(selected: &SelectedTables<'_>, table: &Table, index: &Index) -> bool {
    selected.options.native_defaults && table.row_key().is_some_and(|key| key.name != index.name)
}

fn is_narrower_integer(a: &DataType, b: &DataType) -> bool {
    matches!(
        (a, b),
        (
            DataType::Integer { kind: a, unsigned: false, .. },
            DataType::Integer { kind: b, unsigned: false, .. },
        ) if a < b
    )
}

fn is_shorter(a: &DataType, b: &DataType) -> bool {
    matches!(
        (a, b),
        (DataType::VarChar(a), DataType::VarChar(b)) | (DataType::VarBinary(a), DataType::VarBinary(b)) if a < b
    )
}

impl ColumnTypes {
    pub(super) fn choose(selected: &SelectedTables<'_>) -> Self {
        let columns = selected.tables.iter().flat_map(|(oid, table)| {
            table
                .columns
                .iter()
                .map(|c| ((*oid, c.number), default_type(&c.ty.kind)))
        });
        let mut types = Self(columns.collect());
        types.match_foreign_keys(selected, is_narrower_integer);
        if has_long_keys(selected) {
            // OceanBase wants the same length at both ends of a foreign key.
            types.match_foreign_keys(selected, |a, b| {
                is_shorter(a, b) || matches!((a, b), (DataType::VarChar(_), DataType::Text(_)))
            });
        }
        let most = key_bytes(selected);
        let mut in_keys = BTreeSet::new();
        for (oid, table) in &selected.tables {
            let unique = table
                .indexes
                .iter()
                .filter(|index| table.key_columns(index).is_some());
            let unique = unique
                .filter(|index| !(is_hashed(selected, table, index) && keeps_text(selected, table, index)))
                .map(|index| {
                    let key: Vec<i16> = index.parts.iter().map(|(number, _)| *number).collect();
                    (key, is_hashed(selected, table, index))
                });
            let foreign = selected
                .constraints_of(*oid)
                .filter(|c| c.is_enforced_foreign_key())
                .map(|c| (c.columns.clone(), false));
            for (key, by_hash) in unique.chain(foreign) {
                if by_hash {
                    for number in &key {
                        if types.get(*oid, *number).is_some_and(DataType::is_large) {
                            types.fit_key(*oid, &[*number], most);
                        }
                    }
                } else {
                    types.fit_key(*oid, &key, most);
                }
                in_keys.extend(key.into_iter().map(|number| (*oid, number)));
            }
        }
        let mut row_bytes = ROW_BYTES;
        if has_long_keys(selected) {
            types.match_foreign_keys(selected, |a, b| is_shorter(b, a));
            row_bytes = OCEANBASE_ROW_BYTES;
        } else if selected.destination.flavor == Flavor::OceanBase {
            // Keys that were fitted to InnoDB leave room for the longer one.
            types.match_foreign_keys(selected, |a, b| {
                matches!(a, DataType::VarChar(_)) && is_shorter(a, b)
            });
        }
        for table in selected.tables.values() {
            types.fit_row(table, &in_keys, row_bytes);
        }
        types
    }

    pub(super) fn get(&self, table: u32, number: i16) -> Option<&DataType> {
        self.0.get(&(table, number))
    }

    /// Gives one end of a foreign key the other's type wherever `yields` holds for the two.
    fn match_foreign_keys(
        &mut self,
        selected: &SelectedTables<'_>,
        yields: fn(&DataType, &DataType) -> bool,
    ) {
        let keys = selected
            .constraints
            .iter()
            .filter(|constraint| constraint.is_enforced_foreign_key());
        let pairs: Vec<_> = keys
            .flat_map(|key| {
                key.columns
                    .iter()
                    .zip(&key.parent_columns)
                    .map(|(a, b)| ((key.owner, *a), (key.parent, *b)))
            })
            .collect();
        let mut changed = true;
        while std::mem::take(&mut changed) {
            for (one, other) in pairs.iter().flat_map(|(a, b)| [(a, b), (b, a)]) {
                if let (Some(a), Some(b)) = (self.0.get(one), self.0.get(other))
                    && yields(a, b)
                {
                    self.0.insert(*one, b.clone());
                    changed = true;
                }
            }
        }
    }

    /// Shares the bytes of a key among its columns; short ones leave theirs to the others.
    fn fit_key(&mut self, table: u32, key: &[i16], most: u32) {
        let mut parts: Vec<(u32, i16)> = key
            .iter()
            .filter_map(|number| Some((bytes(self.get(table, *number)?), *number)))
            .collect();
        parts.sort_unstable();
        let mut left = most;
        for (others, (wanted, number)) in (1..=parts.len() as u32).rev().zip(parts) {
            let share = wanted.min(left / others);
            left -= share;
            match self.0.get_mut(&(table, number)).filter(|_| share < wanted) {
                Some(ty @ (DataType::Blob(_) | DataType::VarBinary(_))) => *ty = DataType::VarBinary(share),
                Some(ty @ (DataType::Text(_) | DataType::VarChar(_) | DataType::Char(_))) => {
                    *ty = DataType::VarChar(share / 4)
                }
                _ => {}
            }
        }
    }

    /// Makes TEXT of the longest VARCHAR columns until the row fits.
    fn fit_row(&mut self, table: &Table, in_keys: &BTreeSet<(u32, i16)>, most: u32) {
        let oid = table.relation.oid;
        let in_row = |ty: &DataType| {
            if bytes(ty) == u32::MAX {
                FIXED_BYTES
            } else {
                bytes(ty) + 2
            }
        };
        let mut columns: Vec<(u32, i16)> = table
            .columns
            .iter()
            .filter_map(|c| Some((in_row(self.get(oid, c.number)?), c.number)))
            .collect();
        let mut total: u32 = columns.iter().map(|(bytes, _)| bytes).sum();
        columns.sort_unstable();
        while total > most
            && let Some((bytes, number)) = columns.pop()
        {
            if let Some(ty @ (DataType::VarChar(_) | DataType::Char(_))) = self
                .0
                .get_mut(&(oid, number))
                .filter(|_| !in_keys.contains(&(oid, number)))
            {
                *ty = DataType::Text(2);
                total = total - bytes + FIXED_BYTES;
            }
        }
    }
}
