//! Converts work that an earlier release left under way. It runs once, with the entry that raises the cluster to level 9.

use std::sync::Arc;

use oms_proto::{Feature, meta::ProjectRecord, v1::SwitchStepKind};

use crate::{
    MetaState,
    switchover::{current_step, under_way_mut},
};

impl MetaState {
    /// Migrates the projects if the cluster has just reached level 9 from `level_before`.
    pub(crate) fn migrate(&mut self, level_before: u32) {
        if level_before >= Feature::TablePipeline.level() || !self.supports(Feature::TablePipeline) {
            return;
        }
        for record in self.projects.values_mut().map(Arc::make_mut) {
            move_programs(record);
        }
    }
}

/// A switchover of level 6 that has not listed its stored programs for the user yet moves them itself.
fn move_programs(record: &mut ProjectRecord) {
    if let Some(switchover) = under_way_mut(record) {
        switchover.moves_programs |=
            current_step(switchover).is_some_and(|step| step.kind() == SwitchStepKind::Precheck);
    }
}
