//! A JSON tokenizer and parser that preserves the source text of every value.

use std::ops::Range;

/// Servers allow 100 levels.
const MAX_DEPTH: usize = 128;
/// Decimal digits that every double keeps.
pub(super) const DOUBLE_DIGITS: usize = 15;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JsonToken<'t> {
    /// With its quotes and escapes.
    String(&'t str),
    Number(&'t str),
    /// `true`, `false` or `null`, if the text is valid.
    Word,
    /// Any other byte.
    Sign(u8),
}

/// An iterator over the tokens of a JSON text and their offsets.
pub(super) struct JsonTokens<'t> {
    text: &'t str,
    at: usize,
}

impl<'t> JsonTokens<'t> {
    pub(super) fn new(text: &'t str) -> Self {
        Self { text, at: 0 }
    }

    fn pass(&mut self, wanted: impl Fn(u8) -> bool) {
        let rest = self.text.as_bytes().get(self.at..).unwrap_or_default();
        self.at += rest.iter().position(|b| !wanted(*b)).unwrap_or(rest.len());
    }

    /// Takes the next token if it is this sign.
    fn take(&mut self, sign: u8) -> bool {
        self.pass(|b| b.is_ascii_whitespace());
        let is = self.text.as_bytes().get(self.at) == Some(&sign);
        self.at += usize::from(is);
        is
    }
}

