//! Decides which tables the change tracker can track, including the effect of foreign key cascades. No I/O.

use std::{
    collections::{BTreeMap, HashMap},
    fmt,
    sync::Arc,
};

use oms_core::{TableName, TableSchema};
use serde::{Deserialize, Serialize};

use crate::{VerifyPlan, compare::TableRule};

/// Why the changes of a table are not tracked, so that all of it has to be compared again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UntrackedReason {
    /// It was changed, and no key finds its rows.
    NoKey,
    /// DDL may have changed it.
    Ddl,
    /// A foreign key may have changed it, which the log does not show.
    Cascade,
    /// More keys were changed than are kept.
    TooManyChanges,
    /// More rows differ than are kept.
    TooManyDifferences,
    /// A log holds a change of it without the key.
    KeyNotLogged,
    /// The project leaves out some kinds of its changes.
    ChangesLeftOut,
    /// A log cannot be read; why.
    Log(String),
    /// Its changed rows cannot be compared; why.
    NotCompared(String),
}

impl fmt::Display for UntrackedReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoKey => "it was written and has no key",
            Self::Ddl => "DDL may have changed it",
            Self::Cascade => "the action of a foreign key may have changed it, which is not logged",
            Self::TooManyChanges => "too many of its rows were changed at once",
            Self::TooManyDifferences => "too many of its rows differ",
            Self::KeyNotLogged => "a log holds a change of it without its key",
            Self::ChangesLeftOut => "the project leaves out some kinds of its changes",
            Self::Log(why) | Self::NotCompared(why) => why,
        })
    }
}

/// The merging and filtering that a project applies to a table, where they hide changes from a reader of the source.
#[derive(Clone, Debug, Default)]
pub struct TrackedTableTraits {
    /// The source tables that are merged into it, itself among them; none if it is not merged.
    pub members: Vec<TableName>,
    /// Rows or columns are filtered.
    pub filtered: bool,
    /// Some kinds of changes are left out.
    pub leaves_out_changes: bool,
}

impl TrackedTableTraits {
    fn is_plain(&self) -> bool {
        self.members.is_empty() && !self.filtered && !self.leaves_out_changes
    }
}

/// The foreign keys with referential actions among one side's tables, where its log omits the cascaded changes.
#[derive(Debug, Default)]
pub(super) struct ForeignKeyCascades {
    /// By the place of the parent.
    children: HashMap<usize, Vec<CascadeChild>>,
    /// Tables with a parent whose changes are not all seen.
    pub(super) unseen: Vec<usize>,
}

#[derive(Debug)]
pub(super) struct CascadeChild {
    pub(super) table: usize,
    pub(super) on_delete: bool,
    /// The parent's columns whose change acts on it.
    pub(super) on_update_of: Vec<usize>,
}

impl ForeignKeyCascades {
    /// Among tables with their places.
    pub(super) fn of(
        tables: &[(usize, Arc<TableSchema>)],
        traits: &BTreeMap<TableName, TrackedTableTraits>,
    ) -> Self {
        let is_plain = |name: &TableName| traits.get(name).is_none_or(TrackedTableTraits::is_plain);
        let by_name: HashMap<_, _> = tables.iter().map(|(place, t)| (&t.name, (*place, t))).collect();
        let mut all = Self::default();
        for (table, child) in tables {
            for key in &child.cascades {
                let seen =
                    is_plain(&key.parent) && traits.get(&child.name).is_none_or(|t| t.members.is_empty());
                let parent = by_name.get(&key.parent).filter(|_| seen);
                let referenced = parent.and_then(|(place, parent)| {
                    let columns = match key.parent_columns.is_empty() {
                        true => parent.row_key_columns(),
                        false => key
                            .parent_columns
                            .iter()
                            .map(|c| parent.column_index(c))
                            .collect(),
                    };
                    Some((*place, columns?))
                });
                let Some((parent, columns)) = referenced else {
                    all.unseen.push(*table);
                    continue;
                };
                all.children.entry(parent).or_default().push(CascadeChild {
                    table: *table,
                    on_delete: key.on_delete.is_some(),
                    on_update_of: key.on_update.map(|_| columns).unwrap_or_default(),
                });
            }
        }
        all
    }

    pub(super) fn children(&self, parent: usize) -> &[CascadeChild] {
        self.children.get(&parent).map_or(&[], Vec::as_slice)
    }
}

/// The rule of a table of the plan; `None`: it cannot be compared, which a verification reports.
pub(super) fn rule_of(plan: &VerifyPlan, pair: &oms_core::TablePair) -> Option<TableRule> {
    let both_ways = !plan.options.ignore_destination_only;
    TableRule::new(pair.clone(), plan.charsets.clone(), both_ways).ok()
}

/// The tables that would be compared completely, each with its estimated rows and with when and why.
pub fn untracked_beforehand(
    tables: &[oms_core::TablePair],
    traits: &BTreeMap<TableName, TrackedTableTraits>,
    logs_cascades: bool,
    charsets: &Arc<dyn crate::Charsets>,
) -> Vec<(TableName, u64, String)> {
    let sources: Vec<_> = tables
        .iter()
        .map(|pair| pair.source.clone())
        .enumerate()
        .collect();
    let unseen = ForeignKeyCascades::of(&sources, traits).unseen;
    let why = |place: usize, pair: &oms_core::TablePair| {
        let rule = TableRule::new(pair.clone(), charsets.clone(), false).ok()?;
        let cascades = !logs_cascades && !pair.source.cascades.is_empty();
        if traits
            .get(&pair.source.name)
            .is_some_and(|t| t.leaves_out_changes)
        {
            Some(UntrackedReason::ChangesLeftOut.to_string())
        } else if cascades && unseen.contains(&place) {
            Some(UntrackedReason::Cascade.to_string())
        } else if rule.key.is_none() {
            Some("if it is written: it has no key".to_owned())
        } else {
            cascades.then(|| "if the action of a foreign key changes it, which is not logged".to_owned())
        }
    };
    let listed = tables.iter().enumerate().filter_map(|(place, pair)| {
        Some((
            pair.source.name.clone(),
            pair.source.estimated_rows,
            why(place, pair)?,
        ))
    });
    listed.collect()
}
