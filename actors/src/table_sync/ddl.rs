//! Detects DDL on tables that are detached from the main apply stream, whose copies must then restart.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use oms_apply::{AfterDdl, DdlHandler};
use oms_connector::{SchemaChange, SourceFacts};
use oms_core::{
    Claim, DdlAnnouncement, DdlStatementKind, Failure, LoggedDdl, Position, TableName, TablePair, Watermark,
    codes,
};

use super::{SchemaChangeRefusal, TableStates, policy::not_rebuilt};
use crate::definitions::{ParsedDdl, shortened};

/// Wraps the handler of a schema history, which treats detached tables as not selected.
pub(crate) struct DetachedTableDdl {
    pub(crate) history: Arc<dyn DdlHandler>,
    pub(crate) states: Arc<TableStates>,
    /// `None`: statements are searched for the tables' names.
    pub(crate) facts: Option<SourceFacts>,
}

impl DetachedTableDdl {
    /// The change of detached tables that their copies do not allow for.
    fn change(&self, ddl: &LoggedDdl) -> Option<SchemaChange> {
        let record = self.states.record();
        if record.tables.is_empty() {
            return None;
        }
        let parsed = ParsedDdl::new(ddl.clone(), self.facts.as_ref());
        let mut touched: Vec<_> = record
            .tables
            .iter()
            .filter(|(name, table)| !table.is_streamed() && parsed.may_change(name))
            .collect();
        // IF NOT EXISTS changes only a table that is absent, and LIKE does not change its model.
        if let Some((created, if_absent)) = parsed.created() {
            let is_absent = record
                .batch
                .as_ref()
                .is_some_and(|batch| batch.dropped.contains(created));
            touched.retain(|(name, _)| *name == created && (!if_absent || is_absent));
        }
        // A dropped table must be known as such, whatever was requested.
        touched.retain(|(_, table)| parsed.may_remove() || !table.was_requested_after(&ddl.position));
        let objects: BTreeSet<TableName> = touched.iter().map(|(name, _)| (*name).clone()).collect();
        let are_views = touched.iter().all(|(_, table)| table.is_view);
        let statement = shortened(&ddl.statement);
        let description = format!("DDL has changed a table that was not streaming: {statement}");
        (!objects.is_empty()).then(|| parsed.schema_change(objects, are_views, description))
    }

    async fn restart_copies(&self, mut change: SchemaChange, ddl: &LoggedDdl) -> Result<(), Failure> {
        let may_be_gone = change.may_remove() && self.states.settings.new_tables.is_some();
        let noted = |record: &mut super::record::TableStateRecord| {
            for (_, table) in record
                .tables
                .iter_mut()
                .filter(|(name, _)| change.objects.contains(name))
            {
                table.may_be_gone |= may_be_gone;
            }
        };
        self.states.update(noted).await?;
        let record = self.states.record();
        let is_known = |name: &TableName| {
            record
                .tables
                .get(name)
                .is_some_and(|t| t.was_requested_after(&ddl.position))
        };
        change.objects.retain(|name| !is_known(name));
        if change.objects.is_empty() {
            return Ok(());
        }
        let refusal = SchemaChangeRefusal::from_ddl(&ParsedDdl::new(ddl.clone(), self.facts.as_ref()));
        let Some(obstacle) = self.states.take_over(&change, refusal).await? else {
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

#[async_trait]
impl DdlHandler for DetachedTableDdl {
    fn concerns(&self, ddl: &LoggedDdl) -> bool {
        self.history.concerns(ddl) || self.change(ddl).is_some()
    }

    async fn on_ddl(&self, ddl: &LoggedDdl, watermark: &Watermark) -> Result<AfterDdl, Failure> {
        let before = self.states.record();
        if let Some(change) = self.change(ddl) {
            self.restart_copies(change, ddl).await?;
        }
        let after = match self.history.concerns(ddl) {
            true => self.history.on_ddl(ddl, watermark).await?,
            false => AfterDdl::Continue,
        };
        if before == self.states.record() {
            return Ok(after);
        }
        self.states.report().await?;
        Ok(AfterDdl::Redefined)
    }
}

/// Sends a logged TRUNCATE of the table with this number to a queue, once.
pub(crate) async fn announce_truncation(
    claim: &dyn Claim,
    ddl: &LoggedDdl,
    (number, pair): (u32, &TablePair),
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
