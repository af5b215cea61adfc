//! Writes a sequence of changes that includes referential actions of foreign keys.
//!
//! The source logs only the parent's change, so each action is reproduced by statements in the same transaction, and commits
//! or rolls back with the checkpoint. `oms_batch::stages` moves an action ahead of changes only where they touch different
//! rows. An action that triggers further ones either deletes the descendants by joins, deepest first, or reads the keys of
//! its rows for the next level before it changes them. Queued statements are sent before every such read, and the read locks
//! its rows, so it sees the state that the action would have met at the source. See `node/docs/design/foreign-keys.md`.

use std::borrow::Cow;

use oms_batch::stages;
use oms_core::{Failure, RowOp, codes};

use super::{
    action::{KeyLiterals, MAX_KEYS, ReferentialAction, condition, merged, values},
    children, direct,
};
use crate::sink::{
    applier::{
        add_all,
        packet::{ExpectedOutcome, StatementOrigin, StatementPacket, StatementQueue},
    },
    encoding::{plan::TablePlans, statement::Statement},
    journal::Journal,
    session::{Session, impossible},
};

/// Most rows that are read at once. They are the keys of the next statement.
const PAGE_ROWS: usize = MAX_KEYS;

/// InnoDB refuses actions that are nested more than 15 deep, so rows that nest much deeper cannot have come from the source.
const MAX_DEPTH: usize = 64;

/// Writes changes and actions with the result that they have in order. They follow what the packet holds.
///
/// A journal gets the rows that the actions change, and not those of the other changes.
pub(crate) async fn write(
    session: &mut Session,
    packet: StatementPacket,
    plans: &TablePlans,
    ops: &[RowOp],
    journal: Option<&mut Journal>,
) -> Result<(), Failure> {
    let may_join = session.refusals().may_join_deletes();
    let mut writer = CascadeWriter {
        packet,
        session,
        plans,
        journal,
        may_join,
    };
    let Err(failure) = writer.write_stages(ops).await else {
        return Ok(());
    };

    // The join of a row list has a fallback of its own.
    let is_suspect = may_join && !writer.session.fallback.has_failed_join();
    let Some(refusal) = direct::join_refusal(&failure).filter(|_| is_suspect) else {
        return Err(failure);
    };
    writer.session.refusals().note_refused_delete_join();
    Err(refusal)
}

/// As [`write()`], into a queue that cannot be interrupted by a read. `false`: an action needs one, and the queue must
/// be discarded.
pub(crate) async fn add_without_reads(
    session: &mut Session,
    queue: &mut impl StatementQueue,
    plans: &TablePlans,
    ops: &[RowOp],
) -> Result<bool, Failure> {
    let may_join = session.refusals().may_join_deletes();
    for stage in stages(ops, plans) {
        for action in &merged(&stage.actions, plans)? {
            let Some(statements) = direct::statements(plans, session.dialect(), action, may_join)? else {
                return Ok(false);
            };
            for sql in statements {
                add_action(session, queue, plans, action, sql).await?;
            }
        }
        add_all(session, queue, plans, &stage.changes).await?;
    }
    Ok(true)
}

async fn add_action(
    session: &mut Session,
    queue: &mut impl StatementQueue,
    plans: &TablePlans,
    action: &ReferentialAction,
    sql: Vec<u8>,
) -> Result<(), Failure> {
    let statement = Statement::plain(sql);
    let what = if plans.cascades.rules.graph.is_empty() {
        "range delete"
    } else {
        "the action of a foreign key"
    };
    let origin = StatementOrigin::new(what, plans.get(action.table)?.name.to_string());
    queue.add(session, statement, ExpectedOutcome::Any, origin).await
}

/// Records the foreign key values that a change writes. Must be called for every change before it is written, so that later
/// actions find its row.
pub(crate) fn note_written_keys(plans: &TablePlans, op: &RowOp) {
    for variants in plans.cascades.variants(op.table) {
        variants.note(plans, op);
    }
}

struct CascadeWriter<'w> {
    session: &'w mut Session,
    plans: &'w TablePlans,
    packet: StatementPacket,
    journal: Option<&'w mut Journal>,
    may_join: bool,
}

