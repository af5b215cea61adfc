//! Rewrites the statements of DDL events as MySQL would have logged them.

use oms_core::TableName;
use oms_sql::{Dialect, Lexer, Token, quote_identifier};

/// Words after which a table or database is named.
const BEFORE_NAME: [&str; 10] = [
    "TABLE",
    "TRUNCATE",
    "DATABASE",
    "SCHEMA",
    "EXISTS",
    "ON",
    "REFERENCES",
    "LIKE",
    "VIEW",
    ".",
];
const RENAME: &str = "RENAME TABLE ";

/// Converts TiDB's own clauses, and writes the names of the `known` tables and their databases in the case that they were created
/// with: TiDB takes any, and the schema history only that one. Of two that are alike the first counts.
pub(super) fn translate<'n>(statement: &str, known: impl Iterator<Item = &'n TableName> + Clone) -> String {
    let text = crate::schema::translate(statement, "table").text;
    let mut lexer = Lexer::new(&text, Dialect::CLIENT);
    let tokens: Result<Vec<Token<'_>>, _> = std::iter::from_fn(|| lexer.next_token().transpose()).collect();
    // The parser refuses it, too.
    let Ok(tokens) = tokens else { return text };
    let is_at = |at: Option<usize>, word: &str| at.and_then(|at| tokens.get(at)).is_some_and(|t| t.is(word));
    let (mut out, mut copied) = (String::new(), 0);
    for (at, token) in tokens.iter().enumerate() {
        let before = at.checked_sub(1);
        let is_named = BEFORE_NAME.iter().any(|word| is_at(before, word))
            || is_at(Some(0), "RENAME") && is_at(before, ",");
        let is_qualifier = is_at(Some(at + 1), ".");
        let Some(name) = token.name().filter(|_| is_named || is_qualifier) else {
            continue;
        };
        let is_database = is_qualifier || is_at(Some(1), "DATABASE") || is_at(Some(1), "SCHEMA");
        let mut candidates = known
            .clone()
            .map(|k| if is_database { &k.database } else { &k.table });
        let lower = name.to_lowercase();
        if let Some(created) = candidates
            .find(|c| c.to_lowercase() == lower)
            .filter(|c| **c != name)
        {
            out.push_str(text.get(copied..token.start).unwrap_or_default());
            out.push_str(&quote_identifier(created));
            copied = token.end();
        }
    }
    out + text.get(copied..).unwrap_or_default()
}

/// Joins the events of a RENAME TABLE of several tables, of which TiCDC sends one for each.
pub(super) fn one_rename(statements: &[String]) -> Option<String> {
    let pairs = statements
        .iter()
        .map(|s| Some(s.strip_prefix(RENAME)?.trim_end_matches(';')));
    Some(format!(
        "{RENAME}{}",
        pairs.collect::<Option<Vec<_>>>()?.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_get_their_case_and_clauses_are_converted() {
        let known = [TableName::new("Shop", "Orders")];
        for (logged, wanted) in [
            ("TRUNCATE TABLE shop.ORDERS", "TRUNCATE TABLE `Shop`.`Orders`"),
            (
                "ALTER TABLE `orders` ADD orders INT",
                "ALTER TABLE `Orders` ADD orders INT",
            ),
            (
                "RENAME TABLE a TO b, orders TO c",
                "RENAME TABLE a TO b, `Orders` TO c",
            ),
            ("CREATE INDEX i ON orders (n)", "CREATE INDEX i ON `Orders` (n)"),
            (
                "CREATE TABLE t (id BIGINT /*T![auto_rand] AUTO_RANDOM(5) */ PRIMARY KEY)",
                "CREATE TABLE t (id BIGINT AUTO_INCREMENT PRIMARY KEY)",
            ),
        ] {
            assert_eq!(translate(logged, known.iter()), wanted);
        }
        let renames = ["RENAME TABLE a TO b", "RENAME TABLE c TO d;"].map(String::from);
        assert_eq!(one_rename(&renames).unwrap(), "RENAME TABLE a TO b, c TO d");
    }
}
