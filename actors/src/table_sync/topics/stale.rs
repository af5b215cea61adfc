//! Reports the tables whose topics may hold other rows than the source, and those that are corrected.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Failure, PrecheckKey, TableName, TableNameMapping, codes};
use oms_meta::{MetaCommand, stale_topic_command};
use oms_plan::{DestinationKind, RemovalMessages, skips_precheck, spec_of, table_name};
use oms_proto::{
    meta::{ProjectRecord, ReportStaleTopics},
    v1::{ObjectName, StaleTopic},
};

use super::TopicKeeper;
use crate::{
    definitions::{ParsedDdl, UnloggedRows},
    table_sync::{
        TableStates, TableSyncSettings,
        state::{record::TableStateRecord, transitions::CopyMode},
    },
};

/// Tables, each with the reason why its topic is stale.
pub(crate) type StaleTables = BTreeMap<TableName, String>;

/// The reason for a TRUNCATE at the source.
pub(crate) const TRUNCATED: &str = "it was truncated, and no message says so";
const REPLACED: &str = "its name was given to another table, and no message says so";

/// The entries of the listed tables.
fn listed(project: &ProjectRecord) -> BTreeMap<TableName, StaleTopic> {
    let topics = project.public.iter().flat_map(|p| &p.stale_topics);
    topics
        .filter_map(|stale| {
            let name = stale.table.as_ref()?;
            Some((TableName::new(&name.database, &name.table), stale.clone()))
        })
        .collect()
}

/// The selected tables that exist, or those that are gone.
fn selected(project: &ProjectRecord, gone: bool) -> BTreeSet<TableName> {
    let tables = project.selection.iter().filter(|o| !o.view && o.gone == gone);
    tables.filter_map(|o| o.source.as_ref()).map(table_name).collect()
}

/// Whether a DML filter without deletes asks for rows that the source no longer has.
fn keeps_rows(settings: &TableSyncSettings, name: &TableName) -> bool {
    let choice = settings.cascades.choices.get(name);
    choice.is_some_and(|choice| !choice.changes.delete)
}

fn object_name(name: &TableName) -> ObjectName {
    ObjectName {
        database: name.database.clone(),
        table: name.table.clone(),
    }
}

/// The metadata's list of stale topics, as the owner of the table states changes it.
pub(crate) struct StaleTopics<'a> {
    settings: &'a TableSyncSettings,
    states: &'a TableStates,
}

impl<'a> StaleTopics<'a> {
    pub(crate) fn new(states: &'a TableStates) -> Self {
        Self {
            settings: &states.settings,
            states,
        }
    }

    /// Lists tables as stale. Callers do so before the checkpoint passes the cause, so that no restart loses the report.
    pub(crate) async fn report_stale(&self, stale: StaleTables) -> Result<(), Failure> {
        self.report_topics(stale, Vec::new()).await
    }

    async fn report_topics(
        &self,
        mut stale: StaleTables,
        mut corrected: Vec<TableName>,
    ) -> Result<(), Failure> {
        let settings = self.settings;
        if stale.is_empty() && corrected.is_empty() {
            return Ok(());
        }
        let known = settings.with_project(listed)?;
        corrected.retain(|name| known.get(name).is_some_and(|entry| !entry.needs_new_topic));
        stale.retain(|name, _| !known.contains_key(name) && !keeps_rows(settings, name));
        if !stale.is_empty() {
            let present = settings.with_project(|project| selected(project, false))?;
            stale.retain(|name, _| present.contains(name));
        }
        if stale.is_empty() && corrected.is_empty() {
            return Ok(());
        }
        self.propose_topics(&stale, &corrected, false).await
    }

    /// Lists a table whose topic has rows under former keys, whatever it was listed for.
    pub(crate) async fn report_former_keys(&self, name: &TableName, reason: &str) -> Result<(), Failure> {
        let stale = StaleTables::from([(name.clone(), reason.to_owned())]);

        let known = self.settings.with_project(listed)?;
        if known.get(name).is_some_and(|entry| entry.needs_new_topic) {
            return Ok(());
        }
        self.propose_topics(&stale, std::slice::from_ref(name), true)
            .await
    }

