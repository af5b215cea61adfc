//! Finds function calls whose only argument is a string literal.

use std::ops::Range;

use super::token::{TokenKind, tokenize};

/// Where the calls are, and their arguments.
fn calls(expression: &str, function: &str) -> Vec<(Range<usize>, String)> {
    let tokens = tokenize(expression).unwrap_or_default();
    let found = tokens.windows(4).filter_map(|window| {
        let [name, open, argument, close] = window else {
            return None;
        };
        match (&name.kind, &open.kind, &argument.kind, &close.kind) {
            (
                TokenKind::Word(word),
                TokenKind::Symbol("("),
                TokenKind::Text(text),
                TokenKind::Symbol(")"),
            ) if word.eq_ignore_ascii_case(function) => Some((name.start..close.end, text.clone())),
            _ => None,
        }
    });
    found.collect()
}

/// The arguments of such calls.
pub(crate) fn text_arguments(expression: &str, function: &str) -> Vec<String> {
    let found = calls(expression, function).into_iter();
    found.map(|(_, argument)| argument).collect()
}

/// With such calls replaced by their values. A call whose value is `None` stays.
pub(crate) fn replace_text_calls(
    expression: &str,
    function: &str,
    value: &dyn Fn(&str) -> Option<String>,
) -> String {
    let mut out = expression.to_owned();
    for (place, argument) in calls(expression, function).into_iter().rev() {
        if let Some(value) = value(&argument) {
            out.replace_range(place, &value);
        }
    }
    out
}
