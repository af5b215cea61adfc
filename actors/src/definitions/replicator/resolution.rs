//! Chooses what happens to an open entry: it is executed, passed over, skipped or refused.

use std::{collections::BTreeSet, sync::Arc};

use oms_connector::SchemaEffect;
use oms_core::{Failure, TableName, TableSchema, codes};
use oms_plan::DdlPolicy;
use oms_schema::DdlStep;

use super::{DdlReplicator, taken_names::NewNames};
use crate::definitions::{
    decision::{Decision, Permissions, decide},
    entry::{DdlDecision, DdlEntry, EntryState},
    verdict::{DdlAction, DdlVerdict, unusable_key},
};

/// A verdict in the terms of [`decide`].
struct StatementPlan {
    effect: SchemaEffect,
    steps: Vec<DdlStep>,
    /// What will differ at the destination, or why there are no steps.
    notes: Vec<String>,
    /// The error code in case the statement is refused.
    refusal_code: String,
}

impl StatementPlan {
    fn new(effect: SchemaEffect, steps: Vec<DdlStep>, notes: Vec<String>) -> Self {
        Self {
            effect,
            steps,
            notes,
            refusal_code: codes::schema::CONSTRUCT_NOT_SUPPORTED.to_string(),
        }
    }
}

impl DdlReplicator {
    /// Handles an open entry: as the user has decided, or else by its verdict. Without either, its remaining steps are executed.
    pub(super) async fn resolve(&self, entry: DdlEntry, judged: Option<DdlVerdict>) -> Result<(), Failure> {
        if let Some(decision) = self.new_decision(&entry) {
            let verdict = judged.unwrap_or_else(|| self.verdict_for_entry(&entry));
            return Box::pin(self.apply_decision(entry, decision, verdict)).await;
        }

        match judged {
            Some(verdict) => Box::pin(self.apply_verdict(entry, verdict)).await,
            None => self.run(entry).await,
        }
    }

    /// The user's latest decision about an entry, unless it was applied already.
    fn new_decision(&self, entry: &DdlEntry) -> Option<&DdlDecision> {
        self.deps
            .decisions
            .iter()
            .filter(|decision| {
                decision.number == entry.number && decision.decided_at_ms > entry.decided_at_ms
            })
            .max_by_key(|decision| decision.decided_at_ms)
    }

    /// Skips the statement, or executes the user's statements instead of it.
    async fn apply_decision(
        &self,
        mut entry: DdlEntry,
        decision: &DdlDecision,
        verdict: DdlVerdict,
    ) -> Result<(), Failure> {
        entry.after.clear();
        entry.decided_at_ms = decision.decided_at_ms;
        entry.forgotten = verdict.forgotten;

        let is_skipped = decision.statements.is_empty();
        if is_skipped && entry.error_code == codes::apply::DDL_AT_OTHER_SITE.as_str() {
            return Box::pin(self.skip_at_other_site(entry)).await;
        }

        // Tables whose destination names collide are left out, or their rows would go into another table.
        let colliding = self.planner.colliding(&self.history.state.lock(), &entry);
        entry.left_out = colliding.into_iter().map(|name| (name, Vec::new())).collect();

        if is_skipped {
            let missing = self.missing_columns(&entry, &verdict.concerned).await?;
            entry.left_out.extend(missing);
            entry.outcome = left_out_summary(&entry);
            return Box::pin(self.skip(entry, &verdict.concerned)).await;
        }

        entry.steps = decision
            .statements
            .iter()
            .map(|sql| DdlStep::of_user(sql))
            .collect();
        entry.done = 0;
        entry.begun = false;
        entry.outcome = "as the user wrote it".to_owned();
        self.run(entry).await
    }

    /// Closes a statement that the user has skipped. If that adopts a table of a group's site, its links are told first.
    async fn skip(&self, mut entry: DdlEntry, concerned: &BTreeSet<TableName>) -> Result<(), Failure> {
        if entry.error_code == codes::apply::TABLE_NAME_TAKEN.as_str() {
            let notices = self.adoption_notices(&entry, concerned)?;
            if !notices.is_empty() {
                entry.steps = notices;
                entry.done = 0;
                return self.run(entry).await;
            }
        }
        self.close(entry, EntryState::Skipped).await
    }

