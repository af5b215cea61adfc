//! Writes a batch of changes in a transaction: plans it, encodes its steps and executes them.
//!
//! `oms_batch` reduces the batch to its net effect, in an order that gives the same result as the log's. In strict mode each
//! statement must find exactly its number of rows, which checks the destination's state before the batch. If a join or a
//! reordered update fails, the batch returns to its savepoint, and is written again without that optimization for that table.
//! Each retry turns off one more optimization, so the retries end. See `node/docs/design/batches.md`.

use std::time::Instant;

use oms_core::{Failure, RowOp, codes};

use super::{
    encoder::{Command, MIN_JOINED_ROWS, StepEncoder},
    fallback::Fallback,
    packet::{self, ExpectedOutcome, StatementOrigin, StatementPacket, StatementQueue},
};
use crate::sink::{
    cascade, collision,
    encoding::{invalid_dates, plan::TablePlans, statement::Statement},
    meta::fence::TransactionPrelude,
    session::Session,
};

/// Replaces the usual remedies, a repair or a skipped transaction, which bidirectional replication of net changes refuses.
const TWO_WRITERS_HINT: &str =
    "if both ends wrote the row, see \"A row was written at both ends\" in guide/troubleshoot.md";

/// Rows of a step that are encoded at a time.
const PART_ROWS: usize = 1_000;

/// Whether actions of foreign keys are among the changes.
pub(super) fn has_actions(ops: &[RowOp]) -> bool {
    ops.iter().any(|op| op.cascades)
}

/// Writes changes with the result that they have in order. With a prelude, they begin their transaction.
pub(crate) async fn execute(
    session: &mut Session,
    plans: &TablePlans,
    ops: &[RowOp],
    mut prelude: Option<TransactionPrelude>,
) -> Result<(), Failure> {
    // With GTIDs, MySQL refuses a savepoint beside a table without transactions.
    let is_transactional = |op: &RowOp| plans.get(op.table).is_ok_and(|plan| plan.transactional);
    let existing_rows = ops
        .iter()
        .filter(|op| op.before.is_some() && !op.cascades && is_transactional(op));
    let may_fall_back = session.has_savepoints && existing_rows.count() >= MIN_JOINED_ROWS;
    session.fallback = Fallback::default();

    loop {
        let mut packet = StatementPacket::new(session, prelude.take());
        if may_fall_back {
            let savepoint = Statement::plain(b"SAVEPOINT omsnode_batch".to_vec());
            let origin = StatementOrigin::new("savepoint", "the batch".to_owned());
            packet
                .add(session, savepoint, ExpectedOutcome::Any, origin)
                .await?;
        }
        let Err(failure) = Box::pin(write(session, packet, plans, ops)).await else {
            return Ok(());
        };

        if let Some(table) = session.fallback.refused_join(&failure) {
            tracing::info!(
                "a join was refused, so its table's rows are written one by one for now: {failure}"
            );
            let name = &plans.get(table)?.name;
            session.refusals().note_refused_join(name, Instant::now());
        }

        // An optimized statement follows the savepoint, so the rollback cannot reach that of an earlier batch.
        let is_undone = may_fall_back
            && session.fallback.disable_cause(&failure)
            && session.run(b"ROLLBACK TO SAVEPOINT omsnode_batch").await.is_ok();
        if !is_undone {
            return Err(explained(session, plans, failure));
        }
        tracing::debug!("a table's rows are written one by one: {failure}");
    }
}

async fn write(
    session: &mut Session,
    mut packet: StatementPacket,
    plans: &TablePlans,
    ops: &[RowOp],
) -> Result<(), Failure> {
    if has_actions(ops) {
        return Box::pin(cascade::write(session, packet, plans, ops, None)).await;
    }

    add_all(session, &mut packet, plans, ops).await?;
    packet.send(session).await
}

/// Adds the likely causes of a duplicate or a missing row.
fn explained(session: &Session, plans: &TablePlans, failure: Failure) -> Failure {
    let failure = plans
        .iter()
        .fold(failure, |failure, plan| collision::explained(plan, failure));

    let is_conflict = [codes::apply::ROW_EXISTS, codes::apply::ROW_MISSING].contains(&failure.code());
    if is_conflict && session.protects_other_rows() {
        let detail = format!("{}; {TWO_WRITERS_HINT}", failure.detail());
        return Failure::new(failure.code(), detail).with_fields_of(&failure);
    }
    failure
}

/// Adds the statements of changes that include no action of a foreign key.
pub(crate) async fn add_all(
    session: &mut Session,
    queue: &mut impl StatementQueue,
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
        cascade::note_written_keys(plans, op);
    }

    let syntax = session.row_list_syntax().await?;
    let tables = oms_batch::plan(ops, plans, &|table| {
        session.has_savepoints && session.fallback.may_reorder(table)
    })?;
    // A large batch goes to a near server part by part. At a distant one the round trips would cost more than that gains.
    let is_pipelined = ops.len() > 2 * PART_ROWS && session.network_delay().is_none();

    for table in tables {
        let encoder = StepEncoder::new(session, syntax, table.table, plans.get(table.table)?);
        let parts = Vec::from_iter(
            table
                .steps
                .into_iter()
                .flat_map(|step| encoder.split(step, PART_ROWS)),
        );

        for part in parts {
            let commands = if is_pipelined && part.row_count() > PART_ROWS / 2 {
                // The server executes the earlier parts while this one is encoded.
                let encoding = async { encoder.encode(part) };
                let (sent, commands) = Box::pin(futures::future::join(queue.flush(session), encoding)).await;
                sent.and(commands)?
            } else {
                encoder.encode(part)?
            };
            Box::pin(add_commands(session, queue, &encoder, commands)).await?;
        }
    }
    Ok(())
}

async fn add_commands(
    session: &mut Session,
    queue: &mut impl StatementQueue,
    encoder: &StepEncoder<'_>,
    mut commands: Vec<Command>,
) -> Result<(), Failure> {
    commands.reverse();
    while let Some(command) = commands.pop() {
        match command {
            Command::Execute(statement, expect, origin) => {
                queue.add(session, statement, expect, origin).await?
            }
            Command::Match(query) => {
                if !queue.flush(session).await? {
                    return Ok(());
                }
                let matches = session.rows::<usize>(&query.sql).await;
                let matches = matches.map_err(|error| packet::explain(session, error, &query.origin))?;
                commands.extend(encoder.encode_matched(query, &matches)?.into_iter().rev());
            }
        }
    }
    Ok(())
}
