//! Executes an application's SET and DDL statements, of which preparing shows only the syntax.
//!
//! SET runs in a session that ends afterwards, and DDL on a scratch table. What might reach beyond these is not executed.

use oms_connector::Workload;
use oms_core::{Failure, META_DATABASE, TableName};
use oms_mysql_family::connection::{Endpoint, Side};
use oms_plan::Findings;
use oms_proto::v1::FindingSeverity;
use oms_sql::quote_identifier;
use tokio::time::Instant;

use super::{
    MORE_TIME, OUT_OF_TIME, STATEMENTS,
    confined::{TableDdl, session_setting},
    prepare::{ACCESS_DENIED_ERRORS, NO_FEATURE, SYNTAX_ERRORS, describe},
    scratch::ScratchSchema,
    session::ApplicationSession,
    statement::{Statement, StatementKind},
};
use crate::{
    rehearsal::is_not_supported,
    route::MysqlFamilyRoute,
    server::{StatementRefusal, StatementResult},
};

/// The most columns and indexes that are dropped from a copy, so that a past statement can add them again.
const MAX_UNDONE_ADDITIONS: usize = 16;

enum ExecutionOutcome {
    Accepted,
    Refused(StatementRefusal),
    /// The error may be that of the account, the scratch table or the statement itself.
    Inconclusive(StatementRefusal),
    NotExecuted,
}

/// Executes an application's SET and DDL statements.
pub(super) struct ExecutionCheck<'a> {
    pub(super) route: &'a MysqlFamilyRoute,
    pub(super) source: &'a mut ApplicationSession,
    pub(super) workload: &'a Workload<'a>,
}

impl ExecutionCheck<'_> {
    /// Reports the statements that the destination does not execute, and counts the others.
    pub(super) async fn run(
        &mut self,
        statements: &[Statement],
        scratch: &mut ScratchSchema<'_>,
        findings: &mut Findings,
    ) -> Result<usize, Failure> {
        let (deadline, mut accepted) = (Instant::now() + self.workload.budget, 0);
        let (dialect, with_literals) = (self.source.dialect, self.workload.with_literals);
        for statement in statements {
            let mut unchecked = |title: &str, action: &str, detail: &str| {
                statement.report(
                    findings
                        .entry(FindingSeverity::NotChecked, STATEMENTS, title)
                        .action(action),
                    detail,
                );
            };
            if Instant::now() >= deadline {
                unchecked(OUT_OF_TIME, MORE_TIME, "");
                continue;
            }
            let outcome = match statement.kind {
                StatementKind::Set => Box::pin(self.set(statement)).await?,
                _ => Box::pin(self.ddl(statement, scratch)).await?,
            };
            let error =
                |refusal: StatementRefusal| describe(&refusal, &statement.text, dialect, with_literals);
            match outcome {
                ExecutionOutcome::Accepted => accepted += 1,
                ExecutionOutcome::Refused(refusal) => statement.report_refusal(&error(refusal), findings),
                ExecutionOutcome::Inconclusive(refusal) => unchecked(
                    "SET and DDL statements whose error may be due to the account, the scratch table or the statement itself",
                    "Try them in a test database at the destination.",
                    &error(refusal),
                ),
                ExecutionOutcome::NotExecuted => unchecked(
                    "SET and DDL statements that lack their literals, or cannot be confined to a session or a scratch table",
                    "A slow or general log has the literals: give it with --log. Try others in a test database at the destination.",
                    "",
                ),
            }
        }
        Ok(accepted)
    }

    async fn set(&mut self, statement: &Statement) -> Result<ExecutionOutcome, Failure> {
        let Some(text) = session_setting(&statement.text, self.source.dialect) else {
            return Ok(ExecutionOutcome::NotExecuted);
        };
        let refusal = match set_at(&self.route.destination.endpoint, Side::Destination, &text).await? {
            None => return Ok(ExecutionOutcome::NotExecuted),
            Some(Ok(())) => return Ok(ExecutionOutcome::Accepted),
            Some(Err(refusal)) => refusal,
        };
        let counts = !ACCESS_DENIED_ERRORS.contains(&refusal.code)
            && matches!(
                set_at(&self.route.source.endpoint, Side::Source, &text).await?,
                Some(Ok(()))
            );
        Ok(if counts {
            ExecutionOutcome::Refused(refusal)
        } else {
            ExecutionOutcome::Inconclusive(refusal)
        })
    }

    async fn ddl(
        &mut self,
        statement: &Statement,
        scratch: &mut ScratchSchema<'_>,
    ) -> Result<ExecutionOutcome, Failure> {
        let mut session = Box::pin(ApplicationSession::open(
            &self.route.destination.endpoint,
            Side::Destination,
        ))
        .await?;
        let Some(ddl) = TableDdl::parse(&statement.text, &statement.database, session.dialect) else {
            return Ok(ExecutionOutcome::NotExecuted);
        };
        let Some(copies) = scratch.copies().await else {
            return Ok(ExecutionOutcome::NotExecuted);
        };
        let altered = ddl.altered.as_ref().map(|table| self.workload.names.table(table));
        let table = copies.disposable(altered.as_ref()).await?;
        session.require(&format!("USE {META_DATABASE}")).await?;
        session.require("SET SESSION foreign_key_checks = 0").await?;
        let Err(refusal) = repeat_ddl(&mut session, &table, &ddl.text_for(&table)).await? else {
            return Ok(ExecutionOutcome::Accepted);
        };
        let mut counts = is_not_supported(&refusal) || NO_FEATURE.contains(&refusal.code);
        if SYNTAX_ERRORS.contains(&refusal.code) {
            // The scratch table's name keeps the source from opening the application's table.
            let at_source = self.source.prepare(&ddl.text_for(&table)).await?;
            counts = !at_source.is_err_and(|refusal| SYNTAX_ERRORS.contains(&refusal.code));
        }
        Ok(if counts {
            ExecutionOutcome::Refused(refusal)
        } else {
            ExecutionOutcome::Inconclusive(refusal)
        })
    }
}

/// Executes SET in a new session. `None`: under that session's `sql_mode` it may change more than the session.
async fn set_at(
    endpoint: &Endpoint,
    side: Side,
    text: &str,
) -> Result<Option<Result<(), StatementRefusal>>, Failure> {
    let mut session = Box::pin(ApplicationSession::open(endpoint, side)).await?;
    match session_setting(text, session.dialect) {
        Some(text) => session.execute(&text).await.map(Some),
        None => Ok(None),
    }
}

/// Executes DDL on a scratch table. That has the present definition, so what the statement once added is dropped first.
async fn repeat_ddl(session: &mut ApplicationSession, table: &TableName, text: &str) -> StatementResult<()> {
    let mut answer = session.execute(text).await?;
    for _ in 0..MAX_UNDONE_ADDITIONS {
        let (kind, message) = match &answer {
            Err(StatementRefusal { code: 1060, message }) => ("COLUMN", message),
            Err(StatementRefusal { code: 1061, message }) => ("INDEX", message),
            _ => break,
        };
        let name = quote_identifier(message.split('\'').nth(1).unwrap_or_default());
        if session
            .execute(&format!("ALTER TABLE {table} DROP {kind} {name}"))
            .await?
            .is_err()
        {
            break;
        }
        answer = session.execute(text).await?;
    }
    Ok(answer)
}
