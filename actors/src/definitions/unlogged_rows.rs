//! Finds the tables whose rows a statement removes, replaces or changes without row changes in the log. Pure.

use std::{collections::BTreeSet, sync::Arc};

use oms_core::{Column, ColumnType, TableName, TableSchema};
use oms_schema::{AlterClause, ColumnSpec, DdlStatement, Flavor, OnlineTable, StatementContext};

use super::{ParsedDdl, history_state::without_phase};

/// A statement's unlogged effect on the rows under a table's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UnloggedRows {
    Truncated,
    /// A partition or a tablespace came or went.
    PartlyReplaced,
    /// The table was dropped or recreated, or another one got its name.
    Replaced,
    /// The name may have belonged to a table that was dropped.
    Created,
    /// Rows have a new or renamed column, whose values follow from the statement's text.
    NewColumn,
    /// Rows have values that the server has computed or converted.
    Computed,
}

impl ParsedDdl {
    /// The tables whose rows the statement changes by itself. `before` gives a table's definition before it.
    pub(crate) fn unlogged_rows(
        &self,
        before: impl Fn(&TableName) -> Option<Arc<TableSchema>>,
    ) -> Vec<(TableName, UnloggedRows)> {
        let truncated = &self.logged.context.truncated;
        if !truncated.is_empty() {
            return each(truncated, UnloggedRows::Truncated);
        }
        // The forms that matter here are alike in all servers, so the source's settings are not needed.
        let statement = self.statement.clone().or_else(|| {
            let context = StatementContext::new(Flavor::MySql, 80_000).in_database(&self.logged.database);
            DdlStatement::parse(without_phase(&self.logged.statement), &context).ok()
        });
        let Some(statement) = statement else {
            return Vec::new();
        };

        let mut found = effects(&statement);
        if let DdlStatement::AlterTable(alter) = &statement {
            let before = before(&alter.table);
            let changed = alter
                .clauses
                .iter()
                .filter_map(|clause| column_effect(clause, before.as_deref()));
            found.extend(changed.map(|effect| (alter.table.clone(), effect)));
        }
        found
    }
}

fn each<'n>(
    tables: impl IntoIterator<Item = &'n TableName>,
    effect: UnloggedRows,
) -> Vec<(TableName, UnloggedRows)> {
    tables.into_iter().map(|name| (name.clone(), effect)).collect()
}

fn effects(statement: &DdlStatement) -> Vec<(TableName, UnloggedRows)> {
    let created = |table: &TableName, or_replace: bool| match or_replace {
        true => each([table], UnloggedRows::Replaced),
        false => each([table], UnloggedRows::Created),
    };
    match statement {
        DdlStatement::TruncateTable { table } => each([table], UnloggedRows::Truncated),
        DdlStatement::DropTable {
            tables,
            temporary: false,
            ..
        } => each(tables, UnloggedRows::Replaced),
        DdlStatement::CreateTable(c) if !c.temporary => created(&c.table, c.or_replace),
        DdlStatement::CreateTableLike(c) if !c.temporary => created(&c.table, c.or_replace),
        DdlStatement::RenameTable { pairs, .. } => {
            let moved = pairs.iter().filter(|(from, to)| !is_online_change(from, to));
            each(moved.map(|(_, to)| to), UnloggedRows::Replaced)
        }
        DdlStatement::AlterTable(alter) if alter.clauses.iter().any(moves_rows) => {
            each(statement.objects(), UnloggedRows::PartlyReplaced)
        }
        DdlStatement::AlterTable(alter) => {
            let names = alter.clauses.iter().filter_map(|clause| match clause {
                AlterClause::Rename { to } if *to != alter.table => Some(to),
                _ => None,
            });
            each(names, UnloggedRows::Replaced)
        }
        _ => Vec::new(),
    }
}

/// The effect of a clause on the values of existing rows.
fn column_effect(clause: &AlterClause, before: Option<&TableSchema>) -> Option<UnloggedRows> {
    let (old, new) = match clause {
        AlterClause::AddColumn { spec, .. } if spec.computes_backfill() => {
            return Some(UnloggedRows::Computed);
        }
        AlterClause::AddColumn { spec, .. } => return spec.backfills().then_some(UnloggedRows::NewColumn),
        AlterClause::RenameColumn { old, new, .. } => return (old != new).then_some(UnloggedRows::NewColumn),
        AlterClause::ModifyColumn { spec, .. } => (&spec.column.name, spec),
        AlterClause::ChangeColumn { old, spec, .. } => (old, spec),
        _ => return None,
    };

    let former = before.and_then(|table| table.columns.get(table.column_index(old)?));
    if former.is_some_and(|former| converts_values(former, new)) {
        return Some(UnloggedRows::Computed);
    }
    (*old != new.column.name).then_some(UnloggedRows::NewColumn)
}

