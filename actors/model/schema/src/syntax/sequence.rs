//! Finds references to MariaDB sequences in expressions.

use super::token::{TokenKind, tokenize};
use crate::{DefaultValue, TableDefinition, TableName};

/// The sequences that an expression names, each with the bytes of its name. `database` is that of a name without one.
fn find(expression: &str, database: &str) -> Vec<(TableName, usize, usize)> {
    let tokens = tokenize(expression).unwrap_or_default();
    let name = |at: usize| match tokens.get(at).map(|t| (&t.kind, t)) {
        Some((TokenKind::Quoted(name) | TokenKind::Word(name), token)) => Some((name, token)),
        _ => None,
    };
    let is = |at: usize, symbol| {
        tokens
            .get(at)
            .is_some_and(|t| t.kind == TokenKind::Symbol(symbol))
    };
    let at_call = |at: usize| {
        let function = name(at)?.0.to_ascii_lowercase();
        if !["nextval", "lastval", "setval"].contains(&function.as_str()) || !is(at + 1, "(") {
            return None;
        }
        let (first, begin) = name(at + 2)?;
        Some(match name(at + 4).filter(|_| is(at + 3, ".")) {
            Some((second, end)) => (TableName::new(first, second), begin.start, end.end),
            None => (TableName::new(database, first), begin.start, begin.end),
        })
    };
    (0..tokens.len()).filter_map(at_call).collect()
}

/// The expression with each sequence named in full by its new name.
pub(crate) fn rename_sequences(
    expression: &str,
    database: &str,
    rename: &dyn Fn(&TableName) -> TableName,
) -> String {
    let mut renamed = expression.to_owned();
    for (name, start, end) in find(expression, database).into_iter().rev() {
        renamed.replace_range(start..end, &rename(&name).to_string());
    }
    renamed
}

impl TableDefinition {
    /// The sequences that defaults of its columns use, each once. `database` is the table's.
    pub fn sequences(&self, database: &str) -> Vec<TableName> {
        let mut list = Vec::new();
        for column in &self.columns {
            if let Some(DefaultValue::Expression(text)) = &column.default {
                list.extend(find(text, database).into_iter().map(|(name, ..)| name));
            }
        }
        list.sort();
        list.dedup();
        list
    }
}
