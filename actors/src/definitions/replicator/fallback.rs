//! Hands a statement that cannot be replicated over to the table states, and takes rebuilt tables back.

use std::collections::BTreeSet;

use oms_apply::EventSource;
use oms_connector::SchemaChange;
use oms_core::{ErrorCode, Failure, Position, TableName, codes};
use oms_schema::{DdlSelection as _, DdlStatement, SchemaTracker};

use super::DdlReplicator;
use crate::definitions::{
    applied::{has_applied, save_applied},
    backlog::DdlBacklog,
    baseline::databases_of,
    entry::{DdlEntry, EntryState},
    history_state::HistoryState,
    parsed_ddl::ParsedDdl,
    selection::TakenNames,
    table_fallback::SchemaChangeRefusal,
    verdict::shortened,
};

const FUTILE: &str = "that would not help";
/// The errors with which existing rows refuse a new constraint.
const CONSTRAINT_ERRORS: [ErrorCode; 3] = [
    codes::dst::STATEMENT_FAILED,
    codes::dst::VALUE_NOT_REPRESENTABLE,
    codes::apply::ROW_EXISTS,
];
const ROWS_IN_TRANSIT_HINT: &str = "if this site has rows that break a new constraint, the DDL site lacked them then; \
                                    correct them here, and run `omsnode group resume`";

impl DdlReplicator {
    /// Leaves out the tables that are not streaming now.
    pub(super) fn note_detached(&self) {
        if let Some(states) = &self.deps.table_states {
            self.history.state.lock().detached = states.detached();
        }
    }

