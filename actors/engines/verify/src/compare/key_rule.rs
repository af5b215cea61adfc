//! Extracts, compares and converts the row keys of a source table and its destination table.

use std::{cmp::Ordering, sync::Arc};

use oms_charset::Charsets;
use oms_core::{ColumnType, Key, KeyPart, Row, RowBuilder, TablePair, TableSchema};

use super::{
    column_rule::{ColumnRule, ComparisonForm, same_charset_family},
    key_order::{self, KeyColumnOrder},
};
use crate::{Side, VerifyError};

/// The key of a table pair: its sort order, and the table schemas that are passed to the readers.
///
/// Readers take the row key from the schema they are given, so each side gets a schema whose only key is the pair's,
/// with the columns in the same order. A second schema serves keys that come from the other side: text that had to be
/// converted is UTF-8, and the reader must write it out as such; the server converts it to the column's character set.
/// A third serves chunks, and has the key's columns in the order of that side's index.
#[derive(Clone, Debug)]
pub(crate) struct KeyRule {
    /// The key's columns.
    pub(crate) columns: Vec<ColumnRule>,
    order: Option<Vec<KeyColumnOrder>>,
    scan: [Arc<TableSchema>; 2],
    own: [Arc<TableSchema>; 2],
    lookup: [Arc<TableSchema>; 2],
}

fn slot(side: Side) -> usize {
    match side {
        Side::Source => 0,
        Side::Destination => 1,
    }
}

impl KeyRule {
    /// `None`: the key cannot bound a chunk (JSON, geometries, floats of another type at the other side), so that
    /// the table is compared as if it had none.
    pub(crate) fn new(
        pair: &TablePair,
        columns: Vec<ColumnRule>,
        both_ways: bool,
    ) -> Result<Option<Self>, VerifyError> {
        let unusable = |rule: &ColumnRule| {
            [&*rule.source_type, &*rule.destination_type]
                .into_iter()
                .any(|ty| match ty {
                    ColumnType::Json | ColumnType::Geometry { .. } => true,
                    ColumnType::Float | ColumnType::Double => rule.form != ComparisonForm::Same,
                    _ => false,
                })
        };
        if columns.is_empty() || columns.iter().any(unusable) {
            return Ok(None);
        }
        // A unique key lets NULL in several times, and no range of keys holds those rows.
        if both_ways
            && let Some(rule) = columns.iter().find(|r| {
                pair.destination
                    .columns
                    .get(r.destination)
                    .is_some_and(|c| c.nullable)
            })
        {
            return Err(VerifyError::NotComparable {
                table: pair.source.name.clone(),
                detail: format!("key column `{}` may be NULL at the destination", rule.name),
            });
        }
        let order = columns.iter().map(key_order::common).collect();
        let view = |side: Side| {
            let schema = match side {
                Side::Source => &pair.source,
                Side::Destination => &pair.destination,
            };
            with_key(schema, side, &columns)
        };
        let source = view(Side::Source)?;
        let destination = view(Side::Destination)?;
        let lookup = [
            foreign(&source, Side::Source, &columns),
            foreign(&destination, Side::Destination, &columns),
        ];
        Ok(Some(Self {
            columns,
            order,
            scan: [
                in_index_order(&source, &pair.source),
                in_index_order(&destination, &pair.destination),
            ],
            own: [source, destination],
            lookup,
        }))
    }

    /// Whether both sides order the key alike.
    pub(crate) fn is_ordered(&self) -> bool {
        self.order.is_some() && self.has_common_column_order()
    }

    /// Whether both indexes have the key's columns in the same order. If not, a range of one is scattered all over the other.
    pub(crate) fn has_common_column_order(&self) -> bool {
        self.scan
            .iter()
            .zip(&self.own)
            .all(|(scan, own)| scan.keys == own.keys)
    }

    /// Whether a range of keys holds equal rows on both sides, as far as their rows are equal: by our order, or by
    /// collations of the same name, which servers of one kind order alike. A wrong guess costs time only.
    pub(crate) fn has_common_ranges(&self) -> bool {
        let common = |rule: &ColumnRule| {
            let by_name = || {
                rule.form == ComparisonForm::Same
                    && rule.source_type.collation().is_some()
                    && rule.source_type.collation() == rule.destination_type.collation()
            };
            key_order::common(rule).is_some() || by_name()
        };
        self.has_common_column_order() && self.columns.iter().all(common)
    }

    /// The definition for finding and reading chunks of this side.
    pub(crate) fn scan_view(&self, side: Side) -> &Arc<TableSchema> {
        &self.scan[slot(side)]
    }

    /// The definition for reading by keys that [`Self::key_of`] took from rows of this side.
    pub(crate) fn own_key_view(&self, side: Side) -> &Arc<TableSchema> {
        &self.own[slot(side)]
    }

    /// The definition for reading by converted keys of the other side.
    pub(crate) fn lookup_view(&self, side: Side) -> &Arc<TableSchema> {
        &self.lookup[slot(side)]
    }

    /// The key of a row.
    pub(crate) fn key_of(&self, side: Side, row: &Row) -> Result<Row, VerifyError> {
        let mut builder = self.begin()?;
        for rule in &self.columns {
            builder.push_cell(row.cell(rule.index(side)));
        }
        Ok(builder.finish()?)
    }

