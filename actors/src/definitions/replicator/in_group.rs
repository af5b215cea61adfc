//! The parts of DDL replication that differ in a link of a replication group.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use oms_apply::EventSource;
use oms_core::{Failure, FilledColumn, Position, TableName, TablePair, TableSchema, UNSEEN_WRITES, codes};
use oms_schema::{DdlSelection as _, DdlStatement};
use tokio::time::{Instant, sleep};

use super::DdlReplicator;
use crate::definitions::{
    SchemaHistoryReader,
    entry::{DdlEntry, EntryState},
    group::{DROP_NOTICE, DestinationCatalog, GroupLink, GroupMark, Lineage, fitting_pairs, read_catalog},
    history_state::{HistoryState, without_phase},
    selection::TakenNames,
    verdict::{DdlAction, DdlVerdict, shortened},
};

/// The pause between two checks of a waiting link.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Entries of another link's history that are read together.
const PAGE_ENTRIES: usize = 100;

/// The origin of a statement that a link does not replicate.
pub(super) enum StatementOrigin {
    /// A link executed it. DROP TABLE has no mark.
    Link(Option<GroupMark>),
    /// A user ran it, although the site of this name is the DDL site.
    OtherSite(String),
    /// Polling added it, to have a table scanned.
    Polling,
}

impl DdlReplicator {
    /// Where a statement comes from, if this link must not replicate it; `None` if it is replicated as in any project.
    pub(super) async fn origin(
        &self,
        entry: &DdlEntry,
        verdict: &DdlVerdict,
    ) -> Result<Option<StatementOrigin>, Failure> {
        let Some(link) = &self.deps.group else {
            return Ok(None);
        };

        let text = without_phase(&entry.statement);
        if let Some((mark, _)) = GroupMark::find(text)
            && mark.group == link.group
        {
            return Ok(Some(StatementOrigin::Link(Some(mark))));
        }
        if text.starts_with(UNSEEN_WRITES) {
            return Ok(Some(StatementOrigin::Polling));
        }

        // A server may have logged a link's statement without its mark.
        if !verdict.concerned.is_empty() {
            let is_drop = matches!(entry.parse(), Ok(DdlStatement::DropTable { .. }));
            if is_drop && verdict.concerned.iter().all(|name| self.has_drop_notice(name)) {
                return Ok(Some(StatementOrigin::Link(None)));
            }
            if let Some(mark) = link.lost_mark(entry).await? {
                return Ok(Some(StatementOrigin::Link(Some(mark))));
            }
        }

        Ok(link.sites.other_ddl_site()?.map(StatementOrigin::OtherSite))
    }

    /// Whether a link has announced that it drops the table. True also for a table that the history lacks.
    fn has_drop_notice(&self, name: &TableName) -> bool {
        let state = self.history.state.lock();
        let table = state.tracker().table(name);
        table.is_none_or(|table| table.options.comment == DROP_NOTICE)
    }

    /// Whether the group has a polled site, whose journal cannot name the rows of this table.
    pub(super) fn lacks_journal_key(&self, table: &TableSchema) -> Result<bool, Failure> {
        let Some(link) = &self.deps.group else {
            return Ok(false);
        };
        Ok(!has_portable_key(table) && link.sites.has_journal()?)
    }

    /// Why a statement that could be executed is not: it would leave a table that no link of a polled site can write.
    pub(super) fn journal_obstacle(
        &self,
        entry: &DdlEntry,
        concerned: &BTreeSet<TableName>,
    ) -> Result<Option<String>, Failure> {
        if self.deps.group.is_none() {
            return Ok(None);
        }

        let after = self.history_after(entry, EntryState::Done)?;
        let tables = after.tables_among(&self.deps.selection, concerned.iter().cloned());
        for name in tables.keys() {
            if let Some(schema) = self.schema_in(&after, name)?
                && self.lacks_journal_key(&schema)?
            {
                return Ok(Some(format!(
                    "{name} would have no key of integers, dates, binary or UTF-8 strings, which a polled site needs; skip the \
                     statement to go on without the table, and copy its rows into a new one with such a key"
                )));
            }
        }
        Ok(None)
    }

