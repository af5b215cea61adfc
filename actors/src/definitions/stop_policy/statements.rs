//! Records each statement, and stops at those about selected tables until they are confirmed.

use std::collections::BTreeSet;

use oms_apply::AfterDdl;
use oms_connector::SchemaEffect;
use oms_core::{Failure, TableName, Watermark, codes};
use oms_plan::DdlPolicy;
use oms_schema::DdlStatement;

use super::{StopPolicy, tracked_schema};
use crate::definitions::{
    decision::{Decision, Permissions, decide},
    entry::{DdlEntry, EntryState, ManualEntry},
    followed::HistoryState,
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
            Some(manual) if self.parts.stops.confirmations(&at) > manual.confirmations => {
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
        self.history
            .close(
                DdlEntry {
                    outcome: outcome.to_owned(),
                    ..entry
                },
                state,
            )
            .await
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
            .filter(|name| {
                !(ddl.logged.context.unrelated && run.contains_key(name)) && ddl.may_redefine(name)
            })
            .collect()
    }

    /// The entry of a statement, with its effect on the history. It replaces an open one.
    fn entry(&self, ddl: &ParsedDdl, checkpoint: &Watermark) -> DdlEntry {
        let state = self.history.state.lock();
        let affected = self.affected(&state, ddl);
        let named = ddl
            .statement
            .as_ref()
            .map(DdlStatement::objects)
            .unwrap_or_default();
        // IF NOT EXISTS is logged also for a table that exists, with another definition, and is not tracked.
        let may_exist = matches!(ddl.created(), Some((_, true)));
        let applies = |statement| state.tracker().clone().apply(statement, &ddl.context).is_ok();
        let tracked = !may_exist && ddl.statement.as_ref().is_some_and(applies);
        let forgotten = affected
            .iter()
            .filter(|name| !(tracked && named.contains(name) && agrees_with_catalog(&state, name)));
        // Foreign keys name the columns of their parents.
        let redefined = state.snapshot.catalog.iter().filter(|(name, schema)| {
            affected.contains(name) || schema.cascades.iter().any(|key| affected.contains(&key.parent))
        });
        let now_ms = self.parts.context.clock.now_ms();
        DdlEntry {
            forgotten: forgotten.cloned().collect(),
            manual: Some(ManualEntry {
                confirmations: self
                    .parts
                    .stops
                    .confirmations(&DdlPosition::from_ddl(&ddl.logged)),
                tracked,
                redefined: redefined.map(|(name, _)| name.clone()).collect(),
            }),
            ..DdlEntry::new(
                state.snapshot.number + 1,
                &ddl.logged,
                ddl.context.clone(),
                Some(checkpoint),
                now_ms,
            )
        }
    }

    /// Why an import that ran during the statement may have copied wrong values.
    fn import_damage(&self, entry: &DdlEntry) -> Option<String> {
        let (imported, _) = self
            .parts
            .settings
            .imported
            .as_ref()
            .filter(|(_, end)| entry.position <= *end)?;
        let mut after = self.history.state.lock().clone();
        after
            .advance(DdlEntry {
                state: EntryState::Done,
                ..entry.clone()
            })
            .ok()?;
        let tables = self.tables.lock();
        let mut changed = tables
            .iter()
            .filter(|(name, _)| imported.contains(name) && !after.snapshot.catalog.contains_key(name));
        changed.find_map(|(name, before)| {
            let column = recoded_column(&before.schema, &*tracked_schema(&after, name)?)?;
            Some(format!("column `{column}` of {name} was changed during the full import, which may have misread its values"))
        })
    }
}

/// Whether the parsed definition has the columns that the catalog showed.
fn agrees_with_catalog(state: &HistoryState, name: &TableName) -> bool {
    let (Some(shown), Some(parsed)) = (state.snapshot.catalog.get(name), state.tracker().table(name)) else {
        return true;
    };
    shown
        .columns
        .iter()
        .map(|c| &c.name)
        .eq(parsed.columns.iter().map(|c| &c.name))
}

