//! Records each statement, and stops at those about selected tables until they are confirmed.

use std::collections::BTreeSet;

use async_trait::async_trait;
use oms_apply::{AfterDdl, DdlHandler};
use oms_core::{Failure, LoggedDdl, TableName, Watermark, codes};
use oms_schema::DdlStatement;

use super::{ManualHistory, tracked_schema};
use crate::definitions::{
    archive::SAVE_AFTER,
    entry::{DdlEntry, EntryState, ManualEntry},
    followed::HistoryState,
    manual_ddl::DdlPosition,
    parsed_ddl::{ParsedDdl, recoded_column},
    verdict::shortened,
};

impl ManualHistory {
    fn open_entry(&self) -> Option<DdlEntry> {
        self.state
            .lock()
            .last
            .clone()
            .filter(|last| !last.state.is_closed())
    }

    /// Closes the statement that stopped the project if it was confirmed since. All rows before it are applied, and the destination
    /// no longer fits their definition.
    pub(super) async fn pass_confirmed(&self) -> Result<(), Failure> {
        let Some(entry) = self.open_entry() else {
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

    async fn keep(&self, entry: DdlEntry) -> Result<(), Failure> {
        self.archive()?.write(&entry).await?;
        self.state.lock().advance(entry)
    }

    async fn close(&self, entry: DdlEntry, state: EntryState) -> Result<(), Failure> {
        let outcome = match state {
            EntryState::Done => "applied by hand",
            _ => "about nothing that is selected",
        };
        self.close_as(entry, state, outcome).await
    }

    pub(super) async fn close_as(
        &self,
        entry: DdlEntry,
        state: EntryState,
        outcome: &str,
    ) -> Result<(), Failure> {
        let is_due = entry.number.is_multiple_of(SAVE_AFTER);
        let ended_at_ms = self.parts.context.clock.now_ms();
        self.keep(DdlEntry {
            state,
            outcome: outcome.to_owned(),
            ended_at_ms,
            ..entry
        })
        .await?;
        if is_due {
            let state = self.state.lock().clone();
            self.save(state).await?;
        }
        Ok(())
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
        let state = self.state.lock();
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
                checkpoint,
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
        let mut after = self.state.lock().clone();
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

#[async_trait]
impl DdlHandler for ManualHistory {
    fn concerns(&self, ddl: &LoggedDdl) -> bool {
        if !ddl.context.unrelated || self.open_entry().is_some() {
            return true;
        }
        let state = self.state.lock();
        let (ddl, tracker) = (
            ParsedDdl::new(ddl.clone(), state.snapshot.facts.as_ref()),
            state.tracker(),
        );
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
            _ => !self.affected(&state, &ddl).is_empty(),
        }
    }

    async fn on_ddl(&self, logged: &LoggedDdl, checkpoint: &Watermark) -> Result<AfterDdl, Failure> {
        let at = DdlPosition::from_ddl(logged);
        let (ddl, is_confirmed) = {
            let state = self.state.lock();
            if state.has_closed(&at.position, at.in_transaction) {
                return Ok(AfterDdl::Continue);
            }
            (
                ParsedDdl::new(logged.clone(), state.snapshot.facts.as_ref()),
                state.snapshot.confirmed.as_ref() == Some(&at),
            )
        };
        let (entry, log) = (self.entry(&ddl, checkpoint), &self.parts.context.log);
        if logged.context.unrelated {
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
        if Box::pin(self.send_truncate(&ddl, &entry)).await? {
            return Ok(AfterDdl::Continue);
        }
        if is_confirmed {
            self.close(entry, EntryState::Done).await?;
            return Ok(AfterDdl::Redefined);
        }
        let damage = self.import_damage(&entry);
        let affected = self.affected(&self.state.lock(), &ddl);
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
        self.keep(entry).await?;
        let stop = self.parts.stops.on_ddl(logged, checkpoint).await;
        stop.map_err(|failure| table.into_iter().fold(failure, Failure::about_table))
            .map_err(|failure| damage.into_iter().fold(failure, Failure::context))
    }
}
