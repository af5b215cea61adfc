//! Applies the transactions of one apply worker (a "lane" in the code).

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

/// A block that waited could commit long after its owner has stopped.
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
    stage: TransactionState,
    /// The session has the time bound of streamed transactions.
    streamed: bool,
    /// Small transactions are tried as one statement.
    blocks: bool,
    /// The session waits for locks.
    waits: bool,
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
        let blocks = session.dialect().executes_blocks(&session.server);
        Self {
            blocks: blocks && journal.is_none(),
            waits: true,
            session,
            fence,
            plans,
            stage: TransactionState::Idle,
            streamed: false,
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

    /// Ensures that these changes find their rows by an index. `begins`: they are the first of their transaction.
    async fn index_for(&mut self, ops: &[RowOp], begins: bool) -> Result<(), Failure> {
        let indexer = &mut self.indexer;
        if begins {
            indexer.begin();
        }
        let wanted = indexer.wanted(&self.plans, ops).await?;
        let Some(first) = wanted.first() else {
            return Ok(());
        };
        if !begins {
            // The DDL would wait for this transaction.
            self.session.run(b"ROLLBACK").await?;
        }
        for plan in &wanted {
            indexer.add(plan).await?;
        }
        if begins {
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
        self.bound(streamed).await?;
        self.fence.begin(&mut self.session).await?;
        (self.stage, self.has_written) = (TransactionState::Open, false);
        Ok(())
    }

    /// Begins a transaction with statements that change nothing, and returns their rows.
    pub(super) async fn begin_reading(
        &mut self,
        streamed: bool,
        reads: Vec<Vec<u8>>,
    ) -> Result<Vec<Vec<mysql_async::Row>>, Failure> {
        self.leave_state(TransactionState::Idle)?;
        self.bound(streamed).await?;
        let results = self.fence.begin_reading(&mut self.session, reads).await?;

        self.stage = TransactionState::Open;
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
        let begins = !std::mem::replace(&mut self.has_written, true);
        self.index_for(ops, begins).await?;
        if !is_at_savepoint {
            self.session.run(TRY_SAVEPOINT).await?;
        }

        let refusal = match self.write_within(ops).await {
            Err(failure) if is_refusal(failure.code()) => {
                self.session
                    .run(&[b"ROLLBACK TO ", TRY_SAVEPOINT].concat())
                    .await?;
                Some(failure)
            }
            written => written.map(|()| None)?,
        };
        self.stage = TransactionState::Open;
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
        self.stage = TransactionState::Idle;
        Ok(())
    }

    /// Sets the time bounds of the next transaction that is sent in steps.
    async fn bound(&mut self, streamed: bool) -> Result<(), Failure> {
        if !std::mem::replace(&mut self.waits, true) {
            self.session.run(DESTINATION_LOCK_WAITS.as_bytes()).await?;
        }
        if self.streamed != streamed
            && let Some(bound) = self.session.dialect().transaction_timeout_statement(streamed)
        {
            self.session.run(bound.as_bytes()).await?;
        }
        self.streamed = streamed;
        self.session.deadline = self.session.dialect().write_deadline(streamed);
        Ok(())
    }

    /// The statement that is the whole transaction, if there can be one.
    async fn block(&mut self, ops: &[RowOp], state: &LaneState) -> Result<Option<Vec<u8>>, Failure> {
        let rows = ops.iter().flat_map(|op| [&op.before, &op.after]).flatten();
        let is_distant = self.session.network_delay().is_some();
        if !self.blocks
            || self.session.one_by_one
            || (!is_distant && has_actions(ops))
            || self.has_non_transactional(ops)
            || rows.map(Row::size).sum::<usize>() > block::max_block_bytes(is_distant)
        {
            return Ok(None);
        }
        self.session.fallback = Default::default();
        let mut block = self.fence.block(&mut self.session, state).await?;
        let (session, plans) = (&mut self.session, &*self.plans);
        if !has_actions(ops) {
            add_all(session, &mut block, plans, ops).await?;
        } else if !Box::pin(cascade::add_without_reads(session, &mut block, plans, ops)).await? {
            return Ok(None);
        }
        Ok(block
            .finish()
            .filter(|sql| sql.len() < self.session.max_packet() / 2))
    }

    /// Whether the block was committed; otherwise nothing of it is left.
    async fn run_block(&mut self, sql: &[u8]) -> Result<bool, Failure> {
        if self.waits {
            let set = match self.session.run(NO_LOCK_WAITS.as_bytes()).await {
                Err(error) if error.number.is_none() => return Err(error.into()),
                set => set.ok(),
            };
            self.waits = set.is_none();
            // Where the least is a second, a warning says so.
            self.blocks = set.is_some_and(|set| set.warnings == 0);
            if !self.blocks {
                return Ok(false);
            }
        }
        let Err(error) = self.session.run(sql).await else {
            return Ok(true);
        };
        // Anything else either stops the lane when it is done in steps, or would happen to the next block, too.
        self.blocks = error.number.is_some_and(|number| LOCK_ERRORS.contains(&number));
        self.fence.roll_back_block(&mut self.session, error).await?;
        Ok(false)
    }

    /// Checks the state and marks the transaction void until the caller has succeeded, so that a dropped future leaves it void too.
    fn leave_state(&mut self, wanted: TransactionState) -> Result<(), Failure> {
        if std::mem::replace(&mut self.stage, TransactionState::Void) == wanted {
            Ok(())
        } else {
            Err(impossible(
                "the applier's calls came in the wrong order, or after an error",
            ))
        }
    }

    async fn write_within(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        if !self.has_non_transactional(ops) {
            return self.write_transactional(ops).await;
        }
        let (apart, within): (Vec<RowOp>, Vec<RowOp>) = ops
            .iter()
            .cloned()
            .partition(|op| NonTransactionalWriter::takes(&self.plans, op));
        // First what can be undone if a value is refused.
        self.write_transactional(&within).await?;
        match &mut self.non_transactional {
            Some(writer) => writer.write(&self.plans, apart).await,
            None => Ok(()),
        }
    }

    async fn write_transactional(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        if self.journal.is_none() || !has_actions(ops) {
            return self.write_and_note(ops).await;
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
                self.write_and_note(run).await?;
            }
        }
        Ok(())
    }

    async fn write_and_note(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        execute(&mut self.session, &self.plans, ops, None).await?;
        self.note(ops).await
    }

    /// Notes what was written, in the same transaction.
    async fn note(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        let Some(journal) = self.journal.as_mut().filter(|_| !ops.is_empty()) else {
            return Ok(());
        };
        let mut packet = StatementPacket::new(&self.session, None);
        for (statement, expect, origin) in journal.note(&self.plans, ops)? {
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
        let notes_actions = has_actions(ops) && self.journal.is_some();
        if scans_long || notes_actions || self.has_non_transactional(ops) {
            self.begin_with(scans_long).await?;
            return self.write(ops).await;
        }
        self.leave_state(TransactionState::Idle)?;
        self.index_for(ops, true).await?;
        self.has_written = true;
        self.bound(false).await?;
        let opening = self.fence.opening(&mut self.session).await?;
        execute(&mut self.session, &self.plans, ops, Some(opening)).await?;
        self.note(ops).await?;
        self.stage = TransactionState::Open;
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
        self.index_for(ops, true).await?;
        let committed = match self.block(ops, state).await? {
            Some(sql) => self.run_block(&sql).await?,
            None => false,
        };
        if committed {
            self.fence.note_commit();
        }
        self.stage = TransactionState::Idle;
        Ok(committed)
    }

    async fn write(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        self.leave_state(TransactionState::Open)?;
        let begins = !std::mem::replace(&mut self.has_written, true);
        self.index_for(ops, begins).await?;
        self.write_within(ops).await?;
        self.stage = TransactionState::Open;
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
        self.stage = TransactionState::Idle;
        Ok(())
    }
}