    /// A statement is not executed on detached tables. Stores their definitions from before it as their baselines, unless they
    /// have one.
    pub(super) async fn keep_baselines(
        &self,
        statement: &DdlStatement,
        before: &SchemaTracker,
    ) -> Result<(), Failure> {
        let planner = &self.planner;
        if planner.announces {
            return Ok(());
        }

        let detached = self.history.state.lock().detached.clone();
        for name in statement.objects() {
            if !detached.contains(name) || planner.selection.choices.of(name).is_some() {
                continue;
            }
            let Some((table, to)) = before.table(name).zip(planner.selection.named.get(name)) else {
                continue;
            };
            if has_applied(&*self.history.records, to).await? {
                continue;
            }

            let converted = oms_schema::convert_table(
                table,
                &name.database,
                &planner.facts.traits,
                &planner.destination,
                &planner.options,
            );
            save_applied(&*self.history.writer()?, &[(to.clone(), converted.definition)]).await?;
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
        if entry.decided_at_ms != 0 || !self.planner.colliding(&state, entry).is_empty() {
            return None;
        }

        let tracker = state.tracker();
        let mut objects = match &parsed.statement {
            Some(DdlStatement::CreateTable(create)) => [create.table.clone()].into(),
            _ => parsed.changed_objects(state.tables(&self.deps.selection).keys().chain(&state.detached))?,
        };

        // One change is about tables or about views, never about both.
        let are_views = objects.iter().any(|name| tracker.has_view(name))
            || matches!(parsed.statement, Some(DdlStatement::CreateView(_)));
        let has_tables = objects.iter().any(|name| tracker.table(name).is_some());
        if are_views && has_tables {
            return None;
        }

        remove_online_tool_tables(&mut objects, tracker, &parsed);
        if objects.is_empty() {
            return None;
        }

        let obstacle = if self.is_rebuild_futile(&parsed, &state, code) {
            Some(FUTILE)
        } else if are_views {
            None
        } else {
            let none_taken = TakenNames::default();
            let selection = state.selection(&self.deps.selection, &none_taken);
            SchemaChangeRefusal::from_ddl(&parsed, |name| selection.destination(name).is_some()).obstacle
        };
        let description = format!("{}: {reason}", shortened(&entry.statement));
        let change = parsed.schema_change(objects, are_views, description);
        Some((change, SchemaChangeRefusal { code, obstacle }))
    }

    /// Whether a rebuild would fail in the same way as the statement.
    fn is_rebuild_futile(&self, parsed: &ParsedDdl, state: &HistoryState, code: ErrorCode) -> bool {
        const RECURRING_ERRORS: [ErrorCode; 3] = [
            codes::dst::PRIVILEGE_MISSING,
            codes::filter::NOT_USABLE,
            codes::import::KEY_NOT_USABLE,
        ];
        if RECURRING_ERRORS.contains(&code) {
            return true;
        }

        // Creating the table from the catalog fails too, unless the statement failed for lack of a detached table. A queue
        // creates no tables.
        let is_plain_create =
            matches!(&parsed.statement, Some(DdlStatement::CreateTable(create)) if create.query.is_none());
        is_plain_create && state.detached.is_empty() && !self.planner.announces
    }

    /// Schedules a rebuild of the statement's tables or parks them, and closes it. Otherwise stops the project before it.
    pub(super) async fn refuse(
        &self,
        mut entry: DdlEntry,
        code: &str,
        mut reason: String,
    ) -> Result<(), Failure> {
        let known_code = ErrorCode::find(code).unwrap_or(codes::apply::DDL_UNDECIDED);

        if let Some(states) = &self.deps.table_states
            && let Some((change, refusal)) = self.schema_change(&entry, known_code, &reason)
        {
            let forgotten = self.verdict_for_entry(&entry).forgotten;
            let obstacle = if states.were_requested_after(&change) {
                None
            } else {
                states.take_over(&change, refusal).await?
            };

            let Some(obstacle) = obstacle else {
                self.note_detached();
                let is_parsed = entry.logged().statement.is_some();
                entry.forgotten = if is_parsed {
                    forgotten
                } else {
                    change.objects.into_iter().collect()
                };
                return self.close_handed_over(entry, code, &reason).await;
            };
            if refusal.obstacle != Some(FUTILE) {
                reason = format!("{reason}; it is not rebuilt: {obstacle}");
            }
        }

        if self.deps.group.is_some() && CONSTRAINT_ERRORS.contains(&known_code) {
            reason = format!("{reason}; {ROWS_IN_TRANSIT_HINT}");
        }

        let change = self.schema_change(&entry, known_code, &reason);
        let only_table = match change {
            Some((mut change, _)) if change.objects.len() == 1 => change.objects.pop_first(),
            _ => None,
        };
        let failure = self.wait(entry, code, reason).await;
        match only_table {
            Some(table) => Err(failure.about_table(&table)),
            None => Err(failure),
        }
    }

    /// Closes a refused statement whose tables are rebuilt or parked. A queue still gets the statement.
    async fn close_handed_over(&self, mut entry: DdlEntry, code: &str, reason: &str) -> Result<(), Failure> {
        if self.planner.announces {
            let refusal = Some(format!("{code} {reason}"));
            return Box::pin(self.announce_as_logged(entry, refusal)).await;
        }

        entry.outcome = format!("not executed; its tables are rebuilt or parked: {code} {reason}");
        self.close(entry, EntryState::Done).await
    }

    /// Prepares the history for tables that join at `at`: reads the definitions that it lacks, and those of the `doubted` tables.
    /// Returns the tables that stay unknown, because they have changed again since `at`.
    pub(crate) async fn take_back(
        &self,
        tables: &[TableName],
        doubted: &BTreeSet<TableName>,
        log: &dyn EventSource,
        at: &Position,
    ) -> Result<Vec<TableName>, Failure> {
        let mut state = self.history.state.lock().clone();
        let unknown = tables
            .iter()
            .filter(|name| state.tracker().table(name).is_none() || doubted.contains(name))
            .cloned()
            .collect();
        let existing = self.deps.ports.existing(&unknown).await?;
        let changed_again = self.read_definitions_at(&mut state, existing, log, at).await?;

        // The copy has made up for what skipped statements left out.
        let snapshot = &mut state.snapshot;
        snapshot.left_out_tables.retain(|name| !tables.contains(name));
        snapshot
            .left_out_columns
            .retain(|(name, _)| !tables.contains(name));

        if state.snapshot != self.history.state.lock().snapshot {
            self.history.save(state).await?;
        }
        Ok(changed_again)
    }

    /// Adds to `state` the definitions that these tables had at `at`. Returns the tables that it lacks afterwards.
    async fn read_definitions_at(
        &self,
        state: &mut HistoryState,
        tables: BTreeSet<TableName>,
        log: &dyn EventSource,
        at: &Position,
    ) -> Result<Vec<TableName>, Failure> {
        if tables.is_empty() {
            return Ok(Vec::new());
        }

        let present = self
            .deps
            .ports
            .read_source(&databases_of(&tables), Some(&tables))
            .await?;
        if let Some((name, reason)) = present.unreadable.first() {
            let failure = Failure::new(
                codes::schema::STATEMENT_NOT_UNDERSTOOD,
                format!("{name}: {reason}"),
            );
            return Err(failure.of_table(name));
        }

        let mut tables = Vec::from_iter(tables);
        let backlog = DdlBacklog::read(state, log, at, &present.read_at, &tables).await?;
        backlog.adopt(&mut state.snapshot.tracker, &present.tracker, &tables);

        tables.retain(|name| state.tracker().table(name).is_none());
        Ok(tables)
    }
}

/// Removes the work tables of online schema change tools: those that are one before the statement, or after it.
fn remove_online_tool_tables(objects: &mut BTreeSet<TableName>, before: &SchemaTracker, parsed: &ParsedDdl) {
    let mut after = before.clone();
    if let Some(statement) = &parsed.statement {
        // A statement that does not apply creates no work table.
        let _ = after.apply(statement, &parsed.context);
    }
    objects.retain(|name| before.online_base(name).is_none() && after.online_base(name).is_none());
}
