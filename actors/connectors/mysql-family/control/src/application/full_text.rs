//! Reports boolean full-text searches with operators that the destination lacks.
//!
//! The operators are inside a string, so neither preparing nor one sample of a statement shows that other searches will fail.

use std::collections::BTreeSet;

use oms_core::codes;
use oms_mysql_family::connection::Endpoint;
use oms_plan::Findings;
use oms_proto::v1::FindingSeverity;
use oms_sql::{Dialect, TokenKind, leading_tokens};

use super::{STATEMENTS, statement::Statement};
use crate::rehearsal::refused_search_operators;

const ACTION: &str = "Keep these operators out of the application's search text, or give it another search backend. \
                      * is the search for a prefix, which autocompletion uses.";

/// Reports the searches that the destination refuses or may refuse, and removes the former.
pub(super) async fn check(
    destination: &Endpoint,
    statements: &mut Vec<Statement>,
    dialect: Dialect,
    findings: &mut Findings,
) {
    if statements.iter().all(|s| search_text(&s.text, dialect).is_none()) {
        return;
    }
    let lacking: BTreeSet<char> = match Box::pin(refused_search_operators(destination)).await {
        Ok(lacking) if lacking.is_empty() => return,
        Ok(lacking) => lacking,
        Err(failure) => {
            findings.failed(STATEMENTS, "the operators of full-text searches", &failure);
            return;
        }
    };
    let listed: Vec<String> = lacking.iter().map(char::to_string).collect();
    let cause = format!("its full-text search lacks the operators {}", listed.join(" "));
    statements.retain(|statement| {
        let Some(search) = search_text(&statement.text, dialect) else {
            return true;
        };
        let is_refused = search.chars().any(|c| lacking.contains(&c));
        let finding = if is_refused {
            let title = format!("statements that the destination refuses: {cause}");
            findings
                .entry(FindingSeverity::Blocker, STATEMENTS, &title)
                .code(codes::precheck::STATEMENT_REFUSED)
        } else {
            let title = format!("statements that the destination refuses for some search texts: {cause}");
            findings.entry(FindingSeverity::Warning, STATEMENTS, &title)
        };
        statement.report(finding.action(ACTION), "");
        !is_refused
    });
}

/// The strings of a statement's searches IN BOOLEAN MODE, joined; `None` if it has no such search.
fn search_text(statement: &str, dialect: Dialect) -> Option<String> {
    let tokens = leading_tokens(statement, dialect);
    let (mut all, mut strings): (Option<String>, Option<String>) = (None, None);
    for (token, next) in tokens.iter().zip(tokens.iter().skip(1)) {
        if token.is("AGAINST") && next.is("(") {
            strings = Some(String::new());
        } else if token.is("BOOLEAN") && next.is("MODE") {
            if let Some(search) = strings.take() {
                all.get_or_insert_default().push_str(&search);
            }
        } else if let (TokenKind::String(value), Some(search)) = (&token.kind, strings.as_mut()) {
            search.push_str(value);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_strings_of_boolean_searches_count() {
        for (condition, expected) in [
            (
                "MATCH (a) AGAINST ('hel*' IN BOOLEAN MODE) AND b = '@'",
                Some("hel*"),
            ),
            ("match(a) against(concat(?, '*') in boolean mode)", Some("*")),
            ("MATCH (a) AGAINST (? IN BOOLEAN MODE)", Some("")),
            (
                "MATCH (a) AGAINST ('a*') OR MATCH (b) AGAINST ('b' IN BOOLEAN MODE)",
                Some("b"),
            ),
            ("MATCH (a) AGAINST ('hel*')", None),
            ("a = 'AGAINST (x IN BOOLEAN MODE)'", None),
        ] {
            let text = format!("SELECT * FROM t WHERE {condition}");
            assert_eq!(search_text(&text, Dialect::CLIENT).as_deref(), expected, "{text}");
        }
    }
}
