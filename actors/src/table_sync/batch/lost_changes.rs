//! Schedules the repair of tables whose changes the log lacks.

use oms_core::{Failure, TableName};

use crate::table_sync::{
    TableStates,
    state::transitions::{CopyMode, DetachedTable},
};

impl TableStates {
    /// Lets tables wait for a repair, unless they are parked or need more. The checkpoint may pass the gap afterwards.
    pub(crate) async fn repair(
        &self,
        is_affected: impl Fn(&TableName) -> bool,
        reason: &str,
    ) -> Result<(), Failure> {
        let (listed, now_ms) = (self.settings.selection()?.listed, self.settings.metadata.now_ms());
        self.update(|record| {
            for (name, destination) in listed.into_iter().filter(|(name, _)| is_affected(name)) {
                record.miss_changes(
                    &name,
                    DetachedTable::waiting(destination, CopyMode::Repair, reason.to_owned(), now_ms),
                );
            }
        })
        .await?;
        self.report().await
    }
}
