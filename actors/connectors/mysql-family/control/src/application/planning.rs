//! Checks that the destination can plan the statements that it has prepared. OceanBase refuses some only then.

use std::collections::BTreeSet;

use oms_connector::Workload;
use oms_core::{Failure, codes};
use oms_plan::Findings;
use oms_proto::v1::FindingSeverity;
use oms_sql::{Dialect, leading_tokens};
use tokio::time::Instant;

use super::{
    MORE_TIME, STATEMENTS,
    prepare::{ACCESS_DENIED_ERRORS, AcceptedStatement, NO_DEFAULT, NO_FEATURE, SYNTAX_ERRORS, describe},
    proven_read::without_comments,
    session::ApplicationSession,
    statement::Statement,
};

/// Errors that say nothing about the statement: a lock or a time limit, a view's hidden tables, a lost scratch table, a default that comes later, or that the server plans no write
/// while it is read-only.
const INCONCLUSIVE_ERRORS: [u16; 11] = [
    NO_DEFAULT, 1146, 1205, 1213, 1290, 1317, 1345, 1792, 1969, 3024, 4012,
];
/// The first tokens of what can be explained.
const VERBS: [&str; 7] = ["SELECT", "WITH", "(", "INSERT", "REPLACE", "UPDATE", "DELETE"];
/// A planner may evaluate constant expressions, and a read-only transaction does not prevent the effects of these.
const SIDE_EFFECT_WORDS: [&str; 9] = [
    "sleep",
    "benchmark",
    "get_lock",
    "release_lock",
    "release_all_locks",
    "nextval",
    "setval",
    "outfile",
    "dumpfile",
];

/// A server's answer to EXPLAIN.
enum PlanOutcome {
    Planned,
    /// The error's number, and its description for a report.
    Refused(u16, String),
    Unknown,
}

/// Plans an application's statements.
pub(super) struct PlanCheck<'a> {
    pub(super) source: &'a mut ApplicationSession,
    pub(super) destination: &'a mut ApplicationSession,
    pub(super) workload: &'a Workload<'a>,
    /// The source's stored routines, in lower case.
    pub(super) routines: &'a BTreeSet<String>,
}

impl PlanCheck<'_> {
    /// Reports the statements that the destination does not plan, and returns the others.
    pub(super) async fn run<'s>(
        &mut self,
        prepared: Vec<AcceptedStatement<'s>>,
        findings: &mut Findings,
    ) -> Result<Vec<AcceptedStatement<'s>>, Failure> {
        // MySQL 5.6 has no time limit, and is only waited for as long as any server.
        self.source.limit_time().await.ok();
        self.destination.limit_time().await.ok();
        let deadline = Instant::now() + self.workload.budget;
        let (mut accepted, mut unknown, mut late) = (Vec::new(), 0u64, 0u64);
        for one in prepared {
            if Instant::now() >= deadline {
                late += 1;
                accepted.push(one);
                continue;
            }
            match plan(
                self.destination,
                &one.database,
                &one.text,
                self.routines,
                self.workload.with_literals,
            )
            .await?
            {
                PlanOutcome::Refused(code, error) => {
                    Box::pin(self.report(one.statement, code, &error, findings)).await?;
                    continue;
                }
                PlanOutcome::Unknown => unknown += 1,
                PlanOutcome::Planned => {}
            }
            accepted.push(one);
        }
        if unknown > 0 {
            let title = format!(
                "statements that are prepared but not planned, because they lack their literals, or cannot be planned \
                 read-only and in time: {unknown}"
            );
            findings
                .entry(FindingSeverity::NotChecked, STATEMENTS, &title)
                .action("A slow or general log has the literals: give it with --log.");
        }
        if late > 0 {
            let title = format!("statements that were not planned within the time budget: {late}");
            findings
                .entry(FindingSeverity::NotChecked, STATEMENTS, &title)
                .action(MORE_TIME);
        }
        Ok(accepted)
    }

    /// A refusal counts if the source plans the statement. If the source cannot be asked, only a lack of syntax or of a feature does.
    async fn report(
        &mut self,
        statement: &Statement,
        code: u16,
        error: &str,
        findings: &mut Findings,
    ) -> Result<(), Failure> {
        let counts = match plan(
            self.source,
            &statement.database,
            &statement.text,
            self.routines,
            false,
        )
        .await?
        {
            PlanOutcome::Planned => true,
            PlanOutcome::Refused(..) => false,
            PlanOutcome::Unknown => SYNTAX_ERRORS.contains(&code) || NO_FEATURE.contains(&code),
        };
        if counts {
            let title = format!("statements that the destination refuses when it plans them: {error}");
            let finding = findings.entry(FindingSeverity::Blocker, STATEMENTS, &title);
            let code = codes::precheck::STATEMENT_REFUSED;
            statement.report(finding.code(code).action(code.action()), "");
        } else {
            let title = "statements that the destination does not plan, and the source does not either";
            statement.report(
                findings.entry(FindingSeverity::NotChecked, STATEMENTS, title),
                error,
            );
        }
        Ok(())
    }
}

