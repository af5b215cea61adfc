//! The handler of the main stream's DDL.

use std::sync::Arc;

use async_trait::async_trait;
use oms_apply::{AfterDdl, DdlHandler};
use oms_core::{Claim, Failure, LOST_ROWS, LoggedDdl, TablePair, UNSEEN_WRITES, Watermark, codes};
use oms_plan::ProjectRole;
use oms_transform::MergedTables;

use super::{IncrSync, schema_origin::SchemaOrigin, truncation::Truncation};
use crate::{
    definitions::{ParsedDdl, SchemaHistory, manual_ddl::ManualDdl},
    table_sync::{TableSync, copy::run_input::ApplyRunInput},
};

/// Parses each statement of a run, and gives it to the table states and to the project's policy.
pub(super) struct RunDdl {
    origin: SchemaOrigin,
    /// Whether the DDL of stored routines is recorded, for an emergency cut-over.
    records_programs: bool,
    truncation: Option<Arc<Truncation>>,
    pub(super) table_sync: Option<Arc<TableSync>>,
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
        origin: &SchemaOrigin,
        manual: &Arc<ManualDdl>,
    ) -> Arc<dyn DdlHandler> {
        if let Some(history) = origin.history() {
            history.renew(run.claim.clone());
        }

        let merged = match &self.schema.merged {
            Some(source) => source.tables(),
            None => Arc::default(),
        };
        Arc::new(RunDdl {
            origin: origin.clone(),
            records_programs: self.role == ProjectRole::Standalone && !self.settings.publishes,
            truncation: self.schema.truncation.clone(),
            table_sync: self.table_sync.clone(),
            manual: manual.clone(),
            claim: run.claim.clone(),
            pairs: run.pairs.clone(),
            merged,
        })
    }
}

impl RunDdl {
    fn parse(&self, ddl: &LoggedDdl) -> ParsedDdl {
        match self.origin.history() {
            Some(history) => history.parse(ddl),
            None => ParsedDdl::new(ddl.clone(), None),
        }
    }

    /// The schema history, if the statement is about a stored routine and must still be recorded there.
    fn history_lacking(&self, ddl: &ParsedDdl) -> Option<&SchemaHistory> {
        if !self.records_programs {
            return None;
        }
        self.origin.history().filter(|history| history.lacks_program(ddl))
    }

    fn replicates_ddl(&self) -> bool {
        matches!(self.origin, SchemaOrigin::Replicated(..))
    }

    fn concerns_policy(&self, ddl: &ParsedDdl) -> bool {
        match &self.origin {
            SchemaOrigin::Replicated(replicator, _) => replicator.concerns(&ddl.logged),
            SchemaOrigin::Manual(policy) => policy.concerns(ddl),
            SchemaOrigin::Catalog => self.truncation.is_some() || self.manual.concerns(&ddl.logged),
        }
    }

    /// Whether the statement changes a detached table, or may make a table stale.
    fn concerns_table_states(&self, ddl: &ParsedDdl) -> bool {
        let Some(table_sync) = &self.table_sync else {
            return false;
        };
        if table_sync.policy.change_of_detached(ddl).is_some() {
            return true;
        }

        match table_sync.topics.stale_after(ddl, self.replicates_ddl()) {
            Ok(stale) => !stale.is_empty(),
            // `on_ddl` asks again, and can return the failure.
            Err(_) => true,
        }
    }

    /// Fails at the statement that precedes all rows of a table whose deletes are not known. No confirmation could pass it.
    fn refuse_lost_rows(&self, ddl: &ParsedDdl) -> Result<(), Failure> {
        let logged = &ddl.logged;
        let Some(statement) = logged.statement.strip_prefix(LOST_ROWS) else {
            return Ok(());
        };
        if logged.context.unrelated {
            return Ok(());
        }

        let mut tables = self.pairs.iter().map(|pair| &pair.source.name);
        let table = tables.find(|name| statement.contains(&name.to_string()));
        let named = table.map_or_else(|| statement.trim().to_owned(), ToString::to_string);

        let message =
            format!("{named}: after DDL, the log does not show all changes of its rows; rebuild the table");
        let failure = Failure::new(codes::apply::DDL_NOT_FOLLOWED, message).at_position(&logged.position);
        Err(match table {
            Some(name) => failure.about_table(name),
            None => failure,
        })
    }

    async fn apply_policy(&self, ddl: &ParsedDdl, watermark: &Watermark) -> Result<AfterDdl, Failure> {
        if !self.concerns_policy(ddl) {
            return Ok(AfterDdl::Continue);
        }

        if !self.replicates_ddl() {
            self.refuse_lost_rows(ddl)?;
            refuse_unseen_writes(&ddl.logged)?;
        }

        match (&self.origin, &self.truncation) {
            (SchemaOrigin::Replicated(_, list), _) => Box::pin(list.on_ddl(&ddl.logged, watermark)).await,
            (SchemaOrigin::Manual(policy), _) => Box::pin(policy.on_ddl(ddl, watermark)).await,
            (SchemaOrigin::Catalog, Some(rules)) => {
                Box::pin(self.truncate(rules, &ddl.logged)).await?;
                Ok(AfterDdl::Continue)
            }
            (SchemaOrigin::Catalog, None) => Err(self.manual.stop(&ddl.logged).await),
        }
    }
}

/// Fails where a bidirectional project's log may lack a table's last writes before DDL. Nothing copies such a table again, and a
/// confirmation would pass them in silence.
fn refuse_unseen_writes(logged: &LoggedDdl) -> Result<(), Failure> {
    match logged.statement.strip_prefix(UNSEEN_WRITES) {
        Some(statement) if !logged.context.unrelated => {
            let table = statement
                .trim()
                .trim_start_matches("ALTER TABLE ")
                .trim_end_matches(" FORCE");
            let message = format!("{table}: the log lacks its last changes before DDL");
            Err(Failure::new(codes::src::REDEFINED, message).at_position(&logged.position))
        }
        _ => Ok(()),
    }
}

#[async_trait]
impl DdlHandler for RunDdl {
    fn concerns(&self, ddl: &LoggedDdl) -> bool {
        let ddl = self.parse(ddl);
        self.concerns_policy(&ddl) || self.history_lacking(&ddl).is_some() || self.concerns_table_states(&ddl)
    }

    async fn on_ddl(&self, ddl: &LoggedDdl, watermark: &Watermark) -> Result<AfterDdl, Failure> {
        let ddl = self.parse(ddl);
        let Some(table_sync) = &self.table_sync else {
            return self.apply_policy(&ddl, watermark).await;
        };

        let before = table_sync.states.record();
        let mut stale = table_sync.topics.stale_after(&ddl, self.replicates_ddl())?;
        // Otherwise the statement stops the project anyway, and the user decides.
        if self.replicates_ddl() || self.truncation.is_some() {
            table_sync.topics.refuse_unsent_truncate(&stale)?;
        }
        if self.origin.tracks_ddl() {
            Box::pin(table_sync.policy.restart_copies(&ddl)).await?;
        }

        let mut after = self.apply_policy(&ddl, watermark).await?;
        if let Some(history) = self.history_lacking(&ddl) {
            history.record_program(&ddl).await?;
        }

        table_sync.history.schema_changed.notify_one();
        if before != table_sync.states.record() {
            table_sync.states.report().await?;
            after = AfterDdl::Redefined;
        }

        // The copy of a detached table decides about its topic.
        let detached = table_sync.states.detached();
        stale.retain(|name, _| !detached.contains(name));
        table_sync.states.stale_topics().report_stale(stale).await?;
        Ok(after)
    }
}
