//! Executes the steps of an entry at the destination, each once.

use std::collections::BTreeSet;

use oms_core::{
    DdlAnnouncement, DdlExecutor, DdlStatementKind, ErrorCode, Failure, LOST_ROWS, TableName, codes,
};
use oms_schema::{DdlSelection as _, DdlSession, DdlStatement, DdlStep};

use super::DdlReplicator;
use crate::definitions::{
    applied::save_applied,
    entry::{DdlEntry, EntryState},
    group::GroupMark,
    history_state::without_phase,
    selection::TakenNames,
    verdict::{kind, shortened},
};

/// Why the execution of an entry ends before its last step is done.
enum StepStop {
    /// The next step must not be executed.
    Refused { code: ErrorCode, reason: String },
    /// The destination has returned an error for `what`, which is usually a statement.
    Failed { what: String, failure: Failure },
}

impl DdlReplicator {
    /// The tables that a statement is about, at the source and at the destination.
    pub(super) fn concerned(&self, entry: &DdlEntry) -> Vec<(TableName, TableName)> {
        let concerned = self.verdict_for_entry(entry).concerned;
        let state = self.history.state.lock();
        let nothing = TakenNames::default();
        let selection = state.selection(&self.deps.selection, &nothing);
        concerned
            .into_iter()
            .filter_map(|from| selection.destination(&from).map(|to| (from, to)))
            .collect()
    }

    /// An index that the source does not have could make the statement fail, or be adopted by a foreign key.
    async fn drop_lookup_indexes(&self, entry: &DdlEntry) -> Result<(), Failure> {
        let truncates = entry.parse().is_ok_and(|statement| {
            matches!(
                kind(&statement),
                DdlStatementKind::TruncateTable | DdlStatementKind::TruncatePartition
            )
        });
        if entry.begun || truncates {
            return Ok(());
        }

        let tables: Vec<TableName> = self.concerned(entry).into_iter().map(|(_, to)| to).collect();
        self.deps.sink.drop_lookup_indexes(&tables).await.map(drop)
    }

    /// Announces the remaining steps and closes the entry.
    pub(super) async fn announce(&self, mut entry: DdlEntry) -> Result<(), Failure> {
        if entry.statement.starts_with(LOST_ROWS) {
            return self.close(entry, EntryState::Done).await;
        }

        let claim = self.history.claim.lock().clone();
        let mut announcement = self.announcement_of(&entry);

        while let Some(step) = entry.steps.get(entry.done) {
            announcement.number.1 = entry.done as u64;
            without_phase(&step.sql).clone_into(&mut announcement.statement);
            claim
                .announce(&announcement)
                .await
                .map_err(|failure| failure.context(format!("statement {}", entry.number)))?;
            entry.done += 1;
        }

        self.close(entry, EntryState::Done).await
    }

    /// What the announcements of an entry's steps have in common: all but the step's number and text.
    fn announcement_of(&self, entry: &DdlEntry) -> DdlAnnouncement {
        let mut tables = self.concerned(entry);
        tables.extend(self.detached_concerned(entry));

        let statement = entry.parse();
        let truncates = matches!(statement, Ok(DdlStatement::TruncateTable { .. }));
        DdlAnnouncement {
            number: (entry.number, 0),
            kind: statement.as_ref().map_or(DdlStatementKind::Other, kind),
            statement: String::new(),
            // Below feature level 11, polling empties a table that it cannot compare any more, and logs all its rows again.
            is_rebuild: entry.position.ends_polling_cycle() && truncates,
            tables,
            position: entry.position.clone(),
            source_time_us: entry.source_time_us,
            coordinates: entry.coordinates.clone(),
        }
    }

    /// Executes the remaining steps and closes the entry.
    pub(super) async fn execute(&self, mut entry: DdlEntry) -> Result<(), Failure> {
        if self.planner.announces {
            // A statement in progress is not recorded: the destination knows whether it was published.
            return self.announce(entry).await;
        }
        self.drop_lookup_indexes(&entry).await?;

        let settings = self.planner.destination.session_statements();
        let claim = self.history.claim.lock().clone();
        // This session holds the component's lock, so no former owner can start a step after we have checked whether it ran.
        let mut definer = claim.definer(&settings).await?;

        match self.execute_steps(&mut entry, &mut *definer).await? {
            Some(StepStop::Refused { code, reason }) => {
                definer.close().await;
                Box::pin(self.refuse(entry, code.as_str(), reason)).await
            }
            Some(StepStop::Failed { what, failure }) => {
                self.handle_failure(entry, definer, &what, failure).await
            }
            None => {
                definer.close().await;
                save_applied(&*self.history.writer()?, &std::mem::take(&mut entry.after)).await?;
                self.close(entry, EntryState::Done).await
            }
        }
    }

