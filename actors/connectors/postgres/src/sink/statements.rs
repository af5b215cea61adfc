//! Batches DML statements into one request, each with the number of rows that it must affect.

use std::pin::Pin;

use futures::TryStreamExt as _;
use oms_core::{ApplyMode, Failure, Row, RowOp, codes};
use tokio_postgres::{SimpleQueryMessage, SimpleQueryStream, error::SqlState};

use super::{
    impossible,
    plan::{ColumnPlan, TablePlan},
};
use crate::connection::{Session, failure};

/// Bytes of SQL after which a request is sent.
const REQUEST_BYTES: usize = 1 << 20;
/// Bytes of SQL that are worth executing while more are encoded.
const AHEAD_BYTES: usize = 32 << 10;

type Answers = Pin<Box<SimpleQueryStream>>;

/// Queues a request, without waiting for the server.
async fn submit(session: &Session, request: &str) -> Result<Answers, Failure> {
    let answers = session.client().simple_query_raw(request).await;
    answers
        .map(Box::pin)
        .map_err(|error| failure(error, session.side))
}

/// The rows that each statement has found, up to the one that failed.
async fn receive(mut answers: Answers) -> (Vec<u64>, Result<(), tokio_postgres::Error>) {
    let mut found = Vec::new();
    let ended = async {
        while let Some(answer) = answers.try_next().await? {
            if let SimpleQueryMessage::CommandComplete(rows) = answer {
                found.push(rows);
            }
        }
        Ok(())
    };
    let ended = ended.await;
    (found, ended)
}

/// The rows that each of these statements has found.
pub(super) async fn counts(session: &Session, request: &str) -> Result<Vec<u64>, Failure> {
    let (found, ended) = receive(submit(session, request).await?).await;
    ended
        .map(|()| found)
        .map_err(|error| failure(error, session.side))
}

struct ExpectedRowCount<'p> {
    plan: &'p TablePlan,
    what: &'static str,
    /// `None`: any number.
    rows: Option<u64>,
}

/// A request whose answers have not been checked.
struct PendingRequest<'p> {
    answers: Answers,
    expected: Vec<ExpectedRowCount<'p>>,
    bytes: usize,
}

/// Collects the statements of changes, in their order.
#[derive(Default)]
pub(super) struct StatementBatch<'p> {
    sql: String,
    expected: Vec<ExpectedRowCount<'p>>,
    pending: Vec<PendingRequest<'p>>,
    /// After a failure that a [`super::deferral::ConstraintDeferral`] may avoid: the number of its table.
    pub(super) deferrable: Option<u32>,
}

impl<'p> StatementBatch<'p> {
    pub(super) fn push(
        &mut self,
        plan: &'p TablePlan,
        what: &'static str,
        rows: Option<u64>,
        statement: &str,
    ) {
        self.sql.push(';');
        self.sql.push_str(statement);
        self.expected.push(ExpectedRowCount { plan, what, rows });
    }

    /// Neighbours of one table share a statement.
    pub(super) fn insert(&mut self, plan: &'p TablePlan, row: &Row) -> Result<(), Failure> {
        let values = plan.values(row)?;
        match self.expected.last_mut() {
            Some(ExpectedRowCount {
                plan: last,
                what: "insert",
                rows: Some(rows),
            }) if std::ptr::eq(*last, plan) => {
                *rows += 1;
                self.sql.push(',');
            }
            _ => self.push(plan, "insert", Some(1), &plan.insert),
        }
        self.sql.push_str(&values);
        Ok(())
    }

    /// Inserts a row in place of all that have one of its keys.
    pub(super) fn replace(&mut self, plan: &'p TablePlan, row: &Row) -> Result<(), Failure> {
        self.push(
            plan,
            "delete",
            None,
            &format!(
                "DELETE FROM {} WHERE {}",
                plan.target,
                plan.collision_condition(row)?
            ),
        );
        self.insert(plan, row)
    }

    fn delete(
        &mut self,
        plan: &'p TablePlan,
        row: &Row,
        hint: Option<&str>,
        rows: Option<u64>,
    ) -> Result<(), Failure> {
        self.push(
            plan,
            "delete",
            rows,
            &format!(
                "DELETE FROM {} WHERE {}",
                plan.target,
                plan.row_condition(row, hint)?
            ),
        );
        Ok(())
    }

