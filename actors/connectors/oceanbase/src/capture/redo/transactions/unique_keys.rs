//! The values that rows hold of the unique keys which the destination checks row by row. No I/O.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use oms_core::{Key, KeyPart, Row, RowBuilder, TableSchema, Value};

/// The keys of one table whose values the log may pass from row to row in any order.
#[derive(Debug)]
pub(super) struct UniqueKeys {
    pub(super) table_id: u64,
    keys: Vec<Vec<KeyPart>>,
    /// The columns that the expressions in keys may read.
    expression_inputs: Vec<usize>,
    /// The columns of the table's row key, or else those of a unique key over prefixes or nullable columns.
    row_key: Option<Vec<usize>>,
}

impl UniqueKeys {
    pub(super) fn new(
        table_id: u64,
        table: &TableSchema,
        keys: &[&Key],
        expression_inputs: Vec<usize>,
    ) -> Self {
        let columns_of = |key: &Key| key.parts.iter().map(|part| part.column).collect();
        let row_key = table
            .row_key_columns()
            .or_else(|| table.keys.iter().find_map(columns_of));

        Self {
            table_id,
            keys: keys.iter().map(|key| key.parts.clone()).collect(),
            expression_inputs,
            row_key,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The values that identify a row. `None` for a table without a unique key, and for values with NULL.
    pub(super) fn row_key_of(&self, row: &Row, builder: &mut RowBuilder) -> Option<Row> {
        let columns = self.row_key.as_ref()?;
        if columns
            .iter()
            .any(|column| matches!(row.get(*column), Value::Null))
        {
            return None;
        }

        builder.begin(columns.len().try_into().ok()?);
        for column in columns {
            builder.push_cell(row.cell(*column));
        }
        builder.finish().ok()
    }

    /// The hashes of the values that a row holds, without those that are the same in another version of it.
    pub(super) fn values(&self, row: &Row, other: Option<&Row>) -> impl Iterator<Item = u64> {
        self.keys.iter().enumerate().filter_map(move |(number, parts)| {
            if other.is_some_and(|other| self.is_unchanged(parts, row, other)) {
                return None;
            }
            self.value_hash(number, parts, row)
        })
    }

    fn is_unchanged(&self, parts: &[KeyPart], row: &Row, other: &Row) -> bool {
        let is_same = |column: &usize| row.cell(*column) == other.cell(*column);
        parts.iter().all(|part| match &part.column {
            Some(column) => is_same(column),
            None => !self.expression_inputs.is_empty() && self.expression_inputs.iter().all(is_same),
        })
    }

    /// `None` for a value with NULL, which conflicts with none. All expressions count as equal, and so does text in any case.
    fn value_hash(&self, number: usize, parts: &[KeyPart], row: &Row) -> Option<u64> {
        let mut hasher = DefaultHasher::new();
        (self.table_id, number).hash(&mut hasher);

        for part in parts {
            let Some(column) = part.column else {
                continue;
            };
            // Equal prefixes of so many characters begin with as many equal bytes.
            let length = part.prefix.map_or(usize::MAX, |prefix| prefix as usize);
            match row.get(column) {
                Value::Null => return None,
                Value::Text(text) => {
                    let indexed = text.get(..length).unwrap_or(text);
                    indexed.trim_ascii_end().to_ascii_lowercase().hash(&mut hasher);
                }
                Value::Bytes(bytes) => bytes.get(..length).unwrap_or(bytes).hash(&mut hasher),
                _ => row.cell(column).hash(&mut hasher),
            }
        }
        Some(hasher.finish())
    }
}
