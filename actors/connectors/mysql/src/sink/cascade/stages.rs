//! Orders the changes and actions of a batch into few stages, so that each stage's changes can be merged. Pure.
//!
//! An action moves ahead of earlier changes that it commutes with. It never moves after later ones, which may take a unique
//! value that it frees.

use std::collections::{BTreeSet, HashSet};

use oms_core::{ApplyMode, CascadeAction, Failure, RowOp, Value};

use super::action::{MAX_KEYS, ReferentialAction};
use crate::sink::encoding::plan::TablePlans;

/// Actions, and the changes that are written after them.
#[derive(Debug, Default)]
pub(super) struct BatchStage<'o> {
    actions: Vec<&'o RowOp>,
    pub(super) changes: Vec<RowOp>,
}

impl BatchStage<'_> {
    /// The actions, with those merged that differ only in their keys.
    pub(super) fn merged_actions(&self, plans: &TablePlans) -> Result<Vec<ReferentialAction>, Failure> {
        let mut merged: Vec<ReferentialAction> = Vec::new();
        for op in &self.actions {
            let action = ReferentialAction::from_op(op, plans)?;
            match merged.iter_mut().rev().find(|a| a.is_like(&action)) {
                Some(like) if like.keys.len() < MAX_KEYS => like.keys.extend(action.keys),
                _ => merged.push(action),
            }
        }
        Ok(merged)
    }
}

/// Stages that have the same result as the ops in their order.
pub(super) fn stages<'o>(ops: &'o [RowOp], plans: &TablePlans) -> Vec<BatchStage<'o>> {
    let may_move = !plans.cascades.graph.is_empty();
    let mut all = Vec::new();
    let (mut stage, mut changed) = (BatchStage::default(), ChangedRows::default());
    let mut rest = ops;
    while let Some(first) = rest.iter().position(|op| op.cascades) {
        let (changes, from_action) = rest.split_at(first);
        let (run, later) = from_action.split_at(run_length(plans, changes.last(), from_action));
        for op in changes.iter().chain(run).filter(|op| !op.cascades) {
            changed.add(plans, op);
            stage.changes.push(op.clone());
        }
        let actions = run.iter().filter(|op| op.cascades);
        let moves = |op: &RowOp| is_movable(plans, op) && changed.commute_with(plans, op);
        if !(may_move && actions.clone().all(moves)) {
            all.push(std::mem::take(&mut stage));
            changed = ChangedRows::default();
        }
        stage.actions.extend(actions);
        rest = later;
    }
    stage.changes.extend_from_slice(rest);
    all.push(stage);
    all
}

/// How many ops, from an action on, may be executed as all logged rows first and then all actions; at least 1.
///
/// A row whose delete is logged was not removed by an earlier action, nor was its key changed by one.
fn run_length(plans: &TablePlans, previous: Option<&RowOp>, from_action: &[RowOp]) -> usize {
    let is_delete =
        |op: &RowOp| op.after.is_none() && plans.get(op.table).is_ok_and(|plan| plan.key.is_some());
    let length = if plans.cascades.deletes_commute && previous.is_some_and(is_delete) {
        let belongs = |op: &&RowOp| (op.cascades && acts_as_on_delete(plans, op)) || is_delete(op);
        from_action.iter().take_while(belongs).count()
    } else if plans.cascades.graph.is_empty() {
        // Without foreign keys they are range deletes, which commute.
        from_action.iter().take_while(|op| op.cascades).count()
    } else {
        1
    };
    length.max(1)
}

/// Whether an action does what some key does on a delete. ON UPDATE SET NULL beside ON DELETE CASCADE does not.
fn acts_as_on_delete(plans: &TablePlans, action: &RowOp) -> bool {
    let Some(after) = &action.after else {
        return true;
    };
    // Where deletes commute, no other key reads the columns of such a key.
    plans.cascades.graph.edges().any(|edge| {
        edge.child == action.table
            && edge.on_delete == Some(CascadeAction::SetNull)
            && edge.columns.iter().all(|column| after.get(*column).is_null())
    })
}