impl StopPolicy {
    /// As [`oms_apply::DdlHandler::concerns`].
    pub(crate) fn concerns(&self, ddl: &ParsedDdl) -> bool {
        if !ddl.logged.context.unrelated || self.history.open_entry().is_some() {
            return true;
        }
        let state = self.history.state.lock();
        let tracker = state.tracker();
        match (&ddl.statement, ddl.created()) {
            (_, Some((table, _))) => tracker.follows_database(&table.database),
            (Some(DdlStatement::AlterDatabase { name, .. }), _) => tracker.follows_database(name),
            (Some(DdlStatement::Other(other)), _) => other
                .trigger
                .as_ref()
                .is_some_and(|trigger| tracker.fills(trigger)),
            _ if ddl.is_unparsed_create() => {
                let mut selected = self.parts.settings.tables.iter();
                selected.any(|table| ddl.may_name_database(&table.source.database))
            }
            _ => !self.affected(&state, ddl).is_empty(),
        }
    }

    /// As [`oms_apply::DdlHandler::on_ddl`].
    pub(crate) async fn on_ddl(&self, ddl: &ParsedDdl, checkpoint: &Watermark) -> Result<AfterDdl, Failure> {
        let (logged, at) = (&ddl.logged, DdlPosition::from_ddl(&ddl.logged));
        if self
            .history
            .state
            .lock()
            .has_closed(&at.position, at.in_transaction)
        {
            return Ok(AfterDdl::Continue);
        }
        let sent = match &ddl.statement {
            Some(DdlStatement::TruncateTable { table }) => {
                self.parts.settings.sent_truncates.get_key_value(table)
            }
            _ => None,
        };
        let effect = match sent {
            _ if logged.context.unrelated => SchemaEffect::Nothing,
            Some(_) => SchemaEffect::Truncation,
            None => SchemaEffect::Alteration,
        };
        let decision = decide(
            effect,
            Permissions {
                may_empty: true,
                ..Permissions::new(DdlPolicy::Stop, self.parts.sink.announces())
            },
        );
        let (entry, log) = (self.entry(ddl, checkpoint), &self.parts.context.log);
        if decision == Decision::Skip {
            let is_selected = |name: &TableName| {
                self.parts
                    .settings
                    .tables
                    .iter()
                    .any(|table| table.source == *name)
            };
            if let Some((table, _)) = ddl.created().filter(|(table, _)| !is_selected(table)) {
                log.warn(format!(
                    "{table} was created at the source: it is not moved, because DDL is not replicated"
                ));
            } else if ddl.is_unparsed_create() {
                log.warn(format!(
                    "a new table is not moved, because DDL is not replicated: {}",
                    shortened(&logged.statement)
                ));
            }
            self.close(entry, EntryState::Passed).await?;
            return Ok(AfterDdl::Continue);
        }
        if let Some((table, snapshot)) = sent.filter(|_| decision == Decision::Announce) {
            Box::pin(self.send_truncate(table, snapshot.as_ref(), entry)).await?;
            return Ok(AfterDdl::Continue);
        }
        if self.history.state.lock().snapshot.confirmed == Some(at) {
            self.close(entry, EntryState::Done).await?;
            return Ok(AfterDdl::Redefined);
        }
        let damage = self.import_damage(&entry);
        let affected = self.affected(&self.history.state.lock(), ddl);
        let table = affected.first().filter(|_| affected.len() == 1);
        // Messages cannot be copied again, so there the user is notified and decides.
        if let Some(damage) = damage.as_ref().filter(|_| !self.parts.sink.announces()) {
            let message = format!(
                "{damage}; ending at {}: {}",
                logged.position,
                shortened(&logged.statement)
            );
            let failure = Failure::new(codes::apply::DDL_TOO_EARLY, message).at_position(&logged.position);
            return Err(table.into_iter().fold(failure, Failure::about_table));
        }
        self.history.keep(&entry).await?;
        let stop = table
            .into_iter()
            .fold(self.parts.stops.stop(logged).await, Failure::about_table);
        Err(damage.into_iter().fold(stop, Failure::context))
    }
}