    pub(super) fn update(
        &mut self,
        plan: &'p TablePlan,
        before: &Row,
        after: &Row,
        hint: Option<&str>,
        rows: Option<u64>,
    ) -> Result<(), Failure> {
        let changes = |c: &&ColumnPlan| {
            !after.get(c.source).is_absent() && after.cell(c.source) != before.cell(c.source)
        };
        let changed: Vec<&ColumnPlan> = plan.columns.iter().filter(changes).collect();
        // GENERATED ALWAYS AS IDENTITY takes a value only in an INSERT.
        if changed.iter().any(|column| column.to.is_identity) && !after.is_partial() {
            self.delete(plan, before, hint, rows)?;
            return self.insert(plan, after);
        }
        let set = changed
            .iter()
            .map(|c| Ok(format!("{} = {}", c.name, plan.assigned_expression(c, after)?)));
        let (set, condition) = (
            set.collect::<Result<Vec<_>, Failure>>()?,
            plan.row_condition(before, hint)?,
        );
        let statement = match set.is_empty() {
            true => format!("SELECT 1 FROM {} WHERE {condition}", plan.target),
            false => format!("UPDATE {} SET {} WHERE {condition}", plan.target, set.join(", ")),
        };
        self.push(plan, "update", rows, &statement);
        Ok(())
    }

    /// Adds a change of one row. `hint` is that of [`TablePlan::row_condition`].
    pub(super) fn change(
        &mut self,
        plan: &'p TablePlan,
        op: &RowOp,
        hint: Option<&str>,
    ) -> Result<(), Failure> {
        match (op.mode, &op.before, &op.after) {
            (_, None, None) => Err(impossible(format!("{}: a change without a row", plan.name))),
            (ApplyMode::Strict, None, Some(after)) => self.insert(plan, after),
            (ApplyMode::Strict, Some(before), Some(after)) => self.update(plan, before, after, hint, Some(1)),
            (ApplyMode::Strict, Some(before), None) => self.delete(plan, before, hint, Some(1)),
            (ApplyMode::Safe, ..) if plan.key.is_none() => {
                Err(impossible(format!("{}: safe mode without a key", plan.name)))
            }
            (ApplyMode::Safe, Some(before), Some(after)) if after.is_partial() => {
                self.update(plan, before, after, hint, None)
            }
            (ApplyMode::Safe, before, after) => {
                before
                    .iter()
                    .try_for_each(|row| self.delete(plan, row, hint, None))?;
                after.iter().try_for_each(|row| self.replace(plan, row))
            }
        }
    }

    /// Sends what was collected, if that is enough for a request.
    pub(super) async fn send_if_full(&mut self, session: &Session) -> Result<(), Failure> {
        let pending_bytes: usize = self.pending.iter().map(|request| request.bytes).sum();
        if pending_bytes + self.sql.len() < REQUEST_BYTES {
            return Ok(());
        }
        self.send(session).await
    }

    /// Lets the server execute what was collected while the caller encodes more. It costs no round trip, since [`Self::send`] reads the answers.
    pub(super) async fn send_ahead(&mut self, session: &Session) -> Result<(), Failure> {
        if self.sql.len() >= AHEAD_BYTES {
            self.submit(session).await?;
            // The connection's task may be waiting for this thread.
            tokio::task::yield_now().await;
        }
        self.send_if_full(session).await
    }

    /// Sends what was collected, and fails with the first statement that does not end as expected.
    pub(super) async fn send(&mut self, session: &Session) -> Result<(), Failure> {
        self.submit(session).await?;
        for request in std::mem::take(&mut self.pending) {
            self.check(session, request).await?;
        }
        Ok(())
    }

    async fn submit(&mut self, session: &Session) -> Result<(), Failure> {
        if self.expected.is_empty() {
            return Ok(());
        }

        let sql = std::mem::take(&mut self.sql);
        let expected = std::mem::take(&mut self.expected);
        self.pending.push(PendingRequest {
            answers: submit(session, &sql).await?,
            expected,
            bytes: sql.len(),
        });
        Ok(())
    }

    async fn check(&mut self, session: &Session, request: PendingRequest<'p>) -> Result<(), Failure> {
        let expected = request.expected;
        let (found, ended) = receive(request.answers).await;
        for (found, ExpectedRowCount { plan, what, rows }) in found.iter().zip(&expected) {
            if let Some(rows) = rows.filter(|rows| rows != found) {
                let detail = format!(
                    "{}: {what}: {found} rows found where {rows} were expected",
                    plan.name
                );
                return Err(Failure::new(codes::apply::ROW_MISSING, detail));
            }
        }
        let Err(error) = ended else { return Ok(()) };
        let failed = expected.get(found.len());
        if let Some((statement, refusal)) = failed.zip(error.as_db_error())
            && [SqlState::UNIQUE_VIOLATION, SqlState::EXCLUSION_VIOLATION].contains(refusal.code())
            && let Some(deferral) = &statement.plan.deferral
            && deferral.covers(refusal.constraint().unwrap_or_default())
        {
            self.deferrable = Some(statement.plan.number);
        }
        let refused = match error
            .as_db_error()
            .filter(|e| *e.code() == SqlState::UNIQUE_VIOLATION)
        {
            Some(duplicate) => Failure::new(codes::apply::ROW_EXISTS, duplicate.message())
                .with_server_error(duplicate.code().code(), duplicate.message()),
            None => failure(error, session.side),
        };
        Err(match failed {
            Some(statement) => refused.context(format_args!("{}: {}", statement.plan.name, statement.what)),
            None => refused,
        })
    }
}
