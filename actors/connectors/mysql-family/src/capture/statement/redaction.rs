//! Rewrites a logged statement without its passwords and values, so that every project still decodes it alike. Pure.

use oms_sql::{Lexer, TokenKind, quote_identifier};

use super::{
    access::{ObjectAccess, emptied_at_start},
    from_object_kind,
    statement_text::StatementText,
    tokens::{Token, Tokens, dialect, tokenize},
};

/// Takes the place of an account statement. Like that, it concerns no project.
const ACCOUNT_STAND_IN: &str = "FLUSH PRIVILEGES";

/// The text to store for a statement, in the default `sql_mode`. `None`: it is stored as it is, as DDL must be.
pub(crate) fn redacted(database: &str, statement: &StatementText) -> Option<String> {
    let first_tokens: Vec<Token> = Tokens::new(&statement.text, statement.sql_mode).take(4).collect();
    if is_about_accounts(&first_tokens) {
        return Some(ACCOUNT_STAND_IN.to_owned());
    }

    let tokens = statement.tokens()?;
    if tokens.first()?.is("CREATE") || emptied_at_start(&tokens).is_some() {
        return None;
    }
    let access = ObjectAccess::of_statement(database, &tokens)?;

    // A name may look like a value. The statement must stop the same projects as before.
    let text = without_values(statement)?;
    let remaining = ObjectAccess::of_statement(database, &tokenize(&text, 0)?)?;
    let writes_alike = remaining.writes == access.writes
        && remaining.calls == access.calls
        && remaining.understood == access.understood;
    writes_alike.then_some(text)
}

/// Whether a statement that begins with these tokens manages accounts, or the logins of MariaDB's foreign servers.
fn is_about_accounts(tokens: &[Token]) -> bool {
    let Some((verb, rest)) = tokens.split_first() else {
        return false;
    };

    if verb.is_any(&["CREATE", "ALTER", "DROP", "RENAME"]) {
        let kind = from_object_kind(rest).first();
        return kind.is_some_and(|kind| kind.is_any(&["USER", "ROLE", "SERVER"]));
    }
    if verb.is("SET") {
        return rest
            .first()
            .is_some_and(|word| word.is_any(&["PASSWORD", "DEFAULT", "ROLE"]));
    }
    verb.is_any(&["GRANT", "REVOKE"])
}

/// The statement with empty strings and zeros for its values, and without comments.
fn without_values(statement: &StatementText) -> Option<String> {
    let mut lexer = Lexer::new(&statement.text, dialect(statement.sql_mode));

    let mut text = String::new();
    while let Some(token) = lexer.next_token().ok()? {
        match &token.kind {
            TokenKind::String(_) => text.push_str("''"),
            TokenKind::Word if is_number(token.text) => text.push('0'),
            TokenKind::Identifier(name) => text.push_str(&quote_identifier(name)),
            TokenKind::Word | TokenKind::Symbol(_) => text.push_str(token.text),
        }
        text.push(' ');
    }
    Some(text)
}

/// Also `0x1f`, `0b10` and `1e5`.
fn is_number(word: &str) -> bool {
    word.starts_with(|c: char| c.is_ascii_digit()) && word.chars().all(|c| c.is_ascii_hexdigit() || c == 'x')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(text: &str) -> Option<String> {
        let statement = StatementText {
            text: text.to_owned(),
            exact: true,
            sql_mode: 0,
        };
        redacted("d", &statement)
    }

    #[test]
    fn account_statements_are_replaced() {
        for text in [
            "CREATE USER a IDENTIFIED BY 'secret'",
            "/* c */ create or replace user a identified by 'secret'",
            "/*!50706 ALTER USER a IDENTIFIED BY 'secret' */",
            "ALTER USER a IDENTIFIED BY 'not closed",
            "GRANT ALL ON d.* TO a IDENTIFIED BY 'secret'",
            "SET PASSWORD FOR a = '*0123'",
            "RENAME USER a TO b",
            "CREATE SERVER s FOREIGN DATA WRAPPER mysql OPTIONS (PASSWORD 'secret')",
        ] {
            assert_eq!(stored(text).as_deref(), Some(ACCOUNT_STAND_IN), "{text}");
        }
    }

    #[test]
    fn writes_lose_their_values() {
        assert_eq!(
            stored(r#"INSERT INTO `e`.t VALUES ('a', "b", 12.5, 0x1f, f(1--2)) /* c */"#).unwrap(),
            "INSERT INTO `e` . t VALUES ( '' , '' , 0 . 0 , 0 , f ( 0 - - 0 ) ) "
        );
    }

    #[test]
    fn ddl_stays_and_so_does_a_write_whose_table_would_be_lost() {
        for text in [
            "CREATE TABLE user (a INT DEFAULT 5)",
            "CREATE TABLE t SELECT 5 FROM u",
            "ALTER TABLE role COMMENT 'x'",
            "RENAME TABLE user TO server",
            "DELETE FROM `d`.`t`",
            "UPDATE d.1a SET v = 1",
        ] {
            assert_eq!(stored(text), None, "{text}");
        }
    }
}
