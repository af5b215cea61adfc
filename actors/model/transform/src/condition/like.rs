//! Compiles LIKE patterns to regular expressions.

use regex::{Regex, RegexBuilder};

use super::ExpressionError;

/// A part of a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PatternPart {
    /// `%`.
    Any,
    /// `_`.
    One,
    Character(char),
    /// A backslash at the end, which escapes nothing.
    LastBackslash,
}

pub(super) fn parts(pattern: &str) -> Vec<PatternPart> {
    let mut parts = Vec::new();
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        parts.push(match character {
            '%' => PatternPart::Any,
            '_' => PatternPart::One,
            '\\' => characters
                .next()
                .map_or(PatternPart::LastBackslash, PatternPart::Character),
            other => PatternPart::Character(other),
        });
    }
    parts
}

/// A regular expression that matches what the pattern does, in linear time. `matches` gives the characters that one of the
/// pattern stands for.
pub(super) fn compile(
    at: usize,
    parts: &[PatternPart],
    matches: impl Fn(char) -> Vec<char>,
) -> Result<Regex, ExpressionError> {
    let class = |character: char| {
        let members = matches(character).into_iter();
        let members: Vec<String> = members.map(|c| c.escape_unicode().to_string()).collect();
        format!("[{}]", members.concat())
    };

    let mut expression = String::from(r"(?s)\A");
    for part in parts {
        match part {
            PatternPart::Any => expression.push_str(".*"),
            PatternPart::One => expression.push('.'),
            PatternPart::Character(character) => expression.push_str(&class(*character)),
            PatternPart::LastBackslash => expression.push_str(&class('\\')),
        }
    }
    expression.push_str(r"\z");

    let built = RegexBuilder::new(&expression).size_limit(4 << 20).build();
    built.map_err(|_| ExpressionError::new(at, "the pattern is too long"))
}
