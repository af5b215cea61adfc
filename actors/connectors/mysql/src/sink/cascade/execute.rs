//! Writes a sequence of changes that includes referential actions of foreign keys.

use std::borrow::Cow;

use oms_core::{Failure, RowOp, codes};

use super::{
    action::{KeyLiterals, ReferentialAction, condition, values},
    children,
};
use crate::sink::{
    applier::{RowMatching, add_all},
    journal::Journal,
    packet::{ExpectedOutcome, StatementOrigin, StatementPacket, StatementQueue as _},
    plan::TablePlans,
    session::{Session, impossible},
    statement::Statement,
};

/// Most keys of one statement, and most rows that are read at once.
const PAGE: usize = 256;

/// InnoDB refuses actions that are nested more than 15 deep; rows that lead much deeper are not the source's.
const DEEPEST: usize = 64;

/// Writes changes and actions with the result that they have in order. The transaction must have begun.
///
/// A journal gets the rows that the actions change, and not those of the other changes.
pub(crate) async fn write(
    session: &mut Session,
    plans: &TablePlans,
    ops: &[RowOp],
    matching: RowMatching,
    journal: Option<&mut Journal>,
) -> Result<(), Failure> {
    let mut writer = Writer {
        packet: StatementPacket::new(session, None),
        session,
        plans,
        matching,
        journal,
    };
    let mut rest = ops;
    while let Some(first) = rest.iter().position(|op| op.cascades) {
        let (changes, from_action) = rest.split_at(first);
        writer.changes(changes).await?;
        // Where deletes commute, a run of them is executed as all logged rows first and all their actions then. A row whose
        // delete is logged was not removed by an earlier action, nor was its key changed by one.
        let is_delete =
            |op: &RowOp| op.after.is_none() && plans.get(op.table).is_ok_and(|plan| plan.key.is_some());
        let together = match plans.cascades.deletes_commute && changes.last().is_some_and(is_delete) {
            true => from_action
                .iter()
                .take_while(|op| op.cascades || is_delete(op))
                .count(),
            // Without foreign keys they are range deletes, which commute.
            false if plans.cascades.graph.edges().next().is_none() => {
                from_action.iter().take_while(|op| op.cascades).count()
            }
            false => 1,
        };
        let (run, later) = from_action.split_at(together);
        let deletes: Vec<RowOp> = run.iter().filter(|op| !op.cascades).cloned().collect();
        writer.changes(&deletes).await?;
        let mut actions: Vec<ReferentialAction> = Vec::new();
        for op in run.iter().filter(|op| op.cascades) {
            let action = ReferentialAction::of(op, plans)?;
            match actions.iter_mut().rev().find(|a| a.is_like(&action)) {
                Some(like) if like.keys.len() < PAGE => like.keys.extend(action.keys),
                _ => actions.push(action),
            }
        }
        for action in &actions {
            writer.act(action, 1).await?;
        }
        rest = later;
    }
    writer.changes(rest).await?;
    writer.packet.send(writer.session).await
}

/// Must be told of every change before it is written, so that later actions find its row.
pub(crate) fn note(plans: &TablePlans, op: &RowOp) {
    for variants in plans.cascades.variants(op.table) {
        variants.note(plans, op);
    }
}

struct Writer<'w> {
    session: &'w mut Session,
    plans: &'w TablePlans,
    packet: StatementPacket,
    matching: RowMatching,
    journal: Option<&'w mut Journal>,
}

impl Writer<'_> {
    async fn changes(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        if ops.is_empty() {
            return Ok(());
        }
        add_all(self.session, &mut self.packet, self.plans, ops, self.matching).await
    }

    /// Executes an action and all that follow from it.
    async fn act(&mut self, action: &ReferentialAction, depth: usize) -> Result<(), Failure> {
        let plans = self.plans;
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
            if rows.len() < children::PAGE {
                return Ok(());
            }
            offset += rows.len();
        }
    }

    /// As [`Writer::act`], of an action whose keys have all spellings.
    async fn act_on_keys(&mut self, action: &ReferentialAction, depth: usize) -> Result<(), Failure> {
        let plans = self.plans;
        let triggered = action.triggered(&plans.cascades);
        if triggered.is_empty() {
            return self.add(action, action.statement(plans)?).await;
        }
        let name = &plans.get(action.table)?.name;
        if depth > DEEPEST {
            let words = format!(
                "{name}: the destination's rows make foreign keys act more than {DEEPEST} levels deep"
            );
            return Err(Failure::new(codes::dst::CASCADE_NOT_REPRODUCIBLE, words));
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
                true => format!(" LIMIT {PAGE}"),
                false => format!(" ORDER BY {} LIMIT {PAGE} OFFSET {offset}", order.join(",")),
            };
            let rows = self.read(action, &read, &page).await?;
            let is_last = rows.len() < PAGE;
            if deletes && !is_last {
                let these = condition(plans, action.table, &read, &rows)?;
                let sql = [action.statement(plans)?, b" AND ".to_vec(), these].concat();
                let deleted = self
                    .session
                    .run(&sql)
                    .await
                    .map_err(|e| e.failure.context(name))?;
                if deleted.affected < PAGE as u64 {
                    return Err(impossible(format!(
                        "{name}: rows are not found by the values that they show"
                    )));
                }
            } else if deletes && !rows.is_empty() {
                self.add(action, action.statement(plans)?).await?;
            }
            for next in triggered.iter().filter_map(|t| action.next(*t, &read, &rows)) {
                Box::pin(self.act(&next, depth + 1)).await?;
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
        let statement = Statement {
            sql,
            relaxed: false,
            tail: Vec::new(),
            values: Vec::new(),
        };
        let origin = StatementOrigin {
            what: match self.plans.cascades.graph.edges().next() {
                Some(_) => "the action of a foreign key",
                None => "range delete",
            },
            table: self.plans.get(action.table)?.name.to_string(),
            first: 0,
            last: 0,
        };
        self.packet
            .add(self.session, statement, ExpectedOutcome::Any, origin)
            .await
    }
}
