//! Records each statement, and stops at those about selected tables until they are confirmed.

use std::collections::BTreeSet;

use oms_apply::AfterDdl;
use oms_connector::SchemaEffect;
use oms_core::{Failure, Position, TableName, Watermark, codes};
use oms_plan::DdlPolicy;
use oms_schema::DdlStatement;

use super::{StopPolicy, tracked_schema};
use crate::definitions::{
    decision::{Decision, Permissions, decide},
    entry::{DdlEntry, EntryState, ManualEntry},
    history_state::HistoryState,
    manual_ddl::DdlPosition,
    parsed_ddl::{ParsedDdl, recoded_column},
    verdict::shortened,
};

impl StopPolicy {
    /// Closes the statement that stopped the project if it was confirmed since. All rows before it are applied, and the destination
    /// no longer fits their definition.
    pub(super) async fn pass_confirmed(&self) -> Result<(), Failure> {
        let Some(entry) = self.history.open_entry() else {
            return Ok(());
        };
        let at = DdlPosition {
            position: entry.position.clone(),
            in_transaction: entry.in_transaction,
        };

        match &entry.manual {
            Some(manual) if self.deps.stops.confirmations(&at) > manual.confirmations => {
                self.close(entry, EntryState::Done).await
            }
            _ => Ok(()),
        }
    }

    async fn close(&self, entry: DdlEntry, state: EntryState) -> Result<(), Failure> {
        let outcome = match state {
            EntryState::Done => "applied by hand",
            _ => "about nothing that is selected",
        };
        let entry = DdlEntry {
            outcome: outcome.to_owned(),
            ..entry
        };
        self.history.close(entry, state).await
    }

    /// The tables of the history that a statement may redefine.
    fn affected(&self, state: &HistoryState, ddl: &ParsedDdl) -> BTreeSet<TableName> {
        let run = self.tables.lock();
        let known = state
            .tracker()
            .tables()
            .map(|(name, _)| name)
            .chain(state.snapshot.catalog.keys().cloned());

        // The decoder knows better than a search for names whether a statement is about one of its tables.
        known
            .filter(|name| !(ddl.logged.context.unrelated && run.contains_key(name)))
            .filter(|name| ddl.may_redefine(name))
            .collect()
    }

    /// The entry of a statement, with its effect on the history. It replaces an open one.
    fn entry(&self, ddl: &ParsedDdl, checkpoint: &Watermark) -> DdlEntry {
        let state = self.history.state.lock();
        let affected = self.affected(&state, ddl);
        let tracked = can_track(&state, ddl);

        // A definition stays known only if the tracker had it right, and can apply the statement to it.
        let named = ddl.named_objects();
        let forgotten = affected
            .iter()
            .filter(|name| !(tracked && named.contains(name) && agrees_with_catalog(&state, name)))
            .cloned()
            .collect();

        let now_ms = self.deps.context.clock.now_ms();
        let manual = ManualEntry {
            confirmations: self.deps.stops.confirmations(&DdlPosition::from_ddl(&ddl.logged)),
            tracked,
            redefined: redefined_tables(&state, &affected),
        };
        let number = state.snapshot.number + 1;

        DdlEntry {
            forgotten,
            manual: Some(manual),
            ..DdlEntry::new(number, &ddl.logged, ddl.context.clone(), Some(checkpoint), now_ms)
        }
    }

    /// Why an import that ran during the statement may have copied wrong values.
    fn import_damage(&self, entry: &DdlEntry) -> Option<String> {
        let (imported, import_end) = self.deps.settings.imported.as_ref()?;
        let is_during_import = entry.position <= *import_end;
        if !is_during_import {
            return None;
        }

        let done = DdlEntry {
            state: EntryState::Done,
            ..entry.clone()
        };
        let mut after = self.history.state.lock().clone();
        after.advance(done).ok()?;

        let tables = self.tables.lock();
        for (name, before) in tables.iter() {
            let is_redefined = !after.snapshot.catalog.contains_key(name);
            if imported.contains(name)
                && is_redefined
                && let Some(schema) = tracked_schema(&after, name)
                && let Some(column) = recoded_column(&before.schema, &schema)
            {
                return Some(format!(
                    "column `{column}` of {name} was changed during the full import, which may have misread its values"
                ));
            }
        }
        None
    }
}

/// Whether the tracker can apply a statement.
fn can_track(state: &HistoryState, ddl: &ParsedDdl) -> bool {
    // CREATE TABLE IF NOT EXISTS is logged even if the table exists with another definition.
    if ddl.creates_if_not_exists() {
        return false;
    }
    let Some(statement) = &ddl.statement else {
        return false;
    };
    state.tracker().clone().apply(statement, &ddl.context).is_ok()
}

/// The tables whose definitions from the catalog end with a statement: the `affected` ones and their children, because
/// foreign keys name the columns of their parents.
fn redefined_tables(state: &HistoryState, affected: &BTreeSet<TableName>) -> Vec<TableName> {
    let mut redefined = Vec::new();
    for (name, schema) in &state.snapshot.catalog {
        if affected.contains(name) || schema.cascades.iter().any(|key| affected.contains(&key.parent)) {
            redefined.push(name.clone());
        }
    }
    redefined
}

