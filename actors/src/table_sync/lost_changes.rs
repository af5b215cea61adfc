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
                let repaired =
                    || DetachedTable::waiting(destination, CopyMode::Repair, reason.to_owned(), now_ms);
                record.restart(&name);
                record.tables.entry(name).or_insert_with(repaired).is_streamed = false;
            }
        })
        .await?;
        self.report().await
    }
}
