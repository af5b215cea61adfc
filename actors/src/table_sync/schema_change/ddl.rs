//! Detects DDL on tables that are detached from the main apply stream, whose copies must then restart.

use std::collections::BTreeSet;

use oms_connector::SchemaChange;
use oms_core::{
    Claim, DdlAnnouncement, DdlStatementKind, Failure, LoggedDdl, Position, TableName, TablePair, codes,
};

use super::policy::{ChangePolicy, not_rebuilt};
use crate::definitions::{ParsedDdl, SchemaChangeRefusal, shortened};

impl ChangePolicy {
    /// The change that a statement makes to detached tables, if their copies do not take it into account.
    pub(crate) fn change_of_detached(&self, parsed: &ParsedDdl) -> Option<SchemaChange> {
        let record = self.states.record();
        let ddl = &parsed.logged;
        let mut touched: Vec<_> = record
            .tables
            .iter()
            .filter(|(name, table)| !table.is_streamed() && parsed.may_change(name))
            .collect();

        // IF NOT EXISTS changes only a table that is absent, and LIKE does not change its model.
        if let Some((created, if_absent)) = parsed.created() {
            let is_absent = record
                .copy_set
                .as_ref()
                .is_some_and(|copy_set| copy_set.dropped.contains(created));
            touched.retain(|(name, _)| *name == created && (!if_absent || is_absent));
        }

        // A dropped table must be known as such, whatever was requested.
        touched.retain(|(_, table)| parsed.may_remove() || !table.was_requested_after(&ddl.position));
        if touched.is_empty() {
            return None;
        }

        let objects: BTreeSet<TableName> = touched.iter().map(|(name, _)| (*name).clone()).collect();
        let are_views = touched.iter().all(|(_, table)| table.is_view);
        let statement = shortened(&ddl.statement);
        let description = format!("DDL has changed a table that was not streaming: {statement}");
        Some(parsed.schema_change(objects, are_views, description))
    }

    /// Acts on [`Self::change_of_detached`].
    pub(crate) async fn restart_copies(&self, parsed: &ParsedDdl) -> Result<(), Failure> {
        let Some(mut change) = self.change_of_detached(parsed) else {
            return Ok(());
        };
        let ddl = &parsed.logged;

        let may_be_gone = change.may_remove() && self.settings.new_tables.is_some();
        self.states
            .update(|record| {
                for name in &change.objects {
                    if let Some(table) = record.tables.get_mut(name) {
                        table.may_be_gone |= may_be_gone;
                    }
                }
            })
            .await?;

        // A copy that was requested after the statement takes it into account.
        let record = self.states.record();
        change.objects.retain(|name| {
            let state = record.tables.get(name);
            !state.is_some_and(|table| table.was_requested_after(&ddl.position))
        });
        if change.objects.is_empty() {
            return Ok(());
        }

        let selection = self.settings.selection()?;
        let refusal = SchemaChangeRefusal::from_ddl(parsed, |name| selection.destination(name).is_some());
        let Some(obstacle) = self.take_over(&change, refusal).await? else {
            return Ok(());
        };

        // Resuming is the user's consent to copy the tables as was requested before.
        self.states
            .update(|record| {
                for name in &change.objects {
                    record.restart(name);
                    if let Some(table) = record.tables.get_mut(name) {
                        table.requested_at = Some(ddl.position.clone());
                    }
                }
            })
            .await?;
        Err(not_rebuilt(
            &change,
            &format!("{obstacle}; resuming begins its copy again"),
        ))
    }
}

/// Sends a logged TRUNCATE of the table with this number to a queue, once.
pub(crate) async fn announce_truncation(
    claim: &dyn Claim,
    ddl: &LoggedDdl,
    number: u32,
    pair: &TablePair,
) -> Result<(), Failure> {
    let Position::Lsn(at) = &ddl.position else {
        return Err(Failure::new(codes::apply::INTERNAL, "TRUNCATE without an LSN"));
    };

    let announcement = DdlAnnouncement {
        number: (at.lsn, u64::from(at.part) << 32 | u64::from(number)),
        kind: DdlStatementKind::TruncateTable,
        statement: format!("TRUNCATE TABLE {}", pair.destination.name),
        is_rebuild: false,
        tables: vec![(pair.source.name.clone(), pair.destination.name.clone())],
        position: ddl.position.clone(),
        source_time_us: ddl.source_time_us,
        coordinates: ddl.context.coordinates.clone(),
    };
    claim.announce(&announcement).await
}
