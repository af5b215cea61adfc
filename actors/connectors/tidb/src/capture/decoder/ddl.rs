//! Decides whether a DDL event from TiCDC may affect a table.

use oms_core::TableName;
use oms_sql::{Dialect, Lexer};

/// Whether a statement whose event names `named` may change the table `ours`. Both names are in lower case. It errs towards yes.
pub(crate) fn concerns(named: &TableName, statement: &str, ours: &TableName) -> bool {
    if named == ours {
        return true;
    }
    let mut lexer = Lexer::new(statement, Dialect::CLIENT);
    let tokens: Result<Vec<_>, _> = std::iter::from_fn(|| lexer.next_token().transpose()).collect();
    let Ok(tokens) = tokens else { return true };
    let has = |word| tokens.iter().any(|token| token.is(word));
    // The event names a renamed table by its new name, and only one table of an exchange.
    if has("RENAME") || has("EXCHANGE") {
        let mut names = tokens.iter().filter_map(|token| token.name());
        return names.any(|name| name.to_lowercase() == ours.table);
    }
    named.table.is_empty() && named.database == ours.database && !has("CREATE")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_found_where_the_event_names_another() {
        let ours = TableName::new("shop", "orders");
        for (table, statement, wanted) in [
            ("orders", "ALTER TABLE `Orders` ADD x INT", true),
            ("old", "RENAME TABLE `shop`.`Orders` TO `shop`.`old`", true),
            (
                "parts",
                "ALTER TABLE parts EXCHANGE PARTITION p0 WITH TABLE orders",
                true,
            ),
            ("", "DROP DATABASE shop", true),
            ("", "CREATE DATABASE IF NOT EXISTS shop", false),
            ("copy", "CREATE TABLE copy LIKE orders", false),
            ("b", "RENAME TABLE a TO b", false),
        ] {
            let named = TableName::new("shop", table);
            assert_eq!(concerns(&named, statement, &ours), wanted, "{statement}");
        }
    }
}
