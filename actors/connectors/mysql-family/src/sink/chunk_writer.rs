//! Writes the chunks of a full import, each with its checkpoint in one fenced transaction.
//!
//! A chunk's rows and its checkpoint commit together, so a chunk without a checkpoint has left no rows and can be written
//! again, and a former owner can commit neither. (In a table without transactions, rows may stay without their checkpoint.)
//! Rows are first tried as a bulk INSERT or a LOAD DATA payload, after a savepoint. That counts only if the server stored
//! every row without a warning; otherwise it is rolled back, and the same rows go as INSERT statements, which report the
//! cause. Existing rows are replaced or kept only after a plain INSERT has failed on a duplicate key. After an error or a
//! cancelled call the writer refuses all further calls, so a partly written chunk cannot be committed.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{ChunkReceipt, ChunkWriter, ErrorCode, ExistingRows, Failure, Row, WriteOutcome, codes};

use super::{
    claim::WriterRow,
    collision::{self, LookupKeys},
    encoding::{
        invalid_dates, load,
        plan::{TablePlan, TablePlans},
        statement::{self, InsertKind, Statement},
    },
    meta::{
        fence::{ClaimHolder, Fence},
        receipt,
    },
    session::{Session, impossible},
};
use crate::wire::BulkParameters;

/// The error numbers of a server that does not allow LOAD DATA LOCAL INFILE.
const LOCAL_INFILE_REFUSALS: [u16; 4] = [1148, 3948, 4166, 1235];
/// The errors that concern a row, not the server or the connection.
const ROW_ERRORS: [ErrorCode; 3] = [
    codes::apply::ROW_EXISTS,
    codes::dst::VALUE_NOT_REPRESENTABLE,
    codes::dst::STATEMENT_FAILED,
];
/// The number of writes that go as statements after a bulk INSERT or LOAD DATA was rolled back.
const WRITES_AFTER_REFUSAL: u32 = 32;

/// A writer of chunks on its own connection.
#[derive(Debug)]
pub(crate) struct MysqlChunkWriter {
    session: Session,
    fence: Fence,
    holder: Arc<ClaimHolder>,
    plans: Arc<TablePlans>,
    /// The table of the open chunk, and the policy for its existing rows.
    current: Option<(u32, ExistingRows)>,
    /// A call has failed, was cancelled or is under way.
    is_void: bool,
    /// The number of coming writes that skip the bulk INSERT and LOAD DATA.
    statement_writes_left: u32,
    /// Reserves the fence row until the connection is gone.
    _row: WriterRow,
}

impl MysqlChunkWriter {
    pub(crate) fn new(
        session: Session,
        fence: Fence,
        row: WriterRow,
        holder: Arc<ClaimHolder>,
        plans: Arc<TablePlans>,
    ) -> Self {
        Self {
            session,
            fence,
            holder,
            plans,
            current: None,
            is_void: false,
            statement_writes_left: 0,
            _row: row,
        }
    }

    /// Marks the writer void until the caller has succeeded, so that a dropped future leaves it void too.
    fn enter(&mut self) -> Result<(), Failure> {
        if std::mem::replace(&mut self.is_void, true) {
            return Err(impossible("the chunk writer was used after an error"));
        }
        Ok(())
    }

    /// Writes rows by a bulk INSERT or LOAD DATA, if the server stores them unchanged. `false`: nothing was written.
    async fn try_fast_write(&mut self, table: u32, rows: &[Row]) -> Result<bool, Failure> {
        // Both methods rely on a savepoint.
        if rows.is_empty() || !self.plans.get(table)?.transactional {
            return Ok(false);
        }
        if self.statement_writes_left > 0 {
            self.statement_writes_left -= 1;
            return Ok(false);
        }

        let plans = self.plans.clone();
        let plan = plans.get(table)?;
        if let Some(bulk) = plan.bulk.as_ref().filter(|_| self.session.in_bulk)
            && let Some(parts) = bulk.parts(plan, rows, self.session.max_packet())?
        {
            return self.insert_in_bulk(plan, &bulk.sql, &parts).await;
        }
        self.load(plan, rows).await
    }

    /// Executes the prepared INSERT for each set of parameters. `false`: it was rolled back.
    async fn insert_in_bulk(
        &mut self,
        plan: &TablePlan,
        sql: &[u8],
        parts: &[BulkParameters],
    ) -> Result<bool, Failure> {
        self.session.run(load::SAVEPOINT).await?;

        for part in parts {
            match self.session.run_for(sql, part).await {
                Ok(outcome) if outcome.affected == part.count && outcome.warnings == 0 => {}
                Ok(_) => return self.roll_back_fast_write().await,
                // INSERT statements will report the row and the cause.
                Err(error) if ROW_ERRORS.contains(&error.failure.code()) => {
                    return self.roll_back_fast_write().await;
                }
                Err(error) => return Err(error.failure.context(format!("{}: insert", plan.name))),
            }
        }
        Ok(true)
    }

