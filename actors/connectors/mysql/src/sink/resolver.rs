//! Resolves conflicts: changes to rows that other writers have changed too. The decisions are described in
//! `node/docs/design/conflict-decisions.md`.

use std::sync::Arc;

use oms_core::{
    ApplyMode, ChangeKind, ConflictCause, ConflictDecision, ConflictRule, ConflictRules, Failure, LaneId,
    Row, RowConflict, RowOp, codes,
};

use super::{
    applier::{RowMatching, execute},
    batch,
    batch_lock::BatchLock,
    cascade, collision,
    conflict_log::{ConflictLog, cells, no_single_row, now_us},
    counter,
    fence::ClaimHolder,
    invalid_dates,
    journal::Journal,
    plan::{ColumnPlan, TablePlan, TablePlans},
    row_comparison::{self, ComparedRow},
    screening::screen,
    session::{Session, impossible},
    statement::{self, InsertKind, Statement},
    table_rule::changes,
};

const BEGIN: &[u8] = b"SAVEPOINT omsnode_conflict";
/// The fewest changes that are screened, and for how many changes one conflict makes that worth its queries.
const MIN_SCREENED_CHANGES: usize = 4;
const CHANGES_PER_CONFLICT: usize = 50;
/// Twice the changes that are tried at once after a conflict.
const CLEAN_RUN_AFTER_CONFLICT: usize = 8;
const UNDO: &[u8] = b"ROLLBACK TO SAVEPOINT omsnode_conflict";

/// Writes the changes of one apply worker where other writers may have changed the same rows.
#[derive(Debug)]
pub(crate) struct ConflictResolver {
    /// See [`ConflictRules::is_provisional`].
    is_provisional: bool,
    holder: Arc<ClaimHolder>,
    log: ConflictLog,
    /// The last change was left out, and so are the actions of foreign keys that follow it, perhaps in the next call.
    skips_actions: bool,
    /// Grows with the changes written since the last conflict. Half as many are tried at once.
    clean_run: usize,
    /// Whether the last batch had many conflicts; `None` before the first.
    is_dense: Option<bool>,
    lock: Option<BatchLock>,
    recorded: usize,
}

/// The result of a change, apart from its counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChangeOutcome {
    Written,
    /// There was nothing to write.
    Unneeded,
    LeftOut,
}

/// The images of a change of one key.
#[derive(Clone, Copy)]
struct KeyChange<'r> {
    before: Option<&'r Row>,
    after: Option<&'r Row>,
    /// The image with which a deleted row is reinserted after others took its unique values. That is decided as the one change
    /// that it is.
    back: Option<&'r Row>,
}

impl<'r> KeyChange<'r> {
    fn new(before: Option<&'r Row>, after: Option<&'r Row>) -> Self {
        Self {
            before,
            after,
            back: None,
        }
    }

    fn final_image(self) -> Option<&'r Row> {
        self.after.or(self.back)
    }

    fn kind(self) -> ChangeKind {
        match (self.before, self.final_image()) {
            (None, _) => ChangeKind::Insert,
            (_, None) => ChangeKind::Delete,
            _ => ChangeKind::Update,
        }
    }
}

impl ConflictResolver {
    pub(crate) fn new(rules: &ConflictRules, holder: Arc<ClaimHolder>, lane: LaneId) -> Self {
        Self {
            is_provisional: rules.is_provisional,
            log: ConflictLog::new(holder.clone(), lane),
            lock: rules.has_peers.then(|| BatchLock::new(&holder)),
            is_dense: None,
            holder,
            skips_actions: false,
            clean_run: usize::MAX,
            recorded: 0,
        }
    }

    /// Begins a transaction with these changes.
    pub(crate) async fn begin(&self, session: &mut Session, ops: &[RowOp]) -> Result<(), Failure> {
        match self.lock.as_ref().filter(|_| ops.len() >= MIN_SCREENED_CHANGES) {
            Some(lock) => lock.take(session, self.is_dense == Some(true)).await,
            None => Ok(()),
        }
    }

