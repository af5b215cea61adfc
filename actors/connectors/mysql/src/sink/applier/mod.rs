//! Applies the transactions of one apply worker (a "lane" in the code).

pub(super) mod batch;
pub(super) mod block;
pub(super) mod lookup_index;
pub(super) mod non_transactional;
pub(super) mod packet;
mod repeats;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_core::{Applier, Failure, LaneState, Row, RowOp, codes};

use self::{
    batch::{BatchStep, RowUpdate},
    lookup_index::LookupIndexer,
    non_transactional::NonTransactionalWriter,
    packet::{ExpectedOutcome, StatementOrigin, StatementPacket, StatementQueue},
};
use super::{
    cascade, collision,
    encoding::{
        invalid_dates,
        plan::{TablePlan, TablePlans},
        statement::{self, InsertKind},
    },
    journal::Journal,
    meta::fence::{Fence, TransactionPrelude},
    session::{Session, impossible},
};
use crate::connection::DESTINATION_LOCK_WAITS;

/// A block that waited could commit long after its owner has stopped.
const NO_LOCK_WAITS: &str = "SET SESSION innodb_lock_wait_timeout = 0, lock_wait_timeout = 0";
/// The usual ways out, a repair or a skipped transaction, are refused in bidirectional replication of net changes.
const TWO_WRITERS_HINT: &str =
    "if both ends wrote the row, see \"A row was written at both ends\" in guide/troubleshoot.md";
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
    indexer: Option<LookupIndexer>,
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
        indexer: Option<LookupIndexer>,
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
        let Some(indexer) = &mut self.indexer else {
            return Ok(());
        };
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
        let is_distant = self.batch_overhead().is_some();
        if !self.blocks
            || self.session.one_by_one
            || (!is_distant && has_actions(ops))
            || self.has_non_transactional(ops)
            || rows.map(Row::size).sum::<usize>() > block::max_block_bytes(is_distant)
        {
            return Ok(None);
        }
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
                Box::pin(cascade::write(
                    &mut self.session,
                    &self.plans,
                    run,
                    None,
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

/// Whether actions of foreign keys are among the changes.
fn has_actions(ops: &[RowOp]) -> bool {
    ops.iter().any(|op| op.cascades)
}

/// Writes changes in order; with an opening its transaction begins with them.
pub(crate) async fn execute(
    session: &mut Session,
    plans: &TablePlans,
    ops: &[RowOp],
    opening: Option<TransactionPrelude>,
) -> Result<(), Failure> {
    if has_actions(ops) {
        let written = Box::pin(cascade::write(session, plans, ops, opening, None)).await;
        return written.map_err(|failure| explained(plans, failure));
    }
    let mut packet = StatementPacket::new(session, opening);
    let written = match add_all(session, &mut packet, plans, ops).await {
        Ok(()) => packet.send(session).await,
        failed => failed,
    };
    written.map_err(|failure| {
        let failure = explained(plans, failure);
        let is_conflict = [codes::apply::ROW_EXISTS, codes::apply::ROW_MISSING].contains(&failure.code());
        match is_conflict && session.protects_other_rows() {
            true => Failure::new(
                failure.code(),
                format!("{}; {TWO_WRITERS_HINT}", failure.detail()),
            )
            .with_fields_of(&failure),
            false => failure,
        }
    })
}

/// Names the collations of a duplicate key where they may be its cause.
fn explained(plans: &TablePlans, failure: Failure) -> Failure {
    plans
        .iter()
        .fold(failure, |failure, plan| collision::explained(plan, failure))
}

pub(super) async fn add_all(
    session: &mut Session,
    packet: &mut impl StatementQueue,
    plans: &TablePlans,
    ops: &[RowOp],
) -> Result<(), Failure> {
    for op in ops {
        invalid_dates::check(
            session,
            plans.get(op.table)?,
            op.before.as_ref(),
            op.after.as_ref(),
        )
        .await?;
        cascade::note(plans, op);
    }
    for table in batch::plan(ops, plans)? {
        let plan = plans.get(table.table)?;
        for (step, count) in repeats::counted(plan, table.steps) {
            let (before, after) = collision::around(plan, &step)?;
            collision::add(session, packet, plan, before).await?;
            if count > 1 {
                execute_repeated(session, packet, plan, step, count).await?;
            } else {
                execute_step(session, packet, plan, step).await?;
            }
            collision::add(session, packet, plan, after).await?;
        }
    }
    Ok(())
}

pub(super) fn origin(plan: &TablePlan, what: &'static str, first: usize, last: usize) -> StatementOrigin {
    StatementOrigin {
        what,
        table: plan.name.to_string(),
        first,
        last,
    }
}

pub(super) async fn execute_step(
    session: &mut Session,
    packet: &mut impl StatementQueue,
    plan: &TablePlan,
    step: BatchStep,
) -> Result<(), Failure> {
    match step {
        BatchStep::Insert(rows) => insert(session, packet, plan, InsertKind::Insert, &rows).await,
        BatchStep::Replace(rows) if plan.other_unique_keys && session.protects_other_rows() => {
            let keys: Vec<_> = rows.iter().map(|(at, row)| (*at, row.clone(), false)).collect();
            delete(session, packet, plan, &keys, false).await?;
            insert(session, packet, plan, InsertKind::Insert, &rows).await
        }
        BatchStep::Replace(rows) => insert(session, packet, plan, InsertKind::Replace, &rows).await,
        BatchStep::Delete { rows, strict } => delete(session, packet, plan, &rows, strict).await,
        BatchStep::Updates(changes) => updates(session, packet, plan, &changes).await,
        BatchStep::Update {
            at,
            before,
            after,
            strict,
        } => {
            let made = statement::update(plan, &before, &after)?;
            let expect = if strict {
                ExpectedOutcome::Rows(1)
            } else {
                ExpectedOutcome::Any
            };
            packet
                .add(session, made, expect, origin(plan, "update", at, at))
                .await
        }
        BatchStep::DeleteIdentical { at, before } => {
            let made = statement::delete_identical(plan, &before)?;
            packet
                .add(
                    session,
                    made,
                    ExpectedOutcome::Rows(1),
                    origin(plan, "delete", at, at),
                )
                .await
        }
    }
}

async fn delete(
    session: &mut Session,
    packet: &mut impl StatementQueue,
    plan: &TablePlan,
    rows: &[(usize, Row, bool)],
    strict: bool,
) -> Result<(), Failure> {
    let (most, constructors) = (
        session.dialect().keys_per_delete(),
        session.dialect().indexes_row_constructors(),
    );
    for part in rows.chunks(most) {
        let named = padded(part, session.dialect().padded_key_count(part.len()));
        let made = statement::delete_keys(plan, named.map(|r| &r.1), constructors)?;
        let there = part.iter().filter(|r| r.2).count() as u64;
        let expect = if strict {
            ExpectedOutcome::Rows(there)
        } else {
            ExpectedOutcome::Any
        };
        let (first, last) = span(part.iter().map(|r| r.0));
        packet
            .add(session, made, expect, origin(plan, "delete", first, last))
            .await?;
    }
    Ok(())
}

/// A change of several equal rows of a table without a key.
async fn execute_repeated(
    session: &mut Session,
    packet: &mut impl StatementQueue,
    plan: &TablePlan,
    step: BatchStep,
    count: u64,
) -> Result<(), Failure> {
    let (made, what, at) = match step {
        BatchStep::Update {
            at, before, after, ..
        } => (statement::update(plan, &before, &after)?, "update", at),
        BatchStep::DeleteIdentical { at, before } => {
            (statement::delete_identical(plan, &before)?, "delete", at)
        }
        _ => return Err(impossible("a step that cannot be repeated")),
    };
    packet
        .add(
            session,
            made.for_rows(count),
            ExpectedOutcome::Rows(count),
            origin(plan, what, at, at),
        )
        .await
}

/// Most sets of columns by which updates are put together; rows with further sets are changed one by one.
pub(super) const MAX_COLUMN_SETS: usize = 64;

/// Updates that commute: those that change the same columns go together.
async fn updates(
    session: &mut Session,
    packet: &mut impl StatementQueue,
    plan: &TablePlan,
    changes: &[RowUpdate],
) -> Result<(), Failure> {
    let mut sets: Vec<(Vec<usize>, Vec<&RowUpdate>)> = Vec::new();
    let mut alone: Vec<&RowUpdate> = Vec::new();
    let mut columns = Vec::new();
    for change in changes {
        statement::changed_columns(plan, change, &mut columns);
        if !statement::fits_together(plan, &columns, change) {
            alone.push(change);
            continue;
        }
        match sets.iter().position(|(known, _)| *known == columns) {
            Some(at) => sets[at].1.push(change),
            None if sets.len() < MAX_COLUMN_SETS => sets.push((columns.clone(), vec![change])),
            None => alone.push(change),
        }
    }
    let (most, constructors) = (
        session.dialect().rows_per_update().max(1),
        session.dialect().indexes_row_constructors(),
    );
    for (columns, members) in &sets {
        for part in members.chunks(most) {
            let together = match part {
                [_] => None,
                _ => {
                    let length = session.dialect().padded_key_count(part.len());
                    let named = padded(part, length).copied();
                    statement::update_together(plan, columns, named, constructors, length.is_some())?
                }
            };
            let Some(made) = together else {
                alone.extend_from_slice(part);
                continue;
            };
            let (first, last) = span(part.iter().map(|c| c.at));
            let expect = ExpectedOutcome::Rows(part.len() as u64);
            packet
                .add(session, made, expect, origin(plan, "update", first, last))
                .await?;
        }
    }
    for change in alone {
        let made = statement::update(plan, &change.before, &change.after)?;
        let source_change = origin(plan, "update", change.at, change.at);
        packet
            .add(session, made, ExpectedOutcome::Rows(1), source_change)
            .await?;
    }
    Ok(())
}

async fn insert(
    session: &mut Session,
    packet: &mut impl StatementQueue,
    plan: &TablePlan,
    kind: InsertKind,
    rows: &[(usize, Row)],
) -> Result<(), Failure> {
    let (most_rows, most_bytes) = (
        session.dialect().rows_per_insert(),
        session.dialect().bytes_per_insert(),
    );
    let mut rest = rows;
    while !rest.is_empty() {
        let (made, taken) =
            statement::insert_rows(plan, kind, rest.iter().map(|r| &r.1), most_rows, most_bytes)?;
        let (part, later) = rest.split_at(taken.clamp(1, rest.len()));
        let expect = if kind == InsertKind::Insert {
            ExpectedOutcome::Rows(part.len() as u64)
        } else {
            ExpectedOutcome::Any
        };
        let (first, last) = span(part.iter().map(|r| r.0));
        packet
            .add(session, made, expect, origin(plan, "insert", first, last))
            .await?;
        rest = later;
    }
    Ok(())
}

/// The items, and the last one again until there are as many as wanted.
pub(super) fn padded<T>(items: &[T], length: Option<usize>) -> impl Iterator<Item = &T> + Clone {
    let missing = length.unwrap_or_default().saturating_sub(items.len());
    items.iter().chain(items.last().into_iter().cycle().take(missing))
}

pub(super) fn span(indexes: impl Iterator<Item = usize> + Clone) -> (usize, usize) {
    (
        indexes.clone().min().unwrap_or_default(),
        indexes.max().unwrap_or_default(),
    )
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
        self.leave_state(TransactionState::Open)?;
        let begins = !std::mem::replace(&mut self.has_written, true);
        self.index_for(ops, begins).await?;
        self.session.run(b"SAVEPOINT omsnode_try").await?;
        let refusal = match self.write_within(ops).await {
            Err(failure) if is_refusal(failure.code()) => {
                self.session.run(b"ROLLBACK TO SAVEPOINT omsnode_try").await?;
                Some(failure)
            }
            written => written.map(|()| None)?,
        };
        self.stage = TransactionState::Open;
        Ok(refusal)
    }

    async fn commit(&mut self, state: &LaneState) -> Result<(), Failure> {
        self.leave_state(TransactionState::Open)?;
        self.fence.commit(&mut self.session, Some(state), None).await?;
        self.stage = TransactionState::Idle;
        Ok(())
    }

    async fn rollback(&mut self) -> Result<(), Failure> {
        self.leave_state(TransactionState::Open)?;
        self.session.run(b"ROLLBACK").await?;
        self.stage = TransactionState::Idle;
        Ok(())
    }
}
