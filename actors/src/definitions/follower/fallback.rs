//! Hands a statement that cannot be replicated over to the table states, and takes rebuilt tables back.

use std::collections::BTreeSet;

use oms_apply::EventSource;
use oms_connector::SchemaChange;
use oms_core::{ErrorCode, Failure, Position, TableName, codes};
use oms_schema::{DdlStatement, SchemaTracker};

use super::DdlReplicator;
use crate::definitions::{
    applied::{has_applied, save_applied},
    backlog::DdlBacklog,
    baseline::databases_of,
    entry::{DdlEntry, EntryState},
    table_fallback::SchemaChangeRefusal,
    verdict::shortened,
};

impl DdlReplicator {
    /// Leaves out the tables that are not streaming now.
    pub(super) fn note_detached(&self) {
        if let Some(states) = &self.parts.table_states {
            self.history.state.lock().detached = states.detached();
        }
    }

    /// Gives the tables on which a statement was not executed their definition before it as their baseline, unless they have one.
    pub(super) async fn keep_baselines(
        &self,
        statement: &DdlStatement,
        before: &SchemaTracker,
    ) -> Result<(), Failure> {
        let (judge, detached) = (&self.judge, self.history.state.lock().detached.clone());
        for name in statement.objects().into_iter().filter(|name| {
            !judge.announces && detached.contains(name) && judge.selection.choices.of(name).is_none()
        }) {
            if let Some((table, to)) = before.table(name).zip(judge.selection.named.get(name))
                && !has_applied(&*self.history.records, to).await?
            {
                let converted = oms_schema::convert_table(
                    table,
                    &name.database,
                    &judge.facts.traits,
                    &judge.destination,
                    &judge.options,
                );
                save_applied(&*self.history.writer()?, &[(to.clone(), converted.definition)]).await?;
            }
        }
        Ok(())
    }

    /// The statement as a change of whole tables; `None` if only the user can decide about it.
    fn schema_change(
        &self,
        entry: &DdlEntry,
        code: ErrorCode,
        reason: &str,
    ) -> Option<(SchemaChange, SchemaChangeRefusal)> {
        let parsed = entry.logged();
        let state = self.history.state.lock().clone();
        if entry.decided_at_ms != 0 || !self.judge.colliding(&state, entry).is_empty() {
            return None;
        }
        let is_view = |name: &TableName| state.tracker().has_view(name);
        // Creating a table from the catalog fails in the same way, unless it needs one that is not streaming. A queue creates none.
        let is_hopeless = state.detached.is_empty() && !self.judge.announces;
        let needs_user = is_hopeless
            && matches!(&parsed.statement, Some(DdlStatement::CreateTable(create)) if create.query.is_none());
        let objects = match &parsed.statement {
            Some(DdlStatement::CreateTable(create)) => [create.table.clone()].into(),
            _ => parsed.changed_objects(state.tables(&self.parts.selection).keys().chain(&state.detached))?,
        };
        let views = objects.iter().filter(|name| is_view(name)).count();
        let are_views = views > 0 || matches!(parsed.statement, Some(DdlStatement::CreateView(_)));
        let has_tables = objects.iter().any(|name| state.tracker().table(name).is_some());
        let unhelped = [
            codes::dst::PRIVILEGE_MISSING,
            codes::filter::NOT_USABLE,
            codes::import::KEY_NOT_USABLE,
        ];
        let mut after = state.tracker().clone();
        if let Some(statement) = &parsed.statement {
            // If the statement does not apply, no table becomes a tool's.
            let _ = after.apply(statement, &entry.context);
        }
        let is_tools = |name: &TableName| {
            state
                .tracker()
                .online_base(name)
                .or(after.online_base(name))
                .is_some()
        };
        let objects: BTreeSet<TableName> = objects.into_iter().filter(|name| !is_tools(name)).collect();
        let obstacle = (needs_user || unhelped.contains(&code)).then_some("that would not help");
        let obstacle = obstacle.or(SchemaChangeRefusal::from_ddl(&parsed).obstacle);
        let description = format!("{}: {reason}", shortened(&entry.statement));
        (!(objects.is_empty() || are_views && has_tables)).then(|| {
            (
                parsed.schema_change(objects, are_views, description),
                SchemaChangeRefusal { code, obstacle },
            )
        })
    }