    /// Takes a table off the list whose topic has lost its messages, and with them any former keys.
    pub(crate) async fn forget_former_keys(&self, name: &TableName) -> Result<(), Failure> {
        let known = self.settings.with_project(listed)?;
        if !known.get(name).is_some_and(|entry| entry.needs_new_topic) {
            return Ok(());
        }
        self.propose_topics(&StaleTables::new(), std::slice::from_ref(name), false)
            .await
    }

    /// Removes the entries of the `corrected` tables, and then adds the `stale` ones.
    async fn propose_topics(
        &self,
        stale: &StaleTables,
        corrected: &[TableName],
        needs_new_topic: bool,
    ) -> Result<(), Failure> {
        let settings = self.settings;
        let (context, _) = self.states.owner()?;
        let entry = |(name, reason): (&TableName, &String)| StaleTopic {
            table: Some(object_name(name)),
            reason: reason.clone(),
            since_ms: 0,
            needs_new_topic,
        };

        let report = ReportStaleTopics {
            project: settings.project.to_string(),
            epoch: context.epoch.0,
            stale: stale.iter().map(entry).collect(),
            corrected: corrected.iter().map(object_name).collect(),
        };
        settings
            .metadata
            .propose(MetaCommand::ReportStaleTopics(report))
            .await?;

        let spec = settings.with_project(spec_of)?;
        for (name, reason) in stale {
            let table = format!("{}.{}", name.database, name.table);
            let command = stale_topic_command(&spec, &[table], needs_new_topic);
            context
                .log
                .warn(format!("the topic of {name} is stale: {reason}. Run `{command}`"));
        }
        Ok(())
    }

    /// Reports what a copy set does to its topics. The `cleared` ones have no stale row.
    /// It runs before the rows are sent, so that a later cause lists a table again.
    pub(crate) async fn report_copied_topics(
        &self,
        record: &TableStateRecord,
        cleared: &BTreeSet<TableName>,
    ) -> Result<(), Failure> {
        let settings = self.settings;
        let known = settings.with_project(listed)?;
        let can_repair = settings.plan.destination == DestinationKind::Kafka;
        let (mut stale, mut corrected) = (StaleTables::new(), Vec::new());
        for (name, table) in record.copied().filter(|(_, table)| table.next_copy.is_none()) {
            // Where nothing else helps, the user empties the consumers' tables and then asks for the rebuild.
            let was_advised = !can_repair
                && table.requested_at.is_some()
                && known
                    .get(name)
                    .is_some_and(|entry| entry.since_ms <= table.since_ms);
            match table.mode {
                CopyMode::Changes | CopyMode::Import | CopyMode::Recopy => {}
                CopyMode::Rebuild
                    if !settings.removals.rebuilds && !was_advised && !cleared.contains(name) =>
                {
                    let is_dropped = record
                        .copy_set
                        .as_ref()
                        .is_some_and(|copy_set| copy_set.dropped.contains(name));
                    if !is_dropped && !record.first_copies.contains(name) {
                        let reason = "its rows were sent again, and the format has no TRUNCATE message";
                        stale.insert(name.clone(), reason.to_owned());
                    }
                }
                CopyMode::Repair | CopyMode::Rebuild => corrected.push(name.clone()),
            }
        }
        self.report_topics(stale, corrected).await
    }

    /// The new tables whose topics have the rows of a dropped table, if no TRUNCATE message can precede theirs.
    pub(crate) fn reused_topics(&self, new: &[TableNameMapping]) -> Result<StaleTables, Failure> {
        if !self.settings.publishes() || self.settings.removals.rebuilds {
            return Ok(StaleTables::new());
        }
        let gone = self.settings.with_project(|project| selected(project, true))?;
        let reused = new.iter().filter(|table| gone.contains(&table.source));
        Ok(reused
            .map(|table| (table.source.clone(), REPLACED.to_owned()))
            .collect())
    }

    /// Whether an earlier change of the project's objects has named the table. Its topic then has rows that may be gone.
    pub(crate) fn was_published(&self, name: &TableName) -> bool {
        let was_changed = |project: &ProjectRecord| {
            let changes = project.public.iter().flat_map(|p| p.changes.iter().rev().skip(1));
            let mut objects = changes.flat_map(|change| &change.objects);
            objects.any(|o| o.database == name.database && o.table == name.table)
        };
        self.settings.publishes() && self.settings.with_project(was_changed).unwrap_or(true)
    }
}

