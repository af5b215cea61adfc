//! Sends a TRUNCATE to a queue where other DDL stops the project.

use oms_core::{DdlAnnouncement, DdlStatementKind, Failure, Position, TableName, TableNameMapping};

use super::StopPolicy;
use crate::definitions::entry::{DdlEntry, EntryState, ManualEntry};

impl StopPolicy {
    /// Sends the statement and closes its entry. `snapshot` is the position at which the table was copied.
    pub(super) async fn send_truncate(
        &self,
        table: &TableName,
        snapshot: Option<&Position>,
        entry: DdlEntry,
    ) -> Result<(), Failure> {
        let tables = &self.deps.settings.tables;
        let mapping = tables.iter().find(|mapping| mapping.source == *table);
        let claim = self.history.claim.lock().clone();

        // The rows of a later snapshot are sent already, and no change before it will be.
        let precedes_snapshot = snapshot.is_some_and(|at| entry.position <= *at);
        if let Some(mapping) = mapping
            && !precedes_snapshot
        {
            claim.announce(&truncate_announcement(mapping, &entry)).await?;
        }

        // The statement changes no definition.
        let unchanged = DdlEntry {
            forgotten: Vec::new(),
            manual: entry.manual.clone().map(|manual| ManualEntry {
                redefined: Vec::new(),
                ..manual
            }),
            outcome: "sent as a truncate event".to_owned(),
            ..entry
        };
        self.history.close(unchanged, EntryState::Done).await?;

        // From here on the history prevents a repetition, and its numbers may begin again.
        claim.forget_announcements().await
    }
}

fn truncate_announcement(mapping: &TableNameMapping, entry: &DdlEntry) -> DdlAnnouncement {
    DdlAnnouncement {
        number: (entry.number, 0),
        kind: DdlStatementKind::TruncateTable,
        statement: format!("TRUNCATE TABLE {}", mapping.destination),
        is_rebuild: false,
        tables: vec![(mapping.source.clone(), mapping.destination.clone())],
        position: entry.position.clone(),
        source_time_us: entry.source_time_us,
        coordinates: entry.coordinates.clone(),
    }
}
