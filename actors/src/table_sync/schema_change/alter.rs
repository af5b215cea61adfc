//! Alters the destination's tables in place, and keeps their baselines.

use std::collections::BTreeMap;

use oms_connector::{AlteredTables, TableAlteration};
use oms_core::{Claim, DdlExecutor, Failure, RecordWriter, TableName};
use oms_schema::{AlterScope, ChangeStage, ColumnHistory, Difference, PlannedChange};

use super::merged::alter_merged_once;
use crate::{
    Context,
    definitions::{
        CatalogTables,
        applied::{AppliedDefinition, load_applied, save_applied},
    },
    table_sync::settings::TableSyncSettings,
};

/// The stages in the order of execution.
const STAGES: [ChangeStage; 4] = [
    ChangeStage::DropForeignKey,
    ChangeStage::Relax,
    ChangeStage::Restrict,
    ChangeStage::AddForeignKey,
];

/// A change that was tried, with the destination's refusal.
pub(crate) struct TriedChange {
    pub(crate) table: TableName,
    pub(crate) change: PlannedChange,
    /// How the destination differs from the source afterwards.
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
        let Some(route) = &self.route else {
            return Ok(Vec::new());
        };
        if histories.is_empty() {
            return Ok(Vec::new());
        }

        let request = AlteredTables {
            histories,
            scope,
            applied: load_applied(&*self.sink, &self.project).await?,
            objects: self.with_project(|project| project.objects.clone())?,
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
        let histories = tables
            .into_iter()
            .map(|name| (name, ColumnHistory::default()))
            .collect();
        let mut plan = self.alterations(histories, scope).await?;
        alter_merged_once(&mut plan);

        Box::pin(self.alter(context, claim, plan, true)).await?;
        Ok(())
    }

    /// Makes the planned changes under a claim of incremental synchronization.
    pub(crate) async fn alter(
        &self,
        context: &Context,
        claim: &dyn Claim,
        mut plan: Vec<TableAlteration>,
        keeps_baselines: bool,
    ) -> Result<Vec<TriedChange>, Failure> {
        let writer = claim.record_writer()?;
        if keeps_baselines {
            save_baselines(&*writer, &plan).await?;
        }

        plan.retain(|table| !table.changes.is_empty());
        if plan.is_empty() {
            return Ok(Vec::new());
        }

        // DDL may show no progress for a long time, which is no stall.
        context.progress.update(|p| p.work = None);
        let destinations: Vec<TableName> = plan.iter().map(|table| table.names.destination.clone()).collect();
        self.sink.drop_lookup_indexes(&destinations).await?;
        // The stored definitions must not be used on a table that is changed in part.
        CatalogTables::forget(&*writer).await?;

        let mut session = claim.definer(&self.rebuilder()?.settings().await?).await?;
        let mut all_tried = Vec::new();
        for stage in STAGES {
            for table in &mut plan {
                let changes: Vec<PlannedChange> = table
                    .changes
                    .extract_if(.., |change| change.stage == stage)
                    .collect();
                for change in changes {
                    let tried = try_change(context, &mut *session, table, change).await?;
                    if keeps_baselines && tried.refusal.is_none() {
                        save_baselines(&*writer, std::slice::from_ref(table)).await?;
                    }
                    all_tried.push(tried);
                }
            }
        }
        session.close().await;
        Ok(all_tried)
    }
}

async fn save_baselines(writer: &dyn RecordWriter, tables: &[TableAlteration]) -> Result<(), Failure> {
    let baselines: Vec<AppliedDefinition> = tables
        .iter()
        .map(|table| (table.names.destination.clone(), Some(table.baseline.clone())))
        .collect();
    save_applied(writer, &baselines).await
}

/// Executes one change and logs the result. If the destination accepts the change, it is also made in the table's baseline.
async fn try_change(
    context: &Context,
    session: &mut dyn DdlExecutor,
    table: &mut TableAlteration,
    change: PlannedChange,
) -> Result<TriedChange, Failure> {
    let refusal = execute(session, &change.statements).await?;

    let difference = &change.difference;
    let mut notes = conversion_losses(table, difference);
    if let Some(refusal) = &refusal {
        notes.push(refusal.to_string());
    }

    let subject = format!("{}: {}", table.names.destination, difference.change());
    if notes.is_empty() {
        context.log.info(subject);
    } else {
        context.log.warn(format!(
            "{subject} at the source, and the destination differs: {}",
            notes.join("; ")
        ));
    }

    if refusal.is_none() {
        table.baseline.replace(
            difference.part,
            difference.former.as_ref(),
            difference.wanted.as_ref(),
        );
    }
    Ok(TriedChange {
        table: table.names.source.clone(),
        change,
        notes,
        refusal,
    })
}

/// What the conversion loses of an element that is new at the destination.
fn conversion_losses(table: &TableAlteration, difference: &Difference) -> Vec<String> {
    if difference.existing.is_some() {
        return Vec::new();
    }

    let quoted_name = format!("`{}`", difference.name());
    table
        .losses
        .iter()
        .filter(|note| note.object.ends_with(&quoted_name))
        .map(|note| note.what.clone())
        .collect()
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
