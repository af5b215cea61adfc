//! Finds the tables whose rows a statement removes or replaces without row changes in the log. Pure.

use std::collections::BTreeSet;

use oms_core::TableName;
use oms_schema::{AlterClause, DdlStatement, Flavor, OnlineTable, StatementContext};

use super::{ParsedDdl, followed::without_phase};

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
}

impl ParsedDdl {
    /// The tables whose rows the statement changes by itself.
    pub(crate) fn unlogged_rows(&self) -> Vec<(TableName, UnloggedRows)> {
        let truncated = &self.logged.context.truncated;
        if !truncated.is_empty() {
            return each(truncated, UnloggedRows::Truncated);
        }
        // The forms that matter here are alike in all servers, so the source's settings are not needed.
        let statement = self.statement.clone().or_else(|| {
            let context = StatementContext::new(Flavor::MySql, 80_000).in_database(&self.logged.database);
            DdlStatement::parse(without_phase(&self.logged.statement), &context).ok()
        });
        statement.as_ref().map(effects).unwrap_or_default()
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
}
