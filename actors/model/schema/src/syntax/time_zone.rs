//! Detects whether an expression depends on the session's time zone.

use super::token::{TokenKind, tokenize};

/// How the value of a name in an expression depends on the session's time zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ZoneDependence {
    /// A TIMESTAMP column, which the server converts to the session's zone wherever it is used as a date or a time.
    Instant,
    /// A value that depends on the zone however it is used.
    Local,
    /// Anything else.
    Other,
}

/// Whether the value of an expression may depend on the session's time zone. Only these uses of a TIMESTAMP are known not
/// to: a test for NULL, `unix_timestamp` of it, and a comparison with another one.
pub(crate) fn uses_time_zone(expression: &str, operand: &dyn Fn(&str) -> ZoneDependence) -> bool {
    let tokens = tokenize(expression).unwrap_or_default();
    let kind = |at: usize| tokens.get(at).map(|t| &t.kind);
    let is_symbol =
        |at, symbols: &[&str]| matches!(kind(at), Some(TokenKind::Symbol(s)) if symbols.contains(s));
    let is_word = |at, words: &[&str]| matches!(kind(at), Some(TokenKind::Word(w)) if words.iter().any(|word| w.eq_ignore_ascii_case(word)));
    let operand_at = |at: usize| match kind(at) {
        Some(TokenKind::Quoted(name)) => operand(name),
        Some(TokenKind::Word(name)) if !is_symbol(at + 1, &["("]) => operand(name),
        _ => ZoneDependence::Other,
    };
    // Whether an operand beside this token is a whole side of a comparison.
    let is_edge = |at: usize| {
        matches!(kind(at), None | Some(TokenKind::End))
            || is_symbol(at, &["(", ")", ","])
            || is_word(at, &["and", "or", "not", "when", "then"])
    };
    let mut at = 0;
    while at < tokens.len() {
        let is_call = is_symbol(at + 1, &["("]);
        let of_instant =
            is_call && operand_at(at + 2) == ZoneDependence::Instant && is_symbol(at + 3, &[")"]);
        if of_instant && is_word(at, &["unix_timestamp", "isnull"]) {
            at += 4;
            continue;
        }
        if is_call && is_word(at, &["unix_timestamp", "from_unixtime"]) {
            return true;
        }
        match operand_at(at) {
            ZoneDependence::Other => {}
            ZoneDependence::Local => return true,
            ZoneDependence::Instant if is_word(at + 1, &["is"]) => {}
            ZoneDependence::Instant => {
                let compared = is_edge(at.wrapping_sub(1))
                    && is_symbol(at + 1, &["=", "<", ">", "<=", ">=", "<>", "!=", "<=>"])
                    && operand_at(at + 2) == ZoneDependence::Instant
                    && is_edge(at + 3);
                if !compared {
                    return true;
                }
                at += 2;
            }
        }
        at += 1;
    }
    false
}