    fn begin(&self) -> Result<RowBuilder, VerifyError> {
        let mut builder = RowBuilder::new();
        let count = u16::try_from(self.columns.len())
            .map_err(|_| VerifyError::Internal("a key of too many columns"))?;
        builder.begin(count);
        Ok(builder)
    }

    /// The key as the other side has it; `None` when it cannot have it.
    pub(crate) fn convert(
        &self,
        from: Side,
        key: &Row,
        charsets: &dyn Charsets,
    ) -> Result<Option<Row>, VerifyError> {
        let mut builder = self.begin()?;
        for (rule, value) in self.columns.iter().zip(key.iter()) {
            if !rule.convert(from, value, charsets, &mut builder) {
                return Ok(None);
            }
        }
        Ok(Some(builder.finish()?))
    }

    /// Equal for keys of equal values, of either side. Finer than the servers' collations.
    pub(crate) fn identity(&self, side: Side, key: &Row, charsets: &dyn Charsets) -> Vec<u8> {
        let mut out = Vec::with_capacity(key.size());
        for (rule, value) in self.columns.iter().zip(key.iter()) {
            let at = out.len();
            out.extend_from_slice(&[0; 8]);
            rule.normal(side, value, charsets, &mut out);
            let length = (out.len() - at - 8) as u64;
            if let Some(head) = out.get_mut(at..at + 8) {
                head.copy_from_slice(&length.to_be_bytes());
            }
        }
        out
    }

    /// The order of two keys, each of either side. `None`: they have none.
    pub(crate) fn compare(&self, a: &Row, b: &Row) -> Option<Ordering> {
        let orders = self.order.as_ref()?;
        for ((order, x), y) in orders.iter().zip(a.iter()).zip(b.iter()) {
            match key_order::compare(*order, x, y)? {
                Ordering::Equal => {}
                unequal => return Some(unequal),
            }
        }
        Some(Ordering::Equal)
    }
}

/// The definition with the pair's key as its only key.
fn with_key(
    schema: &Arc<TableSchema>,
    side: Side,
    columns: &[ColumnRule],
) -> Result<Arc<TableSchema>, VerifyError> {
    let wanted: Vec<usize> = columns.iter().map(|r| r.index(side)).collect();
    let mut sorted = wanted.clone();
    sorted.sort_unstable();
    let parts_of = |key: &Key| -> Option<Vec<usize>> {
        key.parts
            .iter()
            .map(|p| p.column.filter(|_| p.prefix.is_none()))
            .collect()
    };
    let same_set = |key: &&Key| {
        parts_of(key).is_some_and(|mut parts| {
            parts.sort_unstable();
            parts == sorted
        })
    };
    let same_order = schema
        .keys
        .iter()
        .find(|k| parts_of(k).is_some_and(|p| p == wanted));
    let key = same_order
        .or_else(|| schema.keys.iter().find(same_set))
        .ok_or_else(|| VerifyError::NotComparable {
            table: schema.name.clone(),
            detail: "no unique key over the columns that identify a row".into(),
        })?;
    let mut view = TableSchema::clone(schema);
    for index in &wanted {
        if let Some(column) = view.columns.get_mut(*index) {
            column.nullable = false;
        }
    }
    view.keys = vec![Key {
        name: key.name.clone(),
        primary: key.primary,
        parts: wanted
            .iter()
            .map(|i| KeyPart {
                column: Some(*i),
                prefix: None,
            })
            .collect(),
    }];

    // Most tables are their own view, and a switchover keeps the views of all tables.
    if view == **schema {
        return Ok(schema.clone());
    }
    Ok(Arc::new(view))
}

/// The result of [`with_key`], with its key's columns in the order that the table's own definition gives them.
fn in_index_order(view: &Arc<TableSchema>, schema: &TableSchema) -> Arc<TableSchema> {
    if view.keys.iter().all(|key| schema.keys.contains(key)) {
        return view.clone();
    }

    let mut reordered = TableSchema::clone(view);
    for key in &mut reordered.keys {
        if let Some(index) = schema.keys.iter().find(|index| index.name == key.name) {
            key.parts.clone_from(&index.parts);
        }
    }
    Arc::new(reordered)
}

/// The definition with UTF-8 in the key columns whose values are converted for it.
fn foreign(view: &Arc<TableSchema>, side: Side, columns: &[ColumnRule]) -> Arc<TableSchema> {
    if columns.iter().all(|r| r.form != ComparisonForm::Text) {
        return view.clone();
    }
    let mut foreign = TableSchema::clone(view);
    for rule in columns.iter().filter(|r| r.form == ComparisonForm::Text) {
        let other = rule.ty(side.other()).charset();
        let Some(column) = foreign.columns.get_mut(rule.index(side)) else {
            continue;
        };
        if let ColumnType::Char { charset, .. }
        | ColumnType::VarChar { charset, .. }
        | ColumnType::Text { charset, .. } = &mut column.ty
        {
            let unchanged = matches!(
                rule.ty(side.other()),
                ColumnType::Enum { .. } | ColumnType::Set { .. }
            );
            if unchanged || !other.is_some_and(|o| same_charset_family(o, charset)) {
                *charset = "utf8mb4".into();
            }
        }
    }
    Arc::new(foreign)
}
