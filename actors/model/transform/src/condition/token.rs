//! Tokens of conditions: those of the lexer, with exact numbers and operators, and without comments.

use oms_sql::{Dialect, EscapeMode, Lexer};

use super::{ExpressionError, syntax::Syntax};

/// The kind of a token. String literals and identifiers are unescaped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TokenKind {
    /// A word without quotes: a keyword, a function, a name.
    Word(String),
    /// A name in backquotes.
    Name(String),
    /// A text in single quotes.
    Text(String),
    /// `x'0F'` or `0x0F`.
    Bytes(Vec<u8>),
    /// Digits.
    Integer(String),
    /// Digits with a point.
    Decimal(String),
    /// An operator or punctuation.
    Symbol(&'static str),
    /// The end of the text.
    End,
}

/// A token and the number of its first character, from 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Token {
    pub(super) kind: TokenKind,
    pub(super) at: usize,
}

impl Token {
    pub(super) fn is_like(&self) -> bool {
        matches!(&self.kind, TokenKind::Word(word) if word.eq_ignore_ascii_case("like"))
    }
}

/// Longest first.
const SYMBOLS: &[&str] = &[
    "<=>", "<<", ">>", "<=", ">=", "<>", "!=", "&&", "||", "/*", "(", ")", ",", ".", "=", "<", ">", "+", "-",
    "*", "/", "%", "!", "&", "|", "^", "~",
];

/// PostgreSQL lacks these, or gives them another meaning or precedence.
const MYSQL_SYMBOLS: [&str; 8] = ["!", "&&", "&", "|", "^", "~", "<<", ">>"];

/// Without quotes, the servers take these for functions even if a column has the name.
const FUNCTION_WORDS: [&str; 14] = [
    "current_catalog",
    "current_date",
    "current_role",
    "current_schema",
    "current_time",
    "current_timestamp",
    "current_user",
    "localtime",
    "localtimestamp",
    "session_user",
    "system_user",
    "utc_date",
    "utc_time",
    "utc_timestamp",
];

/// Splits a condition.
pub(super) fn tokenize(text: &str, syntax: Syntax) -> Result<Vec<Token>, ExpressionError> {
    let dialect = Dialect {
        escapes: match syntax {
            Syntax::Oms => EscapeMode::Always,
            Syntax::Mysql { escapes: true } => EscapeMode::Server,
            Syntax::Mysql { escapes: false } | Syntax::Postgres => EscapeMode::None,
        },
        ansi_quotes: syntax == Syntax::Postgres,
        ..Dialect::PRINTED
    };
    let mut tokenizer = Tokenizer {
        lexer: Lexer::new(text, dialect),
        at: 1,
        syntax,
    };
    let mut tokens = Vec::new();
    let mut counted = 0;
    loop {
        tokenizer.lexer.take_while(char::is_whitespace);
        let start = tokenizer.lexer.offset();
        tokenizer.at += text.get(counted..start).map_or(0, |read| read.chars().count());
        counted = start;
        let mut kind = tokenizer.next()?;
        // In a pattern the backslashes stay: they distinguish `\%` from `%`.
        if let TokenKind::Text(decoded) = &mut kind
            && syntax == Syntax::Oms
            && tokens.last().is_some_and(Token::is_like)
        {
            let written = text.get(start + 1..tokenizer.lexer.offset() - 1);
            *decoded = written.unwrap_or_default().replace("''", "'");
        }
        if let Some(why) = tokenizer.obstacle(&kind) {
            return Err(ExpressionError::new(tokenizer.at, why));
        }

        let done = kind == TokenKind::End;
        tokens.push(Token {
            kind,
            at: tokenizer.at,
        });
        if done {
            return Ok(tokens);
        }
    }
}

struct Tokenizer<'t> {
    lexer: Lexer<'t>,
    /// The number of the token's first character.
    at: usize,
    syntax: Syntax,
}

