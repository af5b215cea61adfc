//! Proves that a SET statement changes only its session, and confines DDL to a scratch table.

use std::ops::Range;

use oms_core::TableName;
use oms_sql::{Dialect, Token, leading_tokens};

use super::proven_read::without_comments;

/// Names by which SET reaches beyond its session, also in quotes.
const UNCONFINED_IN_SET: [&str; 9] = [
    "global",
    "persist",
    "persist_only",
    "instance",
    "password",
    "role",
    "select",
    "for",
    "nextval",
];
/// The functions with which drivers compute settings.
const FUNCTIONS_IN_SET: [&str; 3] = ["CONCAT", "CONCAT_WS", "REPLACE"];
/// Tokens by which DDL reaches other tables, files or servers.
const UNCONFINED_IN_DDL: [&str; 12] = [
    ";",
    "?",
    "SELECT",
    "TABLE",
    "UNION",
    "DIRECTORY",
    "CONNECTION",
    "CONNECT",
    "SPIDER",
    "TABLESPACE",
    "TABLEGROUP",
    "LIKE",
];

fn is_at(tokens: &[Token<'_>], at: usize, words: &[&str]) -> bool {
    tokens
        .get(at)
        .is_some_and(|token| words.iter().any(|word| token.is(word)))
}

/// The text to execute, if the statement only sets variables of its session.
pub(super) fn session_setting(statement: &str, dialect: Dialect) -> Option<String> {
    let text = without_comments(statement, dialect)?;
    let tokens = leading_tokens(&text, dialect);
    let subject = 1 + usize::from(is_at(&tokens, 1, &["SESSION", "LOCAL"]));
    let is_known = is_at(
        &tokens,
        subject,
        &["NAMES", "CHARACTER", "CHARSET", "TRANSACTION", "@"],
    ) || is_at(&tokens, subject + 1, &["=", ":"]);
    let is_confined = tokens.iter().enumerate().all(|(at, token)| match token.name() {
        Some(_) if is_at(&tokens, at + 1, &["("]) => {
            is_at(&tokens, at, &FUNCTIONS_IN_SET) && !is_at(&tokens, at.saturating_sub(1), &["."])
        }
        Some(name) => !UNCONFINED_IN_SET.contains(&name.to_lowercase().as_str()),
        None => !token.is(";") && !token.is("?"),
    });
    (is_at(&tokens, 0, &["SET"]) && is_known && is_confined).then_some(text)
}

/// CREATE TABLE, ALTER TABLE or CREATE INDEX that names other tables only in foreign keys.
pub(super) struct TableDdl {
    /// `None` for CREATE TABLE.
    pub(super) altered: Option<TableName>,
    text: String,
    /// The bytes of its table's name, and of each referenced table's.
    names: Vec<Range<usize>>,
}

impl TableDdl {
    pub(super) fn parse(statement: &str, database: &str, dialect: Dialect) -> Option<Self> {
        let text = without_comments(statement, dialect)?;
        let tokens = leading_tokens(&text, dialect);
        let is = |at: usize, words: &[&str]| is_at(&tokens, at, words);
        let object = 1 + usize::from(is(1, &["TEMPORARY", "UNIQUE", "FULLTEXT", "SPATIAL"]));
        let mut first = object + 1;
        while is(first, &["IF", "NOT", "EXISTS"]) {
            first += 1;
        }
        if is(0, &["CREATE"]) && is(object, &["INDEX"]) && is(first + 1, &["ON"]) {
            first += 2;
        } else if !is(0, &["CREATE", "ALTER"]) || !is(object, &["TABLE"]) {
            return None;
        }
        let (table, bytes) = table_at(&tokens, first, database)?;
        let mut names = vec![bytes];
        for at in first + 1..tokens.len() {
            let has_rows = is(at, &["VALUES"]) && !is(at + 1, &["LESS", "IN"]);
            if has_rows
                || is(at, &UNCONFINED_IN_DDL)
                || is(at, &["RENAME"]) && !is(at + 1, &["COLUMN", "INDEX", "KEY"])
            {
                return None;
            } else if is(at, &["REFERENCES"]) {
                names.push(table_at(&tokens, at + 1, database)?.1);
            }
        }
        let altered = (is(0, &["ALTER"]) || is(object, &["INDEX"])).then_some(table);
        Some(Self { altered, text, names })
    }

    /// The statement on a scratch table. Its foreign keys refer to tables that do not exist.
    pub(super) fn text_for(&self, table: &TableName) -> String {
        let (mut text, mut copied) = (String::new(), 0);
        for (number, bytes) in self.names.iter().enumerate() {
            let parent = TableName::new(&table.database, format!("{}_parent{number}", table.table));
            text.push_str(self.text.get(copied..bytes.start).unwrap_or_default());
            text.push_str(&if number == 0 { table } else { &parent }.to_string());
            copied = bytes.end;
        }
        text + self.text.get(copied..).unwrap_or_default()
    }
}

/// The table that is named from this token on, with the bytes of its name.
fn table_at(tokens: &[Token<'_>], at: usize, database: &str) -> Option<(TableName, Range<usize>)> {
    let first = tokens.get(at)?;
    let (database, last) = match is_at(tokens, at + 1, &["."]) {
        true => (first.name()?, tokens.get(at + 2)?),
        false => (database.to_owned(), first),
    };
    Some((TableName::new(database, last.name()?), first.start..last.end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_settings_of_the_session_are_executed() {
        for (text, is_confined) in [
            ("SET NAMES utf8mb4 COLLATE utf8mb4_bin", true),
            ("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED", true),
            (
                "SET @@session.sql_mode = CONCAT(@@sql_mode, ',ANSI'), autocommit = 0",
                true,
            ),
            ("SET autocommit = 0, GLOBAL read_only = 1", false),
            ("SET @@`global`.read_only = 1", false),
            ("SET /*!40000 GLOBAL */ read_only = 1", false),
            ("SET PASSWORD = 'a'", false),
            ("SET DEFAULT ROLE r", false),
            ("SET STATEMENT a = 1 FOR DELETE FROM t", false),
            ("SET a = shop.concat(1)", false),
            ("SET a = f()", false),
            ("SET a = 1; DROP TABLE t", false),
        ] {
            assert_eq!(
                session_setting(text, Dialect::CLIENT).is_some(),
                is_confined,
                "{text}"
            );
        }
    }

    #[test]
    fn ddl_names_only_scratch_tables() {
        for (text, expected) in [
            (
                "CREATE TABLE IF NOT EXISTS d.t (t INT REFERENCES d.p (id))",
                Some("CREATE TABLE IF NOT EXISTS `m`.`s` (t INT REFERENCES `m`.`s_parent1` (id))"),
            ),
            (
                "CREATE UNIQUE INDEX t ON t (t)",
                Some("CREATE UNIQUE INDEX t ON `m`.`s` (t)"),
            ),
            (
                "ALTER TABLE `t` RENAME COLUMN a TO b",
                Some("ALTER TABLE `m`.`s` RENAME COLUMN a TO b"),
            ),
            ("ALTER TABLE t RENAME d.u", None),
            ("ALTER TABLE t EXCHANGE PARTITION p WITH TABLE d.u", None),
            ("ALTER TABLE t FORCE /*!, RENAME d.u */", None),
            ("ALTER TABLE t FORCE; DROP DATABASE d", None),
            ("CREATE TABLE t AS SELECT d.f()", None),
            ("CREATE TABLE t AS VALUES ROW(d.f())", None),
            ("CREATE OR REPLACE TABLE t (a INT)", None),
            ("DROP TABLE t", None),
        ] {
            let ddl = TableDdl::parse(text, "d", Dialect::CLIENT);
            assert_eq!(
                ddl.map(|ddl| ddl.text_for(&TableName::new("m", "s"))).as_deref(),
                expected,
                "{text}"
            );
        }
    }
}