/// Whether an action takes no unique value, and commutes with all others of which this holds.
fn is_movable(plans: &TablePlans, action: &RowOp) -> bool {
    plans.cascades.deletes_commute
        && acts_as_on_delete(plans, action)
        && (action.after.is_none() || plans.get(action.table).is_ok_and(|plan| !plan.keeps_order))
}

/// A value of a foreign key. Values that a server may treat as equal have equal digests.
#[derive(Debug, PartialEq, Eq, Hash)]
enum KeyDigest {
    Null,
    Number(i128),
    Bytes(Vec<u8>),
}

impl KeyDigest {
    /// `None`: the value may equal any other. Without `is_ascii`, as in UTF-16, bytes that look like digits are other characters.
    fn from_value(value: Value<'_>, is_ascii: bool) -> Option<Self> {
        match value {
            Value::Null => Some(Self::Null),
            Value::Int(number) => Some(Self::Number(number.into())),
            Value::UInt(number) => Some(Self::Number(number.into())),
            // BINARY pads with zeros.
            Value::Bytes(bytes) => Some(Self::Bytes(bytes.iter().copied().filter(|b| *b != 0).collect())),
            // Every collation distinguishes the digits of a UUID, except for case.
            Value::Text(text)
                if is_ascii && text.iter().all(|b| b.is_ascii_hexdigit() || b"- ".contains(b)) =>
            {
                let digits = text.iter().filter(|b| b.is_ascii_hexdigit());
                Some(Self::Bytes(digits.map(u8::to_ascii_lowercase).collect()))
            }
            _ => None,
        }
    }
}

/// The tables that a stage changes, and the parents that the changed rows refer to before and after.
#[derive(Debug, Default)]
struct ChangedRows {
    tables: BTreeSet<u32>,
    /// By table and source column.
    values: HashSet<(u32, usize, KeyDigest)>,
    /// Columns in which a changed row may hold any value.
    unknown: BTreeSet<(u32, usize)>,
}

impl ChangedRows {
    fn add(&mut self, plans: &TablePlans, op: &RowOp) {
        self.tables.insert(op.table);
        for &column in plans.cascades.referring(op.table) {
            let is_ascii = plans.cascades.is_ascii(op.table, column);
            for row in op.before.iter().chain(&op.after) {
                // In safe mode the destination's row may differ from both images.
                match KeyDigest::from_value(row.get(column), is_ascii)
                    .filter(|_| op.mode == ApplyMode::Strict)
                {
                    Some(digest) => self.values.insert((op.table, column, digest)),
                    None => self.unknown.insert((op.table, column)),
                };
            }
        }
    }

    /// Whether a movable action reaches none of the rows.
    fn commute_with(&self, plans: &TablePlans, action: &RowOp) -> bool {
        let table = action.table;
        let differs = |&column: &usize| {
            let key = action.before.as_ref().and_then(|row| {
                KeyDigest::from_value(row.get(column), plans.cascades.is_ascii(table, column))
            });
            !self.unknown.contains(&(table, column))
                && key.is_some_and(|key| !self.values.contains(&(table, column, key)))
        };
        let spares_children =
            !self.tables.contains(&table) || plans.cascades.referring(table).iter().any(differs);
        // Which rows of a descendant a delete reaches is unknown.
        let descendants = match action.after {
            None => descendants(plans, table),
            Some(_) => BTreeSet::new(),
        };
        // The search for variant spellings also reads the parent table.
        let has_variants = |table: &u32| !plans.cascades.variants(*table).is_empty();
        spares_children
            && descendants.is_disjoint(&self.tables)
            && !descendants.iter().chain([&table]).any(has_variants)
    }
}

/// The tables that refer to this one, directly or not.
fn descendants(plans: &TablePlans, table: u32) -> BTreeSet<u32> {
    let (mut seen, mut open) = (BTreeSet::new(), vec![table]);
    while let Some(parent) = open.pop() {
        for edge in plans.cascades.graph.to(parent) {
            if seen.insert(edge.child) {
                open.push(edge.child);
            }
        }
    }
    seen
}

#[cfg(test)]
pub(super) mod tests;
