//! Normalizes the text of a logged statement for classification and DDL replication.

use super::{
    client_charset,
    tokens::{ANSI_QUOTES, NO_BACKSLASH_ESCAPES, Token, Tokens, tokenize},
};
use crate::capture::event::{
    event_header::{EventHeader, FLAG_THREAD_SPECIFIC},
    query_event::{QueryEvent, begins_with, is_framing},
};

/// The bits of `sql_mode` that act while a statement is parsed: also REAL_AS_FLOAT, PIPES_AS_CONCAT, IGNORE_SPACE, ORACLE,
/// HIGH_NOT_PRECEDENCE and EMPTY_STRING_IS_NULL.
const PARSING_MODES: u64 =
    ANSI_QUOTES | NO_BACKSLASH_ESCAPES | 1 | 1 << 1 | 1 << 3 | 1 << 9 | 1 << 29 | 1 << 32;

/// A statement in UTF-8, without MariaDB's `SET STATEMENT … FOR`. The server logs the settings of that prefix as if they
/// were the session's.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct StatementText {
    pub(crate) text: String,
    /// Whether the text is certain to mean what the logged one meant.
    pub(crate) exact: bool,
    /// The bits of `sql_mode` to read it with.
    pub(crate) sql_mode: u64,
}

impl StatementText {
    /// Decodes the statement of an event. `last`: the statement ends its transaction.
    pub(crate) fn from_event(header: &EventHeader, event: &QueryEvent<'_>, last: bool) -> Self {
        let bytes = &*event.statement;
        let mut session = event.session;
        if is_generated(header, bytes, last) && std::str::from_utf8(bytes).is_ok() {
            session.client_collation = None;
            session.connection_collation = None;
        }

        let (text, exact) = client_charset::decode(bytes, &session);
        let mut statement = Self {
            text,
            exact,
            sql_mode: session.sql_mode,
        };
        while statement.unwrap_once().is_some() {}
        statement
    }

    /// `None` when something is not closed.
    pub(crate) fn tokens(&self) -> Option<Vec<Token>> {
        tokenize(&self.text, self.sql_mode)
    }

    /// Removes one `SET STATEMENT … FOR`, if the text begins with it.
    fn unwrap_once(&mut self) -> Option<()> {
        let mut lexer = Tokens::new(&self.text, self.sql_mode);
        if !(lexer.next()?.is("SET") && lexer.next()?.is("STATEMENT")) {
            return None;
        }

        let mut depth = 0usize;
        let mut sets_mode = false;
        loop {
            match lexer.next()? {
                Token::Symbol('(') => depth += 1,
                Token::Symbol(')') => depth = depth.saturating_sub(1),
                token if depth == 0 && token.is("FOR") => break,
                token => sets_mode |= token.name().is_some_and(|n| n.eq_ignore_ascii_case("sql_mode")),
            }
        }

        let rest = lexer.0.rest().trim_start();
        let text = match rest.strip_prefix("*/") {
            _ if !lexer.0.in_versioned_comment() => rest.to_owned(),
            Some(after) => after.trim_start().to_owned(),
            None => format!("/*! {rest}"),
        };
        if sets_mode {
            // The statement was parsed in the session's own mode, which is not logged. Only these would be misread
            // unnoticed.
            self.sql_mode &= !PARSING_MODES;
            self.exact &= !text.contains('\\') && !text.contains("||");
        }
        self.text = text;
        Some(())
    }
}

/// Whether the server wrote the text, in UTF-8, while the event names the client's character set: savepoints, the
/// CREATE TABLE for `… SELECT` and `… LIKE` a temporary table, and what empties a MEMORY table after a restart.
fn is_generated(header: &EventHeader, text: &[u8], last: bool) -> bool {
    let has = |part: &[u8]| memchr::memmem::find(text, part).is_some();
    let from_temporary = header.flags & FLAG_THREAD_SPECIFIC != 0;
    is_framing(text)
        || begins_with(text, "CREATE") && has(b" (\n  ") && (!last || from_temporary)
        || begins_with(text, "TRUNCATE") && has(b" by server ")
        || text.starts_with(b"DELETE FROM `") && text.ends_with(b"`")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unwrapped(text: &str, sql_mode: u64) -> (String, bool, u64) {
        let mut read = StatementText {
            text: text.into(),
            exact: true,
            sql_mode,
        };
        while read.unwrap_once().is_some() {}
        (read.text, read.exact, read.sql_mode)
    }

    #[test]
    fn the_prefix_goes_in_every_spelling() {
        for text in [
            "TRUNCATE t",
            "SET STATEMENT a=5 FOR TRUNCATE t",
            "/* c */ set\nstatement a='x FOR y', b=SUBSTRING('ab' FROM 1 FOR 1) for\tTRUNCATE t",
            "SET STATEMENT a=1 FOR SET STATEMENT b=2 FOR TRUNCATE t",
            "/*M!100102 SET STATEMENT a=1 FOR */ TRUNCATE t",
        ] {
            assert_eq!(unwrapped(text, 4), ("TRUNCATE t".into(), true, 4), "{text}");
        }
        assert_eq!(
            unwrapped("/*M! SET STATEMENT a=1 FOR DROP TABLE t */", 0).0,
            "/*! DROP TABLE t */"
        );
        assert_eq!(
            unwrapped("SET PASSWORD FOR a = 'b'", 0).0,
            "SET PASSWORD FOR a = 'b'"
        );
    }

    #[test]
    fn a_wrapped_mode_does_not_change_how_the_text_is_read() {
        const STRICT_MODES: u64 = 1 << 22;
        let wrapped = |rest: &str| {
            unwrapped(
                &format!("SET STATEMENT sql_mode='x' FOR {rest}"),
                STRICT_MODES | ANSI_QUOTES,
            )
        };
        assert_eq!(
            wrapped("DROP TABLE t"),
            ("DROP TABLE t".into(), true, STRICT_MODES)
        );
        assert!(!wrapped("ALTER TABLE t COMMENT 'a\\\\b'").1);
    }
}
