//! The schema of merged tables while an added column has reached only some of them.

use oms_core::{Column, Key, KeyPart, Row, TableName, TableSchema};

use super::merge_problems;

/// The first table, with the columns that only others have at its end, and with the unique keys that all have. The order of columns
/// may differ between the tables, and so may NOT NULL.
///
/// # Errors
/// As [`merge_problems`], for all else that differs.
pub fn merged_schema(tables: &[TableSchema]) -> Result<TableSchema, Vec<String>> {
    let mut merged = tables.first().cloned().ok_or_else(Vec::<String>::new)?;
    if let Some(other) = tables.iter().find(|t| key_names(t) != key_names(&merged)) {
        return Err(vec![format!(
            "{}: has another key than {}",
            other.name, merged.name
        )]);
    }
    for column in tables.iter().flat_map(|table| &table.columns) {
        let place = merged.column_index(&column.name);
        if let Some(known) = place.and_then(|at| merged.columns.get_mut(at)) {
            known.nullable |= column.nullable;
        } else {
            merged.columns.push(column.clone());
        }
    }
    for table in tables {
        let theirs = keys_in(table, &merged);
        merged
            .keys
            .retain(|key| theirs.iter().any(|other| other.parts == key.parts));
    }
    let widened = |table: &TableSchema| {
        let column = |column: &Column| Column {
            nullable: column.nullable,
            ..column_of(table, &column.name).unwrap_or(column).clone()
        };
        TableSchema {
            name: table.name.clone(),
            columns: merged.columns.iter().map(column).collect(),
            ..merged.clone()
        }
    };
    let problems = merge_problems(&tables.iter().map(widened).collect::<Vec<_>>());
    if problems.is_empty() {
        Ok(merged)
    } else {
        Err(problems)
    }
}

/// The backfill value of a column, if all tables that have the column have the same one. Rows of the other tables get it.
pub fn common_backfill(
    tables: &[TableSchema],
    column: &Column,
    backfill: &dyn Fn(&TableName, &Column) -> Option<Row>,
) -> Option<Row> {
    let owners = tables
        .iter()
        .filter(|table| table.column_index(&column.name).is_some());
    let mut values = owners.map(|owner| backfill(&owner.name, column));
    let first = values.next().flatten()?;
    values
        .all(|value| value.as_ref() == Some(&first))
        .then_some(first)
}

pub(super) fn column_of<'t>(table: &'t TableSchema, name: &str) -> Option<&'t Column> {
    table.columns.get(table.column_index(name)?)
}

/// The columns of the key that identifies rows.
pub(super) fn key_names(table: &TableSchema) -> Vec<String> {
    let columns = table.row_key_columns().unwrap_or_default().into_iter();
    columns
        .filter_map(|at| Some(table.columns.get(at)?.name.clone()))
        .collect()
}

/// The keys of a table, by the places that their columns have in another.
pub(super) fn keys_in(table: &TableSchema, other: &TableSchema) -> Vec<Key> {
    let part = |part: &KeyPart| KeyPart {
        column: part
            .column
            .and_then(|at| other.column_index(&table.columns.get(at)?.name)),
        prefix: part.prefix,
    };
    let key = |key: &Key| Key {
        parts: key.parts.iter().map(part).collect(),
        ..key.clone()
    };
    table.keys.iter().map(key).collect()
}

#[cfg(test)]
mod tests {
    use oms_core::{ColumnType, RowBuilder, Value};

    use super::*;

    /// Columns are letters, in upper case of another type. The first key is the primary one.
    fn table(name: &str, columns: &str, keys: &str) -> TableSchema {
        let column = |letter: char| Column {
            name: letter.to_lowercase().to_string(),
            ty: ColumnType::Integer {
                bytes: 4,
                unsigned: letter.is_uppercase(),
            },
            nullable: false,
            generated: None,
            invisible: false,
            declared: Default::default(),
        };
        let key = |(number, letter): (usize, char)| Key {
            name: letter.to_string(),
            primary: number == 0,
            parts: vec![KeyPart {
                column: columns.find(letter),
                prefix: None,
            }],
        };
        TableSchema {
            name: TableName::new("d", name),
            engine: String::new(),
            columns: columns.chars().map(column).collect(),
            keys: keys.chars().enumerate().map(key).collect(),
            estimated_rows: 0,
            estimated_bytes: 0,
            cascades: Vec::new(),
        }
    }

    #[test]
    fn the_merged_table_has_all_columns_and_the_common_keys() {
        let tables = [table("a", "kuv", "kuv"), table("b", "nvuk", "kv")];
        assert_eq!(merged_schema(&tables), Ok(table("a", "kuvn", "kv")));
        for (other, problem) in [
            (table("b", "kuV", "k"), "`b`: column `v` is defined otherwise"),
            (table("b", "kuv", "uk"), "`b`: has another key"),
        ] {
            let told = merged_schema(&[table("a", "kuv", "k"), other])
                .unwrap_err()
                .concat();
            assert!(told.contains(problem), "{told}");
        }
    }

    #[test]
    fn all_tables_with_a_column_must_have_the_same_backfill_value() {
        let tables = [table("a", "k", "k"), table("b", "kn", "k"), table("c", "kn", "k")];
        let row = |n: i64| RowBuilder::build([Value::Int(n)].into_iter()).unwrap();
        for (of_c, common) in [(Some(7), Some(7)), (Some(8), None), (None, None)] {
            let backfill = |name: &TableName, _: &Column| match name.table.as_str() {
                "b" => Some(row(7)),
                "c" => of_c.map(row),
                _ => None,
            };
            assert_eq!(
                common_backfill(&tables, &tables[1].columns[1], &backfill),
                common.map(row)
            );
        }
    }
}
