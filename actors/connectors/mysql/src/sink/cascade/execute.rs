//! Writes a sequence of changes that includes referential actions of foreign keys.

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

/// InnoDB refuses actions that are nested more than 15 deep; rows that lead much deeper are not the source's.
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

/// As [`write()`], into a queue that cannot be interrupted by a read. `false`: an action needs one, and the queue is of no use.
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
    let what = match plans.cascades.rules.graph.is_empty() {
        false => "the action of a foreign key",
        true => "range delete",
    };
    let origin = StatementOrigin::new(what, plans.get(action.table)?.name.to_string());
    queue.add(session, statement, ExpectedOutcome::Any, origin).await
}

/// Must be called for every change before it is written, so that later actions find its row.
pub(crate) fn note(plans: &TablePlans, op: &RowOp) {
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
            self.changes(&stage.changes).await?;
        }
        self.packet.send(self.session).await
    }

    async fn changes(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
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
        let of_table = plans.cascades.variants(action.table);
        let variants = of_table.iter().find(|v| v.edge.columns == action.columns);
        let mut action = Cow::Borrowed(action);
        if let Some(variants) = variants.filter(|v| !v.are_ruled_out(plans, &action)) {
            self.packet.send(self.session).await?;
            let name = &plans.get(action.table)?.name;
            let keys = Box::pin(variants.keys(self.session, plans, &action)).await;
            action.to_mut().keys =
                keys.map_err(|e| e.context(format!("{name}: the children of a foreign key")))?;
        }
        self.journal_rows(&action).await?;
        self.act_on_keys(&action, depth).await?;
        for variants in of_table {
            variants.note_action(&action);
        }
        Ok(())
    }

    /// Notes the rows that an action is about to change, if there is a journal.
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
            for (statement, expect, origin) in journal.note(self.plans, &changes)? {
                self.packet.add(self.session, statement, expect, origin).await?;
            }
            if rows.len() < children::PAGE_ROWS {
                return Ok(());
            }
            offset += rows.len();
        }
    }

    /// As [`CascadeWriter::execute_action`], of an action whose keys have all spellings.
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
        let mut read: Vec<usize> = triggered
            .iter()
            .flat_map(|t| t.0.parent_columns.clone())
            .collect();
        read.sort_unstable();
        read.dedup();
        let order: Vec<String> = (1..=read.len()).map(|n| n.to_string()).collect();
        let deletes = action.set.is_none();
        let mut offset = 0;
        loop {
            // Deleted rows go before their children, so that rows which refer to each other come to an end. Updated ones may
            // still be found afterwards (a key that changes in case), so they stay as they are until all are read.
            let page = match deletes {
                true => format!(" LIMIT {PAGE_ROWS}"),
                false => format!(" ORDER BY {} LIMIT {PAGE_ROWS} OFFSET {offset}", order.join(",")),
            };
            let rows = self.read(action, &read, &page).await?;
            let is_last = rows.len() < PAGE_ROWS;
            if deletes && !is_last {
                let these = condition(plans, action.table, &read, &rows)?;
                let sql = [action.statement(plans)?, b" AND ".to_vec(), these].concat();
                let deleted = self
                    .session
                    .run(&sql)
                    .await
                    .map_err(|e| e.failure.context(name))?;
                if deleted.affected < PAGE_ROWS as u64 {
                    return Err(impossible(format!(
                        "{name}: rows are not found by the values that they show"
                    )));
                }
            } else if deletes && !rows.is_empty() {
                self.add(action, action.statement(plans)?).await?;
            }
            for next in triggered.iter().filter_map(|t| action.next(*t, &read, &rows)) {
                Box::pin(self.execute_action(&next, depth + 1)).await?;
            }
            offset += rows.len();
            if is_last {
                break;
            }
        }
        if !deletes && offset > 0 {
            self.add(action, action.statement(plans)?).await?;
        }
        Ok(())
    }

    /// Columns of a page of the rows that an action changes, after everything before it.
    async fn read(
        &mut self,
        action: &ReferentialAction,
        read: &[usize],
        page: &str,
    ) -> Result<Vec<KeyLiterals>, Failure> {
        self.packet.send(self.session).await?;
        let name = &self.plans.get(action.table)?.name;
        // A locking read sees what is committed now, whenever the transaction first read.
        let sql = [
            action.query(self.plans, read)?.as_slice(),
            page.as_bytes(),
            b" FOR UPDATE",
        ]
        .concat();
        let rows: Vec<mysql_async::Row> = self
            .session
            .rows(sql)
            .await
            .map_err(|e| e.failure.context(name))?;
        let literals = |row| values(self.plans, action.table, read, row);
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