    /// Stops before a statement that adds AUTO_INCREMENT if sites can collide, so that no other site can insert such rows yet.
    pub(super) async fn check_generated_keys(&self, entry: &DdlEntry) -> Result<(), Failure> {
        let Some(link) = &self.deps.group else {
            return Ok(());
        };

        let generates_keys = |state: &HistoryState, name: &TableName| {
            let table = state.tracker().table(name);
            table.is_some_and(|table| table.columns.iter().any(|column| column.auto_increment))
        };
        let after = self.history_after(entry, EntryState::Done)?;
        let mut tables = Vec::from_iter(self.verdict_for_entry(entry).concerned);
        tables
            .retain(|name| generates_keys(&after, name) && !generates_keys(&self.history.state.lock(), name));
        if tables.is_empty() {
            return Ok(());
        }

        let checked = link.sites.check_generated_keys(tables).await;
        checked.map_err(|failure| failure.context(format!("before {}", shortened(&entry.statement))))
    }

    /// Whether a user has run the same statement at the link's destination. The opposite link then stops at it, and afterwards
    /// brings the rows that were written there.
    pub(super) async fn was_run_at_destination(&self, entry: &DdlEntry) -> Result<bool, Failure> {
        let Some(link) = &self.deps.group else {
            return Ok(false);
        };
        let (Some(records), Ok(statement)) = (link.sites.opposite_history()?, entry.parse()) else {
            return Ok(false);
        };
        let is_same = |other: &DdlEntry| {
            other.error_code == codes::apply::DDL_AT_OTHER_SITE.as_str()
                && other.parse().is_ok_and(|other| other == statement)
        };

        // The opposite link may not have reached the statement yet.
        let deadline = Instant::now() + link.statement_timeout;
        let history = SchemaHistoryReader::new(records);
        let mut next = 1;
        loop {
            let entries = history.entries(next, PAGE_ENTRIES).await?;
            if entries.iter().any(is_same) {
                return Ok(true);
            }

            match entries.last() {
                Some(last) => next = last.number + 1,
                None if Instant::now() >= deadline => return Ok(false),
                None => sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Applies a statement to the source's definitions only, or stops at it.
    pub(super) async fn track(
        &self,
        mut entry: DdlEntry,
        verdict: DdlVerdict,
        origin: StatementOrigin,
    ) -> Result<(), Failure> {
        let state = match origin {
            StatementOrigin::Link(mark) => {
                self.accept_from_link(&mut entry, mark).await?;
                if verdict.concerned.is_empty() && entry.included.is_empty() {
                    EntryState::Passed
                } else {
                    EntryState::Done
                }
            }
            StatementOrigin::Polling => {
                self.note_unseen_writes(&mut entry, &verdict.concerned);
                EntryState::Passed
            }
            StatementOrigin::OtherSite(ddl_site) => {
                if changes_replicated_tables(&entry, &verdict) {
                    return Err(self
                        .stop_at_other_site(entry, &verdict.concerned, &ddl_site)
                        .await);
                }
                entry.outcome = format!("it changes no replicated table, and the DDL site is {ddl_site}");
                EntryState::Passed
            }
        };

        entry.error_code.clear();
        entry.forgotten = verdict.forgotten;
        self.close(entry, state).await
    }

    /// Removes the mark from a statement that another link has executed, and waits until the destination has it too.
    async fn accept_from_link(&self, entry: &mut DdlEntry, mark: Option<GroupMark>) -> Result<(), Failure> {
        if let Some((_, text)) = GroupMark::find(without_phase(&entry.statement)) {
            entry.statement = text.to_owned();
        }
        if let Some(mark) = mark {
            self.await_destination(&mark, entry).await?;
        }
        "replicated to the source by another link".clone_into(&mut entry.outcome);

        // Links execute statements only about the group's tables, so these names are no longer the site's own.
        if let Ok(statement) = entry.parse() {
            let state = self.history.state.lock();
            let names = statement.objects().into_iter();
            entry.included = names
                .filter(|name| state.snapshot.excluded.contains(name))
                .cloned()
                .collect();
        }
        Ok(())
    }

    /// Says in the entry, and in the log if any table is selected, that polling may have missed writes.
    fn note_unseen_writes(&self, entry: &mut DdlEntry, tables: &BTreeSet<TableName>) {
        let names: Vec<String> = tables.iter().map(TableName::to_string).collect();
        entry.outcome = format!(
            "polling cannot see the last writes to {} before it was rebuilt or renamed; anti-entropy verifies it",
            names.join(", ")
        );
        if !tables.is_empty() {
            self.deps.log.warn(entry.outcome.clone());
        }
    }

    /// Stops the project before a statement that a user ran outside the DDL site.
    async fn stop_at_other_site(
        &self,
        mut entry: DdlEntry,
        tables: &BTreeSet<TableName>,
        ddl_site: &str,
    ) -> Failure {
        let code = codes::apply::DDL_AT_OTHER_SITE;
        entry.state = EntryState::Waiting;
        code.as_str().clone_into(&mut entry.error_code);
        entry.outcome = format!("the group's DDL site is {ddl_site}");
        if let Err(failure) = self.history.keep(&entry).await {
            return failure;
        }

        let message = format!(
            "statement {} of the source, ending at {}: {}: {}",
            entry.number,
            entry.position,
            shortened(&entry.statement),
            entry.outcome
        );
        let failure = Failure::new(code, message).at_position(&entry.position);
        match tables.first() {
            Some(table) if tables.len() == 1 => failure.about_table(table),
            _ => failure,
        }
    }

    /// Closes a statement from outside the DDL site that the user has skipped. No table or column is left out: the link waits
    /// until the sites fit each other again.
    pub(super) async fn skip_at_other_site(&self, mut entry: DdlEntry) -> Result<(), Failure> {
        "skipped by the user: it was not run at the DDL site".clone_into(&mut entry.outcome);

        // The history reads forgotten tables again only after a statement that is done.
        let state = if entry.forgotten.is_empty() {
            EntryState::Skipped
        } else {
            EntryState::Done
        };
        self.close(entry, state).await
    }

    /// Waits until the destination has the statement too, so that no later row meets an older table.
    async fn await_destination(&self, mark: &GroupMark, entry: &DdlEntry) -> Result<(), Failure> {
        let Some(link) = &self.deps.group else {
            return Ok(());
        };

        let deadline = Instant::now() + link.statement_timeout;
        while let Some((component, name)) = link.sites.link_from(&mark.site)? {
            let applied = self.deps.sink.applied(&component).await?;
            if applied.is_some_and(|checkpoint| mark.is_passed_at(&checkpoint.watermark.position)) {
                break;
            }
            if Instant::now() >= deadline {
                let message = format!(
                    "the link {name} has not executed: {}",
                    shortened(&entry.statement)
                );
                return Err(Failure::new(codes::apply::DDL_AWAITED, message));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Marks the statements of a step, so that the destination's links do not send them on.
    pub(super) async fn marked(
        &self,
        entry: &DdlEntry,
        statements: Vec<String>,
    ) -> Result<Vec<String>, Failure> {
        let Some(link) = &self.deps.group else {
            return Ok(statements);
        };
        let mark = GroupMark {
            group: link.group.clone(),
            site: link.site.clone(),
            position: entry.position.clone(),
            in_transaction: entry.in_transaction,
        };

        let mut marked = Vec::new();
        for sql in statements {
            if !takes_mark(&sql) {
                marked.push(sql);
                continue;
            }

            // Servers log DROP TABLE without its mark, so each table first gets a notice.
            if let Ok(DdlStatement::DropTable { tables, .. }) = DdlStatement::parse(&sql, &entry.context) {
                let found = self.deps.ports.look_up(&tables).await?;
                for (name, _) in found.iter().filter(|(_, table)| table.is_some()) {
                    marked.push(mark.apply(&format!("ALTER TABLE {name} COMMENT '{DROP_NOTICE}'")));
                }
            }
            marked.push(mark.apply(&sql));
        }
        Ok(marked)
    }

    /// The tables of the run that begins at `from`. In a group, the destination may have DDL that lies later in `log`.
    ///
    /// # Errors
    /// `OMS-APPLY-0023` while the log does not explain the destination's tables; those of [`DdlReplicator::pairs`].
    pub(crate) async fn pairs_at(
        &self,
        log: &dyn EventSource,
        from: &Position,
    ) -> Result<Arc<Vec<TablePair>>, Failure> {
        let Some(link) = &self.deps.group else {
            return self.pairs().await;
        };

        // Other tables keep the definitions of the last run, as if that had gone on: their DDL fails a write or ends a run.
        let outdated = self.present_tables()?.take_outdated();
        link.paired.lock().retain(|name, _| !outdated.contains(name));

        let schemas = self.tables.lock().schemas();
        let state = self.history.state.lock().clone();
        let mut tables = Vec::with_capacity(schemas.len());
        for schema in &schemas {
            let seen = (self.deps.seen)(TableSchema::clone(schema)).await?;
            tables.push(Lineage::new(seen, state.left_out(&schema.name)));
        }

        let pairs = self.await_fitting_pairs(link, &tables, &state, log, from).await?;
        let pairs = self.with_filled_columns(pairs).await?;
        self.tables.lock().begin_run();
        Ok(Arc::new(pairs))
    }

    /// Pairs the tables as soon as the log explains the destination's, or fails after the link's timeout.
    async fn await_fitting_pairs(
        &self,
        link: &GroupLink,
        tables: &[Lineage],
        state: &HistoryState,
        log: &dyn EventSource,
        from: &Position,
    ) -> Result<Vec<TablePair>, Failure> {
        let deadline = Instant::now() + link.statement_timeout;
        // The log is read only after a misfit, so that captured changes apply while the source is down.
        let mut pending = Vec::new();
        let mut has_read_log = false;
        loop {
            let misfit = match self.pair_after(link, tables, &pending).await? {
                Ok(pairs) => return Ok(pairs),
                Err(misfit) => misfit,
            };
            if has_read_log && Instant::now() >= deadline {
                let failure = Failure::new(codes::apply::DDL_AWAITED, misfit.detail());
                return Err(failure.with_fields_of(&misfit));
            }

            let pause = if has_read_log {
                POLL_INTERVAL
            } else {
                Duration::ZERO
            };
            sleep(pause).await;
            link.paired.lock().clear();
            pending = self.read_pending(link, state, log, from).await?;
            has_read_log = true;
        }
    }

    /// The statements after `from` that the source has executed and the history lacks.
    async fn read_pending(
        &self,
        link: &GroupLink,
        state: &HistoryState,
        log: &dyn EventSource,
        from: &Position,
    ) -> Result<Vec<DdlStatement>, Failure> {
        let mut lookahead = link.lookahead.lock().clone();
        lookahead
            .extend(log, from, &self.planner.facts, |ddl| {
                self.planner.concerns(state.tracker(), ddl)
            })
            .await?;

        let pending = lookahead.pending(state);
        *link.lookahead.lock() = lookahead;
        Ok(pending)
    }

    /// Pairs the tables with the destination's, reading those that the link does not know. The inner error is a misfit.
    async fn pair_after(
        &self,
        link: &GroupLink,
        tables: &[Lineage],
        pending: &[DdlStatement],
    ) -> Result<Result<Vec<TablePair>, Failure>, Failure> {
        let names = self.with_destinations(Lineage::names(tables, pending));
        let mut found = DestinationCatalog::new();
        let mut unknown = Vec::new();
        for (_, target) in &names {
            if let Some(Some(table)) = link.paired.lock().get(target) {
                found.insert(target.clone(), Some(table.clone()));
            } else {
                unknown.push(target.clone());
            }
        }
        found.extend(read_catalog(&*self.deps.sink, unknown).await?);

        let catalog: DestinationCatalog = names
            .into_iter()
            .map(|(from, to)| (from, found.get(&to).cloned().flatten()))
            .collect();
        *link.paired.lock() = found;
        Ok(fitting_pairs(tables.to_vec(), pending, &catalog))
    }

    /// Each name with the one at the destination. A table that is not selected keeps its name.
    fn with_destinations(&self, names: BTreeSet<TableName>) -> Vec<(TableName, TableName)> {
        let state = self.history.state.lock();
        let nothing = TakenNames::default();
        let selection = state.selection(&self.deps.selection, &nothing);
        names
            .into_iter()
            .map(|from| {
                let to = selection.destination(&from).unwrap_or_else(|| from.clone());
                (from, to)
            })
            .collect()
    }

    /// Makes inserts fill the added columns that need a value.
    async fn with_filled_columns(&self, mut pairs: Vec<TablePair>) -> Result<Vec<TablePair>, Failure> {
        for pair in &mut pairs {
            let columns = self.columns_to_fill(pair).await?;
            pair.filled = columns
                .into_iter()
                .map(|column| FilledColumn { column, value: None })
                .collect();
        }
        Ok(pairs)
    }

    /// The indexes of the destination's columns that need a value and get none from the source.
    async fn columns_to_fill(&self, pair: &TablePair) -> Result<Vec<usize>, Failure> {
        let mut candidates = Vec::new();
        for (index, column) in pair.destination.columns.iter().enumerate() {
            let is_paired = pair.columns.iter().any(|paired| paired.destination == index);
            if !is_paired && !column.nullable && column.generated.is_none() {
                candidates.push(index);
            }
        }
        if candidates.is_empty() {
            return Ok(candidates);
        }

        let required = self.deps.ports.required_columns(&pair.destination.name).await?;
        let required: Vec<usize> = required
            .iter()
            .filter_map(|name| pair.destination.column_index(name))
            .collect();
        candidates.retain(|index| required.contains(index));
        Ok(candidates)
    }
}

/// Whether the table has a row key whose bytes are the same on all kinds of servers.
fn has_portable_key(table: &TableSchema) -> bool {
    let Some(key) = table.row_key_columns() else {
        return false;
    };
    key.iter().all(|index| {
        table
            .columns
            .get(*index)
            .is_some_and(|column| column.ty.has_portable_bytes())
    })
}

/// Whether a statement from outside the DDL site would make the sites differ.
fn changes_replicated_tables(entry: &DdlEntry, verdict: &DdlVerdict) -> bool {
    // Servers rewrite a view's DDL in the log, so a link's looks like a user's. A view has no rows.
    let is_view = matches!(
        entry.parse(),
        Ok(DdlStatement::CreateView(_) | DdlStatement::DropView { .. })
    );
    if is_view {
        return false;
    }

    match verdict.verdict {
        DdlAction::Pass(_) => false,
        DdlAction::Execute { .. } => !verdict.concerned.is_empty(),
        DdlAction::Refuse { .. } => true,
    }
}

/// Settings and row changes get no mark: the sink recognizes them by their first word, and row changes have the marker of
/// their transaction.
fn takes_mark(sql: &str) -> bool {
    const UNMARKED_VERBS: [&str; 5] = ["SET", "UPDATE", "DELETE", "INSERT", "REPLACE"];
    let verb = sql.split_whitespace().next().unwrap_or_default();
    !UNMARKED_VERBS.iter().any(|word| verb.eq_ignore_ascii_case(word))
}
