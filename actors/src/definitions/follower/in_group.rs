//! The parts of DDL replication that differ in a link of a replication group.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use oms_apply::EventSource;
use oms_core::{
    Failure, FilledColumn, LoggedDdl, Position, TableName, TablePair, TableSchema, UNSEEN_WRITES, codes,
};
use oms_schema::{DdlSelection as _, DdlStatement};
use tokio::time::{Instant, sleep};

use super::DdlReplicator;
use crate::definitions::{
    entry::{DdlEntry, EntryState},
    followed::without_phase,
    group::{DROP_NOTICE, DestinationCatalog, GroupLink, GroupMark, Lineage, fitting_pairs, read_catalog},
    selection::TakenNames,
    verdict::{DdlAction, DdlVerdict, shortened},
};

/// The pause between two checks of a waiting link.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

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
    /// `None` if the statement is replicated as in any project.
    pub(super) async fn origin(
        &self,
        entry: &DdlEntry,
        verdict: &DdlVerdict,
    ) -> Result<Option<StatementOrigin>, Failure> {
        let Some(link) = &self.parts.group else {
            return Ok(None);
        };
        let text = without_phase(&entry.statement);
        if let Some((mark, _)) = GroupMark::find(text).filter(|(mark, _)| mark.group == link.group) {
            return Ok(Some(StatementOrigin::Link(Some(mark))));
        }
        if text.starts_with(UNSEEN_WRITES) {
            return Ok(Some(StatementOrigin::Polling));
        }
        let has_notice = |name: &TableName| {
            let state = self.history.state.lock();
            let table = state.tracker().table(name);
            table.is_none_or(|table| table.options.comment == DROP_NOTICE)
        };
        let is_drop = matches!(
            DdlStatement::parse(text, &entry.context),
            Ok(DdlStatement::DropTable { .. })
        );
        if is_drop && !verdict.concerned.is_empty() && verdict.concerned.iter().all(has_notice) {
            return Ok(Some(StatementOrigin::Link(None)));
        }
        if !verdict.concerned.is_empty()
            && let Some(mark) = link.lost_mark(entry).await?
        {
            return Ok(Some(StatementOrigin::Link(Some(mark))));
        }
        Ok(link.sites.other_ddl_site()?.map(StatementOrigin::OtherSite))
    }

    /// Whether the group has a polled site, whose journal cannot name the rows of this table.
    pub(super) fn lacks_journal_key(&self, table: &TableSchema) -> Result<bool, Failure> {
        let Some(link) = &self.parts.group else {
            return Ok(false);
        };
        let is_portable = |index: &usize| {
            table
                .columns
                .get(*index)
                .is_some_and(|c| c.ty.has_portable_bytes())
        };
        let has_key = table
            .row_key_columns()
            .is_some_and(|key| key.iter().all(is_portable));
        Ok(!has_key && link.sites.has_journal()?)
    }

    /// Why a statement that could be executed is not: it would leave a table that no link of a polled site can write.
    pub(super) fn journal_obstacle(
        &self,
        entry: &DdlEntry,
        concerned: &BTreeSet<TableName>,
    ) -> Result<Option<String>, Failure> {
        if self.parts.group.is_none() {
            return Ok(None);
        }
        let mut after = self.history.state.lock().clone();
        after.advance(DdlEntry {
            state: EntryState::Done,
            ..entry.clone()
        })?;
        let tables = after.tables_among(&self.parts.selection, concerned.iter().cloned());
        let collation = |charset: &str| self.judge.facts.traits.default_collation(charset);
        for name in tables.keys() {
            if let Some(shape) = after.shape(name, &collation)?
                && self.lacks_journal_key(&shape)?
            {
                return Ok(Some(format!(
                    "{name} would have no key of integers, dates, binary or UTF-8 strings, which a polled site needs; skip the \
                     statement to go on without the table, and copy its rows into a new one with such a key"
                )));
            }
        }
        Ok(None)
    }

    /// Applies a statement to the source's definitions only, or stops at it.
    pub(super) async fn track(
        &self,
        mut entry: DdlEntry,
        verdict: DdlVerdict,
        origin: StatementOrigin,
    ) -> Result<(), Failure> {
        let is_selected = !verdict.concerned.is_empty();
        let state = match origin {
            StatementOrigin::Link(mark) => {
                if let Some((_, text)) = GroupMark::find(without_phase(&entry.statement)) {
                    entry.statement = text.to_owned();
                }
                if let Some(mark) = mark {
                    self.await_destination(&mark, &entry).await?;
                }
                "replicated to the source by another link".clone_into(&mut entry.outcome);
                match is_selected {
                    true => EntryState::Done,
                    false => EntryState::Passed,
                }
            }
            StatementOrigin::Polling => {
                let tables: Vec<String> = verdict.concerned.iter().map(TableName::to_string).collect();
                entry.outcome = format!(
                    "polling cannot see the last writes to {} before it was rebuilt or renamed; anti-entropy verifies it",
                    tables.join(", ")
                );
                if is_selected {
                    self.parts.log.warn(entry.outcome.clone());
                }
                EntryState::Passed
            }
            StatementOrigin::OtherSite(ddl_site) => {
                // Servers rewrite a view's DDL in the log, so a link's looks like a user's. A view has no rows.
                let is_view = matches!(
                    entry.parse(),
                    Ok(DdlStatement::CreateView(_) | DdlStatement::DropView { .. })
                );
                let has_effect = match verdict.verdict {
                    DdlAction::Pass(_) => false,
                    DdlAction::Execute { .. } => is_selected,
                    DdlAction::Refuse { .. } => true,
                };
                if has_effect && !is_view {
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
        let message = format!(
            "statement {} of the source, ending at {}: {}: {}",
            entry.number,
            entry.position,
            shortened(&entry.statement),
            entry.outcome
        );
        let failure = Failure::new(code, message).at_position(&entry.position);
        match (self.history.keep(&entry).await, tables.first()) {
            (Err(other), _) => other,
            (Ok(()), Some(table)) if tables.len() == 1 => failure.about_table(table),
            (Ok(()), _) => failure,
        }
    }

    /// Closes a statement from outside the DDL site that the user has skipped. No table or column is left out: the link waits
    /// until the sites fit each other again.
    pub(super) async fn skip_at_other_site(&self, mut entry: DdlEntry) -> Result<(), Failure> {
        "skipped by the user: it was not run at the DDL site".clone_into(&mut entry.outcome);
        // Only after a statement that is done are forgotten tables read again.
        let state = match entry.forgotten.is_empty() {
            true => EntryState::Skipped,
            false => EntryState::Done,
        };
        self.close(entry, state).await
    }

    /// Waits until the destination has the statement too, so that no later row meets an older table.
    async fn await_destination(&self, mark: &GroupMark, entry: &DdlEntry) -> Result<(), Failure> {
        let Some(link) = &self.parts.group else {
            return Ok(());
        };
        let deadline = Instant::now() + link.statement_timeout;
        while let Some((component, name)) = link.sites.link_from(&mark.site)? {
            let applied = self.parts.sink.applied(&component).await?;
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
        let Some(link) = &self.parts.group else {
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
            // Row changes have the marker of their transaction, and the sink knows them by their first word.
            let verb = sql.split_whitespace().next().unwrap_or_default();
            let unmarked = ["SET", "UPDATE", "DELETE", "INSERT", "REPLACE"];
            if unmarked.iter().any(|word| verb.eq_ignore_ascii_case(word)) {
                marked.push(sql);
                continue;
            }
            if let Ok(DdlStatement::DropTable { tables, .. }) = DdlStatement::parse(&sql, &entry.context) {
                let found = self.parts.ports.look_up(&tables).await?;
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
        let Some(link) = &self.parts.group else {
            return self.pairs().await;
        };
        let shapes = self.present_tables()?.schemas();
        let state = self.history.state.lock().clone();
        let mut tables = Vec::with_capacity(shapes.len());
        for shape in &shapes {
            let seen = (self.parts.seen)(TableSchema::clone(shape))?;
            tables.push(Lineage::new(seen, state.left_out(&shape.name)));
        }
        let deadline = Instant::now() + link.statement_timeout;
        // The log is read only after a misfit, so that captured changes apply while the source is down.
        let mut paired = self.pair_after(link, &tables, &[]).await?;
        let mut pause = Duration::ZERO;
        let pairs = loop {
            match paired {
                Ok(pairs) => break pairs,
                Err(misfit) if !pause.is_zero() && Instant::now() >= deadline => {
                    let failure = Failure::new(codes::apply::DDL_AWAITED, misfit.detail());
                    return Err(failure.with_fields_of(&misfit));
                }
                Err(_) => sleep(std::mem::replace(&mut pause, POLL_INTERVAL)).await,
            }
            let mut lookahead = link.lookahead.lock().clone();
            let concerns = |ddl: &LoggedDdl| self.judge.concerns(state.tracker(), ddl);
            lookahead.extend(log, from, &self.judge.facts, concerns).await?;
            let pending = lookahead.pending(&state);
            *link.lookahead.lock() = lookahead;
            paired = self.pair_after(link, &tables, &pending).await?;
        };
        let pairs = self.with_filled_columns(pairs).await?;
        self.tables.lock().begin_run();
        Ok(Arc::new(pairs))
    }

    /// Pairs the tables with the destination's present ones. The inner error is a misfit.
    async fn pair_after(
        &self,
        link: &GroupLink,
        tables: &[Lineage],
        pending: &[DdlStatement],
    ) -> Result<Result<Vec<TablePair>, Failure>, Failure> {
        let names: Vec<(TableName, TableName)> = {
            let (state, nothing) = (self.history.state.lock(), TakenNames::default());
            let selection = state.selection(&self.parts.selection, &nothing);
            let both = |from: TableName| {
                let to = selection.destination(&from).unwrap_or_else(|| from.clone());
                (from, to)
            };
            Lineage::names(tables, pending).into_iter().map(both).collect()
        };
        let targets = names.iter().map(|(_, to)| to.clone()).collect();
        let found = read_catalog(&*self.parts.sink, targets).await?;
        let catalog: DestinationCatalog = names
            .into_iter()
            .map(|(from, to)| (from, found.get(&to).cloned().flatten()))
            .collect();
        *link.paired.lock() = found;
        Ok(fitting_pairs(tables.to_vec(), pending, &catalog))
    }

    /// Makes inserts fill the added columns that need a value.
    async fn with_filled_columns(&self, mut pairs: Vec<TablePair>) -> Result<Vec<TablePair>, Failure> {
        for pair in &mut pairs {
            let mut filled = Vec::new();
            for (index, column) in pair.destination.columns.iter().enumerate() {
                let is_paired = pair.columns.iter().any(|paired| paired.destination == index);
                if !is_paired && !column.nullable && column.generated.is_none() {
                    filled.push(index);
                }
            }
            if !filled.is_empty() {
                let required = self.parts.ports.required_columns(&pair.destination.name).await?;
                let required: Vec<usize> = required
                    .iter()
                    .filter_map(|name| pair.destination.column_index(name))
                    .collect();
                filled.retain(|index| required.contains(index));
            }
            pair.filled = Vec::from_iter(
                filled
                    .into_iter()
                    .map(|column| FilledColumn { column, value: None }),
            );
        }
        Ok(pairs)
    }
}
