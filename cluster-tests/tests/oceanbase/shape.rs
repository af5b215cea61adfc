//! Reduces SQL to shapes: the syntax and the server's names that it uses, without values and users' names.
//!
//! Each query block, table element and function has a shape of its own. Whole statements would differ with every table and batch.

use std::collections::BTreeSet;

use oms_sql::{Dialect, Lexer, Token, TokenKind};

/// Words that every server accepts, and whose presence depends on the rows.
const UNIVERSAL: [&str; 15] = [
    "AND", "OR", "NOT", "IS", "NULL", "TRUE", "FALSE", "IN", "BETWEEN", "ASC", "DESC", "CASE", "WHEN",
    "THEN", "ELSE",
];
/// Words that may precede a parenthesis without being a function.
const CLAUSES: [&str; 12] = [
    "VALUES",
    "WHERE",
    "FROM",
    "JOIN",
    "ON",
    "SELECT",
    "EXISTS",
    "PARTITION",
    "KEY",
    "INDEX",
    "USING",
    "ALL",
];

/// What a pair of parentheses, or a whole statement, holds.
#[derive(Debug, PartialEq)]
enum Scope {
    /// A statement or subquery, with its words so far.
    Block(Vec<String>),
    /// A list of table elements or alterations. Each is a shape, which begins with the first `head` words.
    Elements { words: Vec<String>, head: usize },
    /// The arguments of CAST.
    Cast,
    /// Anything else. Its words belong to the scope around it.
    Expression,
}

#[derive(Debug)]
struct ShapeReader {
    scopes: Vec<Scope>,
    shapes: BTreeSet<String>,
}

/// The shapes in a packet of statements.
pub(super) fn shapes(sql: &str) -> BTreeSet<String> {
    let mut lexer = Lexer::new(sql, Dialect::CLIENT);
    let tokens: Vec<Token<'_>> = std::iter::from_fn(|| lexer.next_token().unwrap()).collect();

    let mut reader = ShapeReader {
        scopes: Vec::new(),
        shapes: BTreeSet::new(),
    };
    for statement in tokens.split(|token| token.is(";")) {
        reader.read_statement(statement);
    }
    reader.shapes
}

/// The word of a token, unless it is a value, an alias or a name that omsnode or the suite has made up.
fn significant_word(token: &Token<'_>) -> Option<String> {
    let word = token.text.to_uppercase();
    let is_value = word.starts_with(|c: char| c.is_ascii_digit());
    let is_introducer = word.starts_with('_') && !word.starts_with("__");
    let is_made_up = word.len() == 1
        || word.starts_with("OMS")
        || word.starts_with("COLUMN_") && word.ends_with(char::is_numeric);

    let is_significant = !(is_value || is_introducer || is_made_up || UNIVERSAL.contains(&word.as_str()));
    (token.kind == TokenKind::Word && is_significant).then_some(word)
}

