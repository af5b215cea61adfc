//! Starts, completes and recovers the direct loads of one claim.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{
    DirectLoader, Failure, StagingTable, TableName, TablePair, codes, direct_load_obstacle, listed,
};

use super::{
    eligibility,
    names::{LoadName, component_digest},
    recovery,
    staging::MysqlStagingTable,
    unavailable,
};
use crate::{
    connection::ServerInfo,
    sink::{
        claim::WriterRow,
        encoding::plan::TablePlans,
        meta::fence::{ClaimHolder, Fence},
        session::{Session, SinkContext, impossible},
    },
};

/// The state that the loads of a claim share. It keeps no connection, since a load may take longer than an idle one lasts.
#[derive(Clone, Debug)]
pub(in crate::sink) struct MysqlDirectLoader {
    pub(in crate::sink) shared: Arc<SinkContext>,
    pub(in crate::sink) server: Arc<ServerInfo>,
    pub(in crate::sink) holder: Arc<ClaimHolder>,
    pub(in crate::sink) tables: Arc<Vec<TablePair>>,
    pub(in crate::sink) plans: Arc<TablePlans>,
    pub(in crate::sink) row: Arc<WriterRow>,
}

impl MysqlDirectLoader {
    pub(super) async fn session(&self) -> Result<Session, Failure> {
        Box::pin(Session::open_known(&self.shared, &self.server)).await
    }

    pub(super) fn owner(&self) -> (u64, u64) {
        (self.holder.epoch.0, self.holder.claim.0)
    }

    /// Executes statements in one fenced transaction.
    pub(super) async fn fenced(&self, session: &mut Session, statements: &[Vec<u8>]) -> Result<(), Failure> {
        let mut fence = Box::pin(Fence::open(session, &self.holder, self.row.lane())).await?;
        fence.begin(session).await?;
        for statement in statements {
            session.run(statement).await?;
        }
        fence.commit(session, None, &[]).await
    }

    /// Ends the loads of this claim and of earlier ones. Returns the replaced tables that are kept because they hold rows.
    pub(in crate::sink) async fn recover(&self) -> Result<Vec<TableName>, Failure> {
        let mut session = self.session().await?;
        let recovered = Box::pin(recovery::recover(self, &mut session)).await;
        recovered.map_err(|failure| failure.context("ending direct loads"))
    }
}

#[async_trait]
impl DirectLoader for MysqlDirectLoader {
    async fn begin(&self, table: u32, threads: usize) -> Result<Box<dyn StagingTable>, Failure> {
        let pair = self.tables.get(table as usize);
        let pair = pair.ok_or_else(|| impossible(format!("table number {table} was not announced")))?;
        if let Some(reason) = direct_load_obstacle(&pair.destination) {
            return Err(unavailable(reason));
        }
        if pair.columns.len() != pair.destination.columns.len() {
            return Err(unavailable("the destination table has columns of its own"));
        }
        if self.plans.get(table)?.load.is_none() {
            return Err(unavailable("a column's values have no exact form in LOAD DATA"));
        }

        let mut session = self.session().await?;
        if let Some(reason) = eligibility::server_obstacle(&mut session).await? {
            return Err(unavailable(reason));
        }

        let name = LoadName {
            component: component_digest(&self.holder.component),
            owner: self.owner(),
            table,
        };
        let staging = MysqlStagingTable::create(self.clone(), session, name, pair, threads);
        Ok(Box::new(Box::pin(staging).await?))
    }

    async fn settle(&self) -> Result<(), Failure> {
        let kept = self.recover().await?;
        let kept: Vec<String> = kept.iter().map(ToString::to_string).collect();
        if kept.is_empty() {
            return Ok(());
        }
        Err(Failure::new(
            codes::import::ROWS_SWAPPED_OUT,
            format!("the other writer's rows are in {}", listed(&kept)),
        ))
    }
}
