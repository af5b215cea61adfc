//! Plans a batch: turns changes in source order into steps that can be executed in bulk. Pure.
//!
//! Changes to different tables commute, because the writer's sessions do not check foreign keys. Within a table:
//!
//! * The changes to one key are merged into their net effect. A row whose key changes is removed under the old key and
//!   added under the new one. All deletes run first, then all updates, then all inserts. A row that keeps its key but
//!   changes a value of another unique key is deleted and inserted. So every unique value that the batch frees is free
//!   before any is taken, however values move between rows; the updates in between touch none. If a deleted row's key
//!   returns in another spelling that collates equal, the old row is deleted before the new one is inserted.
//! * Strict mode's checks on the rows before and after the batch still apply, through the number of rows that each
//!   statement finds. A row that is inserted and deleted within the batch is deleted with an expected count of 0.
//! * Where the net effect cannot be determined (images that lack columns, unique keys over expressions, columns that
//!   only the destination has, a row that is inserted twice) the order is kept, and only adjacent changes of one kind
//!   are grouped.
//! * In safe mode only the last change to a key counts: rows that must be absent are deleted, the others replaced.
//!   Final images agree with each other in all unique keys. A REPLACE may remove another row whose unique value it
//!   takes over; that row has its own change in the window being replayed.

use std::collections::HashMap;

use oms_core::{ApplyMode, Failure, Row, RowOp, codes};

use crate::sink::encoding::plan::{KeyBytes, TablePlan, TablePlans};

/// One step of a planned batch. The indexes identify the originating changes in the batch, for error messages.
#[derive(Debug)]
pub(crate) enum BatchStep {
    /// Rows that must not be there yet.
    Insert(Vec<(usize, Row)>),
    /// Rows that replace what has one of their keys.
    Replace(Vec<(usize, Row)>),
    /// Rows to delete by key, each with whether it must be there. Not `strict`: whatever is there.
    Delete {
        rows: Vec<(usize, Row, bool)>,
        strict: bool,
    },
    /// One row to change.
    Update {
        at: usize,
        before: Row,
        after: Row,
        strict: bool,
    },
    /// Rows to change that must be there; neither their keys nor values of other unique keys change.
    Updates(Vec<RowUpdate>),
    /// One row of a table without a key to delete.
    DeleteIdentical { at: usize, before: Row },
}

/// An update of one row.
#[derive(Debug)]
pub(crate) struct RowUpdate {
    /// The index of its change in the batch.
    pub(crate) at: usize,
    pub(crate) before: Row,
    /// Absent columns keep their values.
    pub(crate) after: Row,
}

/// Steps of one table.
#[derive(Debug)]
pub(crate) struct TableSteps {
    pub(crate) table: u32,
    pub(crate) steps: Vec<BatchStep>,
}

type IndexedOp<'a> = (usize, &'a RowOp);

/// Plans a batch.
///
/// # Errors
/// `OMS-APPLY-0007` for absent columns that are needed, `OMS-APPLY-0008` for impossible changes.
pub(crate) fn plan(ops: &[RowOp], plans: &TablePlans) -> Result<Vec<TableSteps>, Failure> {
    let mut all = Vec::new();
    let indexed: Vec<IndexedOp<'_>> = ops.iter().enumerate().collect();
    for run in indexed.chunk_by(|a, b| a.1.mode == b.1.mode) {
        let mut order: Vec<u32> = Vec::new();
        let mut by_table: HashMap<u32, Vec<IndexedOp<'_>>> = HashMap::new();
        for (index, op) in run {
            by_table
                .entry(op.table)
                .or_insert_with(|| {
                    order.push(op.table);
                    Vec::new()
                })
                .push((*index, op));
        }
        let safe = run.first().is_some_and(|(_, op)| op.mode != ApplyMode::Strict);
        for table in order {
            let plan = plans.get(table)?;
            let ops = by_table.remove(&table).unwrap_or_default();
            for (index, op) in &ops {
                check(plan, *index, op)?;
            }
            let steps = if safe {
                safe_steps(plan, &ops)?
            } else if plan.key.is_some() && !plan.keeps_order {
                match net_steps(plan, &ops)? {
                    Some(steps) => steps,
                    None => ordered_steps(plan, &ops)?,
                }
            } else {
                ordered_steps(plan, &ops)?
            };
            all.push(TableSteps { table, steps });
        }
    }
    Ok(all)
}

