//! The tokens of a stored routine, trigger or event.

use oms_sql::{CommentSyntax, Dialect, Lexer, Token};

/// Whether the token at this place is one of these keywords or symbols.
pub(super) fn is_at(tokens: &[Token<'_>], at: Option<usize>, words: &[&str]) -> bool {
    let token = at.and_then(|at| tokens.get(at));
    token.is_some_and(|t| words.iter().any(|w| t.is(w)))
}

/// The tokens of a statement as a server reads it under this `sql_mode`. `None` when a quote or comment is not closed.
pub(super) fn tokens<'t>(statement: &'t str, sql_mode: &str) -> Option<Vec<Token<'t>>> {
    let has = |mode: &str| sql_mode.split(',').any(|m| m == mode);
    let dialect = Dialect {
        comments: CommentSyntax::Skipped,
        ..Dialect::CLIENT.with_modes(has("ANSI_QUOTES"), has("NO_BACKSLASH_ESCAPES"))
    };
    let mut lexer = Lexer::new(statement, dialect);
    let all: Result<Vec<_>, _> = std::iter::from_fn(|| lexer.next_token().transpose()).collect();
    all.ok()
}