    /// Writes changes in order and decides about those that meet a conflict. The transaction must have begun.
    ///
    /// Returns the changes that were written instead; `None`: the changes as they are.
    ///
    /// # Errors
    /// Unless decisions are provisional and the table's rule is not to stop: `OMS-APPLY-0014` where the rule does not decide, and
    /// `-0002` for another row with the same value of a further unique key.
    pub(crate) async fn write(
        &mut self,
        session: &mut Session,
        plans: &TablePlans,
        ops: &[RowOp],
    ) -> Result<Option<Vec<RowOp>>, Failure> {
        if ops.len() < MIN_SCREENED_CHANGES {
            return self.write_in_parts(session, plans, ops).await;
        }
        let earlier = self.recorded;
        let mut remaining = None;
        if self.is_provisional && self.is_dense != Some(false) {
            let screened = Box::pin(screen(session, plans, ops)).await?;
            screened
                .conflicts
                .iter()
                .for_each(|conflict| self.count(conflict));
            self.log.record_all(session, &screened.conflicts).await?;
            remaining = (!screened.conflicts.is_empty()).then_some(screened.remaining);
        }
        let written = self
            .write_in_parts(session, plans, remaining.as_deref().unwrap_or(ops))
            .await?;
        self.is_dense = Some((self.recorded - earlier) * CHANGES_PER_CONFLICT >= ops.len());
        Ok(written.or(remaining))
    }

    /// Changes are written in bulk. Where that finds a conflict they are undone and halved until the change is found, so each
    /// takes effect once. After a conflict the parts start small, because a backlog of hot rows has many.
    async fn write_in_parts(
        &mut self,
        session: &mut Session,
        plans: &TablePlans,
        ops: &[RowOp],
    ) -> Result<Option<Vec<RowOp>>, Failure> {
        let mut at = 0;
        let mut written: Option<Vec<RowOp>> = None;
        // Places of changes that were decided about together with an earlier one.
        let mut decided: Vec<usize> = Vec::new();
        let mut waiting: Vec<&[RowOp]> = ops.chunk_by(|a, b| a.mode == b.mode).rev().collect();
        // A savepoint outlives the rollback to it.
        let mut is_at_savepoint = false;
        while let Some(part) = waiting.pop() {
            let Some((first, rest)) = part.split_first() else {
                continue;
            };
            if decided.contains(&at) || first.cascades && self.skips_actions {
                written.get_or_insert_with(|| ops.get(..at).unwrap_or_default().to_vec());
                at += 1;
                waiting.push(rest);
                continue;
            }
            self.skips_actions = false;
            if let Some(place) = decided.iter().find(|d| (at..at + part.len()).contains(*d)) {
                let (ahead, from) = part.split_at(place - at);
                waiting.extend([from, ahead]);
                continue;
            }
            let is_safe = first.mode != ApplyMode::Strict;
            let most = (self.clean_run / 2).max(1);
            if !is_safe && part.len() > most {
                let (ahead, remainder) = part.split_at(most);
                waiting.extend([remainder, ahead]);
                continue;
            }
            let has_savepoint = std::mem::take(&mut is_at_savepoint);
            let done = if is_safe {
                execute(session, plans, part, None, RowMatching::Key).await
            } else {
                if !has_savepoint {
                    session.run(BEGIN).await?;
                }
                execute(session, plans, part, None, RowMatching::WholeRow).await
            };
            let Err(failure) = done else {
                if let Some(written) = &mut written {
                    written.extend_from_slice(part);
                }
                at += part.len();
                self.clean_run = self.clean_run.saturating_add(part.len());
                continue;
            };
            let is_conflict = [codes::apply::ROW_EXISTS, codes::apply::ROW_MISSING].contains(&failure.code());
            if is_safe || !is_conflict {
                return Err(failure);
            }
            session.run(UNDO).await?;
            if !rest.is_empty() {
                (self.clean_run, is_at_savepoint) = (part.len(), true);
                waiting.push(part);
                continue;
            }
            self.clean_run = CLEAN_RUN_AFTER_CONFLICT;
            let written = written.get_or_insert_with(|| ops.get(..at).unwrap_or_default().to_vec());
            at += 1;
            let (plan, later) = (plans.get(first.table)?, ops.get(at..).unwrap_or_default());
            if first.cascades {
                self.leave_action_out(session, plan, first, failure).await?;
            } else if plan.key.is_none() {
                Box::pin(self.leave_keyless_out(session, plan, first, failure)).await?;
            } else if let Some(place) = Box::pin(self.change(session, plan, first, later, written)).await? {
                decided.push(at + place);
            }
        }
        Ok(written)
    }

