//! Takes the requests to copy tables from the metadata.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use oms_core::{ComponentKind, Failure, TableName, codes};

use oms_plan::table_name;
use oms_proto::{meta::TableRequest, v1::ComponentState};

use super::ties::TIED_TO_REPAIR;
use crate::table_sync::{
    TableStates,
    state::{
        record::rebuilt_table,
        transitions::{CopyMode, DetachedTable, TableOrigin},
    },
};

/// Looks at whether the Store captures added tables, and the pause after each.
const CAPTURE_POLLING: (u32, Duration) = (100, Duration::from_millis(200));

impl TableStates {
    pub(crate) fn pending_requests(&self) -> Result<Vec<TableRequest>, Failure> {
        let taken = self.record().last_request;
        self.settings.with_project(|project| {
            let pending = project.table_requests.iter().filter(|r| r.number > taken);
            pending.cloned().collect()
        })
    }

    /// Returns once the change log has all later changes of these tables. The Store restarts when they are added.
    async fn await_capture(&self, tables: &[TableName]) -> Result<(), Failure> {
        for _ in 0..CAPTURE_POLLING.0 {
            let is_running = self.settings.with_project(|project| {
                let mut stores = project
                    .components
                    .iter()
                    .filter(|c| c.kind == ComponentKind::Store.as_str());
                stores.all(|store| store.state() == ComponentState::Running)
            })?;
            let is_captured = match &self.settings.catalog {
                Some(catalog) if is_running => catalog.captures(tables).await?,
                _ => is_running,
            };
            if is_captured {
                return Ok(());
            }
            tokio::time::sleep(CAPTURE_POLLING.1).await;
        }
        Err(Failure::new(
            codes::src::TRANSIENT,
            "the Store does not capture the added tables yet",
        ))
    }

    /// Lets the tables of new requests wait for their copy.
    pub(crate) async fn take_requests(&self) -> Result<(), Failure> {
        let requests = self.pending_requests()?;
        let Some(last) = requests.last().map(|request| request.number) else {
            return Ok(());
        };
        let selection = self.settings.selection()?;
        let of_added = if self.addition_is(|sub| sub.changes_only)? {
            CopyMode::Changes
        } else {
            CopyMode::Recopy
        };
        // Each table's mode, and whether it is added.
        let (mut wanted, mut streamed) = (BTreeMap::new(), BTreeSet::<TableName>::new());
        for request in &requests {
            let lists = [
                (&request.added, (of_added, true)),
                (&request.repaired, (CopyMode::Repair, false)),
                (&request.emptied, (CopyMode::Recopy, false)),
                (&request.rebuilt, (CopyMode::Rebuild, false)),
            ];
            for (names, how) in lists {
                for name in names.iter().map(table_name) {
                    streamed.remove(&name);
                    wanted.insert(name, how);
                }
            }
            streamed.extend(request.streamed.iter().map(table_name));
        }
        // A table that has a state may have missed changes already.
        let record = self.record();
        streamed.retain(|name| !record.tables.contains_key(name));
        for name in &streamed {
            wanted.entry(name.clone()).or_insert((CopyMode::Changes, false));
        }
        // Merged tables leave the main stream together.
        let leaving: BTreeSet<TableName> = wanted
            .keys()
            .filter(|name| !streamed.contains(*name))
            .cloned()
            .collect();
        let leaving = selection.with_merged_tables(&record, &leaving);
        streamed.retain(|name| !leaving.contains(name));
        let added = requests.iter().flat_map(|request| &request.added).map(table_name);
        let added: Vec<TableName> = added.filter(|name| selection.listed.contains_key(name)).collect();
        if !added.is_empty() {
            self.await_capture(&added).await?;
        }
        let is_rebuilt = |name: &&TableName| wanted.get(*name) == Some(&(CopyMode::Rebuild, false));
        let rebuilt: BTreeSet<TableName> = selection.listed.keys().filter(is_rebuilt).cloned().collect();
        if let Some(catalog) = self.settings.catalog.as_ref().filter(|_| !rebuilt.is_empty()) {
            catalog.accept(&rebuilt).await?;
        }
        let now = (self.settings.source)(None)?.current_position().await?;
        let now_ms = self.settings.metadata.now_ms();
        let table = |(name, (mode, is_added)): (TableName, (CopyMode, bool))| {
            let reason = match mode {
                _ if is_added => "added",
                CopyMode::Changes => TIED_TO_REPAIR,
                _ => "requested",
            };
            // The rows that a failed attempt has left are the project's own.
            let is_first_copy = is_added
                && (mode == CopyMode::Changes || !self.was_published(&name))
                && record.tables.get(&name).is_none_or(DetachedTable::is_added);
            let table = DetachedTable {
                is_view: record.tables.get(&name).is_some_and(|table| table.is_view),
                requested_at: (is_added || mode != CopyMode::Changes).then(|| now.clone()),
                origin: if is_first_copy {
                    TableOrigin::Added
                } else {
                    TableOrigin::Replicated
                },
                ..DetachedTable::waiting(selection.destination(&name)?, mode, reason.to_owned(), now_ms)
            };
            let stays = mode <= CopyMode::Repair && streamed.contains(&name);
            Some((name, if stays { table.queued() } else { table }))
        };
        let is_resent = |(name, table): &(TableName, DetachedTable)| {
            let keeps_changes = matches!(table.mode, CopyMode::Repair | CopyMode::Recopy);
            self.settings.publishes() && keeps_changes && !added.contains(name)
        };
        let (resent, requested): (Vec<_>, Vec<_>) = wanted.into_iter().filter_map(table).partition(is_resent);
        let is_given_up = |(name, table): &&(TableName, DetachedTable)| {
            table.mode != CopyMode::Rebuild && !table.is_view && self.is_rebuilt(name)
        };
        let given_up = requested.iter().filter(is_given_up);
        let given_up: Vec<_> = given_up
            .map(|(name, table)| rebuilt_table(name, table, false))
            .collect();
        self.update(|record| {
            record.last_request = last;
            for request in requests.iter().filter(|_| self.settings.publishes()) {
                for name in request.rebuilt.iter().map(table_name) {
                    *record.renewed_topics.entry(name).or_default() |= request.deletes_topics;
                }
            }
            for (name, table) in &requested {
                if table.is_added() || !added.contains(name) && table.mode != CopyMode::Changes {
                    record.kept.remove(name);
                }
            }
            selection.detach(record, requested);
            for (name, table) in resent {
                record.resend(&name, table);
            }
        })
        .await?;
        let (context, claim) = self.owner()?;
        self.drop_shadows(&context, &*claim, &given_up).await
    }
}
