//! Splits SQL text into tokens: words, quoted strings and identifiers, and symbols.

use thiserror::Error;

use crate::{CommentSyntax, Dialect, EscapeMode, unquote};

/// The kind of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenKind {
    /// A keyword, an identifier without quotes, or digits.
    Word,
    /// A quoted identifier, decoded.
    Identifier(String),
    /// A string, decoded.
    String(String),
    /// Any other character.
    Symbol(char),
}

/// A token of a statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token<'t> {
    /// The kind of token.
    pub kind: TokenKind,
    /// As it is written.
    pub text: &'t str,
    /// The token's first byte in the statement.
    pub start: usize,
}

impl Token<'_> {
    /// The byte after it.
    pub fn end(&self) -> usize {
        self.start + self.text.len()
    }

    /// Whether the token is this keyword or symbol.
    pub fn is(&self, word: &str) -> bool {
        matches!(self.kind, TokenKind::Word | TokenKind::Symbol(_)) && self.text.eq_ignore_ascii_case(word)
    }

    /// Whether the token is a string.
    pub fn is_string(&self) -> bool {
        matches!(self.kind, TokenKind::String(_))
    }

    /// The identifier that it may be.
    pub fn name(&self) -> Option<String> {
        match &self.kind {
            TokenKind::Word => Some(self.text.to_owned()),
            TokenKind::Identifier(name) => Some(name.clone()),
            TokenKind::String(_) | TokenKind::Symbol(_) => None,
        }
    }
}

/// Text that cannot be tokenized, with the byte offset at which it begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum LexError {
    /// A quote without an end.
    #[error("an open quote")]
    OpenQuote(usize),
    /// A comment without an end.
    #[error("an open comment")]
    OpenComment(usize),
    /// A comment where the dialect has none.
    #[error("a comment")]
    Comment(usize),
}

impl LexError {
    /// The byte at which it begins.
    pub fn offset(self) -> usize {
        let (Self::OpenQuote(at) | Self::OpenComment(at) | Self::Comment(at)) = self;
        at
    }
}

/// Splits SQL text into tokens. After an error it is positioned before the text that it could not read.
#[derive(Clone, Debug)]
pub struct Lexer<'t> {
    text: &'t str,
    dialect: Dialect,
    at: usize,
    /// Where the versioned comments begin whose content is being read.
    open: Vec<usize>,
    edges: usize,
}

impl<'t> Lexer<'t> {
    /// At the beginning of a text.
    pub fn new(text: &'t str, dialect: Dialect) -> Self {
        Self {
            text,
            dialect,
            at: 0,
            open: Vec::new(),
            edges: 0,
        }
    }

    /// Bytes read so far.
    pub fn offset(&self) -> usize {
        self.at
    }

    /// The unread text.
    pub fn rest(&self) -> &'t str {
        self.text.get(self.at..).unwrap_or_default()
    }

    /// Whether the lexer stands inside a versioned comment.
    pub fn in_versioned_comment(&self) -> bool {
        !self.open.is_empty()
    }

    /// How many versioned comments have opened or closed since the last call.
    pub fn take_comment_edges(&mut self) -> usize {
        std::mem::take(&mut self.edges)
    }

    /// Reads so many bytes, which must end a character; else all that is left.
    pub fn take(&mut self, bytes: usize) -> &'t str {
        let rest = self.rest();
        let taken = rest.get(..bytes).unwrap_or(rest);
        self.at += taken.len();
        taken
    }

    /// Reads characters as long as they are wanted.
    pub fn take_while(&mut self, wanted: impl Fn(char) -> bool) -> &'t str {
        let rest = self.rest();
        self.take(rest.find(|c| !wanted(c)).unwrap_or(rest.len()))
    }

    /// Reads a word.
    pub fn word(&mut self) -> &'t str {
        let dialect = self.dialect;
        self.take_while(|c| dialect.is_word_character(c))
    }

    /// Reads the quotes that begin here, and gives their content.
    ///
    /// # Errors
    /// They are not closed.
    pub fn quoted(&mut self) -> Result<String, LexError> {
        let quote = self.rest().chars().next();
        let escapes = quote.map_or(EscapeMode::None, |quote| self.dialect.escapes_in(quote));
        let (content, length) = unquote(self.rest(), escapes).ok_or(LexError::OpenQuote(self.at))?;
        self.at += length;
        Ok(content)
    }

    /// Goes to the next token, or to the end.
    ///
    /// # Errors
    /// A comment is not closed, or not allowed.
    pub fn skip_space(&mut self) -> Result<(), LexError> {
        let unicode = self.dialect.unicode_spaces;
        loop {
            self.take_while(|c| c.is_whitespace() && (unicode || c.is_ascii()));
            let rest = self.rest();
            if let Some(body) = rest.strip_prefix("/*") {
                self.comment(body)?;
            } else if rest.starts_with("*/") && self.open.pop().is_some() {
                self.at += 2;
                self.edges += 1;
            } else if self.dialect.comments != CommentSyntax::Printed && is_line_comment(rest) {
                self.take_while(|c| c != '\n');
            } else {
                return match self.open.last() {
                    Some(at) if rest.is_empty() => Err(LexError::OpenComment(*at)),
                    _ => Ok(()),
                };
            }
        }
    }

    /// Reads the next token; `None` at the end.
    ///
    /// # Errors
    /// A quote or a comment is not closed, or a comment is not allowed.
    pub fn next_token(&mut self) -> Result<Option<Token<'t>>, LexError> {
        self.skip_space()?;
        let start = self.at;
        let kind = match self.rest().chars().next() {
            None => return Ok(None),
            Some(quote) if self.dialect.begins_string(quote) => TokenKind::String(self.quoted()?),
            Some('`' | '"') => TokenKind::Identifier(self.quoted()?),
            Some(c) if self.dialect.is_word_character(c) => {
                self.word();
                TokenKind::Word
            }
            Some(c) => {
                self.take(c.len_utf8());
                TokenKind::Symbol(c)
            }
        };
        let text = self.text.get(start..self.at).unwrap_or_default();
        Ok(Some(Token { kind, text, start }))
    }

    /// At `/*`, which `body` follows: enters a comment whose content counts, or skips another.
    fn comment(&mut self, body: &str) -> Result<(), LexError> {
        let versioned = body.strip_prefix('M').unwrap_or(body).strip_prefix('!');
        if let Some(inner) = versioned
            && let Some(digits) = self.dialect.executes(body.starts_with('M'), inner)
        {
            self.open.push(self.at);
            self.edges += 1;
            self.at = self.text.len() - inner.len() + digits;
            return Ok(());
        }
        if self.dialect.comments == CommentSyntax::Printed {
            return Err(LexError::Comment(self.at));
        }
        let length = comment_length(body, versioned.is_some()).ok_or(LexError::OpenComment(self.at))?;
        self.at += 2 + length;
        Ok(())
    }
}