    /// Rolls back to the savepoint, and makes the next writes use statements. Returns `false`: nothing was written.
    async fn roll_back_fast_write(&mut self) -> Result<bool, Failure> {
        self.session.run(load::UNDO).await?;
        self.statement_writes_left = WRITES_AFTER_REFUSAL;
        Ok(false)
    }

    /// Writes rows by LOAD DATA. `false`: it was not possible, or was rolled back.
    async fn load(&mut self, plan: &TablePlan, rows: &[Row]) -> Result<bool, Failure> {
        let Some(statement) = plan.load.as_ref().filter(|_| self.session.loads) else {
            return Ok(false);
        };
        let Some(payload) = load::text(plan, rows)? else {
            return Ok(false);
        };

        let mut sql = load::SAVEPOINT.to_vec();
        sql.push(b';');
        sql.extend_from_slice(statement);

        match self.session.run_with_text(&sql, 2, payload).await {
            Ok(outcomes) if outcomes.last().is_some_and(|last| load::clean(last, rows.len())) => {
                return Ok(true);
            }
            // A row exists already, or a value was altered. INSERT statements will show which.
            Ok(_) => {}
            Err(error) if matches!(error.number, Some(number) if LOCAL_INFILE_REFUSALS.contains(&number)) => {
                tracing::debug!(errno = error.number, "the server does not take texts of rows");
                self.session.loads = false;
            }
            Err(error) => return Err(error.failure.context(format!("{}: load", plan.name))),
        }
        self.roll_back_fast_write().await
    }

    /// Writes rows by plain INSERTs. The policy for existing rows applies only to the rows of a statement that the server
    /// has refused as a whole for a duplicate key.
    async fn insert(
        &mut self,
        table: u32,
        existing: ExistingRows,
        rows: &[Row],
    ) -> Result<WriteOutcome, Failure> {
        let plans = self.plans.clone();
        let plan = plans.get(table)?;

        let mut total = WriteOutcome::default();
        let mut rest = rows;
        while !rest.is_empty() {
            let (insert, taken) = self.encode_insert(plan, InsertKind::Insert, rest)?;
            let (part, later) = rest.split_at(taken.clamp(1, rest.len()));

            match self.run(plan, &insert).await {
                Ok(_) => total.written += part.len() as u64,
                Err(failure) if failure.code() == codes::apply::ROW_EXISTS => {
                    let outcome = match existing {
                        ExistingRows::Replace
                            if plan.key.is_some() && !collision::is_unguarded(plan, &failure) =>
                        {
                            self.replace(plan, part).await?
                        }
                        // Rows of one consistent snapshot never collide with each other.
                        ExistingRows::Replace => return Err(collision::explained(plan, failure)),
                        ExistingRows::Ignore => self.insert_missing(plan, part).await?,
                    };
                    total.written += outcome.written;
                    total.kept += outcome.kept;
                }
                Err(failure) => return Err(failure),
            }
            rest = later;
        }
        Ok(total)
    }

    /// Encodes as many of the first rows as one statement takes, and returns it with their number.
    fn encode_insert(
        &self,
        plan: &TablePlan,
        kind: InsertKind,
        rows: &[Row],
    ) -> Result<(Statement, usize), Failure> {
        let dialect = self.session.dialect();
        for row in rows.iter().take(dialect.rows_per_insert()) {
            plan.rules.check_shape(row)?;
        }

        statement::insert_rows(
            plan,
            kind,
            rows.iter(),
            dialect.rows_per_insert(),
            dialect.bytes_per_insert(),
        )
    }

    /// Executes an INSERT, and returns the server's info message.
    async fn run(&mut self, plan: &TablePlan, insert: &Statement) -> Result<String, Failure> {
        let outcome = self.session.run_alone(insert).await;
        outcome
            .map(|outcome| outcome.info)
            .map_err(|e| e.failure.context(format!("{}: insert", plan.name)))
    }

    /// Writes rows by REPLACE, unless that would remove a row whose key is equal only at the destination.
    async fn replace(&mut self, plan: &TablePlan, rows: &[Row]) -> Result<WriteOutcome, Failure> {
        // Before the REPLACE, the check finds existing rows that it would remove.
        self.check_collisions(plan, rows).await?;

        let mut rest = rows;
        while !rest.is_empty() {
            let (insert, taken) = self.encode_insert(plan, InsertKind::Replace, rest)?;
            self.run(plan, &insert).await?;
            rest = rest.get(taken.max(1)..).unwrap_or_default();
        }

        // After it, the check finds rows among these that have replaced each other.
        self.check_collisions(plan, rows).await?;
        Ok(WriteOutcome {
            written: rows.len() as u64,
            kept: 0,
        })
    }

    /// Refuses rows whose keys equal those of different rows under the destination's comparison.
    async fn check_collisions(&mut self, plan: &TablePlan, rows: &[Row]) -> Result<(), Failure> {
        for (guard, key) in collision::guards(plan, rows.iter(), LookupKeys::AnyKey)? {
            let found = self.session.run(&guard.sql).await;
            if found.map_err(|e| e.failure.context(&plan.name))?.affected > 0 {
                return Err(collision::collided(&plan.name, &key.description));
            }
        }
        Ok(())
    }

