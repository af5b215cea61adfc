//! Reduces a statement to a form without literals and comments.

use crate::{Dialect, Lexer, Token, TokenKind};

/// The tokens of a text, up to the first quote or comment that is not closed.
pub fn leading_tokens(text: &str, dialect: Dialect) -> Vec<Token<'_>> {
    let mut lexer = Lexer::new(text, dialect);
    std::iter::from_fn(|| lexer.next_token().ok().flatten()).collect()
}

impl Token<'_> {
    /// Whether the token is a string or a part of a number.
    pub fn is_literal(&self) -> bool {
        self.is_string()
            || self.kind == TokenKind::Word && self.text.starts_with(|c: char| c.is_ascii_digit())
    }
}

/// The statement with `?` for each literal, list of literals and list of such rows, and without comments. Statements that differ
/// only in these have the same fingerprint. Nothing of an unclosed string is in it.
pub fn fingerprint(text: &str, dialect: Dialect) -> String {
    let (mut out, mut end) = (String::new(), 0);
    for token in leading_tokens(text, dialect) {
        let is_apart = token.start > end && !out.is_empty();
        end = token.end();
        let is_value = token.is_literal() || token.is("?");
        let separators: &[&str] = match token.text {
            _ if is_value => &["?,", "? ,", "?."],
            ")" => &["(?), (?", "(?),(?"],
            _ => &[],
        };
        if let Some(separator) = separators.iter().find(|separator| out.ends_with(**separator)) {
            out.truncate(out.len() - separator.len());
            out.push_str(if is_value { "?" } else { "(?)" });
            continue;
        }
        if is_apart {
            out.push(' ');
        }
        out.push_str(if is_value { "?" } else { token.text });
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literals_and_comments_are_left_out() {
        for (text, expected) in [
            (
                "select a1 /* bob */ from t\n where n = 'it''s' and x in (1, 2.5,\"b\") -- eve",
                "select a1 from t where n = ? and x in (?)",
            ),
            (
                "INSERT INTO `t 1` VALUES (1,'a'),(2,'b'), (0x1F, ?)",
                "INSERT INTO `t 1` VALUES (?)",
            ),
            (
                "select x'AB', f(1) where p = 'cut off",
                "select x?, f(?) where p =",
            ),
        ] {
            assert_eq!(fingerprint(text, Dialect::CLIENT), expected);
        }
    }
}
