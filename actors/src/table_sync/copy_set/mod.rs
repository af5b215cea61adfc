//! Decides which tables are copied together, and hands them back to the main stream.

pub(crate) mod addition;
pub(crate) mod formation;
pub(crate) mod join;
mod plan;
pub(crate) mod replay;
mod requested_copies;
pub(crate) mod requests;
pub(crate) mod ties;

use std::sync::Arc;

use super::{
    TableStates, TableSyncSettings,
    refused_rows::bad_values::BadValueSkipper,
    schema_change::{history::CatalogHistory, merged::MergedGroups, policy::ChangePolicy},
};

/// Lets tables wait for a copy, forms copy sets of them, and joins those to the main stream.
pub(crate) struct CopySets {
    settings: Arc<TableSyncSettings>,
    states: Arc<TableStates>,
    history: Arc<CatalogHistory>,
    policy: Arc<ChangePolicy>,
    merged: Arc<MergedGroups>,
    bad_values: Arc<BadValueSkipper>,
}

impl CopySets {
    pub(crate) fn new(
        states: Arc<TableStates>,
        history: Arc<CatalogHistory>,
        policy: Arc<ChangePolicy>,
        merged: Arc<MergedGroups>,
        bad_values: Arc<BadValueSkipper>,
    ) -> Self {
        Self {
            settings: states.settings.clone(),
            states,
            history,
            policy,
            merged,
            bad_values,
        }
    }
}
