//! Sends a TRUNCATE to a queue where other DDL stops the project.

use oms_core::{DdlAnnouncement, DdlStatementKind, Failure};
use oms_schema::DdlStatement;

use super::ManualHistory;
use crate::definitions::{
    entry::{DdlEntry, EntryState, ManualEntry},
    parsed_ddl::ParsedDdl,
};

impl ManualHistory {
    /// Sends the statement and closes its entry, if it is a TRUNCATE that the project sends. Returns whether it is one.
    pub(super) async fn send_truncate(&self, ddl: &ParsedDdl, entry: &DdlEntry) -> Result<bool, Failure> {
        let settings = &self.parts.settings;
        let Some(DdlStatement::TruncateTable { table }) = &ddl.statement else {
            return Ok(false);
        };
        let mapping = settings.tables.iter().find(|mapping| mapping.source == *table);
        let (Some(mapping), Some(snapshot)) = (mapping, settings.sent_truncates.get(table)) else {
            return Ok(false);
        };
        let claim = self.claim.lock().clone();
        // The rows of a later snapshot are sent already, and no change before it will be.
        let is_in_snapshot = snapshot.as_ref().is_some_and(|at| entry.position <= *at);
        if !is_in_snapshot {
            let announcement = DdlAnnouncement {
                number: (entry.number, 0),
                kind: DdlStatementKind::TruncateTable,
                statement: format!("TRUNCATE TABLE {}", mapping.destination),
                is_rebuild: false,
                tables: vec![(mapping.source.clone(), mapping.destination.clone())],
                position: entry.position.clone(),
                source_time_us: entry.source_time_us,
                coordinates: entry.coordinates.clone(),
            };
            claim.announce(&announcement).await?;
        }
        // It changes no definition.
        let unchanged = DdlEntry {
            forgotten: Vec::new(),
            manual: entry.manual.clone().map(|manual| ManualEntry {
                redefined: Vec::new(),
                ..manual
            }),
            ..entry.clone()
        };
        self.close_as(unchanged, EntryState::Done, "sent as a truncate event")
            .await?;
        // From here on the history prevents a repetition, and its numbers may begin again.
        claim.forget_announcements().await?;
        Ok(true)
    }
}