impl<'t> Iterator for JsonTokens<'t> {
    type Item = (usize, JsonToken<'t>);

    fn next(&mut self) -> Option<Self::Item> {
        self.pass(|b| b.is_ascii_whitespace());
        let (start, bytes) = (self.at, self.text.as_bytes());
        let first = *bytes.get(start)?;
        self.at += 1;
        let token = match first {
            b'"' => loop {
                self.pass(|b| b != b'"' && b != b'\\');
                if *bytes.get(self.at)? == b'"' {
                    self.at += 1;
                    break JsonToken::String(self.text.get(start..self.at)?);
                }
                self.at += 2;
            },
            b'-' | b'0'..=b'9' => {
                self.pass(|b| matches!(b, b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-'));
                JsonToken::Number(self.text.get(start..self.at)?)
            }
            b'a'..=b'z' => {
                self.pass(|b| b.is_ascii_lowercase());
                JsonToken::Word
            }
            other => JsonToken::Sign(other),
        };
        Some((start, token))
    }
}

/// A JSON value and its span in the text.
pub(super) struct JsonNode<'t> {
    pub(super) span: Range<usize>,
    pub(super) content: NodeContent<'t>,
}

pub(super) enum NodeContent<'t> {
    Scalar(JsonToken<'t>),
    Array(Vec<JsonNode<'t>>),
    /// Names with their quotes and escapes.
    Object(Vec<(&'t str, JsonNode<'t>)>),
}

impl<'t> JsonNode<'t> {
    /// `None`: the text has not the structure of JSON.
    pub(super) fn parse(text: &'t str) -> Option<Self> {
        let mut tokens = JsonTokens::new(text);
        let root = Self::read(&mut tokens, MAX_DEPTH)?;
        tokens.pass(|b| b.is_ascii_whitespace());
        (tokens.at == text.len()).then_some(root)
    }

    fn read(tokens: &mut JsonTokens<'t>, depth: usize) -> Option<Self> {
        let depth = depth.checked_sub(1)?;
        let (start, token) = tokens.next()?;
        let content = match token {
            JsonToken::Sign(b'[') => {
                NodeContent::Array(list(tokens, b']', |tokens| Self::read(tokens, depth))?)
            }
            JsonToken::Sign(b'{') => NodeContent::Object(list(tokens, b'}', |tokens| {
                let (_, JsonToken::String(name)) = tokens.next()? else {
                    return None;
                };
                tokens.take(b':').then_some(())?;
                Some((name, Self::read(tokens, depth)?))
            })?),
            JsonToken::Sign(_) => return None,
            scalar => NodeContent::Scalar(scalar),
        };
        Some(Self {
            span: start..tokens.at,
            content,
        })
    }
}

fn list<'t, T>(
    tokens: &mut JsonTokens<'t>,
    end: u8,
    item: impl Fn(&mut JsonTokens<'t>) -> Option<T>,
) -> Option<Vec<T>> {
    let mut items = Vec::new();
    while !tokens.take(end) {
        if !items.is_empty() && !tokens.take(b',') {
            return None;
        }
        items.push(item(tokens)?);
    }
    Some(items)
}

/// A JSON number split into its parts.
pub(super) struct JsonNumber<'t> {
    pub(super) text: &'t str,
    pub(super) whole: &'t str,
    pub(super) fraction: &'t str,
    pub(super) exponent: Option<i32>,
}

impl<'t> JsonNumber<'t> {
    pub(super) fn parse(text: &'t str) -> Option<Self> {
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        let (mantissa, exponent) = match unsigned.split_once(['e', 'E']) {
            Some((mantissa, exponent)) => (mantissa, Some(exponent.parse().ok()?)),
            None => (unsigned, None),
        };
        let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
        let (whole, fraction) = match mantissa.split_once('.') {
            Some((whole, fraction)) => (whole, is_digits(fraction).then_some(fraction)?),
            None => (mantissa, ""),
        };
        is_digits(whole).then_some(Self {
            text,
            whole,
            fraction,
            exponent,
        })
    }

    /// The number's digits from the first that is not zero.
    pub(super) fn digits(&self) -> impl Iterator<Item = u8> {
        let all = self.whole.bytes().chain(self.fraction.bytes());
        all.skip_while(|digit| *digit == b'0')
    }

    /// Whether the number is written as neither an integer of 64 bits nor a double is printed.
    pub(super) fn is_decimal(&self) -> bool {
        if self.exponent.is_some() {
            return false;
        }
        if self.fraction.is_empty() {
            return self.text.parse::<i64>().is_err() && self.text.parse::<u64>().is_err();
        }
        if self.fraction.len() > 1 && self.fraction.ends_with('0') {
            return true;
        }
        if self.digits().count() <= DOUBLE_DIGITS {
            return false;
        }
        // Rust prints the shortest digits that give the double back, as the servers do.
        let ours = self.text.strip_suffix(".0").unwrap_or(self.text);
        !self
            .text
            .parse::<f64>()
            .is_ok_and(|double| double.to_string() == ours)
    }
}

/// A JSON string that has the format of an SQL date, time or binary value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TypedString<'t> {
    Date(&'t str),
    DateTime(&'t str),
    Time(&'t str),
    /// VARBINARY in base 64, with escaped line breaks. SQL has no expression for the other binary types.
    Binary(&'t str),
}

impl<'t> TypedString<'t> {
    /// Parses a JSON string, including its quotes.
    pub(super) fn parse(quoted: &'t str) -> Option<Self> {
        let text = quoted.strip_prefix('"')?.strip_suffix('"')?;
        let like = |text: &str, pattern: &str| {
            let fits = |(byte, wanted): (u8, u8)| byte == wanted || wanted == b'0' && byte.is_ascii_digit();
            text.len() == pattern.len() && text.bytes().zip(pattern.bytes()).all(fits)
        };
        // A cast refuses a month or a day of zero.
        let is_day = || text.get(5..7) != Some("00") && text.get(8..10) != Some("00");
        let span = text.strip_prefix('-').unwrap_or(text);
        if like(text, "0000-00-00") && is_day() {
            Some(Self::Date(text))
        } else if like(text, "0000-00-00 00:00:00.000000") && is_day() {
            Some(Self::DateTime(text))
        } else if like(span, "00:00:00.000000") || like(span, "000:00:00.000000") {
            Some(Self::Time(text))
        } else {
            text.strip_prefix("base64:type15:").map(Self::Binary)
        }
    }
}
