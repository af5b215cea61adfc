//! Methods on switchover messages that several crates use.

use crate::v1::SwitchoverItem;

impl SwitchoverItem {
    /// Whether the item is open and left to the user. An open item without an error or a statement is one that omsnode
    /// will do.
    pub fn needs_user(&self) -> bool {
        self.completed_at_ms == 0 && !self.automatic && !(self.error.is_empty() && self.statement.is_empty())
    }
}
