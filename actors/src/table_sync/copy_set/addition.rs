//! Adds tables to the project. The errors of an addition fail it, and leave the other tables alone.

use std::{collections::BTreeSet, sync::Arc};

use oms_connector::{SchemaChange, SchemaEffect};
use oms_copy::ExistingPolicy;
use oms_core::{Failure, TableName, codes};
use oms_meta::copied_addition;
use oms_plan::ProjectRole;
use oms_proto::meta::ProjectRecord;

use super::CopySets;
use crate::table_sync::{TableSyncSettings, state::transitions::CopyMode};

impl CopySets {
    /// Lets those of the source's tables wait for a copy that are selected, but whose CREATE is in no captured log.
    pub(crate) async fn copy_missed(&self, present: Vec<TableName>) -> Result<(), Failure> {
        let record = self.states.record();
        let selection = self.settings.selection()?;
        let plan = &self.settings.plan;
        if !(plan.imports && plan.creates_tables && plan.role == ProjectRole::Standalone) {
            return Ok(());
        }

        for name in &present {
            if selection.listed.contains_key(name) || record.tables.contains_key(name) {
                continue;
            }
            let Some(to) = selection.destination(name) else {
                continue;
            };

            if !plan.publishes() && self.settings.destination_has(&to).await? {
                let (context, _) = self.states.owner()?;
                context.log.warn(format!(
                    "{name} is not copied, because the destination has {to}; add it with `omsnode project objects add`"
                ));
            } else {
                let reason = "it was created before capture began".to_owned();
                let creation = SchemaChange::of_table(name, SchemaEffect::Definition, reason);
                self.policy.detach(&creation, None).await?;
            }
        }
        Ok(())
    }

    /// The mode for an added table that has rows at the destination.
    ///
    /// # Errors
    /// `OMS-IMPORT-0001` unless the spec or a retry has accepted them.
    pub(crate) async fn mode_beside_rows(
        &self,
        name: &TableName,
        to: &TableName,
        has_key: bool,
    ) -> Result<CopyMode, Failure> {
        let settings = &self.settings;
        if has_key && settings.import.existing == ExistingPolicy::Ignore {
            let claim = settings
                .claim(self.states.owner()?.0.epoch, Arc::default(), 1)
                .await?;
            // An import would skip the chunks of an earlier copy.
            let is_first_copy = claim.receipts(name, 0, 1).await?.is_empty();
            return Ok(if is_first_copy {
                CopyMode::Import
            } else {
                CopyMode::Repair
            });
        }

        if settings.addition_is(|sub_project| sub_project.existing_rows_accepted)? {
            return Ok(CopyMode::Repair);
        }
        Err(Failure::new(codes::import::DESTINATION_NOT_EMPTY, format!("{to} holds rows")).of_table(name))
    }
}

impl TableSyncSettings {
    /// The tables and views of the addition that is under way.
    pub(crate) fn being_added(&self) -> Result<BTreeSet<TableName>, Failure> {
        self.with_project(|project| {
            let objects = copied_addition(project).into_iter().flat_map(|c| &c.objects);
            objects.map(|o| TableName::new(&o.database, &o.table)).collect()
        })
    }

    /// Whether there is an addition under way, and this holds for its sub-project.
    pub(super) fn addition_is(&self, holds: fn(&ProjectRecord) -> bool) -> Result<bool, Failure> {
        let state = self.metadata.state()?;
        let addition = state.project(self.project.as_str()).and_then(copied_addition);
        let sub_project = addition.and_then(|change| state.project(&change.sub_project));
        Ok(sub_project.is_some_and(holds))
    }

    async fn destination_has(&self, table: &TableName) -> Result<bool, Failure> {
        let definitions = self.sink.load_tables(std::slice::from_ref(table)).await?;
        Ok(definitions.iter().any(Option::is_some))
    }
}
