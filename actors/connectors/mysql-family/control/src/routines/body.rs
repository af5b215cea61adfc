//! Rewrites the names, character sets and collations in a stored routine's text for the destination.

use std::collections::BTreeSet;

use oms_core::TableName;
use oms_mysql_family::catalog::ProgramDefinition;
use oms_sql::{Dialect, Token, TokenKind, quote_identifier};

use super::{RoutineTarget, parts::names_charset, tokens::is_at};

/// Words after which a name is that of a table.
const BEFORE_TABLES: [&str; 6] = ["FROM", "JOIN", "INTO", "UPDATE", "TABLE", "TRUNCATE"];
/// Beginnings of the names of character sets that a destination may lack. A word after CHARSET may be something else.
pub(super) const CHARSETS: [&str; 21] = [
    "utf", "ucs2", "latin", "ascii", "gb", "big5", "cp", "euc", "sjis", "ujis", "koi8", "greek", "hebrew",
    "tis620", "mac", "armscii8", "dec8", "geostd8", "hp8", "keybcs2", "swe7",
];

/// Rewrites the text of one routine.
pub(super) struct RoutineRewriter<'a> {
    program: &'a ProgramDefinition,
    target: &'a RoutineTarget,
    /// The routine's database at the destination.
    database: &'a str,
    notes: BTreeSet<String>,
}

impl<'a> RoutineRewriter<'a> {
    pub(super) fn new(program: &'a ProgramDefinition, target: &'a RoutineTarget, database: &'a str) -> Self {
        Self {
            program,
            target,
            database,
            notes: BTreeSet::new(),
        }
    }

    pub(super) fn into_notes(self) -> Vec<String> {
        self.notes.into_iter().collect()
    }