/// Whether a column's new definition may round or convert its values. One that only takes fewer fails the statement instead.
fn converts_values(old: &Column, new: &ColumnSpec) -> bool {
    use ColumnType as T;
    if new.column.generated.is_some() {
        return true;
    }
    let Some(ty) = new.column.ty.to_column_type("", "") else {
        return true;
    };

    match (&old.ty, &ty) {
        (T::Decimal { scale: before, .. }, T::Decimal { scale: after, .. })
        | (T::Time { fraction: before }, T::Time { fraction: after })
        | (T::DateTime { fraction: before }, T::DateTime { fraction: after })
        | (T::Timestamp { fraction: before }, T::Timestamp { fraction: after }) => after < before,
        (T::Binary { length: before }, T::Binary { length: after }) => before != after,
        // MariaDB's JSON is LONGTEXT.
        (T::Char { .. } | T::VarChar { .. } | T::Text { .. }, T::VarChar { .. } | T::Text { .. })
        | (T::Text { tier: 4, .. }, T::Json)
        | (T::Binary { .. } | T::VarBinary { .. } | T::Blob { .. }, T::VarBinary { .. } | T::Blob { .. }) => {
            false
        }
        (before, after) => std::mem::discriminant(before) != std::mem::discriminant(after),
    }
}

fn moves_rows(clause: &AlterClause) -> bool {
    matches!(
        clause,
        AlterClause::TruncatePartitions(_)
            | AlterClause::DropPartitions { .. }
            | AlterClause::ExchangePartition { .. }
            | AlterClause::ConvertPartitionToTable { .. }
            | AlterClause::ConvertTableToPartition { .. }
            | AlterClause::Tablespace { .. }
    )
}

/// Whether a tool for online schema changes swaps a table with its copy, which has the same rows.
fn is_online_change(from: &TableName, to: &TableName) -> bool {
    let is_copy =
        |copy: &TableName, table: &TableName| OnlineTable::is_among(copy, &BTreeSet::from([table.clone()]));
    is_copy(from, to) || is_copy(to, from)
}

#[cfg(test)]
mod tests {
    use super::{UnloggedRows as U, *};

    #[test]
    fn statements_that_change_rows_name_their_tables() {
        let cases: [(&str, &[(&str, U)]); 12] = [
            ("TRUNCATE t", &[("t", U::Truncated)]),
            ("ALTER TABLE t TRUNCATE PARTITION p", &[("t", U::PartlyReplaced)]),
            ("ALTER TABLE t DROP PARTITION p", &[("t", U::PartlyReplaced)]),
            (
                "ALTER TABLE t EXCHANGE PARTITION p WITH TABLE u",
                &[("t", U::PartlyReplaced), ("u", U::PartlyReplaced)],
            ),
            ("DROP TABLE t", &[("t", U::Replaced)]),
            ("CREATE OR REPLACE TABLE t (id INT)", &[("t", U::Replaced)]),
            ("CREATE TABLE t LIKE u", &[("t", U::Created)]),
            (
                "RENAME TABLE t TO a, u TO t",
                &[("a", U::Replaced), ("t", U::Replaced)],
            ),
            ("ALTER TABLE t RENAME TO u", &[("u", U::Replaced)]),
            ("RENAME TABLE t TO _t_del, _t_gho TO t", &[]),
            ("ALTER TABLE t ADD c INT", &[]),
            ("CREATE INDEX i ON t (c)", &[]),
        ];
        let context = StatementContext::new(Flavor::MariaDb, 101_106).in_database("d");
        for (text, wanted) in cases {
            let wanted: Vec<_> = wanted
                .iter()
                .map(|(table, effect)| (TableName::new("d", *table), *effect))
                .collect();
            assert_eq!(
                effects(&DdlStatement::parse(text, &context).unwrap()),
                wanted,
                "{text}"
            );
        }
    }

    #[test]
    fn clauses_that_give_rows_other_values_are_told_from_those_that_do_not() {
        let mut before =
            TableSchema::clone(&oms_core::testing::TableShape::Keyless.schema(TableName::new("d", "t")));
        before.columns[0].name = "price".to_owned();
        before.columns[0].ty = ColumnType::Decimal {
            precision: 8,
            scale: 2,
            unsigned: false,
        };
        let context = StatementContext::new(Flavor::MariaDb, 101_106).in_database("d");

        for (clause, wanted) in [
            ("ADD c INT", None),
            ("ADD c INT DEFAULT NULL", None),
            ("ADD c INT DEFAULT 5", Some(U::NewColumn)),
            ("ADD c INT NOT NULL", Some(U::NewColumn)),
            ("ADD c DATETIME DEFAULT NOW()", Some(U::Computed)),
            ("ADD c CHAR(36) DEFAULT (UUID())", Some(U::Computed)),
            ("ADD c INT AS (price * 2)", Some(U::Computed)),
            ("RENAME COLUMN price TO cost", Some(U::NewColumn)),
            ("CHANGE price cost DECIMAL(8,2)", Some(U::NewColumn)),
            ("MODIFY price DECIMAL(12,3)", None),
            ("MODIFY price DECIMAL(8,1)", Some(U::Computed)),
            ("MODIFY price INT", Some(U::Computed)),
            ("ALTER price SET DEFAULT 1", None),
            ("DROP price", None),
        ] {
            let statement = DdlStatement::parse(&format!("ALTER TABLE t {clause}"), &context);
            let Ok(DdlStatement::AlterTable(alter)) = statement else {
                panic!("{clause}");
            };
            assert_eq!(
                column_effect(&alter.clauses[0], Some(&before)),
                wanted,
                "{clause}"
            );
        }
    }
}
