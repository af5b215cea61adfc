//! The user's operations on a stream to Kafka: repairs, and the way from a difference to "equal".

use anyhow::{Context, ensure};

use super::project::LifeCycleRun;
use crate::differential::key::is_prefixed;

/// Tables can need one action each of several kinds, such as a new topic and a repair.
const MAX_ACTIONS: usize = 5;

impl LifeCycleRun<'_> {
    pub(super) async fn repair_table(&mut self) -> anyhow::Result<()> {
        self.catch_up().await?;
        self.write().await?;

        let tables = self.source_tables().await?;
        let table = self.workload.table(&tables);

        // Every table of a stream has one key on NOT NULL columns.
        if table.columns.iter().any(|column| is_prefixed(&column.name)) {
            self.judge.warrants.note_keyless_repair(table.name.clone());
        }

        self.is_copying = true;
        self.command(&format!("project repair life --table life.{}", table.name))
            .await
    }

    /// Verifies, and takes the recommended action until omsnode says "equal" and lists no stale topic.
    pub(super) async fn correct_topics(&mut self) -> anyhow::Result<()> {
        for _ in 0..=MAX_ACTIONS {
            self.catch_up().await?;
            let code = Box::pin(self.verify()).await?;
            ensure!([0, 3].contains(&code), "the verification has exited with {code}");

            let project = self.project().await?;
            if code == 0 && project.stale_topics.is_empty() {
                return Ok(());
            }

            // The action may delete a topic.
            self.judge.check_log(self.destination).await?;
            self.check_deletes().await?;
            let action = project.health.iter().flat_map(|health| &health.actions).next();
            self.take_action(action.context("a topic is not right, and no action is offered")?)
                .await?;
        }
        anyhow::bail!("the recommended actions do not lead to equal topics")
    }

    pub(super) async fn check_deletes(&mut self) -> anyhow::Result<()> {
        let present = self.selected_rows().await?;
        super::judge::check_deletes(&present, self.destination).await
    }
}
