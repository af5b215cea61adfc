//! Compiles LIKE patterns to regular expressions.

use regex::{Regex, RegexBuilder};

use super::ExpressionError;

/// A regular expression that matches what the pattern does, in linear time.
pub(super) fn compile(at: usize, text: &str) -> Result<Regex, ExpressionError> {
    let literal = |character: char| regex::escape(&character.to_string());
    let mut expression = String::from(r"(?s)\A");
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '%' => expression.push_str(".*"),
            '_' => expression.push('.'),
            '\\' => expression.push_str(&literal(characters.next().unwrap_or('\\'))),
            other => expression.push_str(&literal(other)),
        }
    }
    expression.push_str(r"\z");
    let built = RegexBuilder::new(&expression).size_limit(1 << 20).build();
    built.map_err(|_| ExpressionError::new(at, "the pattern is too long"))
}
