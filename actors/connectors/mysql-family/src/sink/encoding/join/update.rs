//! Builds one UPDATE for rows that each change different columns.

use std::collections::BTreeMap;

use oms_batch::RowUpdate;
use oms_core::{ColumnType, Failure, Value};

use super::{RowList, RowListSyntax, TableJoin, column, list_column};
use crate::sink::{
    encoding::{
        literal,
        plan::ColumnPlan,
        statement::{Statement, unfit_in},
        value,
    },
    session::impossible,
};

/// Flags in one mask, which stays a signed BIGINT.
const MASK_BITS: usize = 60;

/// A column that a statement changes in some of its rows.
struct Assignment<'p> {
    column: &'p ColumnPlan,
    /// Some row leaves the column as it is.
    is_conditional: bool,
    /// The list has a value other than NULL.
    has_values: bool,
    /// `WHEN` clauses for the JSON documents that need an expression, which a list cannot hold.
    expressions: Vec<u8>,
}

impl<'p> TableJoin<'p> {
    /// Divides updates into groups that can each share a statement. Usually there is one.
    pub(crate) fn update_groups(&self, updates: Vec<RowUpdate>) -> Vec<Vec<RowUpdate>> {
        let changed = self.changed_columns(&updates);
        let mut singles = Vec::new();
        // By the columns that the statement must not assign.
        let mut groups: BTreeMap<Vec<usize>, Vec<RowUpdate>> = BTreeMap::new();

        for update in updates {
            let mut own = changed.iter().filter(|column| update.changes(column.source));
            if !self.can_find(&update.before) || !own.all(|column| self.can_assign(column, &update)) {
                singles.push(vec![update]);
                continue;
            }

            let spared = changed
                .iter()
                .filter(|column| !update.changes(column.source) && !column::can_keep(column, &update.before));
            groups
                .entry(spared.map(|column| column.source).collect())
                .or_default()
                .push(update);
        }
        groups.into_values().chain(singles).collect()
    }

    fn can_assign(&self, column: &ColumnPlan, update: &RowUpdate) -> bool {
        // The CASE of MySQL 5.7 loses the types within a document.
        let has_exact_case = self.syntax == RowListSyntax::ValuesRow;
        column::can_assign(column, &update.after)
            && (has_exact_case || !value::needs_expression(column, update.after.get(column.source)))
    }

    fn changed_columns(&self, updates: &[RowUpdate]) -> Vec<&'p ColumnPlan> {
        let columns = self.plan.columns.iter();
        columns
            .filter(|column| updates.iter().any(|update| update.changes(column.source)))
            .collect()
    }

    /// About the length of an update's row in a list.
    pub(crate) fn update_bytes(&self, update: &RowUpdate) -> usize {
        let cells = self.plan.columns.iter().map(|column| {
            if update.changes(column.source) {
                update.after.cell(column.source).len()
            } else {
                "NULL".len()
            }
        });
        self.identity_bytes(&update.before) + cells.sum::<usize>()
    }

    /// Updates all rows that match one of these, which are of one [group](Self::update_groups).
    ///
    /// After the identifying columns the list has the new values, the masks of changed columns and the row's index, as far as
    /// they are needed.
    pub(crate) fn update(&self, updates: &[RowUpdate]) -> Result<Statement, Failure> {
        let changed = self.changed_columns(updates);
        let mut assignments = Vec::from_iter(changed.iter().map(|&column| Assignment {
            column,
            is_conditional: !updates.iter().all(|update| update.changes(column.source)),
            has_values: false,
            expressions: Vec::new(),
        }));
        let mask_count = if assignments.iter().any(|assignment| assignment.is_conditional) {
            changed.len().div_ceil(MASK_BITS)
        } else {
            0
        };
        let has_json = changed.iter().any(|column| *column.to == ColumnType::Json);

        let mut list = RowList::after(format!("UPDATE {}", self.hint()).into_bytes(), self.syntax);
        for (index, update) in (0..).zip(updates) {
            self.identify(&mut list, &update.before)?;
            for assignment in &mut assignments {
                list.cell(|sql| self.write_new_value(sql, assignment, update, index))?;
            }
            for columns in changed.chunks(MASK_BITS).take(mask_count) {
                let flags = columns
                    .iter()
                    .rev()
                    .map(|column| u64::from(update.changes(column.source)));
                list.cell(|sql| literal::unsigned(sql, flags.fold(0, |mask, flag| mask << 1 | flag)));
            }
            if has_json {
                list.cell(|sql| literal::unsigned(sql, index));
            }
            list.end_row();
        }

        let mut sql = self.join(list, &Vec::from_iter(updates.iter().map(|update| &update.before)));
        sql.extend_from_slice(b" SET ");
        sql.extend_from_slice(self.set_clause(&assignments, mask_count)?.as_bytes());
        Ok(Statement::plain(sql))
    }

    fn write_new_value(
        &self,
        sql: &mut Vec<u8>,
        assignment: &mut Assignment<'_>,
        update: &RowUpdate,
        index: u64,
    ) -> Result<(), Failure> {
        let target = assignment.column;
        let value = if update.changes(target.source) {
            update.after.get(target.source)
        } else {
            Value::Null
        };
        let start = sql.len();
        column::write(sql, target, value, self.lists_in_hex())
            .map_err(|reason| unfit_in(self.plan, &update.before, target, reason))?;

        if value::is_expression(target, &sql[start..]) {
            assignment
                .expressions
                .extend_from_slice(format!(" WHEN {index} THEN ").as_bytes());
            assignment.expressions.extend(sql.drain(start..));
            sql.extend_from_slice(b"NULL");
        } else {
            assignment.has_values |= !value.is_null();
        }
        Ok(())
    }

    fn set_clause(&self, assignments: &[Assignment<'_>], mask_count: usize) -> Result<String, Failure> {
        let first_value = self.identifying.len();
        let first_mask = first_value + assignments.len();
        let row_index = list_column(first_mask + mask_count);

        let mut clauses = Vec::new();
        for (position, assignment) in assignments.iter().enumerate() {
            let stored = self.stored(assignment.column);
            // A list's column of NULLs has no usable type.
            let mut value = if assignment.has_values {
                column::assigned(assignment.column, &list_column(first_value + position))
            } else {
                "NULL".to_owned()
            };
            if !assignment.expressions.is_empty() {
                let expressions = String::from_utf8_lossy(&assignment.expressions);
                value = format!("CASE {row_index}{expressions} ELSE CAST({value} AS JSON) END");
            }
            if assignment.is_conditional {
                let mask = list_column(first_mask + position / MASK_BITS);
                let flag = 1u64 << (position % MASK_BITS);
                value = format!(
                    "IF({mask}&{flag},{value},{})",
                    column::kept(assignment.column, &stored)
                );
            }
            clauses.push(format!("{stored}={value}"));
        }

        // Assigning a column to itself keeps ON UPDATE CURRENT_TIMESTAMP from firing.
        let to_itself = |column: &ColumnPlan| format!("{0}={0}", self.stored(column));
        let is_assigned = |column: &ColumnPlan| {
            assignments
                .iter()
                .any(|assignment| std::ptr::eq(assignment.column, column))
        };
        let times = self
            .plan
            .columns
            .iter()
            .filter(|column| column.is_time() && !is_assigned(column));
        clauses.extend(times.map(to_itself));

        // Updates without effect still check that their rows exist.
        if clauses.is_empty() {
            let any = self
                .identifying
                .first()
                .ok_or_else(|| impossible(format!("{}: no column to write", self.plan.name)))?;
            clauses.push(to_itself(any));
        }
        Ok(clauses.join(","))
    }
}
