//! Follows the schema changes of a source that logs no DDL: adds, drops and widens columns, and has other changed tables rebuilt.

use std::sync::Arc;

use oms_connector::{ColumnChange, ColumnChangeKind, ColumnChanges, ColumnPlan};
use oms_core::{Claim, DdlExecutor, Failure, Record, TableNameMapping, codes};
use oms_plan::DdlPolicy;

use super::IncrSync;
use crate::{Context, definitions::forget_definitions};

/// The list of records with one for each dropped or widened column: what the user makes of it afterwards must stay.
const DROPPED_COLUMNS_LIST: &str = "dropped-columns";

impl IncrSync {
    /// Detaches the tables that must be rebuilt. Whether a table's state has changed.
    pub(super) async fn follow_catalog(&self) -> Result<bool, Failure> {
        match (&self.table_states, self.schema.columns.as_deref()) {
            (Some(states), Some(catalog)) if self.follows_catalog() => states.follow_catalog(catalog).await,
            (Some(states), Some(catalog)) => states.refuse_redefined(catalog).await.map(|()| false),
            _ => Ok(false),
        }
    }

    /// Gives the destination's tables the columns that the source's have now. Whether there was anything to do.
    pub(super) async fn follow_columns(&self, context: &Context) -> Result<bool, Failure> {
        let Some(columns) = self
            .schema
            .columns
            .as_deref()
            .filter(|_| self.schema.policy != DdlPolicy::Stop)
        else {
            return Ok(false);
        };
        let Some(plan) = self.due_changes(context, columns).await? else {
            return Ok(true);
        };
        if plan.changes.is_empty() {
            return Ok(false);
        }
        let tables: Vec<_> = plan.changes.iter().map(|change| change.table.clone()).collect();
        self.sink.drop_lookup_indexes(&tables).await?;
        let claim = self.claim(context, Arc::default()).await?.claim;
        // The stored definitions must not be used on a table that is changed in part.
        forget_definitions(&*claim.record_writer()?).await?;
        let mut definer = claim.definer(&plan.settings).await?;
        let databases: Vec<&str> = plan
            .changes
            .iter()
            .map(|change| change.table.database.as_str())
            .collect();
        let changing = async {
            // A former owner's statement may have been under way when the plan was made.
            definer.settle(&databases).await?;
            for change in self
                .due_changes(context, columns)
                .await?
                .unwrap_or_default()
                .changes
            {
                let made = execute_change(context, &change, &*claim, &mut *definer).await;
                match (
                    made.map_err(|failure| failure.of_table(&change.source)),
                    &self.table_states,
                ) {
                    (Err(failure), Some(states)) if self.follows_catalog() => {
                        return Box::pin(states.rebuild(failure)).await.map(|()| true);
                    }
                    (made, _) => made?,
                }
            }
            Ok(true)
        };
        let changed = context.cancel.run_until_cancelled(changing).await;
        definer.close().await;
        changed.unwrap_or(Ok(false))
    }

    /// The cause of definitions that do not fit. To the destination a renamed column looks like a missing one, and the log shows
    /// the renaming only to a run that has begun.
    pub(super) async fn cause_of(&self, failure: Failure, tables: &[TableNameMapping]) -> Failure {
        let Some(columns) = self.schema.columns.as_deref().filter(|_| !failure.is_transient()) else {
            return failure;
        };
        let names: Vec<_> = tables.iter().map(|table| table.source.clone()).collect();
        match columns.redefined(&names).await {
            Ok(Some((table, how))) => {
                Failure::new(codes::apply::DDL_NOT_FOLLOWED, format!("{table} {how}")).of_table(&table)
            }
            Err(unasked) if unasked.is_transient() => unasked,
            Ok(None) | Err(_) => failure,
        }
    }

    /// `None`: the state of merged tables has changed.
    async fn due_changes(
        &self,
        context: &Context,
        columns: &dyn ColumnChanges,
    ) -> Result<Option<ColumnPlan>, Failure> {
        let mut tables = self.listed_tables()?;
        if let Some(states) = &self.table_states {
            tables.retain(|table| states.takes_columns(&table.source));
        }
        let mut plan = columns.plan(&tables).await?;
        let records = self.sink.records(&context.id);
        for change in std::mem::take(&mut plan.changes) {
            let is_due = match change.number.zip(records.as_ref()) {
                Some((number, records)) => records
                    .read(DROPPED_COLUMNS_LIST, number, 1)
                    .await?
                    .iter()
                    .all(|record| record.number != number),
                None => !change.statements.is_empty(),
            };
            plan.changes.extend(is_due.then_some(change));
        }
        if let Some(states) = self
            .table_states
            .as_ref()
            .filter(|_| self.schema.merged.is_some())
            && Box::pin(states.follow_merged_tables(&mut plan.changes)).await?
        {
            return Ok(None);
        }
        Ok(Some(plan))
    }
}

async fn execute_change(
    context: &Context,
    change: &ColumnChange,
    claim: &dyn Claim,
    definer: &mut dyn DdlExecutor,
) -> Result<(), Failure> {
    let verb = match change.kind {
        ColumnChangeKind::Add => "added",
        ColumnChangeKind::Drop => "dropped",
        ColumnChangeKind::Widen => "widened",
    };
    let column = format!("column `{}` of {}", change.column, change.table);
    for statement in &change.statements {
        definer
            .execute(statement)
            .await
            .map_err(|failure| failure.context(format_args!("{column} was not {verb}")))?;
    }
    if let Some(number) = change.number {
        let record = Record {
            list: DROPPED_COLUMNS_LIST.to_owned(),
            number,
            content: column.clone().into(),
        };
        claim.record_writer()?.put(&[record]).await?;
    }
    context.log.info(format!("{column} was {verb}"));
    for loss in &change.losses {
        context
            .log
            .warn(format!("{column} differs from the source's: {loss}"));
    }
    Ok(())
}
