//! Finds the table names of a query or a DML statement, and replaces them.

use oms_sql::{Dialect, Token, leading_tokens};

/// Words that begin a list of tables with their aliases, and words that end one.
const LIST_STARTS: [&str; 8] = [
    "JOIN", "INTO", "UPDATE", "DELETE", "INSERT", "REPLACE", "WITH", "OF",
];
const LIST_ENDS: [&str; 12] = [
    "SELECT",
    "WHERE",
    "SET",
    "GROUP",
    "ORDER",
    "HAVING",
    "WINDOW",
    "LIMIT",
    "VALUES",
    "VALUE",
    "DUPLICATE",
    "RETURNING",
];

/// The clause that is being read within one pair of parentheses.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Clause {
    /// Arguments or columns, where FROM belongs to a function such as TRIM.
    Arguments,
    Expressions,
    Tables,
    /// Ends at a comma.
    JoinCondition,
}

/// Replaces each name of a table, with its database, by what `replacement` gives for both. An alias that equals a table's name is
/// replaced alike, and a column is not.
pub(super) fn replace(
    text: &str,
    dialect: Dialect,
    mut replacement: impl FnMut(Option<&str>, &str) -> Option<String>,
) -> String {
    let tokens = leading_tokens(text, dialect);
    let is_dot = |at: usize| tokens.get(at).is_some_and(|token| token.is("."));
    let (mut replaced, mut copied) = (String::new(), 0);
    for (at, (token, clause)) in tokens.iter().zip(clauses(&tokens)).enumerate() {
        let Some(name) = token.name().filter(|_| at > 0 && !is_dot(at - 1)) else {
            continue;
        };
        let is_listed = clause == Clause::Tables;
        let second = tokens
            .get(at + 2)
            .filter(|_| is_dot(at + 1) && (is_listed || is_dot(at + 3)));
        let found = match second.and_then(|second| Some((second, second.name()?))) {
            Some((last, table)) => replacement(Some(&name), &table).map(|new| (last, new)),
            None if is_listed || is_dot(at + 1) => replacement(None, &name).map(|new| (token, new)),
            None => None,
        };
        if let Some((last, new)) = found {
            replaced.push_str(text.get(copied..token.start).unwrap_or_default());
            replaced.push_str(&new);
            copied = last.end();
        }
    }
    replaced + text.get(copied..).unwrap_or_default()
}

/// The clause of each token.
fn clauses(tokens: &[Token<'_>]) -> Vec<Clause> {
    let (mut clause, mut outer, mut all) = (Clause::Expressions, Vec::new(), Vec::new());
    for (at, token) in tokens.iter().enumerate() {
        let is = |words: &[&str]| words.iter().any(|word| token.is(word));
        let previous = at.checked_sub(1).and_then(|at| tokens.get(at));
        let follows =
            |words: &[&str]| previous.is_some_and(|previous| words.iter().any(|word| previous.is(word)));
        let is_call = is(&["INSERT", "REPLACE"]) && at > 0;
        clause = match clause {
            _ if follows(&[".", "FOR"]) || is_call => clause,
            _ if token.is("(") => {
                outer.push(clause);
                match clause == Clause::Tables && follows(&["FROM", "JOIN", "UPDATE", ",", "("]) {
                    true => Clause::Tables,
                    false => Clause::Arguments,
                }
            }
            _ if token.is(")") => outer.pop().unwrap_or(clause),
            Clause::Arguments if !is(&["SELECT", "WITH"]) => clause,
            Clause::Tables if token.is("ON") => Clause::JoinCondition,
            Clause::JoinCondition if is(&[",", "STRAIGHT_JOIN"]) => Clause::Tables,
            _ if token.is("FROM") || is(&LIST_STARTS) && !follows(&["KEY"]) => Clause::Tables,
            _ if is(&LIST_ENDS) => Clause::Expressions,
            _ => clause,
        };
        all.push(clause);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_and_their_aliases_are_replaced_and_columns_are_not() {
        for (text, expected) in [
            (
                "SELECT t, t.t, d.t.t FROM d.t WHERE t = 't'",
                "SELECT t, s.t, s.t FROM s WHERE t = 't'",
            ),
            (
                "DELETE a, b FROM t a, `t` b WHERE a.t = t",
                "DELETE a, b FROM s a, s b WHERE a.t = t",
            ),
            ("DELETE t.* FROM t AS t", "DELETE s.* FROM s AS s"),
            (
                "INSERT t (t) VALUES (1) ON DUPLICATE KEY UPDATE t = 1, t = 2",
                "INSERT s (t) VALUES (1) ON DUPLICATE KEY UPDATE t = 1, t = 2",
            ),
            (
                "SELECT TRIM('a' FROM t), REPLACE(t, 1, 2), t FROM t",
                "SELECT TRIM('a' FROM t), REPLACE(t, 1, 2), t FROM s",
            ),
            (
                "SELECT 1 FROM (t JOIN u USING (t)) JOIN v ON t = 1, t x USE INDEX (t)",
                "SELECT 1 FROM (s JOIN u USING (t)) JOIN v ON t = 1, s x USE INDEX (t)",
            ),
            (
                "UPDATE t SET t = (SELECT t FROM other.t), t = 1",
                "UPDATE s SET t = (SELECT t FROM other.t), t = 1",
            ),
            (
                "SELECT t FROM t ORDER BY t FOR UPDATE OF t",
                "SELECT t FROM s ORDER BY t FOR UPDATE OF s",
            ),
        ] {
            let scratch = |database: Option<&str>, table: &str| {
                (database.is_none_or(|d| d == "d") && table == "t").then(|| "s".to_owned())
            };
            assert_eq!(replace(text, Dialect::CLIENT, scratch), expected);
        }
    }
}