impl Tokenizer<'_> {
    /// Why the source would not read the last token as we do.
    fn obstacle(&self, token: &TokenKind) -> Option<String> {
        let is_postgres = self.syntax == Syntax::Postgres;
        let is_function = |word: &str| FUNCTION_WORDS.contains(&word) || (is_postgres && word == "user");
        let not_in_postgres = |what: &str| Some(format!("{what} is not supported in a filter of PostgreSQL"));

        match token {
            _ if self.syntax == Syntax::Oms => None,
            TokenKind::Symbol("-") if self.lexer.rest().starts_with('-') => {
                Some("comments are not part of conditions".to_owned())
            }
            TokenKind::Word(word) if is_function(&word.to_ascii_lowercase()) => Some(format!(
                "the function {word} is not supported; put a column of this name between `"
            )),
            TokenKind::Symbol(symbol) if is_postgres && MYSQL_SYMBOLS.contains(symbol) => {
                not_in_postgres(symbol)
            }
            TokenKind::Word(word) if is_postgres && word == "xor" => not_in_postgres("XOR"),
            TokenKind::Bytes(_) if is_postgres => not_in_postgres("a hexadecimal literal"),
            _ => None,
        }
    }

    fn next(&mut self) -> Result<TokenKind, ExpressionError> {
        let Some(first) = self.lexer.rest().chars().next() else {
            return Ok(TokenKind::End);
        };
        let at = self.at;
        let after = self.lexer.rest().chars().nth(1);
        match (first, after) {
            ('\'', _) => self.quoted('\'').map(TokenKind::Text),
            ('`' | '"', _) if first == '`' || self.syntax == Syntax::Postgres => match self.quoted(first)? {
                name if name.is_empty() => Err(ExpressionError::new(at, "the name is empty")),
                name => Ok(TokenKind::Name(name)),
            },
            ('"', _) => Err(ExpressionError::new(
                at,
                "double quotes are not used: put names between ` and texts between '",
            )),
            ('x' | 'X', Some('\'')) => {
                self.lexer.take(1);
                let digits = self.quoted('\'')?;
                hexadecimal(&digits, at)
            }
            ('0', Some('x')) => {
                self.lexer.take(2);
                let digits = self.lexer.take_while(|c| c.is_ascii_alphanumeric());
                hexadecimal(digits, at)
            }
            ('0'..='9', _) | ('.', Some('0'..='9')) => self.number(at),
            (c, _) if c.is_alphabetic() || c == '_' || c == '$' => {
                let word = self.lexer.word();
                Ok(TokenKind::Word(match self.syntax {
                    Syntax::Postgres => word.to_ascii_lowercase(),
                    Syntax::Oms | Syntax::Mysql { .. } => word.to_owned(),
                }))
            }
            _ => match SYMBOLS.iter().find(|s| self.lexer.rest().starts_with(**s)) {
                Some(&"/*") => Err(ExpressionError::new(at, "comments are not part of conditions")),
                Some(symbol) => {
                    self.lexer.take(symbol.len());
                    Ok(TokenKind::Symbol(symbol))
                }
                None => Err(ExpressionError::new(
                    at,
                    format!("unexpected character {first:?}"),
                )),
            },
        }
    }

    fn number(&mut self, at: usize) -> Result<TokenKind, ExpressionError> {
        let whole = self.lexer.take_while(|c| c.is_ascii_digit());
        let fraction = if self.lexer.rest().starts_with('.') {
            self.lexer.take(1);
            Some(self.lexer.take_while(|c| c.is_ascii_digit()))
        } else {
            None
        };
        if let Some(c) = self
            .lexer
            .rest()
            .chars()
            .next()
            .filter(|c| c.is_alphanumeric() || *c == '_')
        {
            let message = if c.eq_ignore_ascii_case(&'e') {
                "floating point numbers are not exact and cannot be used; write all digits".to_owned()
            } else {
                "a number ends in letters; put a name that begins with a digit between `".to_owned()
            };
            return Err(ExpressionError::new(at, message));
        }
        Ok(match fraction {
            None => TokenKind::Integer(whole.to_owned()),
            Some(fraction) => TokenKind::Decimal(format!("{whole}.{fraction}")),
        })
    }

    fn quoted(&mut self, quote: char) -> Result<String, ExpressionError> {
        let what = if quote == '\'' { "text" } else { "name" };
        let open = |_| ExpressionError::new(self.at, format!("the {what} has no closing {quote}"));
        self.lexer.quoted().map_err(open)
    }
}

fn hexadecimal(digits: &str, at: usize) -> Result<TokenKind, ExpressionError> {
    let wrong = || ExpressionError::new(at, "a hexadecimal literal has pairs of the digits 0-9 and a-f");
    if !digits.len().is_multiple_of(2) || digits.is_empty() {
        return Err(wrong());
    }
    let bytes = digits
        .as_bytes()
        .chunks(2)
        .map(|pair| {
            let text = std::str::from_utf8(pair).ok()?;
            u8::from_str_radix(text, 16).ok()
        })
        .collect::<Option<Vec<u8>>>();
    bytes.map(TokenKind::Bytes).ok_or_else(wrong)
}
