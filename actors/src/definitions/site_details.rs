//! Derives from a site's DDL what its links need beyond the schemas: tied columns, and the values of added ones. Pure.

use std::collections::BTreeMap;

use oms_bidirectional::{AddedColumn, InitialValue};
use oms_core::TableName;
use oms_schema::{
    AlterClause, AlterTable, ColumnDefinition, DataType, DdlStatement, DefaultValue, IndexKind, IndexPartKey,
    TableDefinition,
};
use serde::{Deserialize, Serialize};

use super::{group::new_name, parsed_ddl::mentions};

/// The columns of each unique key, foreign key, check and generated column.
pub(super) fn ties(table: &TableDefinition) -> Vec<Vec<String>> {
    let mut ties: Vec<Vec<String>> = table.foreign_keys.iter().map(|key| key.columns.clone()).collect();
    ties.extend(
        table
            .checks
            .iter()
            .map(|check| columns_in(table, &check.expression)),
    );

    for index in table
        .indexes
        .iter()
        .filter(|index| index.kind == IndexKind::Unique)
    {
        let columns = index.parts.iter().flat_map(|part| match &part.key {
            IndexPartKey::Column(name) => vec![name.clone()],
            IndexPartKey::Expression(expression) => columns_in(table, expression),
        });
        ties.push(columns.collect());
    }

    for column in &table.columns {
        if let Some(check) = &column.check {
            ties.push(columns_in(table, check));
        }
        if let Some(generated) = &column.generated {
            let mut tied = columns_in(table, &generated.expression);
            tied.push(column.name.clone());
            ties.push(tied);
        }
    }
    ties
}

pub(super) fn on_update_columns(table: &TableDefinition) -> Vec<String> {
    let columns = table
        .columns
        .iter()
        .filter(|column| column.on_update_now.is_some());
    columns.map(|column| column.name.clone()).collect()
}

/// The columns of a table that an expression may use.
fn columns_in(table: &TableDefinition, expression: &str) -> Vec<String> {
    let names = table.columns.iter().map(|column| &column.name);
    names.filter(|name| mentions(expression, name)).cloned().collect()
}

/// The columns that a site's log has added, by table.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct AddedColumns(
    #[serde(with = "super::archive::pairs")] BTreeMap<TableName, Vec<AddedColumn>>,
);

impl AddedColumns {
    pub(super) fn of(&self, table: &TableName) -> Vec<AddedColumn> {
        self.0.get(table).cloned().unwrap_or_default()
    }

    /// Applies a statement. `columns_of` names a table's columns before it.
    pub(super) fn apply(&mut self, statement: &DdlStatement, columns_of: impl Fn(&TableName) -> Vec<String>) {
        match statement {
            DdlStatement::AlterTable(alter) => self.alter(alter, &columns_of(&alter.table)),
            DdlStatement::RenameTable { pairs, .. } => {
                for (from, to) in pairs {
                    self.rename(from, to);
                }
            }
            _ => {}
        }
    }

    /// Forgets the columns that are gone, by whatever statement.
    pub(super) fn retain(&mut self, exists: impl Fn(&TableName, &str) -> bool) {
        self.0.retain(|table, columns| {
            columns.retain(|column| exists(table, &column.name));
            !columns.is_empty()
        });
    }

    fn alter(&mut self, alter: &AlterTable, existing: &[String]) {
        let columns = self.0.entry(alter.table.clone()).or_default();
        for column in columns.iter_mut() {
            if let Some(name) = renamed_to(alter, &column.name) {
                column.name = name;
            }
        }

        for clause in &alter.clauses {
            let AlterClause::AddColumn { spec, .. } = clause else {
                continue;
            };
            let name = &spec.column.name;
            // ADD COLUMN IF NOT EXISTS is logged even if it does nothing.
            let exists = existing.iter().any(|other| other.eq_ignore_ascii_case(name))
                && renamed_to(alter, name).is_none();
            if !exists {
                columns.push(AddedColumn {
                    name: name.clone(),
                    value: initial_value(&spec.column, existing),
                });
            }
        }

        for clause in &alter.clauses {
            if let AlterClause::Rename { to } = clause {
                self.rename(&alter.table, to);
            }
        }
    }