/// Whether the parsed definition has the columns that the catalog showed.
fn agrees_with_catalog(state: &HistoryState, name: &TableName) -> bool {
    let Some(shown) = state.snapshot.catalog.get(name) else {
        return true;
    };
    let Some(parsed) = state.tracker().table(name) else {
        return true;
    };

    let shown_names = shown.columns.iter().map(|column| &column.name);
    let parsed_names = parsed.columns.iter().map(|column| &column.name);
    shown_names.eq(parsed_names)
}

impl StopPolicy {
    /// As [`oms_apply::DdlHandler::concerns`].
    pub(crate) fn concerns(&self, ddl: &ParsedDdl) -> bool {
        if !ddl.logged.context.unrelated || self.history.open_entry().is_some() {
            return true;
        }

        let state = self.history.state.lock();
        let tracker = state.tracker();
        if let Some((table, _)) = ddl.created() {
            return tracker.follows_database(&table.database);
        }

        match &ddl.statement {
            Some(DdlStatement::AlterDatabase { name, .. }) => tracker.follows_database(name),
            Some(DdlStatement::Other(other)) => other
                .trigger
                .as_ref()
                .is_some_and(|trigger| tracker.fills(trigger)),
            _ if ddl.is_unparsed_create() => {
                let mut selected = self.deps.settings.tables.iter();
                selected.any(|table| ddl.may_name_database(&table.source.database))
            }
            _ => !self.affected(&state, ddl).is_empty(),
        }
    }

    /// As [`oms_apply::DdlHandler::on_ddl`].
    pub(crate) async fn on_ddl(&self, ddl: &ParsedDdl, checkpoint: &Watermark) -> Result<AfterDdl, Failure> {
        let at = DdlPosition::from_ddl(&ddl.logged);
        let is_closed = self
            .history
            .state
            .lock()
            .has_closed(&at.position, at.in_transaction);
        if is_closed {
            return Ok(AfterDdl::Continue);
        }

        let truncate = self.truncate_to_send(ddl);
        let decision = self.decision(ddl, truncate.is_some());
        let entry = self.entry(ddl, checkpoint);

        if decision == Decision::Skip {
            self.warn_of_new_table(ddl);
            self.close(entry, EntryState::Passed).await?;
            return Ok(AfterDdl::Continue);
        }

        if decision == Decision::Announce
            && let Some((table, snapshot)) = truncate
        {
            Box::pin(self.send_truncate(table, snapshot, entry)).await?;
            return Ok(AfterDdl::Continue);
        }

        let is_confirmed = self.history.state.lock().snapshot.confirmed == Some(at);
        if is_confirmed {
            self.close(entry, EntryState::Done).await?;
            return Ok(AfterDdl::Redefined);
        }

        Err(self.stop_at(ddl, &entry).await)
    }

    /// For a TRUNCATE that is sent to a queue: its table, and the position at which that was copied.
    fn truncate_to_send(&self, ddl: &ParsedDdl) -> Option<(&TableName, Option<&Position>)> {
        let Some(DdlStatement::TruncateTable { table }) = &ddl.statement else {
            return None;
        };
        let (table, snapshot) = self.deps.settings.sent_truncates.get_key_value(table)?;
        Some((table, snapshot.as_ref()))
    }

    fn decision(&self, ddl: &ParsedDdl, is_sent_truncate: bool) -> Decision {
        let effect = if ddl.logged.context.unrelated {
            SchemaEffect::Nothing
        } else if is_sent_truncate {
            SchemaEffect::Truncation
        } else {
            SchemaEffect::Alteration
        };

        let permissions = Permissions {
            may_empty: true,
            ..Permissions::new(DdlPolicy::Stop, self.deps.sink.announces())
        };
        decide(effect, permissions)
    }

    /// Warns if the statement creates a table that the project does not replicate.
    fn warn_of_new_table(&self, ddl: &ParsedDdl) {
        let log = &self.deps.context.log;
        let selected = &self.deps.settings.tables;

        if let Some((table, _)) = ddl.created()
            && !selected.iter().any(|mapping| mapping.source == *table)
        {
            log.warn(format!(
                "{table} was created at the source: it is not moved, because DDL is not replicated"
            ));
        } else if ddl.is_unparsed_create() {
            log.warn(format!(
                "a new table is not moved, because DDL is not replicated: {}",
                shortened(&ddl.logged.statement)
            ));
        }
    }

    /// Returns the failure that stops the project at a statement. Stores the open entry, if confirming it can help.
    async fn stop_at(&self, ddl: &ParsedDdl, entry: &DdlEntry) -> Failure {
        let logged = &ddl.logged;
        let damage = self.import_damage(entry);
        let affected = self.affected(&self.history.state.lock(), ddl);

        // Messages cannot be copied again, so with a queue the user is only told of the damage, and decides.
        if let Some(damage) = &damage
            && !self.deps.sink.announces()
        {
            let message = format!(
                "{damage}; ending at {}: {}",
                logged.position,
                shortened(&logged.statement)
            );
            let failure = Failure::new(codes::apply::DDL_TOO_EARLY, message).at_position(&logged.position);
            return about_only_table(failure, &affected);
        }

        if let Err(failure) = self.history.keep(entry).await {
            return failure;
        }

        let stop = self.deps.stops.stop(logged).await;
        let stop = about_only_table(stop, &affected);
        match damage {
            Some(damage) => stop.context(damage),
            None => stop,
        }
    }
}

/// Names the table in the failure, if there is exactly one.
fn about_only_table(failure: Failure, tables: &BTreeSet<TableName>) -> Failure {
    match tables.first() {
        Some(table) if tables.len() == 1 => failure.about_table(table),
        _ => failure,
    }
}
