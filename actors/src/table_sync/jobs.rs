//! Builds the jobs that share a project's table states.

use std::sync::Arc;

use oms_core::Failure;

use super::{
    TableStates, TableSyncSettings,
    copy_set::CopySets,
    refused_rows::bad_values::BadValueSkipper,
    schema_change::{
        catalog::CatalogFollower, history::CatalogHistory, merged::MergedGroups, policy::ChangePolicy,
    },
    topics::TopicKeeper,
};
use crate::Context;

/// A project's table states, and the jobs that act on them. Each job uses only those above it.
pub(crate) struct TableSync {
    pub(crate) settings: Arc<TableSyncSettings>,
    pub(crate) states: Arc<TableStates>,
    pub(crate) history: Arc<CatalogHistory>,
    pub(crate) bad_values: Arc<BadValueSkipper>,
    pub(crate) policy: Arc<ChangePolicy>,
    pub(crate) catalog: CatalogFollower,
    pub(crate) copy_sets: Arc<CopySets>,
    pub(crate) topics: TopicKeeper,
}

impl TableSync {
    pub(crate) fn new(settings: TableSyncSettings) -> Self {
        let settings = Arc::new(settings);
        let states = Arc::new(TableStates::new(settings.clone()));
        let history = Arc::new(CatalogHistory::new(states.clone()));
        let bad_values = Arc::new(BadValueSkipper::new(states.clone()));

        let policy = Arc::new(ChangePolicy::new(states.clone(), history.clone()));
        let merged = Arc::new(MergedGroups::new(states.clone(), policy.clone()));
        let catalog = CatalogFollower::new(states.clone(), history.clone(), policy.clone(), merged.clone());

        let copy_sets = Arc::new(CopySets::new(
            states.clone(),
            history.clone(),
            policy.clone(),
            merged,
            bad_values.clone(),
        ));
        let topics = TopicKeeper::new(states.clone(), policy.clone(), copy_sets.clone());

        Self {
            settings,
            states,
            history,
            bad_values,
            policy,
            catalog,
            copy_sets,
            topics,
        }
    }

    /// Reads the stored states after a claim, and forgets what another owner may have changed since.
    pub(super) async fn load(&self, context: &Context) -> Result<(), Failure> {
        self.states.load(context).await?;
        self.history.close();
        self.states.forget_report().await;
        Ok(())
    }

    /// Removes what the project's copies have left at the destination.
    pub(crate) async fn remove(&self, context: &Context) -> Result<(), Failure> {
        self.load(context).await?;
        self.copy_sets.remove(context).await
    }
}
