//! Applies the transactions of one apply worker (a "lane" in the code).
//!
//! Every transaction first locks the worker's fence row, and commits the worker's checkpoint together with its changes, so
//! after a crash or an unknown commit the checkpoint shows exactly what was applied. Each call marks the transaction void
//! until it has succeeded, so after an error or a cancelled call nothing half-written can be committed. On MariaDB a small
//! transaction is first tried as one [`block`]; it is repeated step by step only after the fence row has shown that the
//! block did not commit. Tables without transactions are the exception to exactly-once: see [`non_transactional`].

mod batch;
pub(super) mod block;
mod encoder;
pub(super) mod fallback;
pub(super) mod lookup_index;
pub(super) mod non_transactional;
pub(super) mod packet;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_core::{Applier, Failure, LaneState, Row, RowOp, codes};

use self::{
    batch::has_actions,
    lookup_index::LookupIndexer,
    non_transactional::NonTransactionalWriter,
    packet::{StatementPacket, StatementQueue},
};
pub(super) use self::{
    batch::{add_all, execute},
    encoder::padded,
};
use super::{
    cascade,
    encoding::plan::TablePlans,
    journal::Journal,
    meta::fence::Fence,
    session::{Session, impossible},
};
use crate::connection::DESTINATION_LOCK_WAITS;

/// Turns lock waits off for blocks. A block that waited could commit long after its owner has stopped.
const NO_LOCK_WAITS: &str = "SET SESSION innodb_lock_wait_timeout = 0, lock_wait_timeout = 0";
/// Precedes the changes that may be refused.
pub(super) const TRY_SAVEPOINT: &[u8] = b"SAVEPOINT omsnode_try";
/// `ER_LOCK_WAIT_TIMEOUT` and `ER_LOCK_DEADLOCK`.
const LOCK_ERRORS: [u16; 2] = [1205, 1213];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TransactionState {
    Idle,
    Open,
    /// An error voided the transaction.
    Void,
}

/// Applies transactions for one apply worker.
#[derive(Debug)]
pub(crate) struct MysqlApplier {
    pub(super) session: Session,
    fence: Fence,
    pub(super) plans: Arc<TablePlans>,
    transaction: TransactionState,
    /// The session has the timeout of streamed transactions.
    has_streamed_timeout: bool,
    /// Small transactions are tried as one statement.
    tries_blocks: bool,
    /// The session waits for locks.
    waits_for_locks: bool,
    /// Journals the written rows.
    journal: Option<Journal>,
    /// Adds indexes to tables without a key.
    indexer: LookupIndexer,
    /// Writes the tables without transactions, if there are any.
    non_transactional: Option<NonTransactionalWriter>,
    /// The open transaction has changed rows.
    pub(super) has_written: bool,
}

impl MysqlApplier {
    pub(crate) fn new(
        session: Session,
        fence: Fence,
        plans: Arc<TablePlans>,
        journal: Option<Journal>,
        indexer: LookupIndexer,
        non_transactional: Option<NonTransactionalWriter>,
    ) -> Self {
        let has_blocks = session.dialect().executes_blocks(&session.server);
        Self {
            tries_blocks: has_blocks && journal.is_none(),
            waits_for_locks: true,
            session,
            fence,
            plans,
            transaction: TransactionState::Idle,
            has_streamed_timeout: false,
            journal,
            indexer,
            non_transactional,
            has_written: false,
        }
    }

    fn has_non_transactional(&self, ops: &[RowOp]) -> bool {
        self.non_transactional.is_some()
            && ops
                .iter()
                .any(|op| NonTransactionalWriter::takes(&self.plans, op))
    }

    /// Ensures that these changes find their rows by an index. `is_first`: they are the first of their transaction.
    /// If they are not and an index is missing, the transaction is rolled back, and fails with a transient error.
    async fn ensure_lookup_indexes(&mut self, ops: &[RowOp], is_first: bool) -> Result<(), Failure> {
        let indexer = &mut self.indexer;
        if is_first {
            indexer.begin();
        }
        let wanted = indexer.wanted(&self.plans, ops).await?;
        let Some(first) = wanted.first() else {
            return Ok(());
        };

        if !is_first {
            // The DDL would wait for this transaction.
            self.session.run(b"ROLLBACK").await?;
        }
        for plan in &wanted {
            indexer.add(plan).await?;
        }
        if is_first {
            return Ok(());
        }

        let message = format!(
            "{} has no key and needed an index; its transaction is applied again",
            first.name
        );
        Err(Failure::new(codes::dst::TRANSIENT, message))
    }

    async fn begin_with(&mut self, streamed: bool) -> Result<(), Failure> {
        self.leave_state(TransactionState::Idle)?;
        self.set_timeouts(streamed).await?;
        self.fence.begin(&mut self.session).await?;

        self.transaction = TransactionState::Open;
        self.has_written = false;
        Ok(())
    }

