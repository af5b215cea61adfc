//! Finds calls of stored functions in a query or a routine.

use super::token::{TokenKind, tokenize};
use crate::{SchemaError, TableName};

/// A call of a stored function in a view's query.
pub(super) struct StoredFunctionCall {
    /// The function, in the view's database where the text names none.
    pub(super) name: TableName,
    /// Bytes of the name.
    pub(super) start: usize,
    pub(super) end: usize,
}

/// Servers print the names of stored functions in backticks, directly before the parenthesis, and those of their own
/// functions without. Lists of columns after the names of derived and common tables have a blank before them.
pub(super) fn find(body: &str, database: &str) -> Result<Vec<StoredFunctionCall>, SchemaError> {
    let tokens = tokenize(body)?;
    let common = super::view_tables::common_tables(&tokens);
    let mut calls = Vec::new();
    for (at, pair) in tokens.windows(2).enumerate() {
        let [token, next] = pair else { continue };
        let TokenKind::Quoted(name) = &token.kind else {
            continue;
        };
        if next.kind != TokenKind::Symbol("(") || next.start != token.end {
            continue;
        }
        let before = |n: usize| at.checked_sub(n).and_then(|i| tokens.get(i));
        let qualifier = before(2).filter(|_| before(1).is_some_and(|t| t.kind == TokenKind::Symbol(".")));
        let (database, start) = match qualifier.map(|t| (&t.kind, t.start)) {
            Some((TokenKind::Quoted(database), start)) => (database.as_str(), start),
            _ if common.contains(name) => continue,
            _ => (database, token.start),
        };
        calls.push(StoredFunctionCall {
            name: TableName::new(database, name),
            start,
            end: token.end,
        });
    }
    Ok(calls)
}
