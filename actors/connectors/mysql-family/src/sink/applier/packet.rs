//! Sends several statements in one packet and checks each one's expected outcome.
//!
//! The server stops a packet at an error, but not at a wrong row count or a warning, so every outcome is checked before the
//! transaction may commit. Only the last statement's warnings can be read. A packet therefore begins with a savepoint: if any
//! statement warns, all are rolled back and executed one by one, so that no altered value goes unnoticed.

use oms_core::{Failure, codes};

use super::fallback::Optimizations;
use crate::sink::{
    encoding::statement::Statement,
    meta::fence::TransactionPrelude,
    session::{Session, SqlError, StatementOutcome},
};

/// The condition that a statement's outcome must meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExpectedOutcome {
    /// This many rows were found.
    Rows(u64),
    /// No row found by a guard ([`crate::sink::collision::guards`]), whose origin names table and key.
    NoCollision,
    /// Anything.
    Any,
}

/// A statement's place in the batch, for messages: table and changes.
#[derive(Clone, Debug)]
pub(crate) struct StatementOrigin {
    pub(crate) what: &'static str,
    pub(crate) table: String,
    pub(crate) first: usize,
    pub(crate) last: usize,
    pub(crate) optimizations: Optimizations,
}

impl StatementOrigin {
    /// The origin of a statement that stands for no particular change.
    pub(crate) fn new(what: &'static str, table: String) -> Self {
        Self {
            what,
            table,
            first: 0,
            last: 0,
            optimizations: Optimizations::default(),
        }
    }

    fn describe(&self) -> String {
        let Self {
            what,
            table,
            first,
            last,
            ..
        } = self;
        if first == last {
            format!("{table}: {what}, change {first} of the batch")
        } else {
            format!("{table}: {what}, changes {first} to {last} of the batch")
        }
    }
}

/// Receives the statements of a transaction, in execution order.
pub(crate) trait StatementQueue {
    /// Adds the next statement, with the outcome that it must have.
    async fn add(
        &mut self,
        session: &mut Session,
        statement: Statement,
        expect: ExpectedOutcome,
        origin: StatementOrigin,
    ) -> Result<(), Failure>;

    /// Executes the statements added so far. `false`: this queue cannot be interrupted, and will execute nothing.
    async fn flush(&mut self, session: &mut Session) -> Result<bool, Failure>;
}

/// Precedes every packet of several statements, which may have to be sent again one by one.
const SAVEPOINT: &[u8] = b"SAVEPOINT omsnode_packet;";

#[derive(Debug)]
struct QueuedStatement {
    /// Where the statement ends in the packet.
    end: usize,
    expect: ExpectedOutcome,
    origin: StatementOrigin,
}

/// Collects statements and sends them in packets of bounded size.
#[derive(Debug)]
pub(crate) struct StatementPacket {
    /// Sent ahead of the first statement.
    prelude: Option<TransactionPrelude>,
    sql: Vec<u8>,
    items: Vec<QueuedStatement>,
    max_bytes: usize,
    max_statements: usize,
}

impl StatementPacket {
    /// Creates an empty packet. With a prelude, its transaction has not begun yet.
    pub(crate) fn new(session: &Session, prelude: Option<TransactionPrelude>) -> Self {
        Self {
            prelude,
            sql: SAVEPOINT.to_vec(),
            items: Vec::new(),
            max_bytes: session.dialect().bytes_per_insert(),
            max_statements: session.dialect().statements_per_packet(),
        }
    }

    /// Sends what was collected and checks every outcome. After it the transaction has begun.
    pub(crate) async fn send(&mut self, session: &mut Session) -> Result<(), Failure> {
        let items = std::mem::take(&mut self.items);
        let sql = std::mem::replace(&mut self.sql, SAVEPOINT.to_vec());
        match self.prelude.take() {
            Some(prelude) => send_with_prelude(session, &prelude, &sql, &items).await,
            None => send_in_transaction(session, &sql, &items).await,
        }
    }
}

impl StatementQueue for StatementPacket {
    /// Queues the statement, and sends the packet when it is full.
    async fn add(
        &mut self,
        session: &mut Session,
        statement: Statement,
        expect: ExpectedOutcome,
        origin: StatementOrigin,
    ) -> Result<(), Failure> {
        if statement.is_alone() || session.one_by_one && self.prelude.is_some() {
            self.send(session).await?;
        }
        if statement.is_alone() {
            let outcome = session
                .run_alone(&statement)
                .await
                .map_err(|e| explain(session, e, &origin))?;
            return verify(session, outcome.affected, expect, &origin);
        }

        if !self.items.is_empty() && self.sql.len() + statement.sql.len() > self.max_bytes {
            self.send(session).await?;
        }
        if !self.items.is_empty() {
            self.sql.push(b';');
        }
        self.sql.extend_from_slice(&statement.sql);
        self.items.push(QueuedStatement {
            end: self.sql.len(),
            expect,
            origin,
        });

        if self.items.len() >= self.max_statements || session.one_by_one {
            self.send(session).await?;
        }
        Ok(())
    }

    async fn flush(&mut self, session: &mut Session) -> Result<bool, Failure> {
        self.send(session).await.map(|()| true)
    }
}

