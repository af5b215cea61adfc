//! Turns the digest text of `performance_schema` back into a statement that can be prepared.
//!
//! The result is a guess. A wrong one is refused by the source, too, and is then reported as not checked.

use oms_sql::{Dialect, Token, TokenKind, leading_tokens};

/// Words after which a name before a parenthesis is no function.
const BEFORE_TABLES: [&str; 8] = [
    "INTO",
    "INSERT",
    "REPLACE",
    "IGNORE",
    ".",
    "WITH",
    "RECURSIVE",
    "CALL",
];

pub(super) fn restore(digest: &str) -> String {
    let text = digest
        .replace("(_charset) ?", "?")
        .replace("@?", "@v")
        .replace("?, ...", "?, ?")
        .replace("DECIMAL (...)", "DECIMAL (?)")
        .replace("SQL_TSI_", "");
    let tokens = leading_tokens(&text, Dialect::CLIENT);
    let is_at = |at: Option<usize>, words: &[&str]| {
        let token = at.and_then(|at| tokens.get(at));
        token.is_some_and(|token| words.iter().any(|word| token.is(word)))
    };
    let (mut out, mut end, mut at) = (String::new(), 0, 0);
    while let Some(token) = tokens.get(at) {
        let before = |back: usize, words: &[&str]| is_at(at.checked_sub(back), words);
        // COUNT and others are functions only directly before their parenthesis.
        if token.start > end && !token.is("(") && !token.is(".") && !before(1, &["."]) {
            out.push(' ');
        }
        end = token.end();
        match &token.kind {
            TokenKind::Symbol('(')
                if text
                    .get(token.start..)
                    .is_some_and(|rest| rest.starts_with("(...)")) =>
            {
                let values = match before(1, &["VALUES", "VALUE"]) {
                    true => columns(tokens.get(..at - 1).unwrap_or_default()),
                    false => 2,
                };
                out.push_str(&format!("({})", vec!["?"; values].join(", ")));
                at += 4;
            }
            // Where the grammar takes no parameter.
            TokenKind::Symbol('?') => out.push_str(match () {
                () if before(1, &["DATE"]) => "'2000-01-01'",
                () if before(1, &["TIME"]) => "'00:00:00'",
                () if before(1, &["TIMESTAMP"]) => "'2000-01-01 00:00:00'",
                () if before(1, &["SEPARATOR"]) => "','",
                () if before(1, &[">"]) && before(2, &["-", ">"]) => "'$'",
                () if before(1, &["("])
                    && before(2, &["DECIMAL", "CHAR", "CHARACTER", "BINARY", "DATETIME", "NOW"]) =>
                {
                    "1"
                }
                () => "?",
            }),
            TokenKind::Identifier(name) if is_at(Some(at + 1), &["("]) && !before(1, &BEFORE_TABLES) => {
                out.push_str(name);
            }
            _ if token.is("DISTINCTROW") => out.push_str("DISTINCT"),
            _ => out.push_str(token.text),
        }
        at += 1;
    }
    out
}

/// The length of the list of columns with which these tokens end; 2 if there is none.
fn columns(tokens: &[Token<'_>]) -> usize {
    if !tokens.last().is_some_and(|token| token.is(")")) {
        return 2;
    }
    let list = tokens.iter().rev().take_while(|token| !token.is("("));
    list.filter(|token| token.is(",")).count() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_become_statements() {
        for (digest, statement) in [
            (
                "SELECT COUNT ( * ) , `concat` ( `n` , ?, ... ) FROM `d` . `t` WHERE ID IN (...) AND `c` > DATE ? ",
                "SELECT COUNT( * ) , concat( `n` , ?, ? ) FROM `d`.`t` WHERE ID IN(?, ?) AND `c` > DATE '2000-01-01'",
            ),
            (
                "INSERT INTO `order` ( `a` , `b` , `c` ) VALUES (...) /* , ... */ ",
                "INSERT INTO `order`( `a` , `b` , `c` ) VALUES(?, ?, ?)",
            ),
            (
                "SELECT `j` ->> ? , CAST ( `c` AS DECIMAL (...) )",
                "SELECT `j` ->> '$' , CAST( `c` AS DECIMAL(1) )",
            ),
        ] {
            assert_eq!(restore(digest), statement);
        }
    }
}
