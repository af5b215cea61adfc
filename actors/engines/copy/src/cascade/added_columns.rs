//! Follows columns that are added while a cascade set is copied, so that its logged rows can still be read. No I/O.

use oms_core::{Failure, Row, RowChange, TableName, TableSchema};

use super::row_lookup::build_row;

/// The place that a statement gives a new column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ColumnPlace {
    /// Before all others.
    First,
    /// After this column.
    After(String),
    /// After all others.
    Last,
}

/// A column that a logged statement adds, and that is in no key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewColumn {
    /// The column's table.
    pub table: TableName,
    /// The column's name.
    pub name: String,
    /// The column's place.
    pub place: ColumnPlace,
}

impl NewColumn {
    /// The table after the statement, with the column's type from its `present` definition.
    ///
    /// `None` if `before` has the column, because chunks from before the statement would lack its values, or if `present`
    /// contradicts the result.
    pub(crate) fn add_to(&self, before: &TableSchema, present: &TableSchema) -> Option<TableSchema> {
        if before.column_index(&self.name).is_some() {
            return None;
        }
        let column = present.columns.get(present.column_index(&self.name)?)?;
        let at = match &self.place {
            ColumnPlace::First => 0,
            ColumnPlace::After(name) => before.column_index(name)? + 1,
            ColumnPlace::Last => before.columns.len(),
        };
        let mut after = before.clone();
        after.columns.insert(at, column.clone());
        let parts = after.keys.iter_mut().flat_map(|key| &mut key.parts);
        for index in parts.filter_map(|part| part.column.as_mut()) {
            *index += usize::from(*index >= at);
        }
        places(&after, present)?.is_sorted().then_some(after)
    }
}

/// The indexes of a table's columns in a later definition. `None` if it lacks one.
pub(crate) fn places(table: &TableSchema, later: &TableSchema) -> Option<Vec<usize>> {
    let columns = table.columns.iter();
    columns.map(|column| later.column_index(&column.name)).collect()
}

/// Keeps only the values at these places.
pub(crate) fn project(change: &mut RowChange, places: &[usize]) -> Result<(), Failure> {
    let narrow = |row: &Row| build_row(places.iter().map(|place| row.get(*place)));
    change.before = change.before.as_ref().map(narrow).transpose()?;
    change.after = change.after.as_ref().map(narrow).transpose()?;
    Ok(())
}

/// Whether two definitions have the same columns and unique keys. Defaults and comments do not count.
pub(crate) fn has_same_columns_and_keys(a: &TableSchema, b: &TableSchema) -> bool {
    let mut columns = a.columns.iter().zip(&b.columns);
    a.columns.len() == b.columns.len()
        && columns.all(|(x, y)| {
            x.name == y.name && x.ty == y.ty && x.nullable == y.nullable && x.generated == y.generated
        })
        && a.keys == b.keys
}

#[cfg(test)]
mod tests {
    use oms_core::{Column, ColumnType, Key, KeyPart};

    use super::*;

    /// A table with a column for each letter, and the key `k`.
    fn table(letters: &str) -> TableSchema {
        let column = |name: char| Column {
            name: name.to_string(),
            ty: ColumnType::Double,
            nullable: false,
            generated: None,
            invisible: false,
            declared: Default::default(),
        };
        TableSchema {
            name: TableName::new("d", "t"),
            engine: "InnoDB".into(),
            columns: letters.chars().map(column).collect(),
            keys: vec![Key {
                name: "PRIMARY".into(),
                primary: true,
                parts: vec![KeyPart {
                    column: letters.find('k'),
                    prefix: None,
                }],
            }],
            estimated_rows: 0,
            estimated_bytes: 0,
            cascades: Vec::new(),
        }
    }

    #[test]
    fn a_column_is_added_where_the_statement_and_the_present_table_agree() {
        for (before, place, present, after) in [
            ("ak", ColumnPlace::Last, "akn", Some("akn")),
            ("ak", ColumnPlace::First, "nak", Some("nak")),
            ("ak", ColumnPlace::After("a".into()), "axnky", Some("ank")),
            ("ak", ColumnPlace::Last, "nak", None),
            ("ak", ColumnPlace::Last, "ak", None),
            ("ak", ColumnPlace::Last, "kn", None),
            ("akn", ColumnPlace::Last, "akn", None),
        ] {
            let added = NewColumn {
                table: TableName::new("d", "t"),
                name: "n".into(),
                place,
            };
            let found = added.add_to(&table(before), &table(present));
            assert_eq!(found, after.map(table), "{before} {present}");
        }
    }
}
