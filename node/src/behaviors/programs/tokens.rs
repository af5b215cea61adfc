//! The text of a program, cut into words, names, strings and signs. Comments and blanks are between tokens.

/// What a token is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A keyword, a number or a name without quotes.
    Word,
    /// A name in quotes.
    Quoted,
    /// A string.
    Text,
    /// Any other character.
    Sign,
}

/// A piece of a statement.
#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'t> {
    pub(super) kind: Kind,
    /// As it is written.
    pub(super) text: &'t str,
    /// Its first byte in the statement.
    pub(super) start: usize,
}

impl Token<'_> {
    pub(super) fn end(&self) -> usize {
        self.start + self.text.len()
    }

    /// Whether it is this keyword or sign.
    pub(super) fn is(&self, word: &str) -> bool {
        matches!(self.kind, Kind::Word | Kind::Sign) && self.text.eq_ignore_ascii_case(word)
    }

    /// The name that it may be.
    pub(super) fn name(&self) -> Option<String> {
        match self.kind {
            Kind::Word => Some(self.text.to_owned()),
            Kind::Quoted => {
                let quote = self.text.get(..1)?;
                let inner = self.text.get(1..)?.strip_suffix(quote)?;
                Some(inner.replace(&quote.repeat(2), quote))
            }
            Kind::Text | Kind::Sign => None,
        }
    }
}

/// Whether the token at this place is one of these keywords or signs.
pub(super) fn is_at(tokens: &[Token<'_>], at: Option<usize>, words: &[&str]) -> bool {
    let token = at.and_then(|at| tokens.get(at));
    token.is_some_and(|t| words.iter().any(|w| t.is(w)))
}

pub(super) fn is_word_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || c == '$' || !c.is_ascii()
}

/// The tokens of a statement as a server reads it under this `sql_mode`.
pub(super) fn tokens<'t>(statement: &'t str, sql_mode: &str) -> Vec<Token<'t>> {
    let has = |mode: &str| sql_mode.split(',').any(|m| m == mode);
    let (ansi_quotes, escapes) = (has("ANSI_QUOTES"), !has("NO_BACKSLASH_ESCAPES"));
    let mut all = Vec::new();
    let mut start = 0;
    while let Some(rest) = statement.get(start..) {
        let Some(first) = rest.chars().next() else { break };
        let line = || rest.find('\n').unwrap_or(rest.len());
        let dashes = rest.strip_prefix("--");
        let (kind, length) = match first {
            '#' => (None, line()),
            '-' if dashes.is_some_and(|r| r.chars().next().is_none_or(char::is_whitespace)) => (None, line()),
            '/' if rest.starts_with("/*") => {
                let end = rest.get(2..).and_then(|r| r.find("*/"));
                (None, end.map_or(rest.len(), |end| end + 4))
            }
            '`' => (Some(Kind::Quoted), quoted_length(rest, false)),
            '"' if ansi_quotes => (Some(Kind::Quoted), quoted_length(rest, false)),
            '"' | '\'' => (Some(Kind::Text), quoted_length(rest, escapes)),
            c if is_word_character(c) => {
                let end = rest.find(|c| !is_word_character(c));
                (Some(Kind::Word), end.unwrap_or(rest.len()))
            }
            c => ((!c.is_whitespace()).then_some(Kind::Sign), 1),
        };
        if let (Some(kind), Some(text)) = (kind, rest.get(..length)) {
            all.push(Token { kind, text, start });
        }
        start += length;
    }
    all
}

/// Bytes up to and with the quote that closes the one that the text begins with.
fn quoted_length(text: &str, escapes: bool) -> usize {
    let bytes = text.as_bytes();
    let quote = bytes.first();
    let mut at = 1;
    while let Some(byte) = bytes.get(at) {
        let doubled = Some(byte) == quote && bytes.get(at + 1) == quote;
        if doubled || (escapes && *byte == b'\\') {
            at += 2;
        } else if Some(byte) == quote {
            return at + 1;
        } else {
            at += 1;
        }
    }
    text.len()
}