/// Bytes up to the end of a comment. Only a versioned one may hold others.
fn comment_length(body: &str, nests: bool) -> Option<usize> {
    let (mut depth, mut at) = (1usize, 0usize);
    while depth > 0 {
        match body.as_bytes().get(at..at + 2)? {
            b"*/" => depth -= 1,
            b"/*" if nests => depth += 1,
            _ => {
                at += 1;
                continue;
            }
        }
        at += 2;
    }
    Some(at)
}

/// `#`, or two dashes before white space or the end: `5--3` is a subtraction.
fn is_line_comment(text: &str) -> bool {
    let is_space = |c: char| c.is_ascii_whitespace() || c.is_ascii_control();
    text.starts_with('#')
        || text
            .strip_prefix("--")
            .is_some_and(|rest| rest.chars().next().is_none_or(is_space))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(text: &str, dialect: Dialect) -> Result<String, LexError> {
        let mut lexer = Lexer::new(text, dialect);
        let mut all = Vec::new();
        while let Some(token) = lexer.next_token()? {
            all.push(token.text);
        }
        Ok(all.join("|"))
    }

    #[test]
    fn versioned_comments_count_as_the_dialect_says() {
        let text = "a /*!50100 b */ /*!80000 c /* d */ */ /*M!100100 e */ /* f */ 5--3 -- g\n# h";
        let by = |mariadb, version| CommentSyntax::ExecutedBy { mariadb, version };
        for (comments, expected) in [
            (CommentSyntax::Skipped, "a|5|-|-|3"),
            (CommentSyntax::Executed, "a|b|c|e|5|-|-|3"),
            (by(false, 50_744), "a|b|5|-|-|3"),
            (by(false, 80_400), "a|b|c|5|-|-|3"),
            (by(true, 101_106), "a|b|e|5|-|-|3"),
        ] {
            let dialect = Dialect {
                comments,
                ..Dialect::CLIENT
            };
            assert_eq!(texts(text, dialect).as_deref(), Ok(expected), "{comments:?}");
        }
        assert_eq!(texts(text, Dialect::PRINTED), Err(LexError::Comment(27)));
    }

    #[test]
    fn the_sql_mode_decides_where_a_quote_ends() {
        let text = r#""a\" 'b' \"" c"#;
        assert_eq!(texts(text, Dialect::CLIENT).as_deref(), Ok(r#""a\" 'b' \""|c"#));
        let ansi = Dialect::CLIENT.with_modes(true, false);
        assert_eq!(texts(text, ansi).as_deref(), Ok(r#""a\"|'b'|\|""|c"#));
    }

    #[test]
    fn what_is_not_closed_is_an_error_at_its_beginning() {
        for (text, error) in [
            ("a 'b", LexError::OpenQuote(2)),
            ("a `b", LexError::OpenQuote(2)),
            ("a /* b", LexError::OpenComment(2)),
            ("a /*/", LexError::OpenComment(2)),
            ("a /*! b", LexError::OpenComment(2)),
        ] {
            assert_eq!(texts(text, Dialect::CLIENT), Err(error), "{text}");
        }
    }
}