/// Why a statement with this effect leaves a topic stale. `sent` is what consumers get of the statement.
fn reason(effect: UnloggedRows, sent: RemovalMessages, was_gone: bool) -> Option<&'static str> {
    match effect {
        UnloggedRows::Truncated => (!sent.truncates).then_some(TRUNCATED),
        UnloggedRows::PartlyReplaced => {
            Some("a partition or tablespace came or went, and the source does not log its rows")
        }
        UnloggedRows::NewColumn => (!sent.statements)
            .then_some("a column was added or renamed, and earlier messages lack its values"),
        UnloggedRows::Computed => Some("a statement gave its rows values that the source does not log"),
        UnloggedRows::Created if !was_gone => None,
        UnloggedRows::Created | UnloggedRows::Replaced => (!sent.statements).then_some(REPLACED),
    }
}

impl TopicKeeper {
    /// To a queue: the topics that a statement leaves stale. `follows`: the project sends the statements that it passes.
    pub(crate) fn stale_after(&self, parsed: &ParsedDdl, follows: bool) -> Result<StaleTables, Failure> {
        if !self.settings.publishes() {
            return Ok(StaleTables::new());
        }
        let ddl = &parsed.logged;
        let effects = parsed.unlogged_rows(|name| self.policy.streaming_definition(name));
        if effects.is_empty() {
            return Ok(StaleTables::new());
        }

        let settings = &self.settings;
        let mut sent = match follows || !ddl.context.truncated.is_empty() {
            true => settings.removals,
            false => RemovalMessages::default(),
        };
        // A polled source's TRUNCATE is sent as that of a rebuild.
        sent.truncates |= sent.rebuilds && ddl.position.ends_polling_cycle();
        // Debezium's truncate event is also sent where other DDL stops the project, except for merged tables.
        if settings.removals.truncates && !settings.removals.statements {
            sent.truncates |= !settings.with_project(|project| spec_of(project).merge_tables)?;
        }
        let gone = settings.with_project(|project| selected(project, true))?;
        let stale = effects.into_iter().filter_map(|(name, effect)| {
            let why = reason(effect, sent, gone.contains(&name))?;
            Some((name, why.to_owned()))
        });
        Ok(stale.collect())
    }

    /// Stops before a TRUNCATE for which the format has no message, unless the user has accepted stale topics.
    /// `stale` is the answer of [`Self::stale_after`].
    pub(crate) fn refuse_unsent_truncate(&self, stale: &StaleTables) -> Result<(), Failure> {
        let settings = &self.settings;
        let truncated = stale.iter().filter(|(_, reason)| *reason == TRUNCATED);
        let mut names: Vec<&TableName> = truncated.map(|(name, _)| name).collect();
        if names.is_empty() || settings.removals.truncates {
            return Ok(());
        }

        let spec = settings.with_project(spec_of)?;
        let present = settings.with_project(|project| selected(project, false))?;
        let detached = self.states.detached();
        names.retain(|name| {
            present.contains(*name) && !detached.contains(*name) && !keeps_rows(settings, name)
        });
        let Some(name) = names
            .first()
            .filter(|_| !skips_precheck(&spec, PrecheckKey::MqRebuild))
        else {
            return Ok(());
        };

        let detail = format!(
            "{name} was truncated, and the format has no message for that. In the dialect `debezium_3` without `flatten`, set \
             `kafka.debezium.send_truncates`. Otherwise add `MQ_REBUILD` to `precheck.skip`, and correct the stale topic after each TRUNCATE"
        );
        Err(Failure::new(codes::message::LOSS_NOT_ACCEPTED, detail).about_table(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_stale_unless_a_message_tells_of_the_statement() {
        use UnloggedRows as U;
        let stale = |statements, truncates, was_gone| {
            let sent = RemovalMessages {
                statements,
                truncates,
                rebuilds: true,
            };
            [U::Truncated, U::PartlyReplaced, U::Replaced, U::Created]
                .map(|effect| reason(effect, sent, was_gone).is_some())
        };
        assert_eq!(stale(true, true, true), [false, true, false, false]);
        assert_eq!(stale(false, true, false), [false, true, true, false]);
        assert_eq!(stale(false, false, true), [true; 4]);

        for statements in [false, true] {
            let sent = RemovalMessages {
                statements,
                ..RemovalMessages::default()
            };
            assert_eq!(reason(U::NewColumn, sent, false).is_some(), !statements);
            assert!(reason(U::Computed, sent, false).is_some());
        }
    }
}
