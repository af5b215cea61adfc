//! Schedules the repair of tables whose changes the log lacks.

use oms_core::{Failure, TableName};

use super::policy::ChangePolicy;
use crate::table_sync::state::transitions::{CopyMode, DetachedTable};

impl ChangePolicy {
    /// Lets tables wait for a repair, unless they are parked or need more. The checkpoint may pass the gap afterwards.
    pub(crate) async fn repair(
        &self,
        is_affected: impl Fn(&TableName) -> bool,
        reason: &str,
    ) -> Result<(), Failure> {
        let listed = self.settings.selection()?.listed;
        let now_ms = self.settings.metadata.now_ms();

        self.states
            .update(|record| {
                for (name, destination) in listed {
                    if is_affected(&name) {
                        let repair =
                            DetachedTable::waiting(destination, CopyMode::Repair, reason.to_owned(), now_ms);
                        record.miss_changes(&name, repair);
                    }
                }
            })
            .await?;

        self.states.report().await
    }
}
