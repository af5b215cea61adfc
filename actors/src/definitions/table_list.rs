//! Keeps the project's table list in the metadata consistent with replicated DDL.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use oms_apply::AfterDdl;
use oms_core::{Failure, LoggedDdl, TableName, TableNameMapping, Watermark, codes};
use tokio::sync::Mutex;

use super::{DdlReplicator, ddl_tables::affected_by, manual_ddl::DdlPosition};
use crate::{ReportedFact, Reporter, SyncBlocker};

/// Replicates DDL and reports added and removed tables before the checkpoint passes the statement: a verification or a
/// switchover that starts when the project has caught up must see the tables of that position.
pub(crate) struct TableList {
    replicator: Arc<DdlReplicator>,
    in_ddl: AtomicBool,
    reporter: Arc<dyn Reporter>,
    reported: Mutex<ReportedTables>,
}

struct ReportedTables {
    /// Source and destination of the tables that the metadata has.
    listed: BTreeMap<TableName, TableName>,
    /// The tables for which the next report compares that list with the history.
    unchecked: BTreeSet<TableName>,
}

impl TableList {
    /// Whether DDL is being replicated, which may take hours.
    pub(crate) fn in_ddl(&self) -> bool {
        self.in_ddl.load(Ordering::Relaxed)
    }

    pub(crate) fn new(
        replicator: Arc<DdlReplicator>,
        reporter: Arc<dyn Reporter>,
        reported: &[TableNameMapping],
    ) -> Self {
        let reported = ReportedTables {
            listed: reported
                .iter()
                .map(|m| (m.source.clone(), m.destination.clone()))
                .collect(),
            unchecked: reported.iter().map(|m| m.source.clone()).collect(),
        };
        Self {
            replicator,
            in_ddl: AtomicBool::new(false),
            reporter,
            reported: Mutex::new(reported),
        }
    }

    /// Reports to the metadata the tables added and removed since the last report.
    pub(crate) async fn report(&self) -> Result<(), Failure> {
        let ReportedTables { listed, unchecked } = &mut *self.reported.lock().await;
        unchecked.extend(self.replicator.take_added_or_removed()?);
        let replicated = self.replicator.tables_among(unchecked);
        // Tables that join later still belong to the project.
        let waiting = self.replicator.waiting();

        let added: Vec<TableNameMapping> = replicated
            .iter()
            .filter(|(source, destination)| listed.get(source) != Some(destination))
            .map(|(source, destination)| TableNameMapping {
                source: source.clone(),
                destination: destination.clone(),
            })
            .collect();
        let gone: Vec<TableName> = unchecked
            .iter()
            .filter(|name| {
                listed.contains_key(name) && !replicated.contains_key(name) && !waiting.contains(name)
            })
            .cloned()
            .collect();
        self.send(added, &gone).await?;

        for name in &gone {
            listed.remove(name);
        }
        listed.extend(replicated);
        unchecked.retain(|name| waiting.contains(name));
        Ok(())
    }

    /// Reports the tables that the last statement has dropped apart from the others that are gone.
    async fn send(&self, added: Vec<TableNameMapping>, gone: &[TableName]) -> Result<(), Failure> {
        let dropped = self.replicator.history.state.lock().just_dropped(gone);
        let gone: Vec<TableName> = gone
            .iter()
            .filter(|name| !dropped.contains(name))
            .cloned()
            .collect();

        if !dropped.is_empty() {
            self.reporter
                .facts(ReportedFact::TablesDropped(Vec::from_iter(dropped)))
                .await?;
        }
        if !added.is_empty() || !gone.is_empty() {
            self.reporter.facts(ReportedFact::Tables { added, gone }).await?;
        }
        Ok(())
    }

    /// As [`oms_apply::DdlHandler::on_ddl`].
    pub(crate) async fn on_ddl(&self, ddl: &LoggedDdl, watermark: &Watermark) -> Result<AfterDdl, Failure> {
        self.in_ddl.store(true, Ordering::Relaxed);
        let after = match self.replicator.on_ddl(ddl, watermark).await {
            Ok(after) => after,
            Err(failure) => {
                let awaits_user =
                    [codes::apply::DDL_UNDECIDED, codes::apply::DDL_AT_OTHER_SITE].contains(&failure.code());
                if awaits_user {
                    self.report_blocked(ddl).await?;
                }
                return Err(failure);
            }
        };
        self.in_ddl.store(false, Ordering::Relaxed);

        if after == AfterDdl::Redefined {
            self.report().await?;
        }
        Ok(after)
    }

    /// Reports that a statement has stopped the project until the user decides about it.
    async fn report_blocked(&self, ddl: &LoggedDdl) -> Result<(), Failure> {
        let (number, cause) = match self.replicator.history.open_entry() {
            Some(open) => (open.number, open.error_code),
            None => (0, String::new()),
        };
        let blocker = SyncBlocker::WaitingDdl {
            number,
            cause,
            at: DdlPosition::from_ddl(ddl),
            tables: affected_by(ddl),
        };
        self.reporter.facts(ReportedFact::Blocked(blocker)).await?;
        Ok(())
    }
}
