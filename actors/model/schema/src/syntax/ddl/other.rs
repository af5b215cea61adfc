//! Classifies statements for which only the kind is needed, without parsing them fully.

use std::collections::BTreeSet;

use super::DdlParser;
use crate::{OtherStatement, OtherStatementKind, TriggerSummary, syntax::token::TokenKind};

/// First words and what the statement is about. `*` stands for any word.
const STATEMENT_PREFIXES: &[(&str, OtherStatementKind)] = &[
    ("GRANT", OtherStatementKind::Account),
    ("REVOKE", OtherStatementKind::Account),
    ("CREATE USER", OtherStatementKind::Account),
    ("ALTER USER", OtherStatementKind::Account),
    ("DROP USER", OtherStatementKind::Account),
    ("RENAME USER", OtherStatementKind::Account),
    ("CREATE ROLE", OtherStatementKind::Account),
    ("DROP ROLE", OtherStatementKind::Account),
    ("SET PASSWORD", OtherStatementKind::Account),
    ("SET ROLE", OtherStatementKind::Account),
    ("SET DEFAULT ROLE", OtherStatementKind::Account),
    ("ALTER FUNCTION", OtherStatementKind::Routine),
    ("DROP FUNCTION", OtherStatementKind::Routine),
    ("ALTER PROCEDURE", OtherStatementKind::Routine),
    ("DROP PROCEDURE", OtherStatementKind::Routine),
    ("DROP PACKAGE", OtherStatementKind::Routine),
    ("ALTER LIBRARY", OtherStatementKind::Routine),
    ("DROP LIBRARY", OtherStatementKind::Routine),
    ("DROP TRIGGER", OtherStatementKind::Trigger),
    ("DROP EVENT", OtherStatementKind::Event),
    ("CREATE SERVER", OtherStatementKind::Server),
    ("ALTER SERVER", OtherStatementKind::Server),
    ("DROP SERVER", OtherStatementKind::Server),
    ("CREATE TABLESPACE", OtherStatementKind::Server),
    ("ALTER TABLESPACE", OtherStatementKind::Server),
    ("DROP TABLESPACE", OtherStatementKind::Server),
    ("CREATE UNDO TABLESPACE", OtherStatementKind::Server),
    ("ALTER UNDO TABLESPACE", OtherStatementKind::Server),
    ("DROP UNDO TABLESPACE", OtherStatementKind::Server),
    ("CREATE LOGFILE GROUP", OtherStatementKind::Server),
    ("ALTER LOGFILE GROUP", OtherStatementKind::Server),
    ("DROP LOGFILE GROUP", OtherStatementKind::Server),
    ("CREATE RESOURCE GROUP", OtherStatementKind::Server),
    ("ALTER RESOURCE GROUP", OtherStatementKind::Server),
    ("DROP RESOURCE GROUP", OtherStatementKind::Server),
    ("CREATE SPATIAL REFERENCE SYSTEM", OtherStatementKind::Server),
    ("DROP SPATIAL REFERENCE SYSTEM", OtherStatementKind::Server),
    ("ALTER INSTANCE", OtherStatementKind::Server),
    ("INSTALL", OtherStatementKind::Server),
    ("UNINSTALL", OtherStatementKind::Server),
    ("CHANGE MASTER", OtherStatementKind::Server),
    ("CHANGE REPLICATION", OtherStatementKind::Server),
    ("START SLAVE", OtherStatementKind::Server),
    ("STOP SLAVE", OtherStatementKind::Server),
    ("START REPLICA", OtherStatementKind::Server),
    ("STOP REPLICA", OtherStatementKind::Server),
    ("SHUTDOWN", OtherStatementKind::Server),
    ("RESTART", OtherStatementKind::Server),
    ("KILL", OtherStatementKind::Server),
    ("SET", OtherStatementKind::Setting),
    ("USE", OtherStatementKind::Setting),
    ("ANALYZE", OtherStatementKind::Maintenance),
    ("OPTIMIZE", OtherStatementKind::Maintenance),
    ("REPAIR", OtherStatementKind::Maintenance),
    ("CHECK", OtherStatementKind::Maintenance),
    ("CHECKSUM", OtherStatementKind::Maintenance),
    ("FLUSH", OtherStatementKind::Maintenance),
    ("RESET", OtherStatementKind::Maintenance),
    ("PURGE", OtherStatementKind::Maintenance),
    ("CACHE INDEX", OtherStatementKind::Maintenance),
    ("LOAD INDEX", OtherStatementKind::Maintenance),
    ("LOCK", OtherStatementKind::Maintenance),
    ("UNLOCK", OtherStatementKind::Maintenance),
    ("BACKUP", OtherStatementKind::Maintenance),
    ("BINLOG", OtherStatementKind::Rows),
    ("BEGIN", OtherStatementKind::Transaction),
    ("START TRANSACTION", OtherStatementKind::Transaction),
    ("COMMIT", OtherStatementKind::Transaction),
    ("ROLLBACK", OtherStatementKind::Transaction),
    ("SAVEPOINT", OtherStatementKind::Transaction),
    ("RELEASE SAVEPOINT", OtherStatementKind::Transaction),
    ("XA", OtherStatementKind::Transaction),
    ("INSERT", OtherStatementKind::Rows),
    ("UPDATE", OtherStatementKind::Rows),
    ("DELETE", OtherStatementKind::Rows),
    ("REPLACE", OtherStatementKind::Rows),
    ("LOAD DATA", OtherStatementKind::Rows),
    ("LOAD XML", OtherStatementKind::Rows),
    ("CALL", OtherStatementKind::Rows),
    ("DO", OtherStatementKind::Rows),
    ("EXECUTE", OtherStatementKind::Rows),
    ("IMPORT TABLE", OtherStatementKind::Rows),
    ("SELECT", OtherStatementKind::Query),
    ("SHOW", OtherStatementKind::Query),
    ("DESCRIBE", OtherStatementKind::Query),
    ("DESC", OtherStatementKind::Query),
    ("EXPLAIN", OtherStatementKind::Query),
    ("HELP", OtherStatementKind::Query),
];

