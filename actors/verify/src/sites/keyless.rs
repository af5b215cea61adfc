//! The lookups and corrections of tables without a key, whose rows are named by their digests. No I/O.

use std::collections::HashSet;

use oms_converge::{Correction, SiteId};
use oms_core::{ColumnType, Row, RowBuilder, RowReplacement};

use super::{foreign_keys::ForeignKeys, table::SharedTable};

/// Rows that are looked up together. A reader must ask for them in one statement: two could both find a row, by its collation.
pub(super) const ROWS_PER_LOOKUP: usize = 200;
/// The most lookup columns of a table, and the longest value that a key keeps of one.
pub(super) const MAX_LOOKUP_COLUMNS: usize = 16;
pub(super) const MAX_LOOKUP_VALUE_BYTES: usize = 64;
/// A column with an index is preferred until another has this many times as many different values.
const INDEX_WEIGHT: usize = 8;
/// The copies that one transaction inserts or deletes, and the least of them for each row. Later ones do the rest.
const COPIES_PER_TRANSACTION: usize = 4096;
const MIN_COPIES_PER_ROW: usize = 16;

/// The identity and the common values of a key.
pub(super) type WantedRow = (Vec<u8>, Row);

/// Whether a server finds every row that has a value of this type.
pub(super) fn is_lookup_type(ty: &ColumnType) -> bool {
    matches!(
        ty,
        ColumnType::Integer { .. }
            | ColumnType::DateTime { .. }
            | ColumnType::Timestamp { .. }
            | ColumnType::Char { .. }
            | ColumnType::VarChar { .. }
            | ColumnType::Binary { .. }
            | ColumnType::VarBinary { .. }
    )
}

/// The column that narrows the search for some rows most, and their values of it. No column if none has a value in all of them.
pub(super) fn lookup(
    table: &SharedTable,
    foreign_keys: &ForeignKeys,
    wanted: &[WantedRow],
) -> (Vec<usize>, Vec<Row>) {
    let (mut best, mut best_score) = ((Vec::new(), Vec::new()), 0);
    for (place, column) in table.lookup_columns.iter().enumerate() {
        let value_of = |(_, values): &WantedRow| {
            let value = values.get(place);
            let is_known = !value.is_null() && !value.is_absent();
            RowBuilder::build([value].into_iter()).ok().filter(|_| is_known)
        };
        let Some(values) = wanted.iter().map(value_of).collect::<Option<HashSet<Row>>>() else {
            continue;
        };
        let index = Some(table.column(0, *column).destination);
        let mut unique_keys = table.schema(0).keys.iter();
        let mut references = foreign_keys.of_child(table.number);
        let has_index = unique_keys.any(|key| key.parts.first().is_some_and(|part| part.column == index))
            || references.any(|key| key.columns.first() == Some(column));
        let score = values.len() * if has_index { INDEX_WEIGHT } else { 1 };
        if score > best_score {
            (best, best_score) = ((vec![*column], Vec::from_iter(values)), score);
        }
    }
    best
}

/// Whether a unique key or a foreign key applies to a site's row, so that its insert can conflict.
pub(super) fn is_constrained(
    table: &SharedTable,
    foreign_keys: &ForeignKeys,
    site: SiteId,
    row: &Row,
) -> bool {
    let is_set = |column: Option<usize>| column.is_none_or(|index| !row.get(index).is_null());
    let mut unique_keys = table.schema(site).keys.iter();
    unique_keys.any(|key| key.parts.iter().all(|part| is_set(part.column)))
        || foreign_keys.gains_parent(table, site, None, row)
}

/// Turns the replacement of a site's row into inserts or deletes of single copies. `copies` is by site, and `corrections` is the
/// number of those in the transaction.
pub(super) fn copy_replacements(
    mut replacement: RowReplacement,
    correction: &Correction,
    site: SiteId,
    copies: &[u64],
    corrections: usize,
) -> Vec<RowReplacement> {
    let copies_at = |site: SiteId| copies.get(site).copied().unwrap_or(0);
    let (held, wanted) = (copies_at(site), correction.content_from.map_or(0, copies_at));
    if wanted > held {
        replacement.expected = None;
    } else {
        replacement.new = None;
    }
    let most = (COPIES_PER_TRANSACTION / corrections.max(1)).max(MIN_COPIES_PER_ROW);
    let count = usize::try_from(wanted.abs_diff(held)).unwrap_or(most);
    vec![replacement; count.min(most)]
}
