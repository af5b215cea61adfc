//! Tokens of the DDL grammar: those of the lexer, with numbers and operators.

use oms_sql::{CommentSyntax, Dialect, LexError, Lexer};

use crate::SchemaError;

/// The kind of a token. String literals and quoted identifiers are unescaped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TokenKind {
    /// A word without quotes: a keyword, a function, a name.
    Word(String),
    /// A name in backticks, or in double quotes where the dialect says so.
    Quoted(String),
    /// A text literal.
    Text(String),
    /// A number, without sign.
    Number(String),
    /// `b'01'`, `x'0F'`, `0x0F`, as written.
    Bits(String),
    /// Punctuation and operators.
    Symbol(&'static str),
    /// The end of the text.
    End,
}

/// A token and the bytes it covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Token {
    pub(super) kind: TokenKind,
    pub(super) start: usize,
    pub(super) end: usize,
    /// How many versioned comments opened or closed before this token.
    pub(super) comment_edges: usize,
}

/// Longest first.
const SYMBOLS: &[&str] = &[
    "->>", "<=>", ":=", "->", "<<", ">>", "<=", ">=", "<>", "!=", "&&", "||", "(", ")", ",", ".", "=", "<",
    ">", "+", "-", "*", "/", "%", "!", "&", "|", "^", "~", "@", ";", ":", "?", "{", "}",
];

/// Splits a text into tokens. What is inside versioned comments (`/*!50100 … */`, `/*M! … */`)
/// counts as text, because the server that printed them executes it.
pub(super) fn tokenize(source: &str) -> Result<Vec<Token>, SchemaError> {
    let (tokens, error) = tokenize_as(source, Dialect::PRINTED);
    error.map_or(Ok(tokens), Err)
}

/// Splits a text of a dialect into tokens: those before what is not understood, and the error.
pub(super) fn tokenize_as(source: &str, dialect: Dialect) -> (Vec<Token>, Option<SchemaError>) {
    let mut lexer = Tokenizer {
        lexer: Lexer::new(source, dialect),
        dialect,
        name_ends: None,
        after_dot: None,
    };
    let mut tokens = Vec::new();
    loop {
        match lexer.next() {
            Ok(token) => {
                let done = token.kind == TokenKind::End;
                tokens.push(token);
                if done {
                    return (tokens, None);
                }
            }
            Err(error) => return (tokens, Some(error)),
        }
    }
}

struct Tokenizer<'a> {
    lexer: Lexer<'a>,
    dialect: Dialect,
    /// Where a name ended that may continue with a dot.
    name_ends: Option<usize>,
    /// Where the dot after a name ended.
    after_dot: Option<usize>,
}

fn not_understood(construct: impl Into<String>, offset: usize) -> SchemaError {
    SchemaError::NotUnderstood {
        construct: construct.into(),
        offset,
    }
}

fn unreadable(error: LexError) -> SchemaError {
    not_understood(error.to_string(), error.offset())
}

impl Tokenizer<'_> {
    fn next(&mut self) -> Result<Token, SchemaError> {
        self.lexer.skip_space().map_err(unreadable)?;
        let start = self.lexer.offset();
        let kind = self.kind(start)?;
        let end = self.lexer.offset();
        let mut comment_edges = self.lexer.take_comment_edges();
        if self.dialect.comments != CommentSyntax::Printed {
            // Expressions are rendered again, without their comments.
            comment_edges = 0;
            let is_name = matches!(kind, TokenKind::Word(_) | TokenKind::Quoted(_));
            let is_dot = kind == TokenKind::Symbol(".") && self.name_ends == Some(start);
            self.name_ends = is_name.then_some(end);
            self.after_dot = is_dot.then_some(end);
        }
        Ok(Token {
            kind,
            start,
            end,
            comment_edges,
        })
    }

    fn kind(&mut self, start: usize) -> Result<TokenKind, SchemaError> {
        let (lexer, dialect) = (&mut self.lexer, self.dialect);
        let rest = lexer.rest();
        let Some(first) = rest.chars().next() else {
            return Ok(TokenKind::End);
        };
        let is_word = dialect.is_word_character(first);
        Ok(match first {
            '"' if dialect.comments == CommentSyntax::Printed => return Err(not_understood("\"", start)),
            quote if dialect.begins_string(quote) => TokenKind::Text(lexer.quoted().map_err(unreadable)?),
            '`' | '"' => TokenKind::Quoted(lexer.quoted().map_err(unreadable)?),
            '.' if self.name_ends == Some(start) => {
                lexer.take(1);
                TokenKind::Symbol(".")
            }
            _ if is_word && self.after_dot == Some(start) => TokenKind::Word(lexer.word().to_owned()),
            '0'..='9' if begins_name(rest, dialect) => TokenKind::Word(lexer.word().to_owned()),
            'b' | 'B' | 'x' | 'X' if rest.get(1..2) == Some("'") => {
                lexer.take(1);
                lexer.quoted().map_err(unreadable)?;
                let written = rest.get(..lexer.offset() - start).unwrap_or_default();
                let digits = written.get(2..written.len() - 1).unwrap_or_default();
                if !digits.bytes().all(|b| b.is_ascii_hexdigit()) {
                    return Err(not_understood("a bit literal", start));
                }
                TokenKind::Bits(written.to_owned())
            }
            '0' if rest.starts_with("0x") || rest.starts_with("0b") => {
                let digits = rest.bytes().skip(2).take_while(u8::is_ascii_hexdigit).count();
                TokenKind::Bits(lexer.take(2 + digits).to_owned())
            }
            '0'..='9' => TokenKind::Number(lexer.take(number_length(rest)).to_owned()),
            '.' if rest.as_bytes().get(1).is_some_and(u8::is_ascii_digit) => {
                TokenKind::Number(lexer.take(number_length(rest)).to_owned())
            }
            _ if is_word => TokenKind::Word(lexer.word().to_owned()),
            _ => {
                let Some(symbol) = SYMBOLS.iter().find(|s| rest.starts_with(**s)) else {
                    let shown: String = rest.chars().take(20).collect();
                    return Err(not_understood(format!("{shown:?}"), start));
                };
                lexer.take(symbol.len());
                TokenKind::Symbol(symbol)
            }
        })
    }
}