    /// Begins a transaction with statements that change nothing, and returns their rows.
    pub(super) async fn begin_reading(
        &mut self,
        streamed: bool,
        reads: Vec<Vec<u8>>,
    ) -> Result<Vec<Vec<mysql_async::Row>>, Failure> {
        self.leave_state(TransactionState::Idle)?;
        self.set_timeouts(streamed).await?;
        let results = self.fence.begin_reading(&mut self.session, reads).await?;

        self.transaction = TransactionState::Open;
        self.has_written = false;
        Ok(results)
    }

    /// As [`Applier::try_write`]. `is_at_savepoint`: the last statement was [`TRY_SAVEPOINT`].
    pub(super) async fn try_write_from(
        &mut self,
        is_at_savepoint: bool,
        ops: &[RowOp],
        is_refusal: fn(oms_core::ErrorCode) -> bool,
    ) -> Result<Option<Failure>, Failure> {
        self.leave_state(TransactionState::Open)?;
        let is_first = !std::mem::replace(&mut self.has_written, true);
        self.ensure_lookup_indexes(ops, is_first).await?;
        if !is_at_savepoint {
            self.session.run(TRY_SAVEPOINT).await?;
        }

        let refusal = match self.write_changes(ops).await {
            Err(failure) if is_refusal(failure.code()) => {
                self.session
                    .run(&[b"ROLLBACK TO ", TRY_SAVEPOINT].concat())
                    .await?;
                Some(failure)
            }
            written => written.map(|()| None)?,
        };
        self.transaction = TransactionState::Open;
        Ok(refusal)
    }

    /// Commits, in one round trip with these statements.
    pub(super) async fn commit_after(
        &mut self,
        statements: &[Vec<u8>],
        state: &LaneState,
    ) -> Result<(), Failure> {
        self.leave_state(TransactionState::Open)?;
        self.fence
            .commit(&mut self.session, Some(state), statements)
            .await?;
        self.transaction = TransactionState::Idle;
        Ok(())
    }

    /// Sets the lock wait and the timeouts for the next transaction that is not sent as a block.
    async fn set_timeouts(&mut self, streamed: bool) -> Result<(), Failure> {
        if !std::mem::replace(&mut self.waits_for_locks, true) {
            self.session.run(DESTINATION_LOCK_WAITS.as_bytes()).await?;
        }
        if self.has_streamed_timeout != streamed
            && let Some(statement) = self.session.dialect().transaction_timeout_statement(streamed)
        {
            self.session.run(statement.as_bytes()).await?;
        }
        self.has_streamed_timeout = streamed;
        self.session.deadline = self.session.dialect().write_deadline(streamed);
        Ok(())
    }

    /// Encodes the whole transaction as one compound statement, if that is possible and worthwhile.
    async fn encode_block(&mut self, ops: &[RowOp], state: &LaneState) -> Result<Option<Vec<u8>>, Failure> {
        let rows = ops.iter().flat_map(|op| [&op.before, &op.after]).flatten();
        let is_distant = self.session.network_delay().is_some();
        if !self.tries_blocks
            || self.session.one_by_one
            || (!is_distant && has_actions(ops))
            || self.has_non_transactional(ops)
            || rows.map(Row::size).sum::<usize>() > block::max_block_bytes(is_distant)
        {
            return Ok(None);
        }

        self.session.fallback = Default::default();
        let mut block = self.fence.block(&mut self.session, state).await?;
        let session = &mut self.session;
        let plans = &*self.plans;
        if !has_actions(ops) {
            add_all(session, &mut block, plans, ops).await?;
        } else if !Box::pin(cascade::add_without_reads(session, &mut block, plans, ops)).await? {
            return Ok(None);
        }

        Ok(block
            .finish()
            .filter(|sql| sql.len() < self.session.max_packet() / 2))
    }

    /// Executes a block, and returns whether it committed. If not, nothing of it is left.
    async fn run_block(&mut self, sql: &[u8]) -> Result<bool, Failure> {
        if self.waits_for_locks {
            let set = match self.session.run(NO_LOCK_WAITS.as_bytes()).await {
                Err(error) if error.number.is_none() => return Err(error.into()),
                set => set.ok(),
            };
            self.waits_for_locks = set.is_none();
            // A server whose minimum lock wait is one second answers with a warning.
            self.tries_blocks = set.is_some_and(|set| set.warnings == 0);
            if !self.tries_blocks {
                return Ok(false);
            }
        }

        let Err(error) = self.session.run(sql).await else {
            return Ok(true);
        };
        // Only lock errors leave blocks on. Any other error either stops the lane when the transaction is repeated in steps,
        // or would fail the next block too.
        self.tries_blocks = error.number.is_some_and(|number| LOCK_ERRORS.contains(&number));
        self.fence.roll_back_block(&mut self.session, error).await?;
        Ok(false)
    }