async fn plan(
    session: &mut ApplicationSession,
    database: &str,
    statement: &str,
    routines: &BTreeSet<String>,
    with_literals: bool,
) -> Result<PlanOutcome, Failure> {
    let Some(text) = plannable(statement, session.dialect, routines) else {
        return Ok(PlanOutcome::Unknown);
    };
    Ok(match Box::pin(session.explain(database, &text)).await? {
        None => PlanOutcome::Unknown,
        Some(Ok(())) => PlanOutcome::Planned,
        Some(Err(refusal))
            if INCONCLUSIVE_ERRORS.contains(&refusal.code)
                || ACCESS_DENIED_ERRORS.contains(&refusal.code) =>
        {
            PlanOutcome::Unknown
        }
        Some(Err(refusal)) => {
            let error = describe(&refusal, &text, session.dialect, with_literals);
            PlanOutcome::Refused(refusal.code, error)
        }
    })
}

/// The text to put after EXPLAIN: one query or DML statement with all its literals, and without comments. It begins with its verb,
/// so it cannot make that an EXPLAIN ANALYZE.
fn plannable(statement: &str, dialect: Dialect, routines: &BTreeSet<String>) -> Option<String> {
    let text = without_comments(statement, dialect)?;
    let tokens = leading_tokens(&text, dialect);
    let first = tokens.first()?;
    let is_unfit = tokens.iter().enumerate().any(|(at, token)| {
        let is_before = |word: &str| tokens.get(at + 1).is_some_and(|next| next.is(word));
        let name = token.name().unwrap_or_default().to_lowercase();
        token.is("?")
            || token.is(";")
            || (token.is("NEXT") && is_before("VALUE"))
            || SIDE_EFFECT_WORDS.contains(&name.as_str())
            || (is_before("(") && routines.contains(&name))
    });
    let is_fit = !is_unfit && VERBS.iter().any(|verb| first.is(verb));
    is_fit.then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_whole_statement_without_effects_is_explained() {
        let routines = BTreeSet::from(["put".to_owned()]);
        for (text, expected) in [
            ("/* c */ UPDATE t SET a = '?;'", Some("UPDATE t SET a = '?;'")),
            (
                "INSERT INTO d.t (a) VALUES (1)",
                Some("INSERT INTO d.t (a) VALUES (1)"),
            ),
            (
                "SELECT put FROM t FOR UPDATE",
                Some("SELECT put FROM t FOR UPDATE"),
            ),
            ("ANALYZE DELETE FROM t", None),
            ("/*!80018 ANALYZE */ DELETE FROM t", None),
            ("SELECT 1; DELETE FROM t", None),
            ("SELECT a FROM t WHERE b = ?", None),
            ("SELECT `Put`(1)", None),
            ("SELECT GET_LOCK('a', 1)", None),
            ("SELECT NEXT VALUE FOR s", None),
            ("CALL other()", None),
            ("SELECT 'open", None),
        ] {
            assert_eq!(
                plannable(text, Dialect::CLIENT, &routines).as_deref(),
                expected,
                "{text}"
            );
        }
    }
}
