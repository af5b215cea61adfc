//! Tokenizes a logged statement.

use oms_core::TableName;
use oms_sql::{Dialect, Lexer, TokenKind};

/// A piece of a statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Token {
    /// A keyword or an unquoted name, as written.
    Word(String),
    /// A name in backticks, or a text in double quotes, which may be a name (`ANSI_QUOTES`).
    Quoted(String),
    /// A text in single quotes.
    Text,
    /// Any other character.
    Symbol(char),
}

impl Token {
    /// Whether the token is this keyword (upper case).
    pub(crate) fn is(&self, keyword: &str) -> bool {
        matches!(self, Self::Word(w) if w.eq_ignore_ascii_case(keyword))
    }

    /// Whether the token is one of these keywords.
    pub(crate) fn is_any(&self, keywords: &[&str]) -> bool {
        keywords.iter().any(|keyword| self.is(keyword))
    }

    /// The token's text as a name.
    pub(crate) fn name(&self) -> Option<&str> {
        match self {
            Self::Word(name) | Self::Quoted(name) => Some(name),
            _ => None,
        }
    }
}

/// The bits of `sql_mode` that decide where a quoted text ends.
pub(crate) const ANSI_QUOTES: u64 = 1 << 2;
pub(crate) const NO_BACKSLASH_ESCAPES: u64 = 1 << 20;

/// How a session with these bits of `sql_mode` writes.
pub(crate) fn dialect(sql_mode: u64) -> Dialect {
    Dialect {
        unicode_spaces: true,
        ..Dialect::CLIENT.with_modes(sql_mode & ANSI_QUOTES != 0, sql_mode & NO_BACKSLASH_ESCAPES != 0)
    }
}

/// Splits a statement of a session with these bits of `sql_mode`. `None` when something is not closed.
pub(crate) fn tokenize(text: &str, sql_mode: u64) -> Option<Vec<Token>> {
    let mut tokens = Tokens::new(text, sql_mode);
    let all = tokens.by_ref().collect();
    (tokens.0.rest().is_empty() && !tokens.0.in_versioned_comment()).then_some(all)
}

/// The tokens of a statement, including the content of versioned comments. Ends early at an unterminated token.
#[derive(Debug)]
pub(crate) struct Tokens<'a>(pub(crate) Lexer<'a>);

impl<'a> Tokens<'a> {
    pub(crate) fn new(text: &'a str, sql_mode: u64) -> Self {
        Self(Lexer::new(text, dialect(sql_mode)))
    }
}

impl Iterator for Tokens<'_> {
    type Item = Token;

    fn next(&mut self) -> Option<Token> {
        loop {
            let token = self.0.next_token().ok()??;
            return Some(match token.kind {
                TokenKind::Symbol('\0') => continue,
                TokenKind::Symbol(c) => Token::Symbol(c),
                TokenKind::Word => Token::Word(token.text.to_owned()),
                TokenKind::String(_) if token.text.starts_with('\'') => Token::Text,
                TokenKind::String(name) | TokenKind::Identifier(name) => Token::Quoted(name),
            });
        }
    }
}

/// The name at the front, with or without its database, and the tokens after it.
pub(crate) fn qualified<'t>(tokens: &'t [Token], database: &str) -> Option<(TableName, &'t [Token])> {
    match tokens {
        [first, Token::Symbol('.'), second, rest @ ..] => {
            Some((TableName::new(first.name()?, second.name()?), rest))
        }
        [only, rest @ ..] => Some((TableName::new(database, only.name()?), rest)),
        [] => None,
    }
}

/// The tokens after any of these keywords at the front.
pub(crate) fn after_any<'t>(mut tokens: &'t [Token], keywords: &[&str]) -> &'t [Token] {
    while let [first, rest @ ..] = tokens
        && first.is_any(keywords)
    {
        tokens = rest;
    }
    tokens
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Option<Vec<String>> {
        let names = |t: &Token| match t {
            Token::Text => "''".to_owned(),
            Token::Symbol(c) => c.to_string(),
            other => other.name().unwrap_or_default().to_owned(),
        };
        tokenize(text, 0).map(|tokens| tokens.iter().map(names).collect())
    }

    #[test]
    fn comments_quotes_and_executed_comments() {
        let text = "/* c */ DROP -- x\n TABLE /*!40000 IF */ # y\n `a``b`.\"c\\\"d\" '/*' 'it''s' 1--2";
        assert_eq!(
            words(text).unwrap(),
            [
                "DROP", "TABLE", "IF", "a`b", ".", "c\"d", "''", "''", "1", "-", "-", "2"
            ]
        );
        assert_eq!(words("/*M!100100 ALTER*/ T").unwrap(), ["ALTER", "T"]);
        for open in ["'a", "`a", "/* a", "/*!40000 a", "\"a\\\""] {
            assert_eq!(words(open), None, "{open}");
        }
        assert_eq!(tokenize("'a\\' b", NO_BACKSLASH_ESCAPES).unwrap().len(), 2);
        assert_eq!(tokenize("\"a\\\" b", ANSI_QUOTES).unwrap().len(), 2);
    }
}
