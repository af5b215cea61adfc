//! Handles the failures of apply runs: finds the change that failed, and gets past what need not stop the project.

use std::sync::Arc;

use oms_core::{Failure, SqlDialect, codes};
use oms_plan::server_charsets;

use super::{
    IncrSync, apply_loop::ApplySession, apply_run::EngineRun, schema_origin::SchemaOrigin, tables::RunStart,
};
use crate::{
    Context,
    table_sync::{
        outcome::{CatalogChanges, TopicLoss},
        refused_rows::failed_change::{FailedChangeSearch, is_about_a_row},
    },
};

impl IncrSync {
    /// Handles the failure of the engine. `Ok` means that the apply loop can begin again.
    pub(super) async fn handle_run_failure(
        &self,
        context: &Context,
        session: &mut ApplySession,
        origin: &SchemaOrigin,
        start: &RunStart,
        run: &EngineRun,
        failure: Failure,
    ) -> Result<(), Failure> {
        if self.prepare_retry(origin, &failure).await? {
            return Ok(());
        }

        let failure = self.awaiting_new_log(failure);
        let failure = Box::pin(self.diagnose(context, session, origin, run, failure)).await;

        if let Some(table_sync) = &self.table_sync
            && self.follows_catalog()
        {
            let applied = match run.watermark() {
                Some(watermark) => watermark.position,
                None => start.at.clone(),
            };
            return Box::pin(table_sync.catalog.pass_refused_row(failure, &applied)).await;
        }
        Err(failure)
    }

    /// Updates the definitions and settings that a failure shows to be outdated. Returns whether a new run may succeed.
    async fn prepare_retry(&self, origin: &SchemaOrigin, failure: &Failure) -> Result<bool, Failure> {
        if self.has_outdated_pairs(failure).await? {
            return Ok(true);
        }

        if let SchemaOrigin::Manual(policy) = origin {
            Box::pin(policy.forget_misfit(failure)).await?;
        }

        // A row with a new enum label can precede the log's signal of that change.
        if self.follows_catalog()
            && is_about_a_row(failure)
            && Box::pin(self.follow_catalog()).await? == CatalogChanges::Found
        {
            return Ok(true);
        }

        match &self.table_sync {
            Some(table_sync) => Ok(table_sync.bad_values.begins_to_skip(failure)),
            None => Ok(false),
        }
    }

    /// Whether the run failed in a link of a group whose destination has got DDL since it began.
    pub(super) async fn has_outdated_pairs(&self, failure: &Failure) -> Result<bool, Failure> {
        if let Some(replication) = &self.schema.replication
            && let Some(link) = &replication.group
        {
            return Box::pin(link.is_outdated(&*self.sink, failure)).await;
        }
        Ok(false)
    }

    /// The failure of a run, with the transaction that caused it where that can be found.
    async fn diagnose(
        &self,
        context: &Context,
        session: &mut ApplySession,
        origin: &SchemaOrigin,
        run: &EngineRun,
        failure: Failure,
    ) -> Failure {
        let Some(dialect) = self.recovery.dialect.as_deref() else {
            return failure;
        };
        if !is_about_a_row(&failure) {
            return failure;
        }

        match self
            .find_failed_change(context, session, origin, run, dialect)
            .await
        {
            Ok(Some(found)) => found,
            Ok(None) => failure,
            Err(other) if other.is_fenced() => other,
            Err(other) => {
                let message = format!("the change that failed was not found: {other}");
                context.log.warn(message);
                failure
            }
        }
    }

    /// Repeats a failed run row by row under a new claim. Returns the failure of the first change that fails, if any does.
    async fn find_failed_change(
        &self,
        context: &Context,
        session: &mut ApplySession,
        origin: &SchemaOrigin,
        run: &EngineRun,
        dialect: &dyn SqlDialect,
    ) -> Result<Option<Failure>, Failure> {
        let applied = run.watermark().map_or(0, |watermark| watermark.applied);
        let last_number = applied.saturating_add(self.settings.config.window as u64);

        let mut plan = run.plan.clone();
        let mut input = self.claim(context, plan.tables.clone()).await?;
        input.link = Box::pin(self.link(context, &input, &mut session.resolution)).await?;
        let ddl = self.ddl_handler(&input, origin, &session.manual);
        if plan.stop_at.is_none() {
            plan.stop_at = Some(self.source.current_position().await?);
        }

        let tables = self.decoded_tables(&input.pairs, origin);
        let charsets = server_charsets();
        let parks = self
            .table_sync
            .as_ref()
            .is_some_and(|table_sync| table_sync.states.parks());
        let feed = self.feed(context, tables, Arc::default(), Arc::default());
        let log = input.engine_feed(Box::new(feed));

        let search = FailedChangeSearch {
            plan,
            config: &input.engine_config(self.settings.config.clone()),
            ddl,
            claim: input.engine_claim(),
            checkpoint: input.checkpoint,
            log: &*log,
            last_number,
            key_format: Some((dialect, &*charsets)),
            parks,
        };
        search.run(context).await
    }

    /// Gets past a failure without stopping the project, where tables can be repaired, rebuilt or parked.
    pub(super) async fn recover(&self, context: &Context, failure: Failure) -> Result<(), Failure> {
        let Some(table_sync) = &self.table_sync else {
            return Err(failure);
        };
        let code = failure.code();

        if code == codes::message::TOPIC_MISSING && self.restore_topics().await? == TopicLoss::Handled {
            return Ok(());
        }

        if code == codes::apply::POSITION_BEHIND_STORE && self.reconciles() {
            let passing = Box::pin(self.pass_gap(context, table_sync));
            let passed = context.cancel.run_until_cancelled(passing).await;
            return passed.unwrap_or(Ok(()));
        }

        if self.follows_catalog() {
            if code == codes::src::COLUMNS_CHANGED {
                // A restart of the component would interrupt the copies, so it fails only if the source is unreachable.
                self.source.current_position().await?;
                return Ok(());
            }
            if code == codes::apply::DDL_NOT_FOLLOWED || code == codes::dst::COLUMN_MISSING {
                return table_sync.policy.rebuild(failure).await;
            }
        }

        table_sync.policy.park(failure).await
    }

    pub(super) async fn restore_topics(&self) -> Result<TopicLoss, Failure> {
        match (&self.table_sync, &self.guard) {
            (Some(table_sync), Some(guard)) => Box::pin(table_sync.topics.restore_topics(guard)).await,
            _ => Ok(TopicLoss::NotFound),
        }
    }

    pub(super) async fn renew_topics(&self) -> Result<(), Failure> {
        match (&self.table_sync, &self.guard) {
            (Some(table_sync), Some(guard)) => Box::pin(table_sync.topics.renew_topics(guard)).await,
            _ => Ok(()),
        }
    }
}
