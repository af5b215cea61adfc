//! Takes the requests to copy tables from the metadata.

use std::{collections::BTreeSet, time::Duration};

use oms_connector::RebuiltTable;
use oms_core::{ComponentKind, Failure, TableName, codes};
use oms_plan::table_name;
use oms_proto::{
    meta::{ProjectRecord, TableRequest},
    v1::ComponentState,
};

use super::{CopySets, requested_copies::RequestedCopies};
use crate::table_sync::{
    TableSyncSettings,
    state::{
        record::{TableStateRecord, rebuilt_table},
        selection::TableSelection,
        transitions::{CopyMode, DetachedTable},
    },
};

/// How often to check whether the Store captures added tables.
const CAPTURE_POLLS: u32 = 100;
/// The pause after each of those checks.
const CAPTURE_POLL_INTERVAL: Duration = Duration::from_millis(200);

impl CopySets {
    pub(crate) fn pending_requests(&self) -> Result<Vec<TableRequest>, Failure> {
        let taken = self.states.record().last_request;
        self.settings.with_project(|project| {
            let pending = project
                .table_requests
                .iter()
                .filter(|request| request.number > taken);
            pending.cloned().collect()
        })
    }

    /// Lets the tables of new requests wait for their copy.
    pub(crate) async fn take_requests(&self) -> Result<(), Failure> {
        let requests = self.pending_requests()?;
        let Some(last) = requests.last().map(|request| request.number) else {
            return Ok(());
        };

        let selection = self.settings.selection()?;
        let mode_of_added = self.settings.mode_of_added()?;
        let record = self.states.record();
        let mut copies = RequestedCopies::new(&requests, mode_of_added, &record);
        // Merged tables leave the main stream together.
        let leaving = selection.with_merged_tables(&record, &copies.leaving());
        copies.leave_stream(&leaving);

        let added = added_tables(&requests, &selection);
        if !added.is_empty() {
            self.settings.await_capture(&added).await?;
        }
        self.settings.accept_definitions(&copies, &selection).await?;

        let log_end = self.settings.source_log_end().await?;
        let states = copies.states(
            &record,
            &log_end,
            self.settings.metadata.now_ms(),
            |name| selection.destination(name),
            |name| self.states.stale_topics().was_published(name),
        );
        let publishes = self.settings.publishes();
        let (resent, detached): (Vec<_>, Vec<_>) = states.into_iter().partition(|(name, table)| {
            publishes && matches!(table.mode, CopyMode::Repair | CopyMode::Recopy) && !added.contains(name)
        });
        let abandoned = self.abandoned_rebuilds(&detached);

        self.states
            .update(|record| {
                record.last_request = last;
                if publishes {
                    note_renewed_topics(record, &requests);
                }
                forget_kept_rows(record, &detached, &added);
                selection.detach(record, detached);
                for (name, table) in resent {
                    record.resend(&name, table);
                }
            })
            .await?;

        let (context, claim) = self.states.owner()?;
        self.drop_shadows(&context, &*claim, &abandoned).await
    }

    /// The tables that were to be rebuilt, and that these states copy in another way. Their shadow tables are not needed.
    fn abandoned_rebuilds(&self, states: &[(TableName, DetachedTable)]) -> Vec<RebuiltTable> {
        states
            .iter()
            .filter(|(name, table)| {
                table.mode != CopyMode::Rebuild && !table.is_view && self.states.is_rebuilt(name)
            })
            .map(|(name, table)| rebuilt_table(name, table, false))
            .collect()
    }
}

impl TableSyncSettings {
    fn mode_of_added(&self) -> Result<CopyMode, Failure> {
        if self.addition_is(|sub_project| sub_project.changes_only)? {
            Ok(CopyMode::Changes)
        } else {
            Ok(CopyMode::Recopy)
        }
    }

    /// Returns once the change log has all later changes of these tables. The Store restarts when they are added.
    async fn await_capture(&self, tables: &[TableName]) -> Result<(), Failure> {
        for _ in 0..CAPTURE_POLLS {
            if self.is_capturing(tables).await? {
                return Ok(());
            }
            tokio::time::sleep(CAPTURE_POLL_INTERVAL).await;
        }
        Err(Failure::new(
            codes::src::TRANSIENT,
            "the Store does not capture the added tables yet",
        ))
    }

    async fn is_capturing(&self, tables: &[TableName]) -> Result<bool, Failure> {
        if !self.with_project(is_store_running)? {
            return Ok(false);
        }
        match &self.catalog {
            Some(catalog) => catalog.captures(tables).await,
            None => Ok(true),
        }
    }

    /// For a source that logs no DDL: accepts the present definitions of the tables that are to be rebuilt.
    async fn accept_definitions(
        &self,
        copies: &RequestedCopies,
        selection: &TableSelection<'_>,
    ) -> Result<(), Failure> {
        let rebuilt: BTreeSet<TableName> = selection
            .listed
            .keys()
            .filter(|name| copies.rebuilds(name))
            .cloned()
            .collect();
        if let Some(catalog) = &self.catalog
            && !rebuilt.is_empty()
        {
            catalog.accept(&rebuilt).await?;
        }
        Ok(())
    }
}

fn is_store_running(project: &ProjectRecord) -> bool {
    project
        .components
        .iter()
        .filter(|component| component.kind == ComponentKind::Store.as_str())
        .all(|store| store.state() == ComponentState::Running)
}

/// The tables that these requests add, if they are still selected.
fn added_tables(requests: &[TableRequest], selection: &TableSelection<'_>) -> Vec<TableName> {
    requests
        .iter()
        .flat_map(|request| &request.added)
        .map(table_name)
        .filter(|name| selection.listed.contains_key(name))
        .collect()
}

fn note_renewed_topics(record: &mut TableStateRecord, requests: &[TableRequest]) {
    for request in requests {
        for name in request.rebuilt.iter().map(table_name) {
            *record.renewed_topics.entry(name).or_default() |= request.deletes_topics;
        }
    }
}

/// Ends the protection of the destination's own rows where the user has asked for a copy. For a first copy the copy set
/// decides again.
fn forget_kept_rows(
    record: &mut TableStateRecord,
    states: &[(TableName, DetachedTable)],
    added: &[TableName],
) {
    for (name, table) in states {
        if table.is_added() || (!added.contains(name) && table.mode != CopyMode::Changes) {
            record.kept.remove(name);
        }
    }
}