fn check(plan: &TablePlan, index: usize, op: &RowOp) -> Result<(), Failure> {
    if op.before.is_none() && op.after.is_none() {
        return Err(internal(plan, index, "a change without rows"));
    }
    for row in op.before.iter().chain(&op.after) {
        plan.check_shape(row)?;
    }
    if let (None, Some(after)) = (&op.before, &op.after)
        && !plan.is_full(after)
    {
        return Err(partial(plan, index, "an insert without all columns"));
    }
    if let Some(before) = &op.before {
        match plan.key {
            Some(_) if plan.key_of(before).is_none() => {
                return Err(partial(plan, index, "the key columns of the row before"));
            }
            None if !plan.is_full(before) => {
                return Err(partial(
                    plan,
                    index,
                    "all columns of the row before, as the table has no key",
                ));
            }
            _ => {}
        }
    }
    Ok(())
}

fn partial(plan: &TablePlan, index: usize, what: &str) -> Failure {
    Failure::new(
        codes::apply::PARTIAL_IMAGE,
        format!("{}: change {index} of the batch: {what}", plan.name),
    )
}

fn internal(plan: &TablePlan, index: usize, what: &str) -> Failure {
    Failure::new(
        codes::apply::INTERNAL,
        format!("{}: change {index} of the batch: {what}", plan.name),
    )
}

/// Whether an update moves the row to another key, byte for byte.
pub(crate) fn moves(plan: &TablePlan, before: &Row, after: &Row) -> bool {
    plan.key_plans()
        .any(|c| !after.get(c.source).is_absent() && after.cell(c.source) != before.cell(c.source))
}

/// The net effect of the changes of one key.
struct NetChange {
    at: usize,
    /// The first image that was seen: as it was, if the row was there.
    first: Row,
    there: bool,
    now: Option<Row>,
}

/// The nets of a batch, by key.
struct NetChanges<'p> {
    plan: &'p TablePlan,
    nets: Vec<NetChange>,
    places: HashMap<KeyBytes, usize>,
}

/// The changes cannot be merged: the server has to see them one after the other.
struct NotMergeable;

impl NetChanges<'_> {
    fn find(&mut self, row: &Row) -> Result<(KeyBytes, Option<&mut NetChange>), NotMergeable> {
        let key = self.plan.key_of(row).ok_or(NotMergeable)?;
        let place = self.places.get(&key).copied();
        Ok((key, place.and_then(|i| self.nets.get_mut(i))))
    }

    fn begin(&mut self, key: KeyBytes, net: NetChange) {
        self.places.insert(key, self.nets.len());
        self.nets.push(net);
    }

    fn insert(&mut self, at: usize, row: &Row) -> Result<(), NotMergeable> {
        match self.find(row)? {
            (key, None) => self.begin(
                key,
                NetChange {
                    at,
                    first: row.clone(),
                    there: false,
                    now: Some(row.clone()),
                },
            ),
            // The row would be there twice: let the server find it.
            (_, Some(net)) if net.now.is_some() => return Err(NotMergeable),
            (_, Some(net)) => net.now = Some(row.clone()),
        }
        Ok(())
    }

    fn delete(&mut self, at: usize, row: &Row) -> Result<(), NotMergeable> {
        match self.find(row)? {
            (key, None) => self.begin(
                key,
                NetChange {
                    at,
                    first: row.clone(),
                    there: true,
                    now: None,
                },
            ),
            (_, Some(net)) => {
                net.now.take().ok_or(NotMergeable)?;
            }
        }
        Ok(())
    }

    fn update(&mut self, at: usize, before: &Row, after: &Row) -> Result<Result<(), NotMergeable>, Failure> {
        let plan = self.plan;
        let moved = moves(plan, before, after);
        let (key, net) = match self.find(before) {
            Ok(found) => found,
            Err(order) => return Ok(Err(order)),
        };
        if !moved {
            match net {
                None => self.begin(
                    key,
                    NetChange {
                        at,
                        first: before.clone(),
                        there: true,
                        now: Some(after.clone()),
                    },
                ),
                Some(net) => match &net.now {
                    Some(current) => net.now = Some(plan.overlay(current, after)?),
                    None => return Ok(Err(NotMergeable)),
                },
            }
            return Ok(Ok(()));
        }
        let known = match &net {
            Some(NetChange {
                first,
                now: Some(now),
                ..
            }) => Some(plan.overlay(first, now)?),
            Some(_) => return Ok(Err(NotMergeable)),
            None => None,
        };
        let full = plan.overlay(known.as_ref().unwrap_or(before), after)?;
        if !plan.is_full(&full) {
            return Ok(Err(NotMergeable));
        }
        Ok(self.delete(at, before).and_then(|()| self.insert(at, &full)))
    }
}

