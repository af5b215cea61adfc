//! Verifies altered and new tables while a prepared switchover waits, so that the write stop need not read them.

use std::{collections::HashSet, time::Duration};

use oms_connector::SchemaFindings;
use oms_core::{Failure, TableName, listed};
use oms_plan::mappings;
use oms_verify::{Verifier, VerifyOutcome};
use tokio::time::Instant;

use super::{follow, tracked_logs, tracking_session::TrackingSession};

/// The statements of a deployment come in a burst, which one verification should cover.
const BURST_DELAY: Duration = Duration::from_secs(3);
/// Verifications that may follow each other without a pause.
const MAX_IN_A_ROW: u32 = 3;
/// The pause after those is so many times as long as the last one took, and at least this long.
const PAUSE_FACTOR: u32 = 4;
const MIN_PAUSE: Duration = Duration::from_secs(60);

impl TrackingSession<'_> {
    /// Verifies changed rows and stale tables. A table that is altered or emptied all the time is read for a fifth of the time at
    /// most. Cancel safe.
    pub(super) async fn keep_current(&mut self) -> Result<!, Failure> {
        let mut in_a_row = 0;
        let mut rested_at = Instant::now();

        loop {
            self.round().await?;
            if !self.needs_reverification()? {
                if Instant::now() >= rested_at {
                    in_a_row = 0;
                }
                continue;
            }

            if in_a_row < MAX_IN_A_ROW {
                in_a_row += 1;
                self.rounds_until(Instant::now() + BURST_DELAY).await?;
            } else {
                self.rounds_until(rested_at).await?;
            }
            self.catch_up().await?;

            let began = Instant::now();
            Box::pin(self.reverify()).await?;
            rested_at = Instant::now() + MIN_PAUSE.max(began.elapsed() * PAUSE_FACTOR);
        }
    }

    /// Verifies the stale tables without delay. The tracker must have caught up. DDL that never ends is not waited for.
    pub(super) async fn reverify_now(&mut self) -> Result<(), Failure> {
        for _ in 0..MAX_IN_A_ROW {
            Box::pin(self.reverify()).await?;
        }
        Ok(())
    }

    async fn rounds_until(&mut self, end: Instant) -> Result<(), Failure> {
        while Instant::now() < end {
            self.round().await?;
        }
        Ok(())
    }

    /// The project's present tables; `None` if tables are not verified again: in the write stop, or below the feature's level.
    fn project_tables(&self) -> Result<Option<HashSet<TableName>>, Failure> {
        let state = self.owner.metadata.state()?;
        let Some(record) = state.project(self.context.id.project().as_str()) else {
            return Ok(None);
        };

        let switchover = record
            .public
            .as_ref()
            .and_then(|project| project.switchovers.last());
        if switchover.is_none_or(|s| s.is_in_write_stop()) {
            return Ok(None);
        }
        Ok(Some(mappings(record).into_iter().map(|m| m.source).collect()))
    }

    fn needs_reverification(&self) -> Result<bool, Failure> {
        let tables = self.project_tables()?;

        Ok(tables
            .is_some_and(|tables| self.tracker.needs_retrack(&tables) || self.tracker.awaits_verification()))
    }

    /// Tracks and verifies the stale and new tables, if there are any. Their DDL should have been applied.
    async fn reverify(&mut self) -> Result<(), Failure> {
        let Some(tables) = self.project_tables()? else {
            return Ok(());
        };

        // An interrupted run is finished first, because a retrack would begin it again.
        if self.tracker.can_verify() {
            return Box::pin(self.verify_unverified()).await;
        }
        if self.tracker.needs_retrack(&tables) {
            Box::pin(self.retrack(&tables)).await?;
            Box::pin(self.verify_unverified()).await?;
        }
        Ok(())
    }

    async fn retrack(&mut self, tables: &HashSet<TableName>) -> Result<(), Failure> {
        let Some(asked) = self.owner.current_order(self.context).await? else {
            return Ok(());
        };
        let now_ms = self.owner.metadata.now_ms();
        if self.tracker.lost().is_some() && tracked_logs::unusable(&asked.ends, now_ms).await?.is_some() {
            return Ok(());
        }

        let recorder = self.tracker.plan().recorder.clone();
        let mut plan = asked
            .verification
            .plan_with(self.context, &SchemaFindings::default(), recorder)
            .await?;
        // The plan also has the tables of the first verification that were dropped since.
        plan.unpaired.retain(|(name, ..)| tables.contains(name));

        let logs = tracked_logs::change_logs(&asked.ends, &plan.tables).await?;
        self.tracker.retrack(&plan, &logs).await
    }

    async fn verify_unverified(&mut self) -> Result<(), Failure> {
        // Catching up also makes sure that all changes from before the retrack are applied and visible.
        self.catch_up().await?;
        if !self.tracker.can_verify() {
            return Ok(());
        }

        let context = self.context;
        let plan = self.tracker.unverified_plan();
        let names: Vec<String> = plan
            .tables
            .iter()
            .map(|pair| pair.source.name.to_string())
            .collect();
        context.log.info(format!(
            "verifying again before the write stop: {}",
            listed(&names)
        ));

        let verifier = Verifier::new(plan.clone());
        let outcome = tokio::select! {
            outcome = verifier.run(&context.cancel) => outcome?,
            stale = self.until_stale_again() => stale.map(|()| VerifyOutcome::Cancelled)?,
            () = follow(context, verifier.progress()) => VerifyOutcome::Cancelled,
        };
        if outcome == VerifyOutcome::Cancelled {
            return self.catch_up().await;
        }

        self.tracker.read_logs().await?;
        self.tracker.note_results(&plan).await?;
        Box::pin(self.finish_verification()).await?;
        context.log.info(format!("verified again: {}", listed(&names)));
        self.report().await
    }

    async fn until_stale_again(&mut self) -> Result<(), Failure> {
        while self.tracker.awaits_verification() {
            self.round().await?;
        }
        Ok(())
    }
}