    /// As [`ConflictResolver::write`], for one action of a foreign key at a polled destination. The journal gets its rows.
    pub(crate) async fn write_action(
        &mut self,
        session: &mut Session,
        plans: &TablePlans,
        op: &RowOp,
        journal: Option<&mut Journal>,
    ) -> Result<(), Failure> {
        if self.skips_actions {
            return Ok(());
        }
        // Only an update can meet a duplicate key.
        let may_collide = op.after.is_some();
        if may_collide {
            session.run(BEGIN).await?;
        }
        let action = std::slice::from_ref(op);
        match Box::pin(cascade::write(
            session,
            plans,
            action,
            None,
            RowMatching::Key,
            journal,
        ))
        .await
        {
            Err(failure) if may_collide && failure.code() == codes::apply::ROW_EXISTS => {
                session.run(UNDO).await?;
                self.leave_action_out(session, plans.get(op.table)?, op, failure)
                    .await
            }
            done => done,
        }
    }

    /// Whether a change of the table that cannot be decided or written is an error.
    fn stops(&self, plan: &TablePlan) -> bool {
        !self.is_provisional || plan.conflicts.rule == ConflictRule::Stop
    }

    /// Records an action of a foreign key that would give children the unique values of other rows.
    async fn leave_action_out(
        &mut self,
        session: &mut Session,
        plan: &TablePlan,
        op: &RowOp,
        failure: Failure,
    ) -> Result<(), Failure> {
        let (Some(before), Some(after), false) = (&op.before, &op.after, self.stops(plan)) else {
            return Err(failure);
        };
        let carried = |row: &Row| {
            cells(
                plan.columns.iter().filter(|c| !row.get(c.source).is_absent()),
                row,
            )
        };
        let mut lost = carried(after);
        lost.push(no_single_row("all rows that a foreign key changed"));
        let conflict = RowConflict {
            at_us: now_us(),
            table: plan.name.clone(),
            change: ChangeKind::Update,
            source_won: false,
            losing_site: None,
            key: carried(before),
            lost: Some(lost),
            kept: None,
            cause: ConflictCause::UniqueKey,
        };
        self.record(session, &conflict).await
    }

    /// Records a change of a table without a key that finds no row, or meets a unique value. The before image stands for the key.
    async fn leave_keyless_out(
        &mut self,
        session: &mut Session,
        plan: &TablePlan,
        op: &RowOp,
        failure: Failure,
    ) -> Result<(), Failure> {
        let is_missing = failure.code() == codes::apply::ROW_MISSING;
        if self.stops(plan) {
            let message = format!("{}: a row without a key was changed at both ends", plan.name);
            return Err(if is_missing {
                Failure::new(codes::apply::CONFLICT, message)
            } else {
                failure
            });
        }
        self.skips_actions = op.before.is_some();
        let image = |row: &Row| cells(plan.columns.iter(), row);
        let mut key = op.before.as_ref().map(image).unwrap_or_default();
        key.push(no_single_row("the table has no key"));
        let conflict = RowConflict {
            at_us: now_us(),
            table: plan.name.clone(),
            change: KeyChange::new(op.before.as_ref(), op.after.as_ref()).kind(),
            source_won: false,
            losing_site: None,
            key,
            lost: op.after.as_ref().map(image),
            kept: None,
            cause: if is_missing {
                ConflictCause::Row
            } else {
                ConflictCause::UniqueKey
            },
        };
        self.record(session, &conflict).await
    }

    /// Decides about one change; `later`: those after it in its transaction, of which one may be decided about with it.
    async fn change(
        &mut self,
        session: &mut Session,
        plan: &TablePlan,
        op: &RowOp,
        later: &[RowOp],
        written: &mut Vec<RowOp>,
    ) -> Result<Option<usize>, Failure> {
        let (before, after) = (op.before.as_ref(), op.after.as_ref());
        let mut back = None;
        let steps = match (before, after) {
            // Nothing that is written changed: there is nothing to decide.
            (Some(old), Some(new)) if !plan.columns.iter().any(|c| changes(c, old, new)) => Vec::new(),
            // Two rows, each of which others may have changed.
            (Some(old), Some(new)) if batch::moves(plan, old, new) => {
                vec![KeyChange::new(before, None), KeyChange::new(None, after)]
            }
            // The insert of a table with counters adds them, so it is never decided with the delete.
            (Some(old), None) if plan.conflicts.counters.is_empty() => {
                back = find_reinsert(plan, op, old, later);
                vec![KeyChange {
                    before,
                    after,
                    back: back.map(|b| b.1),
                }]
            }
            _ => vec![KeyChange::new(before, after)],
        };
        for step in steps {
            let outcome = self.row(session, plan, step).await?;
            // Children follow the row that they refer to, which is the one before the change.
            self.skips_actions |= outcome == ChangeOutcome::LeftOut && step.before.is_some();
            if outcome == ChangeOutcome::Written {
                written.push(overwrite_op(
                    op,
                    step.before.filter(|_| step.after.is_none()),
                    step.after,
                ));
                back = None;
            }
        }
        Ok(back.map(|b| b.0))
    }

