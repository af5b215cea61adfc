//! Keeps the project's table list in the metadata consistent with replicated DDL.

use std::{
    collections::BTreeMap,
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
    follower: Arc<DdlReplicator>,
    in_ddl: AtomicBool,
    reporter: Arc<dyn Reporter>,
    /// Source and destination of the tables that the metadata has.
    reported: Mutex<BTreeMap<TableName, TableName>>,
}

impl TableList {
    /// Whether DDL is being replicated, which may take hours.
    pub(crate) fn in_ddl(&self) -> bool {
        self.in_ddl.load(Ordering::Relaxed)
    }

    pub(crate) fn new(
        follower: Arc<DdlReplicator>,
        reporter: Arc<dyn Reporter>,
        reported: &[TableNameMapping],
    ) -> Self {
        let reported = reported.iter().map(|m| (m.source.clone(), m.destination.clone()));
        Self {
            follower,
            in_ddl: AtomicBool::new(false),
            reporter,
            reported: Mutex::new(reported.collect()),
        }
    }

    /// Reports to the metadata the tables added and removed since the last report.
    pub(crate) async fn report(&self) -> Result<(), Failure> {
        let mut known = self.reported.lock().await;
        let mut now = self.follower.tables();
        // Tables that join later are the project's all the same.
        for name in self.follower.waiting() {
            if let Some(to) = known.get(&name) {
                now.insert(name, to.clone());
            }
        }
        let added: Vec<TableNameMapping> = now
            .iter()
            .filter(|(source, destination)| known.get(source) != Some(destination))
            .map(|(source, destination)| TableNameMapping {
                source: source.clone(),
                destination: destination.clone(),
            })
            .collect();
        let gone: Vec<TableName> = known
            .keys()
            .filter(|name| !now.contains_key(name))
            .cloned()
            .collect();
        if !added.is_empty() || !gone.is_empty() {
            self.reporter.facts(ReportedFact::Tables { added, gone }).await?;
        }
        *known = now;
        Ok(())
    }

    /// As [`oms_apply::DdlHandler::on_ddl`].
    pub(crate) async fn on_ddl(&self, ddl: &LoggedDdl, watermark: &Watermark) -> Result<AfterDdl, Failure> {
        self.in_ddl.store(true, Ordering::Relaxed);
        let after = match self.follower.on_ddl(ddl, watermark).await {
            Err(failure)
                if [codes::apply::DDL_UNDECIDED, codes::apply::DDL_AT_OTHER_SITE]
                    .contains(&failure.code()) =>
            {
                let (number, cause) = self
                    .follower
                    .history
                    .open_entry()
                    .map(|open| (open.number, open.error_code))
                    .unwrap_or_default();
                let blocker = SyncBlocker::WaitingDdl {
                    number,
                    cause,
                    at: DdlPosition::from_ddl(ddl),
                    tables: affected_by(ddl),
                };
                self.reporter.facts(ReportedFact::Blocked(blocker)).await?;
                return Err(failure);
            }
            after => after?,
        };
        self.in_ddl.store(false, Ordering::Relaxed);
        if after == AfterDdl::Redefined {
            self.report().await?;
        }
        Ok(after)
    }
}
