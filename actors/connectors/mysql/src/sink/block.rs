//! A whole transaction as one compound statement of MariaDB.

use oms_core::Failure;

use super::{
    packet::{Expect, Origin, RecordEncoder},
    session::Session,
    statement::Statement,
};

/// Beyond this the round trip that a block saves is little beside its work.
pub(crate) const MOST_BYTES: usize = 32 << 10;

/// Statements between a beginning and a COMMIT, each followed by the test that a [`Packet`](super::packet::Packet) makes of its
/// outcome. The server leaves the block at the first error, warning or unexpected count, with the transaction open.
#[derive(Debug)]
pub(crate) struct Block {
    /// `None` once a statement cannot be part of a block.
    sql: Option<Vec<u8>>,
}

impl Block {
    /// Begins with the statement that must find the fence row.
    pub(crate) fn new(fence: &[u8]) -> Self {
        let mut sql = Vec::with_capacity(1 << 10);
        sql.extend_from_slice(b"BEGIN NOT ATOMIC START TRANSACTION;");
        checked(&mut sql, fence, Expect::Rows(1));
        Self { sql: Some(sql) }
    }

    /// The statement, if everything could be part of it.
    pub(crate) fn finish(self) -> Option<Vec<u8>> {
        let mut sql = self.sql?;
        sql.extend_from_slice(b"COMMIT;END");
        Some(sql)
    }
}

fn checked(sql: &mut Vec<u8>, statement: &[u8], expect: Expect) {
    sql.extend_from_slice(statement);
    sql.extend_from_slice(b";IF ");
    let rows = match expect {
        Expect::Rows(rows) => Some(rows),
        Expect::NoCollision => Some(0),
        Expect::Any => None,
    };
    if let Some(rows) = rows {
        sql.extend_from_slice(format!("ROW_COUNT()<>{rows} OR ").as_bytes());
    }
    sql.extend_from_slice(b"@@warning_count THEN SIGNAL SQLSTATE '45000';END IF;");
}

impl RecordEncoder for Block {
    async fn add(
        &mut self,
        _: &mut Session,
        statement: Statement,
        expect: Expect,
        _: Origin,
    ) -> Result<(), Failure> {
        match &mut self.sql {
            Some(sql) if !statement.is_alone() => checked(sql, &statement.sql, expect),
            _ => self.sql = None,
        }
        Ok(())
    }
}