    /// Schedules a rebuild of the statement's tables or parks them, and closes it. Otherwise stops the project before it.
    pub(super) async fn refuse(
        &self,
        mut entry: DdlEntry,
        code: &str,
        mut reason: String,
    ) -> Result<(), Failure> {
        let known = ErrorCode::find(code).unwrap_or(codes::apply::DDL_UNDECIDED);
        if let Some(states) = &self.parts.table_states
            && let Some((change, refusal)) = self.schema_change(&entry, known, &reason)
        {
            let forgotten = self.judge_entry(&entry).forgotten;
            let obstacle = match states.were_requested_after(&change) {
                true => None,
                false => states.take_over(&change, refusal).await?,
            };
            match obstacle {
                Some(_) if refusal.obstacle.is_some() => {}
                Some(obstacle) => reason = format!("{reason}; it is not rebuilt: {obstacle}"),
                None => {
                    self.note_detached();
                    let is_parsed = entry.logged().statement.is_some();
                    entry.forgotten = match is_parsed {
                        true => forgotten,
                        false => change.objects.into_iter().collect(),
                    };
                    if self.judge.announces {
                        let refusal = Some(format!("{code} {reason}"));
                        return Box::pin(self.announce_as_logged(entry, refusal)).await;
                    }
                    entry.outcome =
                        format!("not executed; its tables are rebuilt or parked: {code} {reason}");
                    return self.close(entry, EntryState::Done).await;
                }
            }
        }
        let objects = self
            .schema_change(&entry, known, &reason)
            .map(|(change, _)| change.objects);
        let failure = self.wait(entry, code, reason).await;
        let table = objects.iter().filter(|objects| objects.len() == 1).flatten();
        Err(table.fold(failure, Failure::about_table))
    }

    /// Prepares the history for tables that join at `at`. It reads those that it lacks, and the `doubted` ones. Gives the tables
    /// that it lacks and that have changed again since.
    pub(crate) async fn take_back(
        &self,
        tables: &[TableName],
        doubted: &BTreeSet<TableName>,
        log: &dyn EventSource,
        at: &Position,
    ) -> Result<Vec<TableName>, Failure> {
        let mut state = self.history.state.lock().clone();
        let is_unknown = |name: &&TableName| state.tracker().table(name).is_none() || doubted.contains(name);
        let unknown = tables.iter().filter(is_unknown).cloned().collect();
        let read = self.parts.ports.existing(&unknown).await?;
        let mut changed = Vec::new();
        if !read.is_empty() {
            let present = self
                .parts
                .ports
                .read_source(&databases_of(&read), Some(&read))
                .await?;
            if let Some((name, reason)) = present.unreadable.first() {
                let failure = Failure::new(
                    codes::schema::STATEMENT_NOT_UNDERSTOOD,
                    format!("{name}: {reason}"),
                );
                return Err(failure.of_table(name));
            }
            let read = Vec::from_iter(read);
            let backlog = DdlBacklog::read(&state, log, at, &present.read_at, &read).await?;
            backlog.adopt(&mut state.snapshot.tracker, &present.tracker, &read);
            changed = read;
            changed.retain(|name| state.tracker().table(name).is_none());
        }
        let snapshot = &mut state.snapshot;
        snapshot.left_out_tables.retain(|name| !tables.contains(name));
        snapshot
            .left_out_columns
            .retain(|(name, _)| !tables.contains(name));
        if state.snapshot != self.history.state.lock().snapshot {
            self.history.save(state).await?;
        }
        Ok(changed)
    }
}
