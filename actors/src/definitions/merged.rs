//! Decides about DDL on a table that is merged with others. An added column is replicated at once; what changes rows, or how they are
//! stored, has the destination's table rebuilt once all shards are equal.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{TableName, TableSchema, codes};
use oms_schema::{AlterClause, ColumnDefinition, DdlStatement, SchemaTracker, constant_default};
use oms_transform::merge_problems;

use super::{
    followed::HistoryState,
    verdict::{DdlAction, DdlPlanner, refuse},
};

/// Whether a clause changes no row, provided that it leaves the types and unique keys as they are.
fn keeps_rows(clause: &AlterClause) -> bool {
    use AlterClause as C;
    matches!(
        clause,
        C::AddIndex { .. }
            | C::DropIndex { .. }
            | C::RenameIndex { .. }
            | C::IndexVisibility { .. }
            | C::SetDefault { .. }
            | C::ModifyColumn { .. }
            | C::Option(_)
            | C::Force
    )
}

/// The statement is done without a step at the destination.
fn pass_action(why: &str) -> DdlAction {
    DdlAction::Execute {
        steps: Vec::new(),
        notes: vec![why.to_owned()],
        is_inexact: false,
        after: Vec::new(),
    }
}

/// One of the tables that are merged, around a statement.
struct MergeMember<'a> {
    name: &'a TableName,
    others: Vec<TableName>,
    before: &'a SchemaTracker,
    after: &'a SchemaTracker,
    collation: &'a dyn Fn(&str) -> String,
}

impl MergeMember<'_> {
    fn schema(&self, tracker: &SchemaTracker, name: &TableName) -> Option<TableSchema> {
        tracker.table(name)?.to_schema(name.clone(), self.collation).ok()
    }

    /// Whether all shards have the same columns and unique keys after the statement.
    fn are_equal(&self) -> bool {
        let all = self
            .others
            .iter()
            .chain([self.name])
            .map(|name| self.schema(self.after, name));
        all.collect::<Option<Vec<_>>>()
            .is_some_and(|all| merge_problems(&all).is_empty())
    }

    /// `None`: the destination's table cannot follow in place.
    fn verdict(&self, statement: &DdlStatement, converted: DdlAction) -> Option<DdlAction> {
        let Some(before) = self.schema(self.before, self.name) else {
            let is_empty = match statement {
                DdlStatement::CreateTable(create) => create.query.is_none(),
                other => matches!(other, DdlStatement::CreateTableLike(_)),
            };
            return (is_empty && self.are_equal())
                .then(|| pass_action("it is merged into the table of its shards"));
        };
        let after = self.schema(self.after, self.name)?;
        let keys = |table: &TableSchema| -> BTreeSet<Vec<Option<String>>> {
            let column = |at: Option<usize>| Some(table.columns.get(at?)?.name.clone());
            let parts = |key: &oms_core::Key| key.parts.iter().map(|part| column(part.column)).collect();
            table.keys.iter().map(parts).collect()
        };
        if keys(&before) != keys(&after) || before.columns.iter().any(|c| !after.columns.contains(c)) {
            return None;
        }
        let clauses = match statement {
            DdlStatement::AlterTable(alter) => alter.clauses.as_slice(),
            DdlStatement::CreateIndex { .. } | DdlStatement::DropIndex { .. } => &[],
            _ => return matches!(converted, DdlAction::Pass(_)).then_some(converted),
        };
        if before.columns.len() < after.columns.len() {
            let only_adds = clauses.iter().all(|c| matches!(c, AlterClause::AddColumn { .. }));
            return only_adds.then(|| self.added_columns(&after, converted)).flatten();
        }
        // Shards that lack a column rely on its default.
        let redefines = self.before.table(self.name)?.columns != self.after.table(self.name)?.columns;
        if !clauses.iter().all(keeps_rows) || redefines && !self.are_equal() {
            return None;
        }
        Some(match self.others.iter().all(|other| other < self.name) {
            true => converted,
            false => pass_action("it is executed for the last of the merged tables"),
        })
    }

    fn added_columns(&self, after: &TableSchema, converted: DdlAction) -> Option<DdlAction> {
        let before = self.before.table(self.name)?;
        let added = self
            .after
            .table(self.name)?
            .columns
            .iter()
            .filter(|c| before.column(&c.name).is_none());
        let mut are_known = BTreeSet::new();
        for column in added {
            let column_of =
                |table: &TableSchema| table.columns.get(table.column_index(&column.name)?).cloned();
            let own = column_of(after)?;
            let default = constant_default(column, &own.ty)?;
            let theirs = self
                .others
                .iter()
                .filter_map(|other| Some((other, self.before.table(other)?.column(&column.name)?)));
            let theirs: Vec<(&TableName, &ColumnDefinition)> = theirs.collect();
            // After a copy a shard's definition is the server's text, which need not be spelled like the statement.
            for (other, definition) in &theirs {
                let is_same = column_of(&self.schema(self.before, other)?)? == own;
                if !is_same || constant_default(definition, &own.ty)? != default {
                    return None;
                }
            }
            are_known.insert(!theirs.is_empty());
        }
        match Vec::from_iter(are_known).as_slice() {
            [false] => Some(converted),
            [true] => Some(pass_action(
                "another of the merged tables has added these columns",
            )),
            _ => None,
        }
    }
}

impl DdlPlanner {
    /// The action for a statement, which is `converted` unless it is about a table that is merged with others.
    pub(super) fn merged_verdict(
        &self,
        statement: &DdlStatement,
        before: &HistoryState,
        after: &SchemaTracker,
        concerned: &BTreeSet<TableName>,
        converted: DdlAction,
    ) -> DdlAction {
        if !self.selection.merges {
            return converted;
        }
        let selection = &self.selection;
        let related = self
            .destinations
            .lock()
            .with_same_destination(before.tracker(), concerned);
        let mut tables: BTreeMap<TableName, TableName> = before.tables_among(selection, related);
        tables.extend(
            before
                .detached
                .iter()
                .filter_map(|name| Some((name.clone(), selection.mapped(name)?))),
        );
        let collation = |charset: &str| self.facts.traits.default_collation(charset);
        // CREATE TABLE … LIKE does not change its model.
        let changed = match statement {
            DdlStatement::CreateTableLike(create) => concerned & &BTreeSet::from([create.table.clone()]),
            _ => concerned.clone(),
        };
        let shard = changed.iter().find_map(|name| {
            let to = selection.mapped(name)?;
            let others = tables
                .iter()
                .filter(|(other, theirs)| *other != name && **theirs == to);
            let shard = MergeMember {
                name,
                others: others.map(|(other, _)| other.clone()).collect(),
                before: before.tracker(),
                after,
                collation: &collation,
            };
            (!shard.others.is_empty()).then_some(shard)
        });
        let Some(shard) = shard else { return converted };
        let is_streaming = shard.others.iter().all(|other| !before.detached.contains(other));
        let in_place = (is_streaming && changed.len() == 1).then(|| shard.verdict(statement, converted));
        in_place.flatten().unwrap_or_else(|| {
            let reason = format!(
                "{} is merged with other tables, which this does not change",
                shard.name
            );
            refuse(codes::schema::CONSTRUCT_NOT_SUPPORTED.as_str(), reason)
        })
    }
}