    /// Makes of one row what the change wants, or leaves it, and records what is given up.
    async fn row(
        &mut self,
        session: &mut Session,
        plan: &TablePlan,
        change: KeyChange<'_>,
    ) -> Result<ChangeOutcome, Failure> {
        let base = match (change.before, change.after) {
            (Some(before), _) => before.clone(),
            (None, Some(after)) => counter::cleared(plan, after)?,
            (None, None) => return Err(impossible("a change without rows")),
        };
        let images = (change.before, change.final_image());
        let mut found = row_comparison::lock(session, plan, images, &base).await?;
        let mut cause = ConflictCause::Row;
        let decision = loop {
            let decision = self.decide_plain_columns(plan, change, found.as_ref(), &base)?;
            if !matches!(
                decision,
                ConflictDecision::Expected | ConflictDecision::SourceWins
            ) {
                break decision;
            }
            let Err(failure) = force(session, plan, found.is_some(), &base, change.after).await else {
                break decision;
            };
            if failure.code() != codes::apply::ROW_EXISTS {
                return Err(failure);
            }
            // An absent row is not locked: an application may have inserted it meanwhile.
            if found.is_none() {
                found = row_comparison::lock(session, plan, images, &base).await?;
                if found.is_some() {
                    continue;
                }
                if !plan.other_unique_keys {
                    let message = format!("{}: a row was inserted and deleted meanwhile", plan.name);
                    return Err(Failure::new(codes::dst::TRANSIENT, message));
                }
            }
            if self.stops(plan) {
                let key = statement::key_parts(plan, &base).join(", ");
                let message = format!("another row has a unique value of the row with key {key}");
                return Err(collision::explained(plan, failure).context(message));
            }
            cause = ConflictCause::UniqueKey;
            break ConflictDecision::DestinationWins;
        };
        let is_written = matches!(
            decision,
            ConflictDecision::Expected | ConflictDecision::SourceWins
        );
        if let (false, Some(row), Some(after)) = (is_written, &found, change.after)
            && row.holds_sums
            && !counter::changed(plan, &base, after).is_empty()
        {
            let adds = |c: &ColumnPlan| plan.conflicts.is_counter(c) && changes(c, &base, after);
            let made = statement::set(plan, &base, after, &plan.conflicts.counters, adds)?;
            write_one(session, plan, &made).await?;
        }
        let loses_increments =
            change.final_image().is_none() && found.as_ref().is_some_and(|row| !row.is_untouched);
        match decision {
            ConflictDecision::Agreed => return Ok(ChangeOutcome::Unneeded),
            ConflictDecision::Expected if !loses_increments => return Ok(ChangeOutcome::Written),
            _ => {}
        }
        let incoming = change.final_image().map(|row| cells(plan.columns.iter(), row));
        let other = match (cause, change.after) {
            (ConflictCause::UniqueKey, Some(row)) => row_comparison::colliding(session, plan, row).await?,
            _ => None,
        };
        let local = other.or(found.map(|row| row.cells));
        let (lost, kept) = if is_written {
            (local, incoming)
        } else {
            (incoming, local)
        };
        let conflict = RowConflict {
            at_us: now_us(),
            table: plan.name.clone(),
            change: change.kind(),
            source_won: is_written,
            losing_site: None,
            key: cells(plan.key_plans(), &base),
            lost,
            kept,
            cause,
        };
        self.record(session, &conflict).await?;
        Ok(if is_written {
            ChangeOutcome::Written
        } else {
            ChangeOutcome::LeftOut
        })
    }

