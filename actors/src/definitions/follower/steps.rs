//! Executes the steps of an entry at the destination, each once.

use std::collections::BTreeSet;

use oms_core::{DdlAnnouncement, DdlExecutor, DdlStatementKind, Failure, TableName, codes};
use oms_schema::{DdlSelection as _, DdlSession, DdlStatement, DdlStep};

use super::{
    super::{
        entry::{DdlEntry, EntryState},
        followed::without_phase,
        group::GroupMark,
        selection::TakenNames,
        verdict::{kind, shortened},
    },
    DdlReplicator,
};
use crate::definitions::applied::save_applied;

impl DdlReplicator {
    /// The tables that a statement is about, at the source and at the destination.
    pub(super) fn concerned(&self, entry: &DdlEntry) -> Vec<(TableName, TableName)> {
        let concerned = self.judge_entry(entry).concerned;
        let state = self.history.state.lock();
        let nothing = TakenNames::default();
        let selection = state.selection(&self.parts.selection, &nothing);
        let named = concerned.into_iter();
        named
            .filter_map(|from| selection.destination(&from).map(|to| (from, to)))
            .collect()
    }

    /// An index that the source does not have could make the statement fail, or be adopted by a foreign key.
    async fn drop_lookup_indexes(&self, entry: &DdlEntry) -> Result<(), Failure> {
        let statement = entry.parse();
        let empties = |kind| {
            matches!(
                kind,
                DdlStatementKind::TruncateTable | DdlStatementKind::TruncatePartition
            )
        };
        if entry.begun || statement.is_ok_and(|s| empties(kind(&s))) {
            return Ok(());
        }
        let tables: Vec<TableName> = self.concerned(entry).into_iter().map(|(_, to)| to).collect();
        self.parts.sink.drop_lookup_indexes(&tables).await.map(drop)
    }

    /// Announces the remaining steps and closes the entry.
    pub(super) async fn announce(&self, mut entry: DdlEntry) -> Result<(), Failure> {
        let claim = self.history.claim.lock().clone();
        let mut tables = self.concerned(&entry);
        tables.extend(self.detached_concerned(&entry));
        let statement = entry.parse();
        let mut announcement = DdlAnnouncement {
            number: (entry.number, 0),
            kind: statement.as_ref().map_or(DdlStatementKind::Other, kind),
            statement: String::new(),
            // Polling empties a table that it cannot compare any more, and logs all its rows again.
            is_rebuild: entry.position.ends_polling_cycle()
                && matches!(statement, Ok(DdlStatement::TruncateTable { .. })),
            tables,
            position: entry.position.clone(),
            source_time_us: entry.source_time_us,
            coordinates: entry.coordinates.clone(),
        };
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

    /// Executes the steps that are left and closes the entry.
    pub(super) async fn execute(&self, mut entry: DdlEntry) -> Result<(), Failure> {
        if self.judge.announces {
            // A statement in progress is not recorded: the destination knows whether it was published.
            return self.announce(entry).await;
        }
        self.drop_lookup_indexes(&entry).await?;
        let settings = self.judge.destination.session_statements();
        let claim = self.history.claim.lock().clone();
        // Under the component's lock from here on: whether a step ran is asked when no former owner's can run any more.
        let mut definer = claim.definer(&settings).await?;
        if entry.begun
            && let Err(failure) = definer
                .settle(&Vec::from_iter(self.destinations().iter().map(String::as_str)))
                .await
        {
            return self.refused(entry, definer, "an interrupted step", failure).await;
        }
        // Restores the user's session settings for the later statements; the earlier session is gone.
        let set = entry.steps.iter().take(entry.done).map(|step| &step.sql);
        for sql in set.filter(|sql| DdlStep::is_setting(sql)) {
            definer.execute(sql).await?;
        }
        let mut session = DdlSession::default();
        while let Some(step) = entry.steps.get(entry.done).cloned() {
            if let Some(reason) = step.guard {
                match self.parts.ports.finds_row(&step.sql).await {
                    Ok(false) => entry.done += 1,
                    Ok(true) => {
                        definer.close().await;
                        let code = codes::schema::CONSTRUCT_NOT_SUPPORTED;
                        return Box::pin(self.refuse(entry, code.as_str(), reason)).await;
                    }
                    Err(failure) => return self.refused(entry, definer, &step.sql, failure).await,
                }
                continue;
            }
            if !step.facts.is_empty() && !step.repeatable {
                let tables: BTreeSet<TableName> = step.facts.iter().map(|f| f.table.clone()).collect();
                let tables: Vec<TableName> = tables.into_iter().collect();
                let found = self.parts.ports.look_up(&tables).await?;
                if step.has_run(&|name| found.get(name).cloned().flatten()) {
                    entry.done += 1;
                    entry.begun = false;
                    continue;
                }
            } else if entry.begun && !step.repeatable {
                definer.close().await;
                let reason = format!(
                    "whether this was executed is not known, because its owner ended meanwhile: {}",
                    shortened(&step.sql)
                );
                return Box::pin(self.refuse(entry, codes::apply::DDL_UNDECIDED.as_str(), reason)).await;
            }
            let statements = step.statements(&mut session, self.judge.destination.flavor);
            let statements = Box::pin(self.marked(&entry, statements)).await?;
            entry.begun = true;
            self.history.keep(&entry).await?;
            for sql in statements {
                if let Err(failure) = definer.execute(&sql).await {
                    // If the destination refused it, it did not run.
                    entry.begun = false;
                    return self.refused(entry, definer, &sql, failure).await;
                }
            }
            entry.done += 1;
            entry.begun = false;
        }
        definer.close().await;
        save_applied(&*self.history.writer()?, &std::mem::take(&mut entry.after)).await?;
        self.close(entry, EntryState::Done).await
    }

    /// A failure that passes leaves the entry as it was kept; any other refuses the statement.
    async fn refused(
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