/// The kinds of objects that may follow CREATE or ALTER and its attributes.
const OBJECT_KEYWORDS: &[(&str, OtherStatementKind)] = &[
    ("AGGREGATE FUNCTION", OtherStatementKind::Routine),
    ("FUNCTION", OtherStatementKind::Routine),
    ("PROCEDURE", OtherStatementKind::Routine),
    ("PACKAGE", OtherStatementKind::Routine),
    ("LIBRARY", OtherStatementKind::Routine),
    ("TRIGGER", OtherStatementKind::Trigger),
    ("EVENT", OtherStatementKind::Event),
    ("USER", OtherStatementKind::Account),
    ("ROLE", OtherStatementKind::Account),
    ("SERVER", OtherStatementKind::Server),
    ("SPATIAL REFERENCE SYSTEM", OtherStatementKind::Server),
];

impl DdlParser<'_> {
    /// The statement, if only its kind matters. The cursor is after a `SET STATEMENT … FOR`.
    pub(super) fn other(&mut self) -> Option<OtherStatement> {
        if self.c.is_word(0, "SET") && self.c.is_word(1, "STATEMENT") {
            self.set_statement();
        }
        if self.c.is_end() {
            // Only comments, or only what the server did not execute.
            return Some(OtherStatement {
                kind: OtherStatementKind::Query,
                words: String::new(),
                trigger: None,
            });
        }
        let begins = |reader: &Self, from: usize, words: &str| {
            words
                .split(' ')
                .enumerate()
                .all(|(i, word)| reader.c.is_word(from + i, word))
        };
        let said = |kind, words: &str| {
            let (words, trigger) = (words.to_owned(), None);
            Some(OtherStatement { kind, words, trigger })
        };
        for (words, kind) in STATEMENT_PREFIXES {
            if begins(self, 0, words) {
                return said(*kind, words);
            }
        }
        let verb = ["CREATE", "ALTER"].into_iter().find(|v| self.c.is_word(0, v))?;
        let at = self.skip_attributes(1);
        let (words, kind) = OBJECT_KEYWORDS
            .iter()
            .find(|(words, _)| begins(self, at, words))?;
        let mut other = said(*kind, &format!("{verb} {words}"))?;
        if *kind == OtherStatementKind::Trigger {
            other.trigger = self.trigger();
        }
        Some(other)
    }

    /// Summarizes the trigger that is created: its table stands after the first ON. Its name cannot be ON without
    /// quotes.
    fn trigger(&mut self) -> Option<TriggerSummary> {
        let mark = self.c.mark();
        while !self.c.is_end() && !self.c.is_word(0, "ON") {
            self.c.advance();
        }
        self.c.advance();
        let table = self.table_name().ok();
        let mut names = BTreeSet::new();
        while !self.c.is_end() {
            if let TokenKind::Quoted(name) | TokenKind::Word(name) = self.c.advance().kind {
                let folds = self.context.lower_case_names;
                names.insert(if folds { name.to_lowercase() } else { name });
            }
        }
        self.c.back_to(mark);
        table.map(|table| TriggerSummary { table, names })
    }

    /// `SET STATEMENT a=1, b=2 FOR statement` of MariaDB: the settings are over with the statement.
    fn set_statement(&mut self) {
        let mark = self.c.mark();
        let mut depth = 0usize;
        while !self.c.is_end() {
            if self.c.is_symbol(0, "(") {
                depth += 1;
            } else if self.c.is_symbol(0, ")") {
                depth = depth.saturating_sub(1);
            } else if depth == 0 && self.c.is_word(0, "FOR") {
                self.c.advance();
                return;
            }
            self.c.advance();
        }
        self.c.back_to(mark);
    }

    /// The token after OR REPLACE and DEFINER.
    fn skip_attributes(&self, mut at: usize) -> usize {
        if self.c.is_word(at, "OR") && self.c.is_word(at + 1, "REPLACE") {
            at += 2;
        }
        if self.c.is_word(at, "DEFINER") && self.c.is_symbol(at + 1, "=") {
            at += 3;
            let called = self.c.is_symbol(at, "(") && self.c.is_symbol(at + 1, ")");
            if called || self.c.is_symbol(at, "@") {
                at += 2;
            }
        }
        at
    }
}