/// Whether the next token is a character set or collation. omsnode takes those from the server's own lists.
fn precedes_charset(before: &[Token<'_>]) -> bool {
    match before {
        [.., first, second] if first.is("CHARACTER") && second.is("SET") => true,
        [rest @ .., last] if last.is("=") => precedes_charset(rest),
        [.., last] => ["COLLATE", "CHARSET", "USING"].iter().any(|word| last.is(word)),
        [] => false,
    }
}

impl ShapeReader {
    fn read_statement(&mut self, tokens: &[Token<'_>]) {
        self.scopes.push(match tokens {
            [verb, object, ..] if verb.is("ALTER") && object.is("TABLE") => Scope::Elements {
                words: Vec::new(),
                head: 2,
            },
            _ => Scope::Block(Vec::new()),
        });

        for (at, token) in tokens.iter().enumerate() {
            let (before, after) = (&tokens[..at], &tokens[at + 1..]);
            match token.kind {
                TokenKind::Symbol('(') => self.open(before.last(), after.first()),
                TokenKind::Symbol(')') if self.scopes.len() > 1 => self.close(),
                TokenKind::Symbol(',') => self.end_element(),
                _ if precedes_charset(before) => {}
                _ => self.read_word(token, before.last(), after.first()),
            }
        }

        while !self.scopes.is_empty() {
            self.close();
        }
    }

    fn read_word(&mut self, token: &Token<'_>, previous: Option<&Token<'_>>, next: Option<&Token<'_>>) {
        let Some(word) = significant_word(token) else {
            return;
        };
        let is_call = next.is_some_and(|next| next.is("(") && next.start == token.end())
            && !CLAUSES.contains(&word.as_str());

        match self.scopes.last() {
            Some(Scope::Elements { .. }) => self.add(word),
            Some(Scope::Cast) if previous.is_some_and(|previous| previous.is("AS")) => {
                self.shapes.insert(format!("CAST(AS {word})"));
            }
            Some(Scope::Cast) if word == "AS" => {}
            _ if is_call => {
                self.shapes.insert(format!("{word}()"));
            }
            _ if ["COLLATE", "USING", "END"].contains(&word.as_str()) => {
                self.shapes.insert(word);
            }
            _ => self.add(word),
        }
    }

    fn open(&mut self, previous: Option<&Token<'_>>, next: Option<&Token<'_>>) {
        let query = next.filter(|next| next.is("SELECT") || next.is("VALUES"));
        let begins_table = match self.scopes.as_slice() {
            [Scope::Block(words)] => words.starts_with(&["CREATE".to_owned(), "TABLE".to_owned()]),
            _ => false,
        };

        if let Some(query) = query {
            self.add(format!("({})", query.text.to_uppercase()));
            self.scopes.push(Scope::Block(Vec::new()));
        } else if begins_table {
            let words = vec!["CREATE TABLE (".to_owned()];
            self.scopes.push(Scope::Elements { words, head: 1 });
        } else if previous.is_some_and(|previous| previous.is("CAST")) {
            self.scopes.push(Scope::Cast);
        } else {
            self.scopes.push(Scope::Expression);
        }
    }

    /// Adds a word to the innermost block or element, unless that has it already.
    fn add(&mut self, word: String) {
        let words = self.scopes.iter_mut().rev().find_map(|scope| match scope {
            Scope::Block(words) | Scope::Elements { words, .. } => Some(words),
            Scope::Cast | Scope::Expression => None,
        });
        if let Some(words) = words.filter(|words| !words.contains(&word)) {
            words.push(word);
        }
    }

    fn end_element(&mut self) {
        if let Some(Scope::Elements { words, head }) = self.scopes.last_mut() {
            self.shapes.insert(words.join(" "));
            words.truncate(*head);
        }
    }

    fn close(&mut self) {
        if let Some(Scope::Block(words) | Scope::Elements { words, .. }) = self.scopes.pop()
            && !words.is_empty()
        {
            self.shapes.insert(words.join(" "));
        }
    }
}

#[test]
fn values_names_and_list_lengths_do_not_count() {
    assert_eq!(
        shapes("INSERT INTO `a`.`b` (`x`) VALUES (1, 'it''s; so', NULL), (2, _latin1 X'59', -3e5)"),
        shapes("insert into `c`.`d` (`y`, `z`) values (7)"),
    );
}

#[test]
fn statements_that_ce_refuses_differ_from_those_that_it_accepts() {
    let pairs = [
        (
            "SELECT STRAIGHT_JOIN r.content FROM `f` JOIN `r`",
            "SELECT r.content FROM `f` JOIN `r`",
        ),
        ("DROP USER IF EXISTS 'a'", "DROP USER 'a'"),
        (
            "SELECT MAX(n.ora_rowscn) FROM `t` n LEFT JOIN `t` o ON n.`a` = o.`a`",
            "SELECT MAX(n.`a`) FROM (SELECT n.`a` FROM `t` n WHERE n.ora_rowscn > 1) n LEFT JOIN `t` o ON n.`a` = o.`a`",
        ),
        (
            "CREATE TABLE `t` (`a` TEXT, FULLTEXT KEY `f` (`a`))",
            "CREATE TABLE `t` (`a` TEXT, KEY `f` (`a`(9)))",
        ),
        ("SELECT CAST(`a` AS FLOAT)", "SELECT CAST(`a` AS CHAR)"),
    ];
    for (refused, accepted) in pairs {
        assert!(!shapes(refused).is_subset(&shapes(accepted)), "{refused}");
    }
}
