//! Builds statements that change many rows by joining their table to a list of them. Pure.
//!
//! ```sql
//! UPDATE (VALUES ROW(7, 'Ann', NULL, 1), ROW(9, NULL, 40, 2)) AS r STRAIGHT_JOIN t ON t.id = r.column_0
//! SET t.name = IF(r.column_3 & 1, r.column_1, t.name), t.age = IF(r.column_3 & 2, r.column_2, t.age)
//! ```

mod column;
mod row_list;
mod update;

use oms_core::{ColumnType, Failure, Row};

pub(crate) use self::row_list::RowListSyntax;
use self::row_list::{ALIAS, RowList, list_column};
use super::{
    literal,
    plan::{ColumnPlan, TablePlan},
    statement::{Statement, unfit},
};
use crate::{connection::Flavor, sink::LOOKUP_INDEX};

/// Whether a quoted name can stand in a hint. Others could end its comment or the statement.
pub(crate) fn fits_in_hint(name: &str) -> bool {
    !name.contains(['*', ';', '\'', '"', '\\'])
}

/// The form of a DELETE for a list of keys.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum KeyedDelete {
    /// With a condition on the keys, which the server looks up by itself.
    Plain,
    /// The same, with this text before `FROM`, which rules a scan out.
    Forced(String),
    /// [`TableJoin::delete`], which is slower.
    Joined,
}

/// Builds the joins of one table. Each list begins with the columns that identify a row.
#[derive(Debug)]
pub(crate) struct TableJoin<'p> {
    plan: &'p TablePlan,
    syntax: RowListSyntax,
    flavor: Flavor,
    /// The key, or all columns without one.
    identifying: Vec<&'p ColumnPlan>,
}

impl<'p> TableJoin<'p> {
    pub(crate) fn new(plan: &'p TablePlan, syntax: RowListSyntax, flavor: Flavor) -> Self {
        let identifying = match plan.key {
            Some(_) => plan.key_plans().collect(),
            None => plan.columns.iter().collect(),
        };
        Self {
            plan,
            syntax,
            flavor,
            identifying,
        }
    }

    /// Whether a list can find this row. Only such rows may be given to the other methods.
    pub(crate) fn can_find(&self, row: &Row) -> bool {
        self.identifying.iter().all(|part| {
            // MariaDB's hash keys find no rows, and a join that scans would lock those of other apply workers.
            let is_hashed = self.plan.key.is_some()
                && matches!(*part.to, ColumnType::Text { .. } | ColumnType::Blob { .. });
            !is_hashed && column::can_match(part, row)
        })
    }

    /// About the length of the literals that identify a row.
    pub(crate) fn identity_bytes(&self, row: &Row) -> usize {
        self.identifying
            .iter()
            .map(|part| row.cell(part.source).len())
            .sum()
    }

    /// A query that locks up to `limit` matching rows, and gives for each the index of the listed row that it matches.
    pub(crate) fn lock_matches(&self, rows: &[&Row], limit: u64) -> Result<Vec<u8>, Failure> {
        let head = format!(
            "SELECT {}{} FROM ",
            self.hint(),
            list_column(self.identifying.len())
        );
        let mut list = RowList::after(head.into_bytes(), self.syntax);
        for (index, row) in (0..).zip(rows) {
            self.identify(&mut list, row)?;
            list.cell(|sql| literal::unsigned(sql, index));
            list.end_row();
        }

        let mut sql = self.join(list, rows);
        sql.extend_from_slice(format!(" LIMIT {limit} FOR UPDATE").as_bytes());
        Ok(sql)
    }

    /// Deletes all rows that match one of these.
    pub(crate) fn delete(&self, rows: &[&Row]) -> Result<Statement, Failure> {
        let head = [b"DELETE ", self.hint().as_bytes(), &self.plan.target, b" FROM "].concat();
        let mut list = RowList::after(head, self.syntax);
        for row in rows {
            self.identify(&mut list, row)?;
            list.end_row();
        }
        Ok(Statement::plain(self.join(list, rows)))
    }