    /// Executes the remaining steps in order, and counts them in the entry. Returns `None` if all are done.
    async fn execute_steps(
        &self,
        entry: &mut DdlEntry,
        definer: &mut dyn DdlExecutor,
    ) -> Result<Option<StepStop>, Failure> {
        if entry.begun
            && let Err(failure) = self.await_interrupted_step(definer).await
        {
            let what = "an interrupted step".to_owned();
            return Ok(Some(StepStop::Failed { what, failure }));
        }

        // The earlier session is gone, so the settings that the user's completed steps made are restored.
        for step in entry.steps.iter().take(entry.done) {
            if DdlStep::is_setting(&step.sql) {
                definer.execute(&step.sql).await?;
            }
        }

        let mut session = DdlSession::default();
        while let Some(step) = entry.steps.get(entry.done).cloned() {
            let stop = match &step.guard {
                Some(reason) => self.check_guard(&step.sql, reason).await,
                None => self.execute_step(entry, &step, definer, &mut session).await?,
            };
            if stop.is_some() {
                return Ok(stop);
            }
            entry.done += 1;
        }
        Ok(None)
    }

    /// Waits for the end of a step that an earlier owner may have left running at the destination.
    async fn await_interrupted_step(&self, definer: &mut dyn DdlExecutor) -> Result<(), Failure> {
        let databases = self.destinations();
        let databases: Vec<&str> = databases.iter().map(String::as_str).collect();
        definer.settle(&databases).await
    }

    /// Runs a query that must find no row. A row refuses the statement, for `reason`.
    async fn check_guard(&self, query: &str, reason: &str) -> Option<StepStop> {
        match self.deps.ports.finds_row(query).await {
            Ok(false) => None,
            Ok(true) => Some(StepStop::Refused {
                code: codes::schema::CONSTRUCT_NOT_SUPPORTED,
                reason: reason.to_owned(),
            }),
            Err(failure) => Some(StepStop::Failed {
                what: query.to_owned(),
                failure,
            }),
        }
    }

    /// Executes one step, unless it has run already. Returns `None` if it is done.
    async fn execute_step(
        &self,
        entry: &mut DdlEntry,
        step: &DdlStep,
        definer: &mut dyn DdlExecutor,
        session: &mut DdlSession,
    ) -> Result<Option<StepStop>, Failure> {
        if !step.repeatable {
            let is_verifiable = !step.facts.is_empty();
            if is_verifiable && self.has_run(step).await? {
                entry.begun = false;
                return Ok(None);
            }
            if !is_verifiable && entry.begun {
                let code = codes::apply::DDL_UNDECIDED;
                let reason = format!(
                    "whether this was executed is not known, because its owner ended meanwhile: {}",
                    shortened(&step.sql)
                );
                return Ok(Some(StepStop::Refused { code, reason }));
            }
        }

        let statements = step.statements(session, self.planner.destination.flavor);
        let statements = Box::pin(self.marked(entry, statements)).await?;

        // The stored entry tells the next owner that this step may have run.
        entry.begun = true;
        self.history.keep(entry).await?;

        for sql in statements {
            if let Err(failure) = definer.execute(&sql).await {
                // If the destination refused it, it did not run.
                entry.begun = false;
                return Ok(Some(StepStop::Failed { what: sql, failure }));
            }
        }
        entry.begun = false;
        Ok(None)
    }

    /// Whether the destination's tables meet the step's postconditions.
    async fn has_run(&self, step: &DdlStep) -> Result<bool, Failure> {
        let tables: BTreeSet<TableName> = step.facts.iter().map(|fact| fact.table.clone()).collect();
        let found = self.deps.ports.look_up(&Vec::from_iter(tables)).await?;
        Ok(step.has_run(&|name| found.get(name).cloned().flatten()))
    }

    /// A transient failure or a lost claim leaves the entry as it was stored. Any other failure refuses the statement.
    async fn handle_failure(
        &self,
        entry: DdlEntry,
        definer: Box<dyn DdlExecutor>,
        what: &str,
        failure: Failure,
    ) -> Result<(), Failure> {
        if failure.is_transient() || failure.is_fenced() {
            return Err(failure.context(format!("statement {}", entry.number)));
        }
        definer.close().await;

        let what = GroupMark::find(what).map_or(what, |(_, statement)| statement);
        let reason = format!("{}: {}", shortened(what), failure.text());
        Box::pin(self.refuse(entry, failure.code().as_str(), reason)).await
    }
}