    /// Inserts the rows that do not exist yet, halving any slice that one statement cannot write and count. INSERT IGNORE
    /// is not used, because it would also hide values that do not fit.
    async fn insert_missing(&mut self, plan: &TablePlan, rows: &[Row]) -> Result<WriteOutcome, Failure> {
        let mut total = WriteOutcome::default();
        let mut pending: Vec<&[Row]> = vec![rows];

        while let Some(slice) = pending.pop() {
            let kept = if slice.len() == 1 {
                Some(self.insert_one_if_missing(plan, slice).await?)
            } else if self.session.dialect().counts_duplicates() {
                self.try_insert_counting_duplicates(plan, slice).await?
            } else {
                self.try_insert_all(plan, slice).await?.then_some(0)
            };

            if let Some(kept) = kept {
                total.kept += kept;
                total.written += slice.len() as u64 - kept;
            } else {
                let (left, right) = slice.split_at(slice.len() / 2);
                pending.push(right);
                pending.push(left);
            }
        }
        Ok(total)
    }

    /// Inserts a single row. Returns the number of kept rows: 1 if it exists already.
    async fn insert_one_if_missing(&mut self, plan: &TablePlan, row: &[Row]) -> Result<u64, Failure> {
        let (insert, _) = self.encode_insert(plan, InsertKind::Insert, row)?;
        match self.run(plan, &insert).await {
            Ok(_) => Ok(0),
            Err(failure) if failure.code() == codes::apply::ROW_EXISTS => Ok(1),
            Err(failure) => Err(failure),
        }
    }

    /// Inserts rows by one statement that leaves existing rows alone, and returns the number of those. `None`: the rows
    /// need several statements or the relaxed SQL mode, and nothing was sent.
    async fn try_insert_counting_duplicates(
        &mut self,
        plan: &TablePlan,
        rows: &[Row],
    ) -> Result<Option<u64>, Failure> {
        let (insert, taken) = self.encode_insert(plan, InsertKind::Keep, rows)?;
        if taken != rows.len() || insert.relaxed {
            return Ok(None);
        }

        let info = self.run(plan, &insert).await?;
        let kept = duplicates(&info)
            .filter(|kept| *kept <= rows.len() as u64)
            .ok_or_else(|| impossible(format!("{}: the server did not count duplicates", plan.name)))?;
        Ok(Some(kept))
    }

    /// Inserts rows by one plain statement. `false`: they need several statements, or one of them exists already.
    async fn try_insert_all(&mut self, plan: &TablePlan, rows: &[Row]) -> Result<bool, Failure> {
        let (insert, taken) = self.encode_insert(plan, InsertKind::Insert, rows)?;
        if taken != rows.len() {
            return Ok(false);
        }

        match self.run(plan, &insert).await {
            Ok(_) => Ok(true),
            Err(failure) if failure.code() == codes::apply::ROW_EXISTS => Ok(false),
            Err(failure) => Err(failure),
        }
    }
}

/// Reads the number of duplicates from an info message such as `Records: 5  Duplicates: 2  Warnings: 0`.
fn duplicates(info: &str) -> Option<u64> {
    let (_, rest) = info.split_once("Duplicates:")?;
    rest.split_whitespace().next()?.parse().ok()
}

#[async_trait]
impl ChunkWriter for MysqlChunkWriter {
    async fn begin(&mut self, table: u32, existing: ExistingRows) -> Result<(), Failure> {
        self.enter()?;
        if self.current.is_some() {
            return Err(impossible("a chunk was begun within another"));
        }

        let plan = self.plans.get(table)?;
        self.fence.begin_for(&mut self.session, plan).await?;
        self.current = Some((table, existing));
        self.is_void = false;
        Ok(())
    }

    async fn write(&mut self, rows: &[Row]) -> Result<WriteOutcome, Failure> {
        self.enter()?;
        let (table, existing) = self
            .current
            .ok_or_else(|| impossible("rows were written outside a chunk"))?;

        let plan = self.plans.get(table)?;
        for row in rows {
            invalid_dates::check(&mut self.session, plan, None, Some(row)).await?;
        }

        let outcome = if self.try_fast_write(table, rows).await? {
            WriteOutcome {
                written: rows.len() as u64,
                kept: 0,
            }
        } else {
            self.insert(table, existing, rows).await?
        };
        self.is_void = false;
        Ok(outcome)
    }

    async fn commit(&mut self, receipt: &ChunkReceipt) -> Result<(), Failure> {
        self.enter()?;
        if self.current.take().is_none() {
            return Err(impossible("a commit outside a chunk"));
        }

        let sql = receipt::write(&self.session, &self.holder, receipt);
        self.fence.commit(&mut self.session, None, &[sql]).await?;
        self.is_void = false;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_servers_count_is_read() {
        assert_eq!(
            super::duplicates("Records: 5  Duplicates: 2  Warnings: 0"),
            Some(2)
        );
        assert_eq!(
            super::duplicates("&Records: 5  Duplicates: 0  Warnings: 0"),
            Some(0)
        );
        assert_eq!(super::duplicates(""), None);
    }
}
