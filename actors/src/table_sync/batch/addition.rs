//! Adds tables to the project. The errors of an addition fail it, and leave the other tables alone.

use std::{collections::BTreeSet, sync::Arc};

use oms_connector::{SchemaChange, SchemaEffect};
use oms_copy::ExistingPolicy;
use oms_core::{Failure, TableName, codes};
use oms_meta::copied_addition;
use oms_plan::ProjectRole;
use oms_proto::meta::ProjectRecord;

use crate::table_sync::{TableStates, state::transitions::CopyMode};

impl TableStates {
    /// The tables and views of the addition that is under way.
    pub(crate) fn being_added(&self) -> Result<BTreeSet<TableName>, Failure> {
        self.settings.with_project(|project| {
            let objects = copied_addition(project).into_iter().flat_map(|c| &c.objects);
            objects.map(|o| TableName::new(&o.database, &o.table)).collect()
        })
    }

    /// Whether there is an addition under way, and this holds for its sub-project.
    pub(crate) fn addition_is(&self, holds: fn(&ProjectRecord) -> bool) -> Result<bool, Failure> {
        let state = self.settings.metadata.state()?;
        let addition = state
            .project(self.settings.project.as_str())
            .and_then(copied_addition);
        Ok(addition
            .and_then(|change| state.project(&change.sub_project))
            .is_some_and(holds))
    }

    /// Lets those of the source's tables wait for a copy that are selected, but whose CREATE is in no captured log.
    pub(crate) async fn copy_missed(&self, present: Vec<TableName>) -> Result<(), Failure> {
        let (settings, record) = (&self.settings, self.record());
        let (plan, selection) = (&settings.plan, settings.selection()?);
        if !(plan.imports && plan.creates_tables && plan.role == ProjectRole::Standalone) {
            return Ok(());
        }
        for name in present
            .iter()
            .filter(|name| !selection.listed.contains_key(name) && !record.tables.contains_key(name))
        {
            let Some(to) = selection.destination(name) else {
                continue;
            };
            if !plan.publishes()
                && settings
                    .sink
                    .load_tables(std::slice::from_ref(&to))
                    .await?
                    .iter()
                    .any(Option::is_some)
            {
                self.owner()?.0.log.warn(format!("{name} is not copied, because the destination has {to}; add it with `omsnode project objects add`"));
            } else {
                self.detach(
                    &SchemaChange::of_table(
                        name,
                        SchemaEffect::Definition,
                        "it was created before capture began".to_owned(),
                    ),
                    None,
                )
                .await?;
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
        if has_key && settings.import.existing == ExistingPolicy::Ignore && settings.has_level_9()? {
            // An import would skip the chunks of an earlier copy.
            let claim = settings.claim(self.owner()?.0.epoch, Arc::default(), 1).await?;
            return Ok(if claim.receipts(name, 0, 1).await?.is_empty() {
                CopyMode::Import
            } else {
                CopyMode::Repair
            });
        }
        match self.addition_is(|sub| sub.existing_rows_accepted)? {
            true => Ok(CopyMode::Repair),
            false => Err(
                Failure::new(codes::import::DESTINATION_NOT_EMPTY, format!("{to} holds rows")).of_table(name),
            ),
        }
    }
}
