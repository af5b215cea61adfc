//! Corrects the columns of prefixed key parts at OceanBase.
//!
//! After a column has moved, `information_schema.statistics` may name another column for such a part. `SHOW CREATE TABLE`
//! names the right one.

use oms_core::{Failure, Key, TableSchema};

use super::{Catalog, quoted, text};
use crate::connection::Flavor;

impl Catalog<'_> {
    /// Takes the columns of prefixed key parts from the table's DDL. Asks only OceanBase, and only about a table with such parts.
    pub(super) async fn correct_key_prefixes(&mut self, table: &mut TableSchema) -> Result<(), Failure> {
        let has_prefix = |key: &Key| key.parts.iter().any(|part| part.prefix.is_some());
        if self.flavor != Flavor::OceanBase || !table.keys.iter().any(has_prefix) {
            return Ok(());
        }

        let shown = self.show(&format!("SHOW CREATE TABLE {}", table.name)).await?;
        let ddl = shown.map(|row| text(&row, 1)).unwrap_or_default();
        let names: Vec<&str> = table.columns.iter().map(|column| column.name.as_str()).collect();

        for key in &mut table.keys {
            let columns = prefixed_columns(&ddl, &key.name, &names);
            let parts = key.parts.iter_mut().filter(|part| part.prefix.is_some());
            for (part, column) in parts.zip(columns) {
                part.column = Some(column);
            }
        }
        Ok(())
    }
}

/// The numbers of the columns of which a unique key has a prefix, in the key's order. Only the key's line is read, so that a
/// table loads even if the rest of its DDL is not understood.
fn prefixed_columns(ddl: &str, key: &str, columns: &[&str]) -> Vec<usize> {
    let head = format!("UNIQUE KEY {} ", quoted(key));
    let Some(line) = ddl.lines().find_map(|line| line.trim_start().strip_prefix(&head)) else {
        return Vec::new();
    };

    let offset_of = |column: &str| {
        let part = format!("{}(", quoted(column));
        let mut offsets = line.match_indices(&part).map(|(offset, _)| offset);
        // After a backtick, the match is the end of a longer name.
        offsets.find(|offset| line.get(..*offset).is_some_and(|before| !before.ends_with('`')))
    };
    let mut found: Vec<(usize, usize)> = columns
        .iter()
        .enumerate()
        .filter_map(|(number, column)| Some((offset_of(column)?, number)))
        .collect();

    found.sort_unstable();
    found.into_iter().map(|(_, number)| number).collect()
}

#[cfg(test)]
mod tests {
    use super::prefixed_columns;

    #[test]
    fn prefixed_columns_come_in_the_order_of_their_key() {
        let ddl = "CREATE TABLE `t` (\n  `k` text,\n  UNIQUE KEY `k` (`a``k`(5), `id`, `k`(20)) BLOCK_SIZE 16384 LOCAL,\n  \
                   UNIQUE KEY `whole` (`id`) LOCAL\n)";
        let columns = ["k", "id", "a`k"];

        assert_eq!(prefixed_columns(ddl, "k", &columns), [2, 0]);
        assert!(prefixed_columns(ddl, "whole", &columns).is_empty());
    }
}