fn number_length(rest: &str) -> usize {
    let bytes = rest.as_bytes();
    let mut end = 0;
    while let Some(b) = bytes.get(end) {
        let exponent_sign =
            (*b == b'+' || *b == b'-') && end > 0 && matches!(bytes.get(end - 1), Some(b'e' | b'E'));
        if !(b.is_ascii_digit() || *b == b'.' || exponent_sign || (end > 0 && matches!(b, b'e' | b'E'))) {
            break;
        }
        end += 1;
    }
    end
}

/// Whether digits are the beginning of a name (`2020_orders`) and not of a number (`1e10`, `0xff`).
fn begins_name(rest: &str, dialect: Dialect) -> bool {
    if dialect.comments == CommentSyntax::Printed {
        return false;
    }
    let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
    let tail = rest.get(digits..).unwrap_or("");
    let Some(first) = tail.chars().next().filter(|c| dialect.is_word_character(*c)) else {
        return false;
    };
    let word_end = tail.find(|c| !dialect.is_word_character(c)).unwrap_or(tail.len());
    let word = tail.get(1..word_end).unwrap_or("");
    let is_bits = rest.starts_with('0')
        && digits == 1
        && !word.is_empty()
        && match first {
            'x' => word.bytes().all(|b| b.is_ascii_hexdigit()),
            'b' => word.bytes().all(|b| matches!(b, b'0' | b'1')),
            _ => false,
        };
    let exponent = tail.get(1..).unwrap_or("");
    let unsigned = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
    let exponent_end = unsigned
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(unsigned.len());
    let is_exponent = matches!(first, 'e' | 'E')
        && exponent_end > 0
        && (unsigned.len() < exponent.len()
            || !unsigned
                .get(exponent_end..)
                .and_then(|t| t.chars().next())
                .is_some_and(|c| dialect.is_word_character(c)));
    !(is_bits || is_exponent)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kinds(source: &str) -> Vec<TokenKind> {
        tokenize(source).unwrap().into_iter().map(|t| t.kind).collect()
    }

    #[test]
    fn versioned_comments_are_text_and_others_are_refused() {
        let word = |w: &str| TokenKind::Word(w.into());
        assert_eq!(
            kinds("A /*!50100 B */ /*M!100301 C*/ /*!80000 D*/"),
            [word("A"), word("B"), word("C"), word("D"), TokenKind::End]
        );
        assert!(tokenize("A /* B */").is_err());
        assert!(tokenize("A /*!50100 B").is_err());
        assert!(tokenize("'open").is_err());
    }

    #[test]
    fn quotes_decode() {
        assert_eq!(
            kinds(r"'it''s \\ \' \n'")[0],
            TokenKind::Text("it's \\ ' \n".into())
        );
        assert_eq!(kinds("`a``b c`")[0], TokenKind::Quoted("a`b c".into()));
        assert_eq!(kinds("b'101'")[0], TokenKind::Bits("b'101'".into()));
        assert_eq!(kinds("1.5e+10")[0], TokenKind::Number("1.5e+10".into()));
    }
}
