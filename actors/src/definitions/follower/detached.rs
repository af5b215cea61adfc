//! Sends a queue the statements about tables that are not streaming.

use std::collections::BTreeSet;

use oms_core::{Failure, LoggedDdl, TableName};
use oms_schema::DdlStep;

use super::DdlReplicator;
use crate::definitions::{entry::DdlEntry, kept_rows};

impl DdlReplicator {
    /// The tables of a statement that are not streaming, at the source and in messages. None unless the destination is a queue.
    pub(super) fn detached_concerned(&self, entry: &DdlEntry) -> Vec<(TableName, TableName)> {
        let Some(states) = self.parts.table_states.as_ref().filter(|_| self.judge.announces) else {
            return Vec::new();
        };
        let parsed = entry.logged();
        let mut tables = states.detached_tables();
        tables.retain(|(name, _)| match &parsed.statement {
            Some(statement) if statement.objects().contains(&name) => {
                let only = BTreeSet::from([name.clone()]);
                kept_rows::verdict(statement, &self.parts.selection.choices, &only).is_none()
            }
            Some(_) => parsed.drops_database() && parsed.may_redefine(name),
            None => parsed.may_redefine(name),
        });
        tables
    }

    /// Sends a statement whose tables are sent again later, and closes it. `refusal` is why they have left the stream for it.
    pub(super) async fn announce_as_logged(
        &self,
        mut entry: DdlEntry,
        refusal: Option<String>,
    ) -> Result<(), Failure> {
        let outcome = "sent; its tables are rebuilt or parked";
        entry.outcome = refusal.map_or_else(|| outcome.to_owned(), |why| format!("{outcome}: {why}"));
        (entry.steps, entry.done) = (vec![DdlStep::verbatim(&entry.statement)], 0);
        entry.error_code.clear();
        self.announce(entry).await
    }

    /// Announces a statement from before the definitions were first read. Its entry gives it the number by which it is sent once.
    pub(super) async fn announce_early(&self, ddl: &LoggedDdl) -> Result<(), Failure> {
        let entry = self.history.untracked_entry(&self.history.parse(ddl));
        if self.detached_concerned(&entry).is_empty() {
            return Ok(());
        }
        self.announce_as_logged(entry, None).await
    }
}