impl CascadeWriter<'_> {
    async fn write_stages(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        for stage in stages(ops, self.plans) {
            for action in &merged(&stage.actions, self.plans)? {
                self.execute_action(action, 1).await?;
            }
            self.add_changes(&stage.changes).await?;
        }
        self.packet.send(self.session).await
    }

    async fn add_changes(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        if ops.is_empty() {
            return Ok(());
        }
        add_all(self.session, &mut self.packet, self.plans, ops).await
    }

    /// Executes an action and all that follow from it.
    async fn execute_action(&mut self, action: &ReferentialAction, depth: usize) -> Result<(), Failure> {
        let plans = self.plans;
        // A journal needs the rows of every level.
        if self.journal.is_none()
            && let Some(statements) =
                direct::statements(plans, self.session.dialect(), action, self.may_join)?
        {
            for sql in statements {
                self.add(action, sql).await?;
            }
            return Ok(());
        }

        // Children may spell their key in a way that equals the parent's only under the source's collation.
        let of_table = plans.cascades.variants(action.table);
        let variants = of_table
            .iter()
            .find(|variants| variants.edge.columns == action.columns);
        let mut action = Cow::Borrowed(action);
        if let Some(variants) = variants.filter(|variants| !variants.are_ruled_out(plans, &action)) {
            self.packet.send(self.session).await?;
            let name = &plans.get(action.table)?.name;
            let keys = Box::pin(variants.keys(self.session, plans, &action)).await;
            action.to_mut().keys =
                keys.map_err(|e| e.context(format!("{name}: the children of a foreign key")))?;
        }

        // The journal comes first, while the rows can still be found by their old values.
        self.journal_rows(&action).await?;
        self.act_on_keys(&action, depth).await?;
        for variants in of_table {
            variants.note_action(&action);
        }
        Ok(())
    }

    /// Journals the rows that an action is about to change, if there is a journal.
    async fn journal_rows(&mut self, action: &ReferentialAction) -> Result<(), Failure> {
        let Some(journal) = self.journal.as_deref_mut() else {
            return Ok(());
        };
        let plan = self.plans.get(action.table)?;

        let mut offset = 0;
        loop {
            self.packet.send(self.session).await?;
            let rows: Vec<mysql_async::Row> = self
                .session
                .rows(children::query(self.plans, action, offset)?)
                .await
                .map_err(|e| e.failure.context(&plan.name))?;
            if rows.is_empty() {
                return Ok(());
            }

            let mut changes = Vec::with_capacity(rows.len());
            for row in &rows {
                changes.push(children::change(plan, action, row)?);
            }
            for (statement, expect, origin) in journal.statements_for(self.plans, &changes)? {
                self.packet.add(self.session, statement, expect, origin).await?;
            }

            if rows.len() < children::PAGE_ROWS {
                return Ok(());
            }
            offset += rows.len();
        }
    }

    /// Executes an action whose keys include all variant spellings, and the actions that it triggers, page by page.
    async fn act_on_keys(&mut self, action: &ReferentialAction, depth: usize) -> Result<(), Failure> {
        let plans = self.plans;
        let triggered = action.triggered(&plans.cascades);
        if triggered.is_empty() {
            return self.add(action, action.statement(plans)?).await;
        }

        let name = &plans.get(action.table)?.name;
        if depth > MAX_DEPTH {
            let message = format!(
                "{name}: the destination's rows make foreign keys act more than {MAX_DEPTH} levels deep"
            );
            return Err(Failure::new(codes::dst::CASCADE_NOT_REPRODUCIBLE, message));
        }

        let mut referenced: Vec<usize> = triggered
            .iter()
            .flat_map(|(edge, _)| edge.parent_columns.clone())
            .collect();
        referenced.sort_unstable();
        referenced.dedup();
        let order: Vec<String> = (1..=referenced.len())
            .map(|position| position.to_string())
            .collect();

        // Rows are deleted before their children, so that a cycle of references ends. Updated rows may still match
        // afterwards (a key that changes only in case), so they are updated only after all pages were read.
        let is_delete = action.set.is_none();
        let mut offset = 0;
        loop {
            let page = if is_delete {
                format!(" LIMIT {PAGE_ROWS}")
            } else {
                format!(" ORDER BY {} LIMIT {PAGE_ROWS} OFFSET {offset}", order.join(","))
            };
            let rows = self.read_page(action, &referenced, &page).await?;

            let is_last = rows.len() < PAGE_ROWS;
            if is_delete && !is_last {
                self.delete_page(action, &referenced, &rows).await?;
            } else if is_delete && !rows.is_empty() {
                self.add(action, action.statement(plans)?).await?;
            }
            for next in triggered
                .iter()
                .filter_map(|key| action.next(*key, &referenced, &rows))
            {
                Box::pin(self.execute_action(&next, depth + 1)).await?;
            }

            offset += rows.len();
            if is_last {
                break;
            }
        }

        if !is_delete && offset > 0 {
            self.add(action, action.statement(plans)?).await?;
        }
        Ok(())
    }

    /// Deletes the rows of a full page, by the values that were read from their `columns`.
    async fn delete_page(
        &mut self,
        action: &ReferentialAction,
        columns: &[usize],
        rows: &[KeyLiterals],
    ) -> Result<(), Failure> {
        let name = &self.plans.get(action.table)?.name;
        let in_page = condition(self.plans, action.table, columns, rows)?;
        let sql = [action.statement(self.plans)?, b" AND ".to_vec(), in_page].concat();
        let deleted = self
            .session
            .run(&sql)
            .await
            .map_err(|e| e.failure.context(name))?;

        // Rows that stayed would be read again and again.
        if deleted.affected < PAGE_ROWS as u64 {
            return Err(impossible(format!(
                "{name}: rows are not found by the values that they show"
            )));
        }
        Ok(())
    }

    /// Sends the queued statements, then locks a page of the rows that an action changes, and reads these columns.
    async fn read_page(
        &mut self,
        action: &ReferentialAction,
        columns: &[usize],
        page: &str,
    ) -> Result<Vec<KeyLiterals>, Failure> {
        self.packet.send(self.session).await?;
        let name = &self.plans.get(action.table)?.name;
        // A locking read sees what is committed now, whenever the transaction first read.
        let sql = [
            action.query(self.plans, columns)?.as_slice(),
            page.as_bytes(),
            b" FOR UPDATE",
        ]
        .concat();
        let rows: Vec<mysql_async::Row> = self
            .session
            .rows(sql)
            .await
            .map_err(|e| e.failure.context(name))?;

        let literals = |row| values(self.plans, action.table, columns, row);
        rows.into_iter().map(literals).collect()
    }

    async fn add(&mut self, action: &ReferentialAction, sql: Vec<u8>) -> Result<(), Failure> {
        Box::pin(add_action(
            self.session,
            &mut self.packet,
            self.plans,
            action,
            sql,
        ))
        .await
    }
}