    /// The decision about the columns that are no counters; never `Undecided`.
    fn decide_plain_columns(
        &self,
        plan: &TablePlan,
        change: KeyChange<'_>,
        found: Option<&ComparedRow>,
        base: &Row,
    ) -> Result<ConflictDecision, Failure> {
        let rule = &plan.conflicts.rule;
        let counts = !plan.conflicts.counters.is_empty() && change.kind() == ChangeKind::Update;
        let decision = match found {
            Some(row) if !row.holds_sums => {
                ConflictDecision::Undecided("the sum of a counter is out of its column's range")
            }
            Some(_) if counter::only_changed(plan, change.before, change.after) => ConflictDecision::Agreed,
            // The after image lacks this site's increments, so it does not bring the row back.
            None if counts => ConflictDecision::Undecided("one end has deleted the row"),
            _ => rule.judge(
                found.map(|row| row.compared),
                change.before.is_some(),
                change.final_image().is_some(),
            ),
        };
        match decision {
            ConflictDecision::Undecided(why) if self.stops(plan) => {
                let key = statement::key_parts(plan, base).join(", ");
                let message = format!("{}: a row was changed at both ends (key {key}); {why}", plan.name);
                Err(Failure::new(codes::apply::CONFLICT, message))
            }
            ConflictDecision::Undecided(_) => Ok(ConflictDecision::DestinationWins),
            decided => Ok(decided),
        }
    }

    async fn record(&mut self, session: &mut Session, conflict: &RowConflict) -> Result<(), Failure> {
        self.count(conflict);
        self.log.record(session, conflict).await
    }

    fn count(&mut self, conflict: &RowConflict) {
        let (component, source_won) = (&self.holder.component, conflict.source_won);
        self.recorded += 1;
        // The records have them all.
        if self.recorded.is_power_of_two() {
            let conflicts = self.recorded;
            tracing::warn!(%component, table = %conflict.table, source_won, conflicts, "a row was changed at both ends");
        }
    }
}

/// Builds the safe-mode change that makes one row equal to `after`, or deletes it, whatever was there.
fn overwrite_op(op: &RowOp, before: Option<&Row>, after: Option<&Row>) -> RowOp {
    RowOp {
        table: op.table,
        mode: ApplyMode::Safe,
        before: before.cloned(),
        after: after.cloned(),
        origin: None,
        cascades: false,
    }
}

/// Where a row that was deleted comes back within the transaction, and what it is then.
fn find_reinsert<'o>(
    plan: &TablePlan,
    gone: &RowOp,
    before: &Row,
    later: &'o [RowOp],
) -> Option<(usize, &'o Row)> {
    let key = plan.key_of(before)?;
    let mut inserts = later
        .iter()
        .enumerate()
        .filter(|(_, op)| op.table == gone.table && op.before.is_none())
        .filter_map(|(place, op)| Some((place, op.after.as_ref()?)));
    inserts.find(|(_, row)| plan.key_of(row).as_ref() == Some(&key))
}

/// Makes the row what the source's change makes of it, whatever it is now. Counters of a row that is there are added from `base`.
async fn force(
    session: &mut Session,
    plan: &TablePlan,
    is_there: bool,
    base: &Row,
    after: Option<&Row>,
) -> Result<(), Failure> {
    invalid_dates::check(session, plan, Some(base), after).await?;
    let made: Statement = match after {
        Some(row) if is_there && plan.conflicts.counters.is_empty() => statement::overwrite(plan, row)?,
        Some(row) if is_there => {
            let assigns = |c: &ColumnPlan| !plan.conflicts.is_counter(c) || changes(c, base, row);
            statement::set(plan, base, row, &plan.conflicts.counters, assigns)?
        }
        Some(row) => {
            let rows = std::iter::once(row);
            statement::insert_rows(plan, InsertKind::Insert, rows, 1, usize::MAX)?.0
        }
        None if is_there => statement::delete_keys(plan, std::iter::once(base), false)?,
        None => return Ok(()),
    };
    write_one(session, plan, &made).await
}

async fn write_one(session: &mut Session, plan: &TablePlan, made: &Statement) -> Result<(), Failure> {
    let outcome = session
        .run_alone(made)
        .await
        .map_err(|e| e.failure.context(&plan.name))?;
    match outcome.affected {
        1 => Ok(()),
        other => Err(impossible(format!(
            "{}: {other} rows were written where one is locked",
            plan.name
        ))),
    }
}
