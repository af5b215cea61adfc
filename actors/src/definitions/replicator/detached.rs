//! Sends a queue the statements about tables that are not streaming.

use std::collections::BTreeSet;

use oms_core::{Failure, LoggedDdl, TableName};
use oms_schema::DdlStep;

use super::DdlReplicator;
use crate::definitions::{entry::DdlEntry, kept_rows, parsed_ddl::ParsedDdl};

impl DdlReplicator {
    /// The detached tables that a statement is about, at the source and in messages. Empty unless the destination is a queue.
    pub(super) fn detached_concerned(&self, entry: &DdlEntry) -> Vec<(TableName, TableName)> {
        if !self.planner.announces {
            return Vec::new();
        }
        let Some(states) = &self.deps.table_states else {
            return Vec::new();
        };

        let parsed = entry.logged();
        let mut tables = states.detached_tables();
        tables.retain(|(name, _)| self.is_announced_for(&parsed, name));
        tables
    }

    /// Whether the consumers of a detached table get this statement.
    fn is_announced_for(&self, parsed: &ParsedDdl, table: &TableName) -> bool {
        let Some(statement) = &parsed.statement else {
            return parsed.may_redefine(table);
        };
        if !statement.objects().contains(&table) {
            return parsed.drops_database() && parsed.may_redefine(table);
        }

        let only = BTreeSet::from([table.clone()]);
        kept_rows::verdict(statement, &self.deps.selection.choices, &only).is_none()
    }

    /// Sends a statement whose tables are sent again later, and closes it. `refusal` is why they have left the stream for it.
    pub(super) async fn announce_as_logged(
        &self,
        mut entry: DdlEntry,
        refusal: Option<String>,
    ) -> Result<(), Failure> {
        let outcome = "sent; its tables are rebuilt or parked";
        entry.outcome = match refusal {
            Some(reason) => format!("{outcome}: {reason}"),
            None => outcome.to_owned(),
        };

        entry.steps = vec![DdlStep::verbatim(&entry.statement)];
        entry.done = 0;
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
