//! Finds the changes of a batch that their conflict rule leaves out, with a few queries instead of several round trips each.
//!
//! Such a change writes nothing, so it can be decided before the batch, as long as no earlier change of the batch writes its row.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{
    ApplyMode, ChangeKind, ConflictCause, ConflictDecision, ConflictRule, Failure, RowConflict, RowOp,
};

use super::{
    batch,
    conflict_log::{cells, now_us},
    counter,
    plan::{KeyBytes, TablePlan, TablePlans},
    row_comparison::{self, ComparedRow},
    session::Session,
    table_rule::changes,
};

/// Changes in one query.
const CHANGES_PER_QUERY: usize = 64;
/// Largest row image of a change that is screened, in bytes.
const MAX_IMAGE_BYTES: usize = 4_096;

/// A batch without the changes that are left out.
pub(super) struct ScreenedBatch {
    pub(super) remaining: Vec<RowOp>,
    pub(super) conflicts: Vec<RowConflict>,
}

/// Whether leaving the change out would write nothing, and the rule may do so.
fn is_plain(plan: &TablePlan, op: &RowOp) -> bool {
    let is_small = [&op.before, &op.after]
        .into_iter()
        .flatten()
        .all(|row| row.size() <= MAX_IMAGE_BYTES);
    let may_lose = !matches!(plan.conflicts.rule, ConflictRule::Stop | ConflictRule::Source);
    let writes_nothing = match (&op.before, &op.after) {
        (Some(before), Some(after)) => {
            !batch::moves(plan, before, after)
                && counter::changed(plan, before, after).is_empty()
                && plan.columns.iter().any(|c| changes(c, before, after))
        }
        (None, Some(_)) => plan.conflicts.counters.is_empty(),
        // A polled source's delete may be half of an update.
        (Some(_), None) => !plan.other_unique_keys,
        (None, None) => false,
    };
    op.mode == ApplyMode::Strict && plan.key.is_some() && is_small && may_lose && writes_nothing
}

/// The places of the changes to compare, by table.
fn candidates(plans: &TablePlans, ops: &[RowOp]) -> Result<BTreeMap<u32, Vec<usize>>, Failure> {
    let mut places: BTreeMap<u32, Vec<usize>> = BTreeMap::new();
    let mut follows_action = false;
    // Actions of foreign keys are decided with their parent's change. Those of the last one may come in the next batch.
    for (at, (op, next)) in ops.iter().zip(ops.iter().skip(1)).enumerate() {
        follows_action |= op.cascades;
        let may_be_changed = follows_action && plans.cascades.is_child(op.table);
        if !op.cascades && !next.cascades && !may_be_changed && is_plain(plans.get(op.table)?, op) {
            places.entry(op.table).or_default().push(at);
        }
    }
    Ok(places)
}

fn conflict(plan: &TablePlan, op: &RowOp, local: Option<ComparedRow>) -> Option<RowConflict> {
    let (change, base) = match (&op.before, &op.after) {
        (Some(before), Some(_)) => (ChangeKind::Update, before),
        (Some(before), None) => (ChangeKind::Delete, before),
        (None, after) => (ChangeKind::Insert, after.as_ref()?),
    };
    let compared = local.as_ref().map(|row| row.compared);
    let rule = &plan.conflicts.rule;
    let decision = rule.judge(compared, op.before.is_some(), op.after.is_some());
    let is_left_out = matches!(
        decision,
        ConflictDecision::DestinationWins | ConflictDecision::Undecided(_)
    );
    is_left_out.then(|| RowConflict {
        at_us: now_us(),
        table: plan.name.clone(),
        change,
        source_won: false,
        losing_site: None,
        key: cells(plan.key_plans(), base),
        lost: op.after.as_ref().map(|row| cells(plan.columns.iter(), row)),
        kept: local.map(|row| row.cells),
        cause: ConflictCause::Row,
    })
}

/// Takes the changes out that lose. Decisions must be provisional. The remaining changes may still meet conflicts.
pub(super) async fn screen(
    session: &mut Session,
    plans: &TablePlans,
    ops: &[RowOp],
) -> Result<ScreenedBatch, Failure> {
    let mut losers: BTreeMap<usize, RowConflict> = BTreeMap::new();
    for (table, places) in candidates(plans, ops)? {
        let plan = plans.get(table)?;
        for part in places.chunks(CHANGES_PER_QUERY) {
            let compared: Vec<&RowOp> = part.iter().filter_map(|at| ops.get(*at)).collect();
            let rows = row_comparison::compare_all(session, plan, &compared).await?;
            for ((at, op), local) in part.iter().zip(compared).zip(rows) {
                losers.extend(conflict(plan, op, local).map(|conflict| (*at, conflict)));
            }
        }
    }
    let mut written: BTreeSet<(u32, Option<KeyBytes>)> = BTreeSet::new();
    let (mut remaining, mut conflicts) = (Vec::new(), Vec::new());
    for (at, op) in ops.iter().enumerate() {
        let plan = plans.get(op.table)?;
        let images = [&op.before, &op.after].into_iter().flatten();
        let keys: Vec<_> = images.map(|row| (op.table, plan.key_of(row))).collect();
        match losers.remove(&at) {
            Some(conflict) if keys.iter().all(|key| !written.contains(key)) => conflicts.push(conflict),
            _ => {
                if !op.cascades && !counter::only_changed(plan, op.before.as_ref(), op.after.as_ref()) {
                    written.extend(keys);
                }
                remaining.push(op.clone());
            }
        }
    }
    Ok(ScreenedBatch { remaining, conflicts })
}
