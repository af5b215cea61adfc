//! Splits a stored routine's `SHOW CREATE` output into name, header and body.

use oms_mysql_family::catalog::ProgramDefinition;
use oms_sql::{Token, TokenKind};

use super::tokens::{is_at, tokens};

/// Words between the parameters of a procedure and its body.
const CHARACTERISTICS: [&str; 13] = [
    "COMMENT",
    "LANGUAGE",
    "SQL",
    "NOT",
    "DETERMINISTIC",
    "CONTAINS",
    "NO",
    "READS",
    "MODIFIES",
    "DATA",
    "SECURITY",
    "DEFINER",
    "INVOKER",
];
/// Words that the body of a function begins with, after its label.
const FUNCTION_BODIES: [&str; 7] = ["RETURN", "BEGIN", "IF", "CASE", "LOOP", "WHILE", "REPEAT"];

/// A routine's CREATE statement without its definer, split into parts.
pub(super) struct RoutineParts<'t> {
    /// `TRIGGER`, `AGGREGATE FUNCTION` and so on.
    pub(super) keywords: String,
    statement: &'t str,
    /// The tokens after the name.
    tokens: Vec<Token<'t>>,
    /// The place of the body's first token.
    body: usize,
}

impl<'t> RoutineParts<'t> {
    pub(super) fn parse(program: &'t ProgramDefinition) -> Option<Self> {
        let all = tokens(&program.statement, &program.sql_mode)?;
        let is = |at: usize, word: &str| is_at(&all, Some(at), &[word]);
        // OceanBase prints a definer without quotes.
        let kind = (1..all.len()).find(|&i| is(i, &program.kind) && !is(i - 1, "@") && !is(i + 1, "@"))?;
        let mut keywords = program.kind.to_uppercase();
        if is(kind - 1, "AGGREGATE") {
            keywords.insert_str(0, "AGGREGATE ");
        }
        let name = kind + if is(kind + 1, "IF") { 4 } else { 1 };
        let after = name + if is(name + 1, ".") { 3 } else { 1 };
        let tokens = all.get(after..)?.to_vec();
        let body = body_start(&program.kind, &tokens).filter(|body| *body < tokens.len())?;
        Some(Self {
            keywords,
            statement: &program.statement,
            tokens,
            body,
        })
    }

    pub(super) fn after_name(&self) -> &[Token<'t>] {
        &self.tokens
    }

    pub(super) fn body(&self) -> &[Token<'t>] {
        self.tokens.get(self.body..).unwrap_or_default()
    }

    fn header(&self) -> &[Token<'t>] {
        self.tokens.get(..self.body).unwrap_or_default()
    }

    /// Whether a function or procedure has SQL SECURITY INVOKER.
    pub(super) fn has_invokers_rights(&self) -> bool {
        let mut pairs = self.header().windows(2);
        pairs.any(|pair| matches!(pair, [first, second] if first.is("SECURITY") && second.is("INVOKER")))
    }

    /// When a trigger fires.
    pub(super) fn timing(&self) -> String {
        let words = self.header().iter().take_while(|t| !t.is("ON"));
        words.map(|t| t.text.to_uppercase()).collect::<Vec<_>>().join(" ")
    }

    /// An event's clauses before its status, and its quoted comment.
    pub(super) fn schedule(&self) -> (&str, Option<&str>) {
        let header = self.header();
        let ends = |t: &&Token<'_>| ["ENABLE", "DISABLE", "COMMENT", "DO"].iter().any(|w| t.is(w));
        let start = header.first().map_or(0, |t| t.start);
        let end = header.iter().find(ends).map_or(start, |t| t.start);
        let comment = header.iter().skip_while(|t| !t.is("COMMENT")).nth(1);
        let schedule = self.statement.get(start..end).unwrap_or_default();
        (schedule.trim_end(), comment.map(|t| t.text))
    }

    /// The program's behaviour and timing, in a form that servers do not change.
    pub(super) fn canonical_form(&self) -> Vec<String> {
        let mut essence = match self.keywords.as_str() {
            "TRIGGER" => vec![self.timing()],
            "EVENT" => vec![self.schedule().0.to_uppercase()],
            _ => Vec::new(),
        };
        let body = self.body();
        for (at, token) in body.iter().enumerate() {
            if !names_charset(body, at) && !is_at(body, at.checked_sub(1), &["COLLATE"]) {
                essence.push(
                    token
                        .name()
                        .map_or_else(|| token.text.to_owned(), |n| n.to_lowercase()),
                );
            }
        }
        while essence.last().is_some_and(|last| last == ";") {
            essence.pop();
        }
        essence
    }
}

/// Whether the token at this place is the name of a character set in a type.
pub(super) fn names_charset(tokens: &[Token<'_>], at: usize) -> bool {
    let before = |back: usize, words: &[&str]| is_at(tokens, at.checked_sub(back), words);
    let is_name = tokens.get(at).is_some_and(|t| t.kind == TokenKind::Word);
    is_name && (before(1, &["CHARSET"]) || (before(1, &["SET"]) && before(2, &["CHARACTER", "CHAR"])))
}

fn body_start(kind: &str, tokens: &[Token<'_>]) -> Option<usize> {
    let is = |at: usize, words: &[&str]| is_at(tokens, Some(at), words);
    let mut places = 0..tokens.len();
    match kind {
        "trigger" => {
            let body = places.find(|&i| is(i, &["EACH"]) && is(i + 1, &["ROW"]))? + 2;
            // Triggers are created in their order instead.
            Some(body + if is(body, &["FOLLOWS", "PRECEDES"]) { 2 } else { 0 })
        }
        "event" => Some(places.find(|&i| is(i, &["DO"]))? + 1),
        _ => {
            let mut depth = 0;
            let parameters_end = places.find(|&i| {
                depth += i32::from(is(i, &["("])) - i32::from(is(i, &[")"]));
                depth == 0
            })?;
            let mut places = parameters_end + 1..tokens.len();
            let is_text = |i: usize| tokens.get(i).is_some_and(|t| t.is_string());
            match kind {
                "function" => places.find(|&i| is(i, &FUNCTION_BODIES)),
                _ => places.find(|&i| !is(i, &CHARACTERISTICS) && !is_text(i)),
            }
        }
    }
}
