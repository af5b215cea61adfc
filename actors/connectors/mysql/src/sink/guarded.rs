//! Writes the steps of a batch so that a row is changed or deleted only if it equals the change's before image.
//!
//! An update ignores the counters in that comparison and adds its difference to them; one of counters alone compares nothing.
//! A delete compares them too, because it may
//! be half of a net update whose insert assigns them.

use oms_core::{Failure, Row};

use super::{
    applier::{MAX_COLUMN_SETS, execute_step, origin, span},
    batch::{BatchStep, RowUpdate},
    counter,
    packet::{ExpectedOutcome, StatementQueue},
    plan::{ColumnPlan, TablePlan},
    session::Session,
    statement::{self, Statement},
    table_rule::changes,
};

/// Largest before image, in bytes, of a row that shares a statement with others.
const MAX_BATCHED_IMAGE_BYTES: usize = 4_096;

/// Adds the statements of a step. One that finds too few rows fails with `OMS-APPLY-0001`.
pub(super) async fn add(
    session: &mut Session,
    packet: &mut impl StatementQueue,
    plan: &TablePlan,
    step: BatchStep,
) -> Result<(), Failure> {
    // Rows without a key are found by their whole images anyway.
    if plan.key.is_none() {
        return execute_step(session, packet, plan, step).await;
    }
    match step {
        BatchStep::Updates(all) => updates(session, packet, plan, &all).await,
        BatchStep::Update {
            at, before, after, ..
        } => updates(session, packet, plan, &[RowUpdate { at, before, after }]).await,
        BatchStep::Delete { rows, .. } => {
            let (there, absent): (Vec<_>, Vec<_>) = rows.into_iter().partition(|r| r.2);
            deletes(session, packet, plan, &there).await?;
            if absent.is_empty() {
                return Ok(());
            }
            let absent = BatchStep::Delete {
                rows: absent,
                strict: true,
            };
            execute_step(session, packet, plan, absent).await
        }
        other => execute_step(session, packet, plan, other).await,
    }
}

/// The number of rows that may share a statement. A server that caches plans by a statement's shape would compile each again,
/// because the shape depends on the values of all images.
fn max_rows_per_statement(session: &Session, plan: &TablePlan) -> usize {
    let most = session.dialect().rows_per_update().max(1);
    match plan.listed_key && session.dialect().padded_key_count(most).is_none() {
        true => most,
        false => 1,
    }
}

/// Appends the condition that each of the rows, which the statement finds by key, equals its own image.
fn append_image_conditions<'r>(
    made: &mut Statement,
    plan: &TablePlan,
    images: impl ExactSizeIterator<Item = &'r Row>,
    is_compared: impl Fn(&ColumnPlan) -> bool + Copy,
) -> Result<(), Failure> {
    let (sql, is_several) = (&mut made.sql, images.len() > 1);
    sql.extend_from_slice(b" AND ");
    if is_several {
        sql.extend_from_slice(b"CASE");
    }
    for image in images {
        if is_several {
            sql.extend_from_slice(b" WHEN ");
            statement::condition(sql, plan, image)?;
            sql.extend_from_slice(b" THEN ");
        }
        statement::alike(sql, plan, image, is_compared)?;
    }
    if is_several {
        sql.extend_from_slice(b" END");
    }
    Ok(())
}

async fn deletes(
    session: &mut Session,
    packet: &mut impl StatementQueue,
    plan: &TablePlan,
    rows: &[(usize, Row, bool)],
) -> Result<(), Failure> {
    let most = match rows.iter().all(|r| r.1.size() <= MAX_BATCHED_IMAGE_BYTES) {
        true => max_rows_per_statement(session, plan),
        false => 1,
    };
    for part in rows.chunks(most) {
        let mut made = statement::delete_keys(plan, part.iter().map(|r| &r.1), false)?;
        append_image_conditions(&mut made, plan, part.iter().map(|r| &r.1), |_| true)?;
        let (first, last) = span(part.iter().map(|r| r.0));
        let expect = ExpectedOutcome::Rows(part.len() as u64);
        packet
            .add(session, made, expect, origin(plan, "delete", first, last))
            .await?;
    }
    Ok(())
}

/// Updates that commute: those that change the same columns, and no counter, go together.
async fn updates(
    session: &mut Session,
    packet: &mut impl StatementQueue,
    plan: &TablePlan,
    all: &[RowUpdate],
) -> Result<(), Failure> {
    let most = max_rows_per_statement(session, plan);
    let mut sets: Vec<(Vec<usize>, Vec<&RowUpdate>)> = Vec::new();
    let mut alone: Vec<&RowUpdate> = Vec::new();
    let mut columns = Vec::new();
    for change in all {
        statement::changed_columns(plan, change, &mut columns);
        let fits = most > 1
            && change.before.size() <= MAX_BATCHED_IMAGE_BYTES
            && statement::fits_together(plan, &columns, change)
            && counter::changed(plan, &change.before, &change.after).is_empty();
        match sets.iter().position(|(known, _)| *known == columns) {
            Some(at) if fits => sets[at].1.push(change),
            None if fits && sets.len() < MAX_COLUMN_SETS => sets.push((columns.clone(), vec![change])),
            _ => alone.push(change),
        }
    }
    for (columns, members) in &sets {
        for part in members.chunks(most) {
            let Some(made) = update_together(plan, columns, part)? else {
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
        let made = update(plan, &change.before, &change.after)?;
        let place = origin(plan, "update", change.at, change.at);
        packet.add(session, made, ExpectedOutcome::Rows(1), place).await?;
    }
    Ok(())
}

/// `None`: the updates need statements of their own.
fn update_together(
    plan: &TablePlan,
    columns: &[usize],
    part: &[&RowUpdate],
) -> Result<Option<Statement>, Failure> {
    if part.len() < 2 {
        return Ok(None);
    }
    let Some(mut made) = statement::update_together(plan, columns, part.iter().copied(), false, false)?
    else {
        return Ok(None);
    };
    let images = part.iter().map(|change| &change.before);
    append_image_conditions(&mut made, plan, images, |c| !plan.conflicts.is_counter(c))?;
    Ok(Some(made))
}

fn update(plan: &TablePlan, before: &Row, after: &Row) -> Result<Statement, Failure> {
    let counters = &plan.conflicts.counters;
    let mut made = statement::set(plan, before, after, counters, |c| changes(c, before, after))?;
    if !counter::only_changed(plan, Some(before), Some(after)) {
        append_image_conditions(&mut made, plan, std::iter::once(before), |c| {
            !plan.conflicts.is_counter(c)
        })?;
    }
    counter::append_fit_conditions(&mut made.sql, plan, before, after)?;
    Ok(made)
}