/// Whether a net change of a row that stays touches a unique key other than the key.
fn touches_unique(plan: &TablePlan, net: &NetChange, now: &Row) -> bool {
    plan.unique_columns
        .iter()
        .filter_map(|at| plan.columns.get(*at))
        .any(|c| !now.get(c.source).is_absent() && now.cell(c.source) != net.first.cell(c.source))
}

/// `None`: the batch holds something that must be executed in order.
fn net_steps(plan: &TablePlan, ops: &[IndexedOp<'_>]) -> Result<Option<Vec<BatchStep>>, Failure> {
    let mut all = NetChanges {
        plan,
        nets: Vec::with_capacity(ops.len()),
        places: HashMap::with_capacity(ops.len()),
    };
    for &(at, op) in ops {
        let done = match (&op.before, &op.after) {
            (None, Some(after)) => all.insert(at, after),
            (Some(before), None) => all.delete(at, before),
            (Some(before), Some(after)) => all.update(at, before, after)?,
            (None, None) => return Err(internal(plan, at, "a change without rows")),
        };
        if let Err(NotMergeable) = done {
            return Ok(None);
        }
    }
    // Within a step rows commute, and neighbours share pages.
    all.nets.sort_by_cached_key(|net| plan.rank_of(&net.first));
    let mut deletes = Vec::new();
    let mut updates = Vec::new();
    let mut inserts = Vec::new();
    for net in all.nets {
        match (net.there, &net.now) {
            (true, None) => deletes.push((net.at, net.first, true)),
            (true, Some(now)) if touches_unique(plan, &net, now) => {
                let full = plan.overlay(&net.first, now)?;
                if !plan.is_full(&full) {
                    return Ok(None);
                }
                deletes.push((net.at, net.first, true));
                inserts.push((net.at, full));
            }
            (true, Some(now)) => updates.push(RowUpdate {
                at: net.at,
                after: now.clone(),
                before: net.first,
            }),
            (false, Some(now)) => inserts.push((net.at, now.clone())),
            // The row must not have existed. An inexact key could match another row.
            (false, None) if plan.exact_key => deletes.push((net.at, net.first, false)),
            (false, None) => return Ok(None),
        }
    }
    let mut steps = Vec::with_capacity(3);
    if !deletes.is_empty() {
        steps.push(BatchStep::Delete {
            rows: deletes,
            strict: true,
        });
    }
    if !updates.is_empty() {
        steps.push(BatchStep::Updates(updates));
    }
    if !inserts.is_empty() {
        steps.push(BatchStep::Insert(inserts));
    }
    Ok(Some(steps))
}

fn ordered_steps(plan: &TablePlan, ops: &[IndexedOp<'_>]) -> Result<Vec<BatchStep>, Failure> {
    let mut steps: Vec<BatchStep> = Vec::new();
    for &(at, op) in ops {
        match (&op.before, &op.after) {
            (None, Some(after)) => push_insert(&mut steps, at, after),
            (Some(before), Some(after)) => {
                steps.push(BatchStep::Update {
                    at,
                    before: before.clone(),
                    after: after.clone(),
                    strict: true,
                });
            }
            (Some(before), None) if plan.key.is_none() => {
                steps.push(BatchStep::DeleteIdentical {
                    at,
                    before: before.clone(),
                });
            }
            (Some(before), None) => push_delete(&mut steps, at, before, true),
            (None, None) => return Err(internal(plan, at, "a change without rows")),
        }
    }
    Ok(steps)
}

fn push_insert(steps: &mut Vec<BatchStep>, at: usize, row: &Row) {
    match steps.last_mut() {
        Some(BatchStep::Insert(rows)) => rows.push((at, row.clone())),
        _ => steps.push(BatchStep::Insert(vec![(at, row.clone())])),
    }
}

fn push_replace(steps: &mut Vec<BatchStep>, at: usize, row: Row) {
    match steps.last_mut() {
        Some(BatchStep::Replace(rows)) => rows.push((at, row)),
        _ => steps.push(BatchStep::Replace(vec![(at, row)])),
    }
}

fn push_delete(steps: &mut Vec<BatchStep>, at: usize, row: &Row, strict: bool) {
    match steps.last_mut() {
        Some(BatchStep::Delete { rows, .. }) => rows.push((at, row.clone(), true)),
        _ => steps.push(BatchStep::Delete {
            rows: vec![(at, row.clone(), true)],
            strict,
        }),
    }
}

fn safe_steps(plan: &TablePlan, ops: &[IndexedOp<'_>]) -> Result<Vec<BatchStep>, Failure> {
    if plan.key.is_none() {
        let at = ops.first().map_or(0, |o| o.0);
        return Err(internal(
            plan,
            at,
            "a table without a key cannot be written in safe mode",
        ));
    }
    let mut ordered: Vec<BatchStep> = Vec::new();
    let mut last: HashMap<KeyBytes, (usize, Option<Row>, Row)> = HashMap::new();
    let mut mergeable = true;
    let needs_key = |at, row: &Row| {
        plan.key_of(row)
            .ok_or_else(|| partial(plan, at, "the key columns"))
    };
    for &(at, op) in ops {
        match (&op.before, &op.after) {
            (None, Some(after)) => {
                last.insert(needs_key(at, after)?, (at, Some(after.clone()), after.clone()));
                push_replace(&mut ordered, at, after.clone());
            }
            (Some(before), None) => {
                last.insert(needs_key(at, before)?, (at, None, before.clone()));
                push_delete(&mut ordered, at, before, false);
            }
            (Some(before), Some(after)) => {
                let full = plan.overlay(before, after)?;
                let moved = moves(plan, before, after);
                if plan.is_full(&full) {
                    if moved {
                        last.insert(needs_key(at, before)?, (at, None, before.clone()));
                        push_delete(&mut ordered, at, before, false);
                    }
                    last.insert(needs_key(at, &full)?, (at, Some(full.clone()), full.clone()));
                    push_replace(&mut ordered, at, full);
                } else if op.mode == ApplyMode::Safe && (moved || plan.other_unique_keys) {
                    // The row may have to be inserted again here, and this change does not hold it.
                    return Err(partial(
                        plan,
                        at,
                        "an update without all columns cannot be replayed here",
                    ));
                } else {
                    mergeable = false;
                    let (before, after) = (before.clone(), after.clone());
                    ordered.push(BatchStep::Update {
                        at,
                        before,
                        after,
                        strict: false,
                    });
                }
            }
            (None, None) => return Err(internal(plan, at, "a change without rows")),
        }
    }
    if !mergeable {
        return Ok(ordered);
    }
    let mut finals: Vec<(usize, Option<Row>, Row)> = last.into_values().collect();
    finals.sort_unstable_by_key(|f| f.0);
    let mut deletes = Vec::new();
    let mut replaces = Vec::new();
    for (at, after, key) in finals {
        match after {
            Some(row) => replaces.push((at, row)),
            None => deletes.push((at, key, true)),
        }
    }
    let mut steps = Vec::new();
    if !deletes.is_empty() {
        steps.push(BatchStep::Delete {
            rows: deletes,
            strict: false,
        });
    }
    if !replaces.is_empty() {
        steps.push(BatchStep::Replace(replaces));
    }
    Ok(steps)
}

#[cfg(test)]
mod tests;
