//! Operations in an expression whose result depends on the server or on the character set.

use super::token::{Token, TokenKind, tokenize};

fn is_symbol(tokens: &[Token], at: usize, symbols: &[&str]) -> bool {
    matches!(tokens.get(at).map(|t| &t.kind), Some(TokenKind::Symbol(s)) if symbols.contains(s))
}

fn is_word(tokens: &[Token], at: usize, words: &[&str]) -> bool {
    matches!(tokens.get(at).map(|t| &t.kind), Some(TokenKind::Word(w)) if words.iter().any(|word| w.eq_ignore_ascii_case(word)))
}

/// The called functions and the operators, in lower case.
pub(crate) fn operations(expression: &str) -> Vec<String> {
    let tokens = tokenize(expression).unwrap_or_default();
    let named = tokens
        .iter()
        .enumerate()
        .filter_map(|(at, token)| match &token.kind {
            TokenKind::Word(word)
                if is_symbol(&tokens, at + 1, &["("])
                    || is_word(&tokens, at, &["binary", "case", "returning"]) =>
            {
                Some(word.to_ascii_lowercase())
            }
            TokenKind::Symbol(symbol) => Some((*symbol).to_owned()),
            _ => None,
        });
    named.collect()
}

/// Whether an operator may compare strings. One beside a number, or beside a column that `is_no_string`, does not.
pub(crate) fn compares_strings(expression: &str, is_no_string: &dyn Fn(&str) -> bool) -> bool {
    let tokens = tokenize(expression).unwrap_or_default();
    let is_other = |at: usize| match tokens.get(at).map(|t| &t.kind) {
        Some(TokenKind::Number(_)) => true,
        Some(TokenKind::Word(name) | TokenKind::Quoted(name)) => is_no_string(name),
        _ => false,
    };
    (0..tokens.len()).any(|at| {
        let compares = is_symbol(&tokens, at, &["=", "<", ">", "<=", ">=", "<>", "!=", "<=>"])
            || is_word(&tokens, at, &["like", "rlike", "regexp", "in", "between"])
            || is_word(&tokens, at, &["case"]) && !is_word(&tokens, at + 1, &["when"]);
        compares && !is_other(at.wrapping_sub(1)) && !is_other(at + 1)
    })
}

/// Whether a column appears only as the whole first argument of these functions.
pub(crate) fn is_only_argument_of(expression: &str, column: &str, functions: &[&str]) -> bool {
    let tokens = tokenize(expression).unwrap_or_default();
    tokens.iter().enumerate().all(|(at, token)| {
        !matches!(&token.kind, TokenKind::Word(name) | TokenKind::Quoted(name) if name.to_lowercase() == column.to_lowercase())
            || is_word(&tokens, at.wrapping_sub(2), functions) && is_symbol(&tokens, at.wrapping_sub(1), &["("]) && is_symbol(&tokens, at + 1, &[")", ","])
    })
}

/// The expression with each JSON value that becomes a DECIMAL read as text first. `is_decimal`: so does the whole result.
pub(crate) fn json_decimals_as_text(expression: &str, is_decimal: bool) -> String {
    let tokens = tokenize(expression).unwrap_or_default();
    let (mut out, mut from) = (String::new(), 0);
    for (at, first) in tokens.iter().enumerate() {
        let Some(end) = extraction_end(&tokens, at).filter(|_| first.start >= from) else {
            continue;
        };
        let is_whole = (0..at).all(|n| is_symbol(&tokens, n, &["("]))
            && (end + 1..tokens.len() - 1).all(|n| is_symbol(&tokens, n, &[")"]));
        let is_cast = is_word(&tokens, end + 2, &["decimal"]);
        if let Some(last) = tokens.get(end).filter(|_| is_cast || is_whole && is_decimal) {
            let (before, value) = (
                expression.get(from..first.start),
                expression.get(first.start..last.end),
            );
            out.extend([
                before.unwrap_or_default(),
                "json_unquote(",
                value.unwrap_or_default(),
                ")",
            ]);
            from = last.end;
        }
    }
    out + expression.get(from..).unwrap_or_default()
}

/// The last token of the `json_extract(…)` or `column->'path'` that begins here.
fn extraction_end(tokens: &[Token], at: usize) -> Option<usize> {
    if is_symbol(tokens, at + 1, &["->"]) {
        return Some(at + 2);
    }
    if !is_word(tokens, at, &["json_extract"]) {
        return None;
    }
    let mut depth = 0;
    (at + 1..tokens.len()).find(|&n| {
        depth += i32::from(is_symbol(tokens, n, &["("])) - i32::from(is_symbol(tokens, n, &[")"]));
        depth == 0
    })
}
