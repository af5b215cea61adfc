//! Sends a whole transaction to MariaDB as one compound statement.

use oms_core::Failure;

use super::packet::{ExpectedOutcome, StatementOrigin, StatementQueue};
use crate::sink::{encoding::statement::Statement, session::Session};

/// The server keeps every statement of a block parsed until the block ends.
const MAX_STATEMENTS: usize = 512;

/// The size of rows beyond which a block is not worthwhile: the round trip that it saves is then small beside its work.
pub(crate) fn max_block_bytes(is_distant: bool) -> usize {
    if is_distant { 2 << 20 } else { 32 << 10 }
}

/// A transaction's statements up to its COMMIT, each followed by the outcome check that a
/// [`StatementPacket`](super::packet::StatementPacket) would make. The server leaves the block at the first error,
/// warning or unexpected count, with the transaction still open.
#[derive(Debug)]
pub(crate) struct CompoundStatement {
    /// `None` once a statement cannot be part of a block.
    sql: Option<Vec<u8>>,
    statements: usize,
}

impl CompoundStatement {
    /// Begins with the statement that must find the fence row.
    pub(crate) fn new(fence: &[u8]) -> Self {
        let mut sql = Vec::with_capacity(1 << 10);
        sql.extend_from_slice(b"BEGIN NOT ATOMIC START TRANSACTION;");
        append_checked(&mut sql, fence, ExpectedOutcome::Rows(1));
        Self {
            sql: Some(sql),
            statements: 0,
        }
    }

    /// The statement, if everything could be part of it.
    pub(crate) fn finish(self) -> Option<Vec<u8>> {
        let mut sql = self.sql?;
        sql.extend_from_slice(b"COMMIT;END");
        Some(sql)
    }
}

/// Appends a statement, and a check that leaves the block after a warning or an unexpected row count.
fn append_checked(sql: &mut Vec<u8>, statement: &[u8], expect: ExpectedOutcome) {
    sql.extend_from_slice(statement);
    sql.extend_from_slice(b";IF ");
    let rows = match expect {
        ExpectedOutcome::Rows(rows) => Some(rows),
        ExpectedOutcome::NoCollision => Some(0),
        ExpectedOutcome::Any => None,
    };
    if let Some(rows) = rows {
        sql.extend_from_slice(format!("ROW_COUNT()<>{rows} OR ").as_bytes());
    }
    sql.extend_from_slice(b"@@warning_count THEN SIGNAL SQLSTATE '45000';END IF;");
}

impl StatementQueue for CompoundStatement {
    async fn add(
        &mut self,
        _: &mut Session,
        statement: Statement,
        expect: ExpectedOutcome,
        _: StatementOrigin,
    ) -> Result<(), Failure> {
        self.statements += 1;
        let fits = !statement.is_alone() && self.statements <= MAX_STATEMENTS;
        match &mut self.sql {
            Some(sql) if fits => append_checked(sql, &statement.sql, expect),
            _ => self.sql = None,
        }
        Ok(())
    }

    async fn flush(&mut self, _: &mut Session) -> Result<bool, Failure> {
        self.sql = None;
        Ok(false)
    }
}
