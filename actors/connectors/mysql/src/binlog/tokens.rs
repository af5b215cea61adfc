//! Words and symbols of a logged statement.

use oms_core::TableName;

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
    /// Whether it is this keyword (upper case).
    pub(crate) fn is(&self, keyword: &str) -> bool {
        matches!(self, Self::Word(w) if w.eq_ignore_ascii_case(keyword))
    }

    /// Whether it is one of these keywords.
    pub(crate) fn is_any(&self, keywords: &[&str]) -> bool {
        keywords.iter().any(|keyword| self.is(keyword))
    }

    /// Its text as a name.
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

/// Splits a statement of a session with these bits of `sql_mode`. `None` when something is not closed.
pub(crate) fn tokenize(text: &str, sql_mode: u64) -> Option<Vec<Token>> {
    let mut lexer = Lexer::new(text, sql_mode);
    let tokens = lexer.by_ref().collect();
    (lexer.rest.is_empty() && lexer.executed == 0).then_some(tokens)
}

/// Gives the tokens of a statement. Comments are left out, except that the content of those the server executes
/// (`/*! … */`, `/*M! … */`) is taken as statement text. It ends early in front of what is not closed.
#[derive(Debug)]
pub(crate) struct Lexer<'a> {
    /// The text after the last token.
    pub(crate) rest: &'a str,
    /// How many executed comments are open.
    pub(crate) executed: usize,
    sql_mode: u64,
}

impl<'a> Lexer<'a> {
    pub(crate) fn new(text: &'a str, sql_mode: u64) -> Self {
        Self {
            rest: text,
            executed: 0,
            sql_mode,
        }
    }
}

impl Iterator for Lexer<'_> {
    type Item = Token;

    fn next(&mut self) -> Option<Token> {
        loop {
            let rest = self.rest;
            let c = rest.chars().next()?;
            let tail = rest.get(c.len_utf8()..).unwrap_or_default();
            if c.is_whitespace() || c == '\0' {
                self.rest = tail;
            } else if c == '#' || rest.starts_with("--") && is_line_comment(rest) {
                self.rest = rest.split_once('\n').map_or("", |(_, r)| r);
            } else if let Some(inner) = rest.strip_prefix("/*!").or_else(|| rest.strip_prefix("/*M!")) {
                self.executed += 1;
                self.rest = inner.trim_start_matches(|d: char| d.is_ascii_digit());
            } else if rest.starts_with("/*") {
                self.rest = rest.get(2..)?.split_once("*/")?.1;
            } else if self.executed > 0 && rest.starts_with("*/") {
                self.executed -= 1;
                self.rest = rest.get(2..)?;
            } else if matches!(c, '`' | '"' | '\'') {
                let (value, after) = quoted(tail, c, has_escapes(c, self.sql_mode))?;
                self.rest = after;
                return Some(if c == '\'' {
                    Token::Text
                } else {
                    Token::Quoted(value)
                });
            } else if is_name(c) {
                let end = rest.find(|d| !is_name(d)).unwrap_or(rest.len());
                let (word, after) = rest.split_at_checked(end)?;
                self.rest = after;
                return Some(Token::Word(word.to_owned()));
            } else {
                self.rest = tail;
                return Some(Token::Symbol(c));
            }
        }
    }
}

/// Whether a quote begins a string, not a name.
pub(crate) fn begins_string(quote: char, sql_mode: u64) -> bool {
    quote == '\'' || quote == '"' && sql_mode & ANSI_QUOTES == 0
}

/// Whether backslashes escape between such quotes.
pub(crate) fn has_escapes(quote: char, sql_mode: u64) -> bool {
    begins_string(quote, sql_mode) && sql_mode & NO_BACKSLASH_ESCAPES == 0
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

fn is_line_comment(text: &str) -> bool {
    text.chars()
        .nth(2)
        .is_none_or(|c| c.is_whitespace() || c.is_control())
}

fn is_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_' || c == '$' || !c.is_ascii()
}

/// The text up to the closing quote and what is behind it. A doubled quote stands for one.
fn quoted(text: &str, quote: char, escapes: bool) -> Option<(String, &str)> {
    let mut out = String::new();
    let mut chars = text.char_indices();
    while let Some((i, c)) = chars.next() {
        if c == '\\' && escapes {
            out.push(chars.next()?.1);
        } else if c == quote {
            let behind = text.get(i + c.len_utf8()..)?;
            if !behind.starts_with(quote) {
                return Some((out, behind));
            }
            chars.next();
            out.push(c);
        } else {
            out.push(c);
        }
    }
    None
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