    fn rename(&mut self, from: &TableName, to: &TableName) {
        let columns = self.0.remove(from).unwrap_or_default();
        self.0.insert(to.clone(), columns);
    }
}

/// The new name of a column, if the statement renames it.
fn renamed_to(alter: &AlterTable, column: &str) -> Option<String> {
    alter.clauses.iter().find_map(|clause| new_name(clause, column))
}

/// The value that existing rows get in an added column. `others` names the table's earlier columns.
fn initial_value(column: &ColumnDefinition, others: &[String]) -> InitialValue {
    match &column.default {
        _ if column.auto_increment || column.generated.is_some() => InitialValue::Unknown,
        None | Some(DefaultValue::Null) if column.nullable => InitialValue::Null,
        None | Some(DefaultValue::Null) => InitialValue::Implicit,
        // Later DDL may rename those columns.
        Some(DefaultValue::Expression(sql)) if others.iter().any(|other| mentions(sql, other)) => {
            InitialValue::Unknown
        }
        Some(value @ (DefaultValue::Now(_) | DefaultValue::Expression(_))) => {
            InitialValue::Expression(value.to_sql())
        }
        // The statement's session may have had another time zone.
        Some(value) if matches!(column.ty, DataType::Timestamp(_)) => {
            InitialValue::Expression(value.to_sql())
        }
        Some(value) => InitialValue::Literal(value.to_sql()),
    }
}

#[cfg(test)]
mod tests {
    use oms_schema::{Flavor, StatementContext};

    use super::*;

    /// The added columns of `d.u` after these statements. The table begins with the column `id`.
    fn added(statements: &[&str]) -> Vec<(String, InitialValue)> {
        let context = StatementContext::new(Flavor::MariaDb, 101_106).in_database("d");
        let mut added = AddedColumns::default();
        for sql in statements {
            added.apply(&DdlStatement::parse(sql, &context).unwrap(), |_| {
                vec!["id".to_owned()]
            });
            added.retain(|_, column| !column.is_empty());
        }

        let stored: AddedColumns = serde_json::from_str(&serde_json::to_string(&added).unwrap()).unwrap();
        let columns = stored.of(&TableName::new("d", "u"));
        columns
            .into_iter()
            .map(|column| (column.name, column.value))
            .collect()
    }

    #[test]
    fn an_added_column_keeps_its_first_default_under_later_names() {
        let statements = [
            "ALTER TABLE t ADD a VARCHAR(9) NOT NULL DEFAULT 'it''s', ADD b INT, ADD IF NOT EXISTS id INT",
            "ALTER TABLE t ALTER a DROP DEFAULT",
            "ALTER TABLE t RENAME COLUMN a TO c, DROP b",
            "RENAME TABLE t TO u",
        ];
        let value = DefaultValue::Text("it's".to_owned()).to_sql();

        assert_eq!(
            added(&statements),
            [("c".to_owned(), InitialValue::Literal(value))]
        );
    }

    #[test]
    fn only_literals_are_the_same_at_all_sites() {
        for (definition, value) in [
            ("INT", InitialValue::Null),
            ("INT NOT NULL", InitialValue::Implicit),
            ("BOOL DEFAULT TRUE", InitialValue::Literal("1".to_owned())),
            (
                "DATETIME(6) DEFAULT NOW(6)",
                InitialValue::Expression("CURRENT_TIMESTAMP(6)".to_owned()),
            ),
            ("TEXT DEFAULT ('x')", InitialValue::Expression("('x')".to_owned())),
            ("INT DEFAULT (id + 1)", InitialValue::Unknown),
        ] {
            assert_eq!(
                added(&[&format!("ALTER TABLE u ADD a {definition}")])[0].1,
                value,
                "{definition}"
            );
        }
    }

    #[test]
    fn constraints_and_generated_columns_tie_their_columns() {
        let table = TableDefinition::parse(
            "CREATE TABLE t (`a` int, `b` int, `c` int, `ab` int, `g` int GENERATED ALWAYS AS (`c` + 1) STORED, KEY `k` (`a`,`c`), \
             UNIQUE KEY `u` (`ab`,`b`), CONSTRAINT `x` CHECK (`a` < `b`))",
        );

        assert_eq!(ties(&table.unwrap()), [["a", "b"], ["ab", "b"], ["c", "g"]]);
    }
}
