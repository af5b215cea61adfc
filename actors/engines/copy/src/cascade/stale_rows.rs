//! Derives from logged changes which copied rows of a cascade set may be out of date. No I/O.

use std::collections::{BTreeMap, HashSet};

use oms_core::{Row, RowChange};

use super::{
    chunked::RefreshError,
    refresh_plan::RefreshPlan,
    row_lookup::{build_row, has_null},
};

/// Bytes that an entry takes besides its values.
const ENTRY_BYTES: usize = 64;

/// A way to find rows that may be out of date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StaleRowLookup {
    /// Rows are found by their keys in this table.
    Key(usize),
    /// At the destination, as the children of this reference of the plan.
    CopiedChildren(usize),
    /// At the source, as the children of this reference: an update may have given them keys that the destination lacks.
    PresentChildren(usize),
}

/// The lookup values of the rows that may be out of date.
#[derive(Debug, Default)]
pub(super) struct StaleRows {
    pub(super) values: BTreeMap<StaleRowLookup, HashSet<Row>>,
    pub(crate) bytes: usize,
}

/// The kinds of actions that the log has shown.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LoggedActions {
    pub(super) deletes: bool,
    pub(super) updates: bool,
}

/// The values of some columns before and after a change.
fn images(change: &RowChange, columns: &[usize]) -> Result<(Option<Row>, Option<Row>), RefreshError> {
    let project = |row: &Row| -> Result<Row, RefreshError> {
        let values = build_row(columns.iter().map(|c| match (row.get(*c), &change.before) {
            (value, Some(before)) if value.is_absent() => before.get(*c),
            (value, _) => value,
        }))?;
        if values.iter().any(|value| value.is_absent()) {
            return Err(RefreshError::Unusable(
                "a logged row lacks a key column".to_owned(),
            ));
        }
        Ok(values)
    };
    let before = change.before.as_ref().map(project).transpose()?;
    Ok((before, change.after.as_ref().map(project).transpose()?))
}

impl StaleRows {
    pub(crate) fn add(&mut self, by: StaleRowLookup, values: Option<Row>) {
        if let Some(values) = values.filter(|values| !has_null(values)) {
            let bytes = values.size() + ENTRY_BYTES;
            if self.values.entry(by).or_default().insert(values) {
                self.bytes += bytes;
            }
        }
    }

    /// Notes a change of a table. It does not matter whether foreign keys were checked: a row that is read needlessly stays right.
    pub(super) fn note(
        &mut self,
        plan: &RefreshPlan,
        table: usize,
        change: &RowChange,
        seen: &mut LoggedActions,
    ) -> Result<(), RefreshError> {
        let mut changes_unique_key = false;
        if let Some(member) = plan.members.get(&table) {
            let (before, after) = images(change, &member.key.columns)?;
            changes_unique_key = before != after;
            self.add(StaleRowLookup::Key(table), before);
            self.add(StaleRowLookup::Key(table), after);
            for key in &member.unique {
                let (before, after) = images(change, &key.columns)?;
                changes_unique_key |= before != after;
            }
        }
        for (number, reference) in plan.references.iter().enumerate() {
            if reference.parent != table {
                continue;
            }
            let (before, after) = images(change, &reference.columns)?;
            let deletes = reference.on_delete && after.is_none();
            let updates = reference.on_update && before.is_some() && after.is_some() && before != after;
            // An action may delete this row before it is read, and then only its children at the destination remain of it.
            let may_vanish = reference.unlogged.is_some() && (changes_unique_key || before != after);
            seen.deletes |= deletes;
            seen.updates |= updates;
            if updates {
                self.add(StaleRowLookup::PresentChildren(number), after.clone());
            }
            if deletes || updates || may_vanish {
                self.add(StaleRowLookup::CopiedChildren(number), before);
                self.add(StaleRowLookup::CopiedChildren(number), after);
            }
        }
        Ok(())
    }
}