    /// Checks the state and marks the transaction void until the caller has succeeded, so that a dropped future leaves it void too.
    fn leave_state(&mut self, wanted: TransactionState) -> Result<(), Failure> {
        if std::mem::replace(&mut self.transaction, TransactionState::Void) == wanted {
            Ok(())
        } else {
            Err(impossible(
                "the applier's calls came in the wrong order, or after an error",
            ))
        }
    }

    /// Writes changes in the open transaction, and those of tables without transactions on the second connection.
    async fn write_changes(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        if !self.has_non_transactional(ops) {
            return self.write_transactional(ops).await;
        }
        let (non_transactional, transactional): (Vec<RowOp>, Vec<RowOp>) = ops
            .iter()
            .cloned()
            .partition(|op| NonTransactionalWriter::takes(&self.plans, op));

        // Transactional tables come first, because their changes can be undone if a value is refused.
        self.write_transactional(&transactional).await?;
        match &mut self.non_transactional {
            Some(writer) => writer.write(&self.plans, non_transactional).await,
            None => Ok(()),
        }
    }

    async fn write_transactional(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        if self.journal.is_none() || !has_actions(ops) {
            return self.write_and_journal(ops).await;
        }

        // The journal lists rows in the order of their changes, so each action goes alone.
        let runs: Vec<&[RowOp]> = ops.chunk_by(|a, b| !a.cascades && !b.cascades).collect();
        for run in runs {
            if has_actions(run) {
                let packet = StatementPacket::new(&self.session, None);
                Box::pin(cascade::write(
                    &mut self.session,
                    packet,
                    &self.plans,
                    run,
                    self.journal.as_mut(),
                ))
                .await?;
            } else {
                self.write_and_journal(run).await?;
            }
        }
        Ok(())
    }

    async fn write_and_journal(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        execute(&mut self.session, &self.plans, ops, None).await?;
        self.write_journal(ops).await
    }

    /// Journals the written rows in the same transaction, if the sink keeps a journal.
    async fn write_journal(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        let Some(journal) = self.journal.as_mut().filter(|_| !ops.is_empty()) else {
            return Ok(());
        };
        let mut packet = StatementPacket::new(&self.session, None);
        for (statement, expect, origin) in journal.statements_for(&self.plans, ops)? {
            packet.add(&mut self.session, statement, expect, origin).await?;
        }
        packet.send(&mut self.session).await
    }
}

#[async_trait]
impl Applier for MysqlApplier {
    async fn begin(&mut self) -> Result<(), Failure> {
        self.begin_with(false).await
    }

    async fn begin_streamed(&mut self) -> Result<(), Failure> {
        self.begin_with(true).await
    }

    async fn begin_writing(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        let scans_long = has_actions(ops) && self.plans.cascades.may_scan_long;
        let journals_actions = has_actions(ops) && self.journal.is_some();
        if scans_long || journals_actions || self.has_non_transactional(ops) {
            self.begin_with(scans_long).await?;
            return self.write(ops).await;
        }

        self.leave_state(TransactionState::Idle)?;
        self.ensure_lookup_indexes(ops, true).await?;
        self.has_written = true;
        self.set_timeouts(false).await?;

        let prelude = self.fence.prelude(&mut self.session).await?;
        execute(&mut self.session, &self.plans, ops, Some(prelude)).await?;
        self.write_journal(ops).await?;
        self.transaction = TransactionState::Open;
        Ok(())
    }

    fn batch_overhead(&self) -> Option<Duration> {
        // Beside other writers, larger transactions meet more conflicts and deadlocks.
        let is_alone = self.journal.is_none();
        self.session
            .dialect()
            .batch_overhead(&self.session.server, self.session.network_delay())
            .filter(|_| is_alone)
    }

    async fn try_at_once(&mut self, ops: &[RowOp], state: &LaneState) -> Result<bool, Failure> {
        self.leave_state(TransactionState::Idle)?;
        self.ensure_lookup_indexes(ops, true).await?;
        let committed = match self.encode_block(ops, state).await? {
            Some(sql) => self.run_block(&sql).await?,
            None => false,
        };
        if committed {
            self.fence.note_commit();
        }
        self.transaction = TransactionState::Idle;
        Ok(committed)
    }

    async fn write(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        self.leave_state(TransactionState::Open)?;
        let is_first = !std::mem::replace(&mut self.has_written, true);
        self.ensure_lookup_indexes(ops, is_first).await?;
        self.write_changes(ops).await?;
        self.transaction = TransactionState::Open;
        Ok(())
    }

    async fn try_write(
        &mut self,
        ops: &[RowOp],
        is_refusal: fn(oms_core::ErrorCode) -> bool,
    ) -> Result<Option<Failure>, Failure> {
        self.try_write_from(false, ops, is_refusal).await
    }

    async fn commit(&mut self, state: &LaneState) -> Result<(), Failure> {
        self.commit_after(&[], state).await
    }

    async fn rollback(&mut self) -> Result<(), Failure> {
        self.leave_state(TransactionState::Open)?;
        self.session.run(b"ROLLBACK").await?;
        self.transaction = TransactionState::Idle;
        Ok(())
    }
}
