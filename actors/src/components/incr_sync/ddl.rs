//! The handler of the main stream's DDL.

use std::sync::Arc;

use async_trait::async_trait;
use oms_apply::{AfterDdl, DdlHandler};
use oms_core::{Claim, Failure, LoggedDdl, TablePair, Watermark};
use oms_plan::ProjectRole;
use oms_transform::{MergedSource, MergedTables};

use super::{IncrSync, tables::SchemaOrigin, truncation::Truncation};
use crate::{
    definitions::{ParsedDdl, SchemaHistory, manual_ddl::ManualDdl},
    table_sync::{TableStates, copy::run_input::ApplyRunInput},
};

/// Parses each statement of a run, and gives it to the table states and to the project's policy.
pub(super) struct RunDdl {
    definitions: SchemaOrigin,
    /// The project may come to an emergency cut-over.
    records_programs: bool,
    truncation: Option<Arc<Truncation>>,
    pub(super) states: Option<Arc<TableStates>>,
    pub(super) manual: Arc<ManualDdl>,
    pub(super) claim: Arc<dyn Claim>,
    pub(super) pairs: Arc<Vec<TablePair>>,
    /// Under `incremental.ddl: follow`: the run's merged tables, which are rebuilt after a TRUNCATE.
    pub(super) merged: Arc<MergedTables>,
}

impl IncrSync {
    /// The handler of a run's statements, under its claim.
    pub(super) fn ddl_handler(
        &self,
        run: &ApplyRunInput,
        definitions: &SchemaOrigin,
        manual: &Arc<ManualDdl>,
    ) -> Arc<dyn DdlHandler> {
        if let Some(history) = definitions.history() {
            history.renew(run.claim.clone());
        }
        Arc::new(RunDdl {
            definitions: definitions.clone(),
            records_programs: self.role == ProjectRole::Standalone && !self.settings.publishes,
            truncation: self.schema.truncation.clone(),
            states: self.table_states.clone(),
            manual: manual.clone(),
            claim: run.claim.clone(),
            pairs: run.pairs.clone(),
            merged: self
                .schema
                .merged
                .as_ref()
                .map(MergedSource::tables)
                .unwrap_or_default(),
        })
    }
}

impl RunDdl {
    fn parse(&self, ddl: &LoggedDdl) -> ParsedDdl {
        self.definitions
            .history()
            .map_or_else(|| ParsedDdl::new(ddl.clone(), None), |history| history.parse(ddl))
    }

    fn history_lacking(&self, program: &ParsedDdl) -> Option<&SchemaHistory> {
        self.definitions
            .history()
            .filter(|history| self.records_programs && history.lacks_program(program))
    }

    fn follows(&self) -> bool {
        matches!(self.definitions, SchemaOrigin::Replicated(..))
    }

    fn concerns_policy(&self, ddl: &ParsedDdl) -> bool {
        match &self.definitions {
            SchemaOrigin::Replicated(follower, _) => follower.concerns(&ddl.logged),
            SchemaOrigin::Manual(policy) => policy.concerns(ddl),
            SchemaOrigin::Catalog => self.truncation.is_some() || self.manual.concerns(&ddl.logged),
        }
    }

    async fn apply_policy(&self, ddl: &ParsedDdl, watermark: &Watermark) -> Result<AfterDdl, Failure> {
        match (&self.definitions, &self.truncation) {
            _ if !self.concerns_policy(ddl) => Ok(AfterDdl::Continue),
            (SchemaOrigin::Replicated(_, list), _) => Box::pin(list.on_ddl(&ddl.logged, watermark)).await,
            (SchemaOrigin::Manual(policy), _) => Box::pin(policy.on_ddl(ddl, watermark)).await,
            (SchemaOrigin::Catalog, Some(rules)) => Box::pin(self.truncate(rules, &ddl.logged))
                .await
                .map(|()| AfterDdl::Continue),
            (SchemaOrigin::Catalog, None) => Err(self.manual.stop(&ddl.logged).await),
        }
    }
}

#[async_trait]
impl DdlHandler for RunDdl {
    fn concerns(&self, ddl: &LoggedDdl) -> bool {
        let ddl = self.parse(ddl);
        self.concerns_policy(&ddl)
            || self.history_lacking(&ddl).is_some()
            || self.states.as_ref().is_some_and(|states| {
                states.change_of_detached(&ddl).is_some()
                    || !states
                        .stale_after(&ddl, self.follows())
                        .is_ok_and(|stale| stale.is_empty())
            })
    }

    async fn on_ddl(&self, ddl: &LoggedDdl, watermark: &Watermark) -> Result<AfterDdl, Failure> {
        let ddl = self.parse(ddl);
        let Some(states) = &self.states else {
            return self.apply_policy(&ddl, watermark).await;
        };
        let (before, mut stale) = (states.record(), states.stale_after(&ddl, self.follows())?);
        if self.definitions.tracks_ddl() {
            Box::pin(states.restart_copies(&ddl)).await?;
        }
        let mut after = self.apply_policy(&ddl, watermark).await?;
        if let Some(history) = self.history_lacking(&ddl) {
            history.record_program(&ddl).await?;
        }
        states.schema_changed.notify_one();
        if before != states.record() {
            states.report().await?;
            after = AfterDdl::Redefined;
        }
        // The copies of the others decide about their topics.
        let detached = states.detached();
        stale.retain(|name, _| !detached.contains(name));
        states.report_stale(stale).await?;
        Ok(after)
    }
}