    /// Handles a statement about which the user has made no new decision.
    async fn apply_verdict(&self, mut entry: DdlEntry, verdict: DdlVerdict) -> Result<(), Failure> {
        if let Some(origin) = Box::pin(self.origin(&entry, &verdict)).await? {
            return Box::pin(self.track(entry, verdict, origin)).await;
        }

        let mut permissions = Permissions::new(DdlPolicy::FollowLog, self.planner.announces);
        let plan = match verdict.verdict {
            DdlAction::Pass(reason) => StatementPlan::new(SchemaEffect::Nothing, Vec::new(), vec![reason]),
            DdlAction::Refuse { code, reason } => StatementPlan {
                refusal_code: code,
                ..StatementPlan::new(SchemaEffect::Definition, Vec::new(), vec![reason])
            },
            DdlAction::Execute {
                mut steps,
                notes,
                is_inexact,
                after,
            } => {
                entry.after = after;
                if let Some(reason) = self.journal_obstacle(&entry, &verdict.concerned)? {
                    let code = codes::apply::DDL_WITHOUT_JOURNAL_KEY;
                    return Err(Box::pin(self.wait(entry, code.as_str(), reason)).await);
                }

                match Box::pin(self.new_names(&entry, &steps, &verdict.concerned)).await? {
                    NewNames::Free => {}
                    NewNames::Adoptable => steps.extend(self.adoption_notices(&entry, &verdict.concerned)?),
                    NewNames::Taken(table) => {
                        let code = codes::apply::TABLE_NAME_TAKEN;
                        let reason =
                            format!("the destination has a table {table} already, with rows of its own");
                        return Err(Box::pin(self.wait(entry, code.as_str(), reason)).await);
                    }
                }

                // A rebuild is preferred to steps that give the existing rows other values than the source has.
                if is_inexact && self.may_rebuild(&verdict.concerned).await? {
                    permissions.may_rebuild = true;
                    StatementPlan::new(SchemaEffect::Values, steps, notes)
                } else {
                    StatementPlan::new(SchemaEffect::Alteration, steps, notes)
                }
            }
        };

        match decide(plan.effect, permissions) {
            Decision::Skip => {
                entry.forgotten = verdict.forgotten;
                entry.outcome = plan.notes.concat();
                self.pass(entry).await
            }
            Decision::Execute | Decision::Announce => {
                entry.steps = plan.steps;
                entry.notes = plan.notes;
                entry.outcome = String::new();
                self.run(entry).await
            }
            // The table states choose between a rebuild, parking and a stop.
            _ => Box::pin(self.refuse(entry, &plan.refusal_code, plan.notes.join("; "))).await,
        }
    }

    /// Whether these tables would be rebuilt without asking the user.
    async fn may_rebuild(&self, tables: &BTreeSet<TableName>) -> Result<bool, Failure> {
        let Some(states) = &self.deps.table_states else {
            return Ok(false);
        };
        Ok(states.rebuild_obstacle(tables).await?.is_none())
    }

    /// Closes a statement that changes no streaming table. A queue still gets it if it is about a detached one.
    async fn pass(&self, entry: DdlEntry) -> Result<(), Failure> {
        if !self.detached_concerned(&entry).is_empty() {
            return Box::pin(self.announce_as_logged(entry, None)).await;
        }
        self.close(entry, EntryState::Passed).await
    }

    /// Marks the entry as running, and executes its remaining steps.
    async fn run(&self, mut entry: DdlEntry) -> Result<(), Failure> {
        Box::pin(self.check_generated_keys(&entry)).await?;

        entry.state = EntryState::Running;
        entry.error_code.clear();
        Box::pin(self.execute(entry)).await
    }

    /// The columns that the destination lacks in the tables of a skipped statement. A table without columns is left out whole.
    async fn missing_columns(
        &self,
        entry: &DdlEntry,
        concerned: &BTreeSet<TableName>,
    ) -> Result<Vec<(TableName, Vec<String>)>, Failure> {
        if self.planner.announces {
            return Ok(Vec::new());
        }

        let after = self.history_after(entry, EntryState::Skipped)?;
        let tables = after.tables_among(&self.deps.selection, concerned.iter().cloned());

        let mut left_out = Vec::new();
        for (from, to) in &tables {
            let Some(source) = self.schema_in(&after, from)? else {
                continue;
            };
            match self.columns_missing_at(source, to).await? {
                None => left_out.push((from.clone(), Vec::new())),
                Some(columns) if columns.is_empty() => {}
                Some(columns) => left_out.push((from.clone(), columns)),
            }
        }
        Ok(left_out)
    }

    /// The replicated columns of `source` that the destination's table lacks; `None` if the table cannot be replicated at all.
    async fn columns_missing_at(
        &self,
        source: Arc<TableSchema>,
        destination: &TableName,
    ) -> Result<Option<Vec<String>>, Failure> {
        let Ok(source) = self.deps.selection.choices.seen(source) else {
            return Ok(None);
        };
        if unusable_key(&source).is_some() || self.lacks_journal_key(&source)? {
            return Ok(None);
        }

        let found = self
            .deps
            .sink
            .load_tables(std::slice::from_ref(destination))
            .await?;
        let Some(destination) = found.into_iter().next().flatten() else {
            return Ok(None);
        };

        let missing = source
            .columns
            .iter()
            .filter(|column| column.generated.is_none() && destination.column_index(&column.name).is_none())
            .map(|column| column.name.clone())
            .collect();
        Ok(Some(missing))
    }
}

/// The outcome of a skipped statement, with the tables and columns that are no longer replicated.
fn left_out_summary(entry: &DdlEntry) -> String {
    let mut clauses = vec!["skipped by the user".to_owned()];
    for (table, columns) in &entry.left_out {
        let clause = if columns.is_empty() {
            format!(
                "{table} is no longer replicated: it is not at the destination, or its filter and columns do not fit it"
            )
        } else {
            format!(
                "columns of {table} that are not at the destination: {}",
                columns.join(", ")
            )
        };
        clauses.push(clause);
    }
    for table in &entry.forgotten {
        clauses.push(format!(
            "what {table} is like now is not known; it is no longer replicated"
        ));
    }
    clauses.join("; ")
}
