//! Writes the net effect of a batch with a few statements for each table.

use oms_batch::{BatchRow, BatchStep, Presence, RowUpdate};
use oms_core::{Failure, Row, RowOp, codes};

use super::{
    cascade, claim::ClaimContext, join::RowList, lookup, plan::TablePlan, statements::StatementBatch,
};
use crate::{connection::Session, types::TypeKind};

/// Fewer changes save less than the savepoint's round trips cost.
const MIN_CHANGES: usize = 16;
/// The most rows of one statement. The server executes it while the next is encoded.
const MAX_ROWS: usize = 1_000;

/// Tries to write a batch. `false`: nothing was written, and its changes must be applied one by one, which also finds the cause.
pub(super) async fn try_write(
    session: &Session,
    claimed: &ClaimContext,
    ops: &[RowOp],
) -> Result<bool, Failure> {
    let is_observed = |op: &RowOp| claimed.plan(op.table).is_ok_and(|plan| plan.has_replica_triggers);
    if ops.len() < MIN_CHANGES || ops.iter().any(is_observed) {
        return Ok(false);
    }

    session.execute("SAVEPOINT omsnode_batch").await?;
    let mut may_reorder = true;
    let is_written = loop {
        let mut writer = BatchWriter {
            session,
            claimed,
            statements: StatementBatch::default(),
            has_reordered: false,
        };
        let failure = match writer.write(ops, may_reorder).await {
            Ok(()) => break true,
            Err(failure) if failure.is_transient() => return Err(failure),
            Err(failure) => failure,
        };

        // Unread answers would hold up those of the rollback.
        drop(writer.statements);
        tracing::debug!("a batch is written again with simpler statements: {failure}");
        session.execute("ROLLBACK TO omsnode_batch").await?;
        if !writer.has_reordered {
            break false;
        }
        may_reorder = false;
    };
    session.execute("RELEASE omsnode_batch").await?;
    Ok(is_written)
}

struct BatchWriter<'w> {
    session: &'w Session,
    claimed: &'w ClaimContext,
    statements: StatementBatch<'w>,
    has_reordered: bool,
}

impl<'w> BatchWriter<'w> {
    async fn write(&mut self, ops: &[RowOp], may_reorder: bool) -> Result<(), Failure> {
        for stage in oms_batch::stages(ops, self.claimed) {
            self.statements.send(self.session).await?;
            cascade::execute_actions(self.session, self.claimed, &stage.actions).await?;

            let tables = oms_batch::plan(&stage.changes, self.claimed, &|_| may_reorder)?;
            for table in tables {
                let plan = self.claimed.plan(table.table)?;
                let steps = Vec::from_iter(table.steps.into_iter().flat_map(|step| step.split(MAX_ROWS)));
                for step in steps {
                    self.add(plan, step).await?;
                    self.statements.send_ahead(self.session).await?;
                }
            }
        }
        self.statements.send(self.session).await
    }

    async fn add(&mut self, plan: &'w TablePlan, step: BatchStep) -> Result<(), Failure> {
        match step {
            BatchStep::Insert(rows) => self.insert(plan, &rows),
            BatchStep::Replace(rows) => {
                for key in &plan.unique {
                    let colliding = RowList::by_key(plan, key, &images(&rows))?;
                    self.statements.push(plan, "delete", None, &colliding.delete());
                }
                self.insert(plan, &rows)
            }
            BatchStep::Delete { rows, presence } => {
                let rows = images(&rows);
                let list = self.find(plan, &rows).await?;
                self.statements.push(
                    plan,
                    "delete",
                    presence.expected(rows.len() as u64),
                    &list.delete(),
                );
                Ok(())
            }
            BatchStep::Update {
                rows,
                presence,
                is_reordered,
            } => {
                self.has_reordered |= is_reordered;
                self.update(plan, &rows, presence).await
            }
        }
    }

    fn insert(&mut self, plan: &'w TablePlan, rows: &[BatchRow]) -> Result<(), Failure> {
        rows.iter()
            .try_for_each(|new| self.statements.insert(plan, &new.row))
    }

    async fn update(
        &mut self,
        plan: &'w TablePlan,
        updates: &[RowUpdate],
        presence: Presence,
    ) -> Result<(), Failure> {
        let (joined, singles): (Vec<&RowUpdate>, Vec<&RowUpdate>) = updates
            .iter()
            .flat_map(|update| std::iter::repeat_n(update, update.count as usize))
            .partition(|update| (updates.len() > 1 || update.count > 1) && can_join(plan, update));

        if !joined.is_empty() {
            let rows = Vec::from_iter(joined.iter().map(|update| &update.before));
            let statement = self.find(plan, &rows).await?.update(&joined)?;
            self.statements
                .push(plan, "update", presence.expected(rows.len() as u64), &statement);
        }
        for update in singles {
            self.statements
                .update(plan, &update.before, &update.after, None, presence.expected(1))?;
        }
        Ok(())
    }

    /// The list that finds one row for each of these images.
    async fn find(&mut self, plan: &'w TablePlan, rows: &[&Row]) -> Result<RowList<'w>, Failure> {
        if let Some(key) = &plan.key {
            return RowList::by_key(plan, key, rows);
        }

        self.statements.send(self.session).await?;
        let versions = lookup::versions(self.session, plan, rows).await?;
        let versions: Option<Vec<_>> = versions.iter().map(Option::as_ref).collect();
        let versions =
            versions.ok_or_else(|| Failure::new(codes::apply::ROW_MISSING, plan.name.to_string()))?;
        Ok(RowList::by_version(plan, &versions))
    }
}

/// Each image as often as it is meant.
fn images(rows: &[BatchRow]) -> Vec<&Row> {
    rows.iter()
        .flat_map(|row| std::iter::repeat_n(&row.row, row.count as usize))
        .collect()
}

/// Identity columns and large objects take no plain assignment.
fn can_join(plan: &TablePlan, update: &RowUpdate) -> bool {
    let mut changed = plan.columns.iter().filter(|column| update.changes(column.source));
    !changed.any(|column| column.to.is_identity || column.to.ty.kind == TypeKind::LargeObject)
}