/// Sends statements in a transaction that has begun. `sql` starts with the savepoint.
async fn send_in_transaction(
    session: &mut Session,
    sql: &[u8],
    items: &[QueuedStatement],
) -> Result<(), Failure> {
    match items.len() {
        0 => Ok(()),
        1 => one_by_one(session, sql, items).await,
        count => match session.run_all(sql, count + 1).await {
            Ok(outcomes) => check_outcomes(session, outcomes.get(1..).unwrap_or_default(), sql, items).await,
            Err(error) => Err(explain_packet_error(session, error, sql, items, 1).await),
        },
    }
}

/// Sends the prelude that begins the transaction, together with its first statements. `sql` starts with the savepoint.
async fn send_with_prelude(
    session: &mut Session,
    prelude: &TransactionPrelude,
    sql: &[u8],
    items: &[QueuedStatement],
) -> Result<(), Failure> {
    let mut packet = prelude.sql().to_vec();
    let mut leading = TransactionPrelude::STATEMENTS;
    if items.is_empty() {
        // Nothing follows, so the prelude's last semicolon goes, and no savepoint is needed.
        packet.pop();
    } else {
        packet.extend_from_slice(sql);
        leading += 1;
    }

    // The fence is checked first: a former owner must report that it is fenced, whatever its statements found.
    match session.run_all(&packet, leading + items.len()).await {
        Ok(outcomes) => {
            if let Err(fenced) = prelude.verify(&outcomes) {
                session.run(b"ROLLBACK").await?;
                return Err(fenced);
            }
            check_outcomes(session, outcomes.get(leading..).unwrap_or_default(), sql, items).await
        }
        Err(error) => {
            if let Some(fenced) = prelude.refusal(&error) {
                session.run(b"ROLLBACK").await?;
                return Err(fenced);
            }
            Err(explain_packet_error(session, error, sql, items, leading).await)
        }
    }
}

/// Explains the error of a packet in which `leading` statements precede the items.
///
/// The outcomes before the failed statement are not known, and a duplicate key may be the result of an earlier statement
/// that missed its row. Executing them again one by one shows the first fault.
async fn explain_packet_error(
    session: &mut Session,
    error: SqlError,
    sql: &[u8],
    items: &[QueuedStatement],
    leading: usize,
) -> Failure {
    let Some(index) = error.statement_index.checked_sub(leading) else {
        return error.into();
    };

    if error.number == Some(1062)
        && index > 0
        && session.run(b"ROLLBACK TO SAVEPOINT omsnode_packet").await.is_ok()
        && let Err(first) = one_by_one(session, sql, items).await
    {
        return first;
    }

    match items.get(index) {
        Some(item) => explain(session, error, &item.origin),
        None => error.into(),
    }
}

/// Checks the outcomes of items sent after a savepoint.
async fn check_outcomes(
    session: &mut Session,
    outcomes: &[StatementOutcome],
    sql: &[u8],
    items: &[QueuedStatement],
) -> Result<(), Failure> {
    // Only the last statement's warnings can be read. If another warns, all are executed again
    // one by one, and so is everything that follows on this connection.
    if outcomes.iter().any(|outcome| outcome.warnings > 0) {
        session.one_by_one = true;
        session.run(b"ROLLBACK TO SAVEPOINT omsnode_packet").await?;
        return one_by_one(session, sql, items).await;
    }

    for (outcome, item) in outcomes.iter().zip(items) {
        verify(session, outcome.affected, item.expect, &item.origin)?;
    }
    Ok(())
}

async fn one_by_one(session: &mut Session, sql: &[u8], items: &[QueuedStatement]) -> Result<(), Failure> {
    let mut start = SAVEPOINT.len();
    for item in items {
        let statement = sql.get(start..item.end).unwrap_or_default();
        start = item.end + 1;
        let outcome = session
            .run(statement)
            .await
            .map_err(|e| explain(session, e, &item.origin))?;
        verify(session, outcome.affected, item.expect, &item.origin)?;
        session
            .check_warnings(&outcome)
            .await
            .map_err(|e| explain(session, e, &item.origin))?;
    }
    Ok(())
}

/// Attributes an error to its statement.
pub(super) fn explain(session: &mut Session, error: SqlError, origin: &StatementOrigin) -> Failure {
    session.fallback.failed = origin.optimizations;
    error.failure.context(origin.describe())
}

fn verify(
    session: &mut Session,
    affected: u64,
    expect: ExpectedOutcome,
    origin: &StatementOrigin,
) -> Result<(), Failure> {
    if origin.optimizations.is_joined {
        session.refusals().note_accepted_join();
    }

    let failure = match expect {
        ExpectedOutcome::Rows(wanted) if wanted != affected => {
            let detail = format!(
                "{}: {affected} rows found where {wanted} were expected",
                origin.describe()
            );
            Failure::new(codes::apply::ROW_MISSING, detail)
        }
        ExpectedOutcome::NoCollision if affected > 0 => {
            Failure::new(codes::import::KEYS_COLLIDE, origin.table.clone())
        }
        _ => return Ok(()),
    };

    session.fallback.failed = origin.optimizations;
    Err(failure)
}
