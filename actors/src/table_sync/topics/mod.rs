//! Keeps the topics of a queue right: reports the stale ones, repairs them, and creates them again.

pub(crate) mod cascade_watch;
pub(crate) mod message_keys;
pub(crate) mod ordering;
pub(crate) mod renewal;
pub(crate) mod repair;
pub(crate) mod stale;

use std::sync::Arc;

use super::{TableStates, TableSyncSettings, copy_set::CopySets, schema_change::policy::ChangePolicy};

/// Notices what makes a topic differ from its table, and restores the topic or lists it as stale.
pub(crate) struct TopicKeeper {
    settings: Arc<TableSyncSettings>,
    states: Arc<TableStates>,
    policy: Arc<ChangePolicy>,
    copy_sets: Arc<CopySets>,
}

impl TopicKeeper {
    pub(crate) fn new(states: Arc<TableStates>, policy: Arc<ChangePolicy>, copy_sets: Arc<CopySets>) -> Self {
        Self {
            settings: states.settings.clone(),
            states,
            policy,
            copy_sets,
        }
    }
}