    /// How to delete rows by key without a scan. InnoDB scans a table for a quarter of its keys, and locks all its rows.
    /// `FORCE INDEX` does not prevent that in a DELETE.
    pub(crate) fn keyed_delete(&self) -> KeyedDelete {
        let table = oms_sql::quote_identifier(&self.plan.name.table);
        let index = oms_sql::quote_identifier(self.plan.key_name.as_deref().unwrap_or_default());
        let hinted = format!("{table} {index}");

        match (self.flavor, self.syntax) {
            (Flavor::OceanBase | Flavor::TiDb, _) => KeyedDelete::Plain,
            (Flavor::MariaDb, _) => {
                KeyedDelete::Forced("SET STATEMENT sql_safe_updates=1 FOR DELETE".to_owned())
            }
            (Flavor::Mysql, RowListSyntax::ValuesRow) if fits_in_hint(&hinted) => {
                KeyedDelete::Forced(format!("DELETE /*+ INDEX({hinted}) */"))
            }
            (Flavor::Mysql, _) => KeyedDelete::Joined,
        }
    }

    fn lists_in_hex(&self) -> bool {
        self.flavor == Flavor::OceanBase
    }

    fn identify(&self, list: &mut RowList, row: &Row) -> Result<(), Failure> {
        for part in &self.identifying {
            list.cell(|sql| column::write_matched(sql, part, row.get(part.source), self.lists_in_hex()))
                .map_err(|reason| unfit(self.plan, part, reason))?;
        }
        Ok(())
    }

    /// Makes the server look each row up. A plan that scans a small table would stay cached while the table grows.
    fn hint(&self) -> String {
        let table = oms_sql::quote_identifier(&self.plan.name.table);
        let database = oms_sql::quote_identifier(&self.plan.name.database);
        let name = format!("{database}.{table}");
        match self.flavor {
            _ if !fits_in_hint(&name) => String::new(),
            Flavor::OceanBase => format!("/*+ LEADING({ALIAS}) USE_NL({table}) */ "),
            Flavor::TiDb => format!("/*+ INL_JOIN({name}) */ "),
            Flavor::Mysql | Flavor::MariaDb => String::new(),
        }
    }

    /// The qualified name of a column. With an alias, a DELETE would need a default database.
    fn stored(&self, column: &ColumnPlan) -> String {
        format!(
            "{}.{}",
            String::from_utf8_lossy(&self.plan.target),
            String::from_utf8_lossy(&column.name)
        )
    }

    /// Ends the list of these rows, and joins the table to it.
    fn join(&self, list: RowList, rows: &[&Row]) -> Vec<u8> {
        let mut sql = list.finish();
        sql.extend_from_slice(match self.flavor {
            // The hint sets the order. STRAIGHT_JOIN exists only from 4.2.
            Flavor::OceanBase => b" JOIN ",
            Flavor::Mysql | Flavor::MariaDb | Flavor::TiDb => b" STRAIGHT_JOIN ",
        });
        sql.extend_from_slice(&self.plan.target);

        // With stale statistics InnoDB could scan the table, and lock all its rows.
        let index = self
            .plan
            .key_name
            .as_deref()
            .or(self.plan.lookup.exists().then_some(LOOKUP_INDEX));
        if let (Some(index), Flavor::Mysql | Flavor::MariaDb) = (index, self.flavor) {
            sql.extend_from_slice(b" FORCE INDEX(");
            literal::identifier(&mut sql, index);
            sql.push(b')');
        }

        for (index, part) in self.identifying.iter().enumerate() {
            sql.extend_from_slice(if index == 0 { b" ON " } else { b" AND " });
            sql.extend_from_slice(self.condition(part, &list_column(index), rows).as_bytes());
        }
        sql
    }

    fn condition(&self, part: &ColumnPlan, listed: &str, rows: &[&Row]) -> String {
        let stored = self.stored(part);
        if self.plan.key.is_some() {
            return format!("{stored}={}", column::matched(part, listed));
        }

        let nulls = rows.iter().filter(|row| row.get(part.source).is_null()).count();
        if nulls == rows.len() {
            // A list's column of NULLs has no usable type.
            format!("{stored}<=>NULL")
        } else {
            column::identical(part, &stored, listed, nulls > 0)
        }
    }
}
