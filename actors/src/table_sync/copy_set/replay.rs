//! Catches up from a time onto a backup whose exact position is not known (`incremental.start_at`).

use std::collections::BTreeSet;

use oms_core::{Failure, Position, TablePair};

use super::CopySets;
use crate::table_sync::{
    outcome::StateChange,
    state::transitions::{CopyMode, DetachedTable},
};

impl CopySets {
    /// The position up to which changes are applied in safe mode.
    pub(crate) fn replay_end(&self) -> Option<Position> {
        self.states.record().replay_end.clone()
    }

    /// At the first run: records the end of the replay. Tables to which a change cannot be applied twice wait for a copy instead.
    pub(crate) async fn begin_replay(&self, pairs: &[TablePair]) -> Result<StateChange, Failure> {
        if !self.settings.replays_onto_backup || self.replay_end().is_some() {
            return Ok(StateChange::Unchanged);
        }

        let end = self.settings.source_log_end().await?;
        let now_ms = self.settings.metadata.now_ms();
        let ties = self.policy.streaming_ties();
        let children: BTreeSet<_> = ties.iter().map(|(child, _)| child).collect();

        self.states
            .update(|record| {
                for pair in pairs {
                    let name = &pair.source.name;
                    let reason = if pair.source.row_key().is_none() {
                        "it has no key, so changes that the backup holds would be doubled"
                    } else if children.contains(name) {
                        "its foreign key's actions cannot be replayed onto a backup"
                    } else {
                        continue;
                    };

                    let destination = pair.destination.name.clone();
                    let table =
                        DetachedTable::waiting(destination, CopyMode::Recopy, reason.to_owned(), now_ms);
                    record.detach(name, table);
                }
                record.replay_end = Some(end);
            })
            .await
    }
}
