//! The tokens of SQL as the server prints it from its parse trees.

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token {
    /// Without quotes: a keyword in upper case, or a name in lower case.
    Word(String),
    Quoted(String),
    String(String),
    Number(String),
    Sign(String),
}

/// A cursor over tokens.
pub(super) struct Tokens {
    tokens: Vec<Token>,
    at: usize,
}

/// A text in these quotes, which are doubled in it, and what follows.
fn quoted(text: &str, quote: char) -> Option<(String, &str)> {
    let (mut content, mut rest) = (String::new(), text);
    while let Some(inner) = rest.strip_prefix(quote) {
        if rest.len() != text.len() {
            content.push(quote);
        }
        let (part, behind) = inner.split_once(quote)?;
        content.push_str(part);
        rest = behind;
    }
    Some((content, rest))
}

impl Tokens {
    pub(super) fn of(mut text: &str) -> Option<Self> {
        let mut tokens = Vec::new();
        loop {
            text = text.trim_start();
            let run = |is: fn(char) -> bool| text.split_at(text.find(|c| !is(c)).unwrap_or(text.len()));
            let made = |kind: fn(String) -> Token, (token, rest): (&str, _)| (kind(token.to_owned()), rest);
            let (token, rest) = match text.chars().next() {
                None => return Some(Self { tokens, at: 0 }),
                Some('\'') => quoted(text, '\'').map(|(content, rest)| (Token::String(content), rest))?,
                Some('"') => quoted(text, '"').map(|(content, rest)| (Token::Quoted(content), rest))?,
                Some('0'..='9') => made(Token::Number, run(|c| c.is_ascii_digit() || c == '.')),
                Some('(' | ')' | '[' | ']' | ',' | '.' | ';') => made(Token::Sign, text.split_at(1)),
                Some(c) if c.is_alphabetic() || c == '_' => {
                    made(Token::Word, run(|c| c.is_alphanumeric() || c == '_'))
                }
                Some(c) if ":+-*/<>=~!|".contains(c) => made(Token::Sign, run(|c| ":+-*/<>=~!|".contains(c))),
                Some(_) => return None,
            };
            tokens.push(token);
            text = rest;
        }
    }

    pub(super) fn peek(&self) -> Option<&Token> {
        self.tokens.get(self.at)
    }

    pub(super) fn next(&mut self) -> Option<Token> {
        self.at += 1;
        self.tokens.get(self.at - 1).cloned()
    }

    /// Takes these keywords and signs, which spaces separate, if all of them are next.
    pub(super) fn take(&mut self, words: &str) -> bool {
        let is = |(at, word): (usize, &str)| matches!(self.tokens.get(self.at + at), Some(Token::Word(t) | Token::Sign(t)) if t == word);
        let are_next = words.split(' ').enumerate().all(is);
        self.at += if are_next { words.split(' ').count() } else { 0 };
        are_next
    }

    pub(super) fn expect(&mut self, words: &str) -> Option<()> {
        self.take(words).then_some(())
    }

    /// Takes a name, if one is next.
    pub(super) fn name(&mut self) -> Option<String> {
        let name = match self.peek()? {
            Token::Quoted(name) => name,
            Token::Word(name) if !name.contains(|c: char| c.is_ascii_uppercase()) => name,
            _ => return None,
        }
        .clone();
        self.at += 1;
        Some(name)
    }

    /// Takes the type behind `::`: its words with their schema, and whether it has a modifier. Arrays have their element's.
    pub(super) fn cast(&mut self) -> Option<(String, bool)> {
        let (mut name, mut has_modifier) = (self.name()?, false);
        loop {
            if let Some(words) = ["varying", "precision", "with time zone", "without time zone"]
                .into_iter()
                .find(|words| self.take(words))
            {
                name = format!("{name} {words}");
            } else if self.take(".") {
                name = format!("{name}.{}", self.name()?);
            } else if self.take("(") {
                has_modifier = true;
                while self.next()? != Token::Sign(")".to_owned()) {}
            } else if !self.take("[ ]") {
                return Some((name, has_modifier));
            }
        }
    }
}

/// The text of a constant with its casts and parentheses.
pub(super) fn constant(text: &str) -> Option<String> {
    let mut tokens = Tokens::of(text)?;
    while tokens.take("(") {}
    let sign = if tokens.take("-") { "-" } else { "" };
    let (Token::String(value) | Token::Number(value)) = tokens.next()? else {
        return None;
    };
    while tokens.peek().is_some() {
        if !tokens.take(")") {
            tokens.expect("::")?;
            tokens.cast()?;
        }
    }
    Some(format!("{sign}{value}"))
}
