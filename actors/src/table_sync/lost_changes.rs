//! Has all tables repaired after the source has lost changes (`incremental.lost_changes: reconcile`).

use oms_core::Failure;

use super::{
    TableStates,
    state::{CopyMode, DetachedTable},
};

impl TableStates {
    /// Lets all tables wait for a repair, unless they are parked or need more. The checkpoint may pass the gap afterwards.
    pub(crate) async fn repair_all(&self, reason: &str) -> Result<(), Failure> {
        let (listed, now_ms) = (self.settings.selection()?.listed, self.settings.metadata.now_ms());
        self.update(|record| {
            for (name, destination) in listed {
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
