//! Decides about DDL on a table that is merged with others. An added column is replicated at once; what changes rows, or how they are
//! stored, has the destination's table rebuilt once all merged tables are equal.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{Column, Key, TableName, TableSchema, codes};
use oms_schema::{AlterClause, ColumnDefinition, DdlStatement, SchemaTracker, constant_default};
use oms_transform::merge_problems;

use super::{
    history_state::HistoryState,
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

/// The names of the columns of each unique key; `None` for a part that is no column.
fn key_columns(table: &TableSchema) -> BTreeSet<Vec<Option<String>>> {
    table.keys.iter().map(|key| part_names(table, key)).collect()
}

fn part_names(table: &TableSchema, key: &Key) -> Vec<Option<String>> {
    key.parts
        .iter()
        .map(|part| Some(table.columns.get(part.column?)?.name.clone()))
        .collect()
}

fn column_named<'t>(table: &'t TableSchema, name: &str) -> Option<&'t Column> {
    table.columns.get(table.column_index(name)?)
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

/// A merged table that a statement changes, with the other members of its destination table and the definitions before and after.
struct MergeMember<'a> {
    name: &'a TableName,
    others: Vec<TableName>,
    before: &'a SchemaTracker,
    after: &'a SchemaTracker,
    planner: &'a DdlPlanner,
}

impl MergeMember<'_> {
    /// Whether all merged tables have the same columns and unique keys after the statement.
    fn are_equal(&self) -> bool {
        let schemas: Option<Vec<TableSchema>> = self
            .others
            .iter()
            .chain([self.name])
            .map(|name| self.planner.source_schema(self.after, name))
            .collect();
        schemas.is_some_and(|schemas| merge_problems(&schemas).is_empty())
    }

    /// The action for the statement; `None` if the destination's table cannot be changed in place.
    fn verdict(&self, statement: &DdlStatement, converted: DdlAction) -> Option<DdlAction> {
        let Some(before) = self.planner.source_schema(self.before, self.name) else {
            return self.new_member(statement);
        };
        let after = self.planner.source_schema(self.after, self.name)?;

        let keeps_columns = before.columns.iter().all(|column| after.columns.contains(column));
        if !keeps_columns || key_columns(&before) != key_columns(&after) {
            return None;
        }

        let clauses = match statement {
            DdlStatement::AlterTable(alter) => alter.clauses.as_slice(),
            DdlStatement::CreateIndex { .. } | DdlStatement::DropIndex { .. } => &[],
            _ if matches!(converted, DdlAction::Pass(_)) => return Some(converted),
            _ => return None,
        };

        if before.columns.len() < after.columns.len() {
            let only_adds = clauses
                .iter()
                .all(|clause| matches!(clause, AlterClause::AddColumn { .. }));
            if !only_adds {
                return None;
            }
            return self.added_columns(&after, converted);
        }
        self.same_columns(clauses, converted)
    }

    /// The action for a statement that creates the merged table. It must be empty, and equal to the others.
    fn new_member(&self, statement: &DdlStatement) -> Option<DdlAction> {
        let is_empty = match statement {
            DdlStatement::CreateTable(create) => create.query.is_none(),
            DdlStatement::CreateTableLike(_) => true,
            _ => false,
        };
        if !is_empty || !self.are_equal() {
            return None;
        }
        Some(pass_action("it is merged into an existing table"))
    }

    /// The action for clauses that add no column. They are executed once, for the merged table with the last name.
    fn same_columns(&self, clauses: &[AlterClause], converted: DdlAction) -> Option<DdlAction> {
        if !clauses.iter().all(keeps_rows) {
            return None;
        }

        // Merged tables that lack a column rely on its default.
        let redefines = self.before.table(self.name)?.columns != self.after.table(self.name)?.columns;
        if redefines && !self.are_equal() {
            return None;
        }

        let is_last = self.others.iter().all(|other| other < self.name);
        if is_last {
            Some(converted)
        } else {
            Some(pass_action("it is executed for the last of the merged tables"))
        }
    }

    /// The action for a statement that only adds columns. It is executed for the first merged table that adds them.
    fn added_columns(&self, after: &TableSchema, converted: DdlAction) -> Option<DdlAction> {
        let before = self.before.table(self.name)?;
        let columns = &self.after.table(self.name)?.columns;

        let mut has_known = false;
        let mut has_new = false;
        for column in columns
            .iter()
            .filter(|column| before.column(&column.name).is_none())
        {
            if self.is_in_other_member(column, after)? {
                has_known = true;
            } else {
                has_new = true;
            }
        }

        if has_new && !has_known {
            Some(converted)
        } else if has_known && !has_new {
            Some(pass_action(
                "another of the merged tables has added these columns",
            ))
        } else {
            None
        }
    }

    /// Whether another merged table has an added column already; `None` if one defines it differently, or if its default is
    /// not constant.
    fn is_in_other_member(&self, column: &ColumnDefinition, after: &TableSchema) -> Option<bool> {
        let own = column_named(after, &column.name)?;
        let default = constant_default(column, &own.ty)?;

        let mut is_found = false;
        for other in &self.others {
            let Some(definition) = self
                .before
                .table(other)
                .and_then(|table| table.column(&column.name))
            else {
                continue;
            };

            // After a copy a merged table's definition is the server's text, which need not be spelled like the statement.
            let schema = self.planner.source_schema(self.before, other)?;
            if column_named(&schema, &column.name)? != own
                || constant_default(definition, &own.ty)? != default
            {
                return None;
            }
            is_found = true;
        }
        Some(is_found)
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
        let candidates = self.merge_candidates(before, concerned);

        // CREATE TABLE … LIKE does not change the table that it copies.
        let mut changed = concerned.clone();
        if let DdlStatement::CreateTableLike(create) = statement {
            changed.retain(|name| *name == create.table);
        }

        let member = changed
            .iter()
            .map(|name| MergeMember {
                name,
                others: self.other_members(name, &candidates),
                before: before.tracker(),
                after,
                planner: self,
            })
            .find(|member| !member.others.is_empty());
        let Some(member) = member else {
            return converted;
        };

        let are_streaming = member.others.iter().all(|other| !before.detached.contains(other));
        if are_streaming
            && changed.len() == 1
            && let Some(in_place) = member.verdict(statement, converted)
        {
            return in_place;
        }

        let reason = format!(
            "{} is merged with other tables, which this does not change",
            member.name
        );
        refuse(codes::schema::CONSTRUCT_NOT_SUPPORTED.as_str(), reason)
    }

    /// The tables, streaming or not, that may be merged with the `concerned` ones, each with its name at the destination.
    fn merge_candidates(
        &self,
        before: &HistoryState,
        concerned: &BTreeSet<TableName>,
    ) -> BTreeMap<TableName, TableName> {
        let related = self
            .destinations
            .lock()
            .with_same_destination(before.tracker(), concerned);

        let mut tables = before.tables_among(&self.selection, related);
        for name in &before.detached {
            if let Some(destination) = self.selection.mapped(name) {
                tables.insert(name.clone(), destination);
            }
        }
        tables
    }

    /// The other candidates that have the destination of `name`.
    fn other_members(&self, name: &TableName, candidates: &BTreeMap<TableName, TableName>) -> Vec<TableName> {
        let Some(destination) = self.selection.mapped(name) else {
            return Vec::new();
        };
        candidates
            .iter()
            .filter(|(other, theirs)| *other != name && **theirs == destination)
            .map(|(other, _)| other.clone())
            .collect()
    }
}