    /// The text from the first of these tokens to the last.
    ///
    /// # Errors
    /// When a reference to a renamed object is ambiguous.
    pub(super) fn text(&mut self, tokens: &[Token<'_>]) -> Result<String, String> {
        self.refuse_changed_columns(tokens)?;
        let source = self.program.statement.as_str();
        let mut text = String::new();
        let mut copied = tokens.first().map_or(0, |t| t.start);
        let mut at = 0;
        while let Some(token) = tokens.get(at) {
            let (replacement, taken) = match self.qualified(tokens, at) {
                Some(name) => (Some(name), 3),
                None => (self.replace_token(tokens, at)?, 1),
            };
            at += taken;
            if let Some(replacement) = replacement {
                text.push_str(source.get(copied..token.start).unwrap_or_default());
                text.push_str(&replacement);
                copied = tokens.get(at - 1).map_or(copied, Token::end);
            }
        }
        let end = tokens.last().map_or(copied, Token::end);
        text.push_str(source.get(copied..end).unwrap_or_default());
        Ok(text)
    }

    /// Whether the destination takes both for the same name.
    fn same_at_destination(&self, a: &str, b: &str) -> bool {
        a == b || (self.target.destination_folds && a.to_lowercase() == b.to_lowercase())
    }

    /// For `database.object` from this place on: the same at the destination.
    fn qualified(&self, tokens: &[Token<'_>], at: usize) -> Option<String> {
        if !is_at(tokens, Some(at + 1), &["."]) || is_at(tokens, at.checked_sub(1), &[".", "@"]) {
            return None;
        }
        let (first, second) = (tokens.get(at)?, tokens.get(at + 2)?);
        let (database, name) = (first.name()?, second.name()?);
        let called = is_at(tokens, Some(at + 3), &["("]) || is_at(tokens, at.checked_sub(1), &["CALL"]);
        let is_table = is_at(tokens, at.checked_sub(1), &BEFORE_TABLES);
        let to = match self.target.table(&database, &name) {
            Some(to) => to,
            None if called || is_table => TableName::new(self.target.database(&database), &name),
            // A table and its column.
            None => return None,
        };
        let part = |token: &Token<'_>, from: &str, to: &str| match self.same_at_destination(from, to) {
            true => token.text.to_owned(),
            false => quote_identifier(to),
        };
        Some(format!(
            "{}.{}",
            part(first, &database, &to.database),
            part(second, &name, &to.table)
        ))
    }

    /// The replacement of one token, if any.
    fn replace_token(&mut self, tokens: &[Token<'_>], at: usize) -> Result<Option<String>, String> {
        let Some(token) = tokens.get(at) else {
            return Ok(None);
        };
        let before = |words: &[&str]| is_at(tokens, at.checked_sub(1), words);
        let Some(name) = token.name() else {
            return self.refuse_dynamic_names(tokens, token).map(|()| None);
        };
        if names_charset(tokens, at) {
            return Ok(Some(self.charset(token.text)));
        }
        if before(&["COLLATE"]) && name.contains('_') {
            return Ok(Some(self.collation(&name)));
        }
        let Some(to) = self
            .target
            .table(&self.program.database, &name)
            .filter(|_| !before(&[".", "@"]))
        else {
            return Ok(None);
        };
        let stays = self.same_at_destination(&to.database, self.database);
        if stays && self.same_at_destination(&to.table, &name) {
            return Ok(None);
        }
        if stays && to.table.to_lowercase() == name.to_lowercase() {
            // Whatever else it may be, a keyword, a column or a variable, is the same in any case.
            let bare = token.kind == TokenKind::Word;
            return Ok(Some(if bare {
                to.table
            } else {
                quote_identifier(&to.table)
            }));
        }
        if before(&BEFORE_TABLES) {
            return Ok(Some(if stays {
                quote_identifier(&to.table)
            } else {
                to.to_string()
            }));
        }
        if is_at(tokens, Some(at + 1), &["."]) && names_table(tokens, &name) {
            return Ok(Some(quote_identifier(&to.table)));
        }
        Err(format!(
            "it uses the name `{name}`, and the table of that name is {to} at the destination"
        ))
    }

    /// A statement that is prepared from strings cannot be rewritten.
    fn refuse_dynamic_names(&self, tokens: &[Token<'_>], token: &Token<'_>) -> Result<(), String> {
        if !token.is_string() || !tokens.iter().any(|t| t.is("PREPARE") || t.is("IMMEDIATE")) {
            return Ok(());
        }
        let changes = |word: &&str| {
            let table = self.target.table(&self.program.database, word);
            !self.same_at_destination(&self.target.database(word), word)
                || table.is_some_and(|to| !self.same_at_destination(&to.table, word))
        };
        match token
            .text
            .split(|c| !Dialect::CLIENT.is_word_character(c))
            .find(changes)
        {
            Some(word) => Err(format!(
                "it prepares statements from strings with the name `{word}`, which is another at the destination"
            )),
            None => Ok(()),
        }
    }

    fn refuse_changed_columns(&self, tokens: &[Token<'_>]) -> Result<(), String> {
        let names: BTreeSet<String> = tokens
            .iter()
            .filter_map(Token::name)
            .map(|n| n.to_lowercase())
            .collect();
        let has = |name: &str| names.contains(&name.to_lowercase());
        let used = |(table, column): &&(TableName, String)| {
            has(column) && (has(&table.table) || self.target.is_same_name(&table.table, &self.program.table))
        };
        match self.target.changed_columns.iter().find(used) {
            Some((table, column)) => Err(format!(
                "it uses the name `{column}`, and that column of {table} is renamed or left out"
            )),
            None => Ok(()),
        }
    }

    fn charset(&mut self, name: &str) -> String {
        let lower = name.to_lowercase();
        if knows(&self.target.charsets, &lower) || !CHARSETS.iter().any(|c| lower.starts_with(c)) {
            return name.to_owned();
        }
        self.notes.insert(format!("character set {lower} became utf8mb4"));
        "utf8mb4".to_owned()
    }

    /// The collation, or the general or binary one of its character set where the destination does not know it.
    pub(super) fn collation(&mut self, name: &str) -> String {
        let lower = name.to_lowercase();
        if knows(&self.target.collations, &lower) {
            return lower;
        }
        let charset = lower.split('_').next().unwrap_or_default();
        let charset = if knows(&self.target.charsets, charset) {
            charset
        } else {
            "utf8mb4"
        };
        let order = if lower.ends_with("_ci") {
            "general_ci"
        } else {
            "bin"
        };
        let other = format!("{charset}_{order}");
        self.notes.insert(format!("collation {lower} became {other}"));
        other
    }
}

/// Whether a character set or collation is among these. Every server takes both names of utf8mb3.
fn knows(known: &BTreeSet<String>, name: &str) -> bool {
    let (charset, rest) = name.split_at(name.find('_').unwrap_or(name.len()));
    match charset {
        "utf8" | "utf8mb3" => ["utf8", "utf8mb3"]
            .iter()
            .any(|c| known.contains(&format!("{c}{rest}"))),
        _ => known.contains(name),
    }
}

/// Whether the name is that of a table somewhere in the text, so that it is no alias.
fn names_table(tokens: &[Token<'_>], name: &str) -> bool {
    let named = |at: usize| tokens.get(at).and_then(Token::name).is_some_and(|n| n == name);
    (0..tokens.len()).any(|at| {
        let qualified = is_at(tokens, Some(at + 2), &["."]);
        is_at(tokens, Some(at), &BEFORE_TABLES) && named(at + if qualified { 3 } else { 1 })
    })
}

/// The first table that the text reads or writes and the destination does not have.
pub(super) fn absent_name(
    program: &ProgramDefinition,
    target: &RoutineTarget,
    tokens: &[Token<'_>],
) -> Option<String> {
    let before_tables = (0..tokens.len()).filter(|at| {
        is_at(tokens, Some(*at), &BEFORE_TABLES) || is_at(tokens, Some(*at), &["INSERT", "REPLACE", "CALL"])
    });
    let mut names = before_tables.filter_map(|at| {
        let first = tokens.get(at + 1)?.name()?;
        Some(match is_at(tokens, Some(at + 2), &["."]) {
            true => TableName::new(first, tokens.get(at + 3)?.name()?),
            false => TableName::new(&program.database, first),
        })
    });
    let is_absent = |name: &TableName| {
        target.absent.iter().any(|a| {
            target.is_same_name(&a.database, &name.database)
                && (a.table.is_empty() || target.is_same_name(&a.table, &name.table))
        })
    };
    names.find(is_absent).map(|name| name.to_string())
}
