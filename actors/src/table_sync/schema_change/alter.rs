//! Alters the destination's tables in place, and keeps their baselines.

use std::collections::BTreeMap;

use oms_connector::{AlteredTables, TableAlteration};
use oms_core::{Claim, DdlExecutor, Failure, TableName};
use oms_schema::{AlterScope, ChangeStage, ColumnHistory, PlannedChange};

use super::merged::alter_merged_once;
use crate::{
    Context,
    definitions::{
        CatalogTables,
        applied::{load_applied, save_applied},
    },
    table_sync::settings::TableSyncSettings,
};

/// A change that was tried, with the destination's refusal.
pub(crate) struct TriedChange {
    pub(crate) table: TableName,
    pub(crate) change: PlannedChange,
    pub(crate) notes: Vec<String>,
    pub(crate) refusal: Option<Failure>,
}

impl TableSyncSettings {
    /// As [`oms_connector::SchemaCheck::alterations`]. A queue has none.
    pub(crate) async fn alterations(
        &self,
        histories: BTreeMap<TableName, ColumnHistory>,
        scope: AlterScope,
    ) -> Result<Vec<TableAlteration>, Failure> {
        let Some(route) = self.route.as_ref().filter(|_| !histories.is_empty()) else {
            return Ok(Vec::new());
        };
        let request = AlteredTables {
            histories,
            scope,
            applied: load_applied(&*self.sink, &self.project).await?,
        };
        self.with_project(|project| route.schema_check(project))?
            .alterations(&request)
            .await
    }

    /// Gives tables whose rows are copied again the source's changes that they have missed. The switchover lists those that are refused.
    pub(crate) async fn align(
        &self,
        context: &Context,
        claim: &dyn Claim,
        tables: Vec<TableName>,
        scope: AlterScope,
    ) -> Result<(), Failure> {
        let mut plan = self
            .alterations(
                tables
                    .into_iter()
                    .map(|name| (name, ColumnHistory::default()))
                    .collect(),
                scope,
            )
            .await?;
        alter_merged_once(&mut plan);
        Box::pin(self.alter(context, claim, plan, true)).await.map(drop)
    }

    /// Makes the planned changes under a claim of incremental synchronization.
    pub(crate) async fn alter(
        &self,
        context: &Context,
        claim: &dyn Claim,
        mut plan: Vec<TableAlteration>,
        keeps_baselines: bool,
    ) -> Result<Vec<TriedChange>, Failure> {
        let (writer, mut tried) = (claim.record_writer()?, Vec::new());
        let baseline = |table: &TableAlteration| {
            keeps_baselines.then(|| (table.names.destination.clone(), Some(table.baseline.clone())))
        };
        save_applied(&*writer, &Vec::from_iter(plan.iter().filter_map(baseline))).await?;
        plan.retain(|table| !table.changes.is_empty());
        if plan.is_empty() {
            return Ok(tried);
        }
        context.progress.update(|p| p.work = None);
        self.sink
            .drop_lookup_indexes(&Vec::from_iter(
                plan.iter().map(|table| table.names.destination.clone()),
            ))
            .await?;
        // The stored definitions must not be used on a table that is changed in part.
        CatalogTables::forget(&*writer).await?;
        let mut session = claim.definer(&self.rebuilder()?.settings().await?).await?;
        for stage in [
            ChangeStage::DropForeignKey,
            ChangeStage::Relax,
            ChangeStage::Restrict,
            ChangeStage::AddForeignKey,
        ] {
            for table in &mut plan {
                for change in table
                    .changes
                    .extract_if(.., |change| change.stage == stage)
                    .collect::<Vec<_>>()
                {
                    let (difference, refusal) = (
                        &change.difference,
                        execute(&mut *session, &change.statements).await?,
                    );
                    let (subject, own) = (
                        format!("{}: {}", table.names.destination, difference.change()),
                        format!("`{}`", difference.name()),
                    );
                    let losses = table
                        .losses
                        .iter()
                        .filter(|note| difference.existing.is_none() && note.object.ends_with(&own));
                    let notes: Vec<String> = losses
                        .map(|note| note.what.clone())
                        .chain(refusal.iter().map(Failure::to_string))
                        .collect();
                    match notes.is_empty() {
                        true => context.log.info(subject),
                        false => context.log.warn(format!(
                            "{subject} at the source, and the destination differs: {}",
                            notes.join("; ")
                        )),
                    }
                    if refusal.is_none() {
                        table.baseline.replace(
                            difference.part,
                            difference.former.as_ref(),
                            difference.wanted.as_ref(),
                        );
                        save_applied(&*writer, baseline(table).as_slice()).await?;
                    }
                    tried.push(TriedChange {
                        table: table.names.source.clone(),
                        change,
                        notes,
                        refusal,
                    });
                }
            }
        }
        session.close().await;
        Ok(tried)
    }
}

/// Executes statements up to the first that the destination refuses, and returns that refusal.
pub(crate) async fn execute(
    session: &mut dyn DdlExecutor,
    statements: &[String],
) -> Result<Option<Failure>, Failure> {
    for statement in statements {
        match session.execute(statement).await {
            Err(failure) if failure.is_transient() || failure.is_fenced() => return Err(failure),
            Err(failure) => return Ok(Some(failure.context(statement))),
            Ok(()) => {}
        }
    }
    Ok(None)
}
