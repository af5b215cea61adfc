//! Plans a batch table by table. Changes to different tables commute, because the writer does not check foreign keys.

use std::collections::BTreeMap;

use oms_core::{ApplyMode, Failure, Row, RowOp, codes};

use crate::{BatchRow, BatchStep, BatchTables, Presence, RowUpdate, TableRules, keyed, keyless, safe_mode};

/// Fewer updates of unique values keep their order: the saving would not be worth a rollback.
pub(crate) const MIN_REORDERED_UPDATES: usize = 8;

/// The steps of one table.
#[derive(Debug)]
pub struct TableSteps {
    /// The table's number.
    pub table: u32,
    /// None of them is empty.
    pub steps: Vec<BatchStep>,
}

/// A change whose images were checked.
#[derive(Clone, Copy)]
pub(crate) enum Change<'r> {
    Insert(&'r Row),
    Update { before: &'r Row, after: &'r Row },
    Delete(&'r Row),
}

/// A change with its index in the batch.
pub(crate) type IndexedChange<'r> = (usize, Change<'r>);

/// Plans changes that include no action of a foreign key. `may_reorder` says for which tables the caller accepts a
/// [reordered update](BatchStep::Update).
///
/// # Errors
/// `OMS-APPLY-0007` for absent columns that are needed, `OMS-APPLY-0008` for impossible changes.
pub fn plan(
    ops: &[RowOp],
    tables: &dyn BatchTables,
    may_reorder: &dyn Fn(u32) -> bool,
) -> Result<Vec<TableSteps>, Failure> {
    let mut planned = Vec::new();
    for Run { table, mode, changes } in runs(ops, tables)? {
        let rules = tables.rules(table)?;
        let mut steps = match mode {
            ApplyMode::Safe => safe_mode::steps(rules, &changes)?,
            ApplyMode::Strict if rules.has_key() => keyed::steps(rules, &changes, may_reorder(table))?,
            ApplyMode::Strict => keyless::steps(rules, &changes, may_reorder(table))?,
        };
        steps.retain(|step| step.row_count() > 0);
        planned.push(TableSteps { table, steps });
    }
    Ok(planned)
}

/// Consecutive changes of one table in one mode. Other tables may have another mode meanwhile, as those without a key do.
struct Run<'r> {
    table: u32,
    mode: ApplyMode,
    changes: Vec<IndexedChange<'r>>,
}

/// Runs come in the order of their first changes, in which the application locks its tables, too.
fn runs<'r>(ops: &'r [RowOp], tables: &dyn BatchTables) -> Result<Vec<Run<'r>>, Failure> {
    let mut runs: Vec<Run<'_>> = Vec::new();
    // Each table's last run.
    let mut places: BTreeMap<u32, usize> = BTreeMap::new();

    for (at, op) in ops.iter().enumerate() {
        let change = (at, checked(tables.rules(op.table)?, at, op)?);
        match places.get(&op.table).and_then(|place| runs.get_mut(*place)) {
            Some(run) if run.mode == op.mode => run.changes.push(change),
            _ => {
                places.insert(op.table, runs.len());
                runs.push(Run {
                    table: op.table,
                    mode: op.mode,
                    changes: vec![change],
                });
            }
        }
    }
    Ok(runs)
}

fn checked<'r>(rules: &TableRules, at: usize, op: &'r RowOp) -> Result<Change<'r>, Failure> {
    for row in op.before.iter().chain(&op.after) {
        rules.check_shape(row)?;
    }

    let partial = |detail| Err(rules.failure(codes::apply::PARTIAL_IMAGE, at, detail));
    match (&op.before, &op.after) {
        (None, None) => Err(rules.failure(codes::apply::INTERNAL, at, "a change without rows")),
        (None, Some(after)) if !rules.can_insert(after) => partial("an insert without all columns"),
        (Some(before), _) if !rules.identifies(before) => partial(match rules.has_key() {
            true => "the key columns of the row before",
            false => "all columns of the row before, as the table has no key",
        }),
        (None, Some(after)) => Ok(Change::Insert(after)),
        (Some(before), Some(after)) => Ok(Change::Update { before, after }),
        (Some(before), None) => Ok(Change::Delete(before)),
    }
}

/// Strict steps in the log's order. Only adjacent inserts and adjacent deletes share one.
pub(crate) fn ordered_steps(changes: &[IndexedChange<'_>]) -> Vec<BatchStep> {
    let mut steps = Vec::new();
    for &(at, change) in changes {
        let single = |row: &Row| BatchRow::new(at, row.clone());
        match (change, steps.last_mut()) {
            (Change::Insert(row), Some(BatchStep::Insert(rows)))
            | (Change::Delete(row), Some(BatchStep::Delete { rows, .. })) => rows.push(single(row)),
            (Change::Insert(row), _) => steps.push(BatchStep::Insert(vec![single(row)])),
            (Change::Delete(row), _) => steps.push(BatchStep::delete(vec![single(row)], Presence::Present)),
            (Change::Update { before, after }, _) => {
                let update = RowUpdate::new(at, before.clone(), after.clone());
                steps.push(BatchStep::update(vec![update], Presence::Present));
            }
        }
    }
    steps
}
