//! Detects ENUM and SET members that DDL has renumbered.

use mysql_async::Row;
use oms_core::{Column, ColumnType, Failure, TableSchema, codes};

use super::{Catalog, column_type, text};
use crate::connection::{Flavor, failure};

fn members_of(column: &Column) -> Option<&[String]> {
    match &column.ty {
        ColumnType::Enum { members, .. } | ColumnType::Set { members, .. } => Some(members),
        _ => None,
    }
}

impl Catalog<'_> {
    /// Checks that the numbers of ENUM and SET values still mean the members of `table`. Asks only MySQL and MariaDB, and only
    /// about a table with such columns.
    ///
    /// # Errors
    /// `OMS-SCHEMA-0005` names the column.
    pub(crate) async fn check_members(&mut self, table: &TableSchema) -> Result<(), Failure> {
        let has_members = table.columns.iter().any(|column| members_of(column).is_some());
        if !has_members || !matches!(self.flavor, Flavor::Mysql | Flavor::MariaDb) {
            return Ok(());
        }
        let shown: Result<Vec<Row>, _> = self.conn.query(format!("SHOW COLUMNS FROM {}", table.name)).await;
        for row in shown.map_err(|e| failure(e, self.side).context(&table.name))? {
            let name = text(&row, 0);
            let known = table
                .columns
                .iter()
                .find(|column| column.name == name)
                .and_then(members_of);
            if known.is_some_and(|known| is_renumbered(known, &text(&row, 1), self.flavor)) {
                let message = format!("the members of column `{name}` of {} have changed", table.name);
                return Err(Failure::new(codes::schema::DEFINITION_DIFFERS, message).about_table(&table.name));
            }
        }
        Ok(())
    }
}

/// Only a known member at another place counts: the server shows `?` or an escape for some characters.
fn is_renumbered(known: &[String], shown_type: &str, flavor: Flavor) -> bool {
    if !shown_type.starts_with("enum(") && !shown_type.starts_with("set(") {
        return true;
    }
    let shown = column_type::members(shown_type, flavor).unwrap_or_default();
    let mut places = shown.iter().enumerate();
    places
        .any(|(at, member)| known.get(at) != Some(member) && !member.contains('?') && known.contains(member))
}
