//! Decides which tables the change tracker can track. No I/O.

use std::{collections::BTreeMap, fmt, sync::Arc};

use oms_core::{StorageEngineClass, TableName};
use serde::{Deserialize, Serialize};

use super::cascades::ForeignKeyCascades;
use crate::{VerifyPlan, compare::TableRule};

/// Why the changes of a table are not tracked, so that all of it has to be compared again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UntrackedReason {
    /// The table was changed, no key finds its rows, and it has no running sum.
    NoKey,
    /// DDL may have changed it.
    Ddl,
    /// A foreign key may have changed it, which the log does not show.
    Cascade,
    /// More keys were changed than are kept.
    TooManyChanges,
    /// More rows differ than are kept.
    TooManyDifferences,
    /// A log holds a change of it without the key; if it has none, without all columns.
    KeyNotLogged,
    /// The project leaves out some kinds of its changes.
    ChangesLeftOut,
    /// A log cannot be read; why.
    Log(String),
    /// The table's changed rows cannot be compared; why.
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
            Self::KeyNotLogged => "a log holds a change of it without the columns that identify the row",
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
    /// The table's rows hold the contents of large objects, which change without a change in the log.
    pub has_large_objects: bool,
}

/// Why a table with [`TrackedTableTraits::has_large_objects`] is compared completely.
pub(super) const LARGE_OBJECTS: &str = "it has large objects, whose changes are not logged";

impl TrackedTableTraits {
    pub(super) fn is_plain(&self) -> bool {
        self.members.is_empty() && !self.filtered && !self.leaves_out_changes
    }
}

/// How changes are tracked whose keys no log names: children by their parents' keys, and tables without a key by running sums.
#[derive(Clone, Copy, Debug)]
pub struct IndirectTracking {
    /// Collations of the same name equate the same strings at both sides.
    pub same_collations: bool,
    /// The destination may not have rows of its own, so that sums can agree.
    pub sums_keyless: bool,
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
    indirect: IndirectTracking,
    charsets: &Arc<dyn crate::Charsets>,
) -> Vec<(TableName, u64, String)> {
    let sources: Vec<_> = tables
        .iter()
        .map(|pair| pair.source.clone())
        .enumerate()
        .collect();
    let rules: Vec<Option<TableRule>> = tables
        .iter()
        .map(|pair| TableRule::new(pair.clone(), charsets.clone(), false).ok())
        .collect();
    let mut cascades = match logs_cascades {
        true => ForeignKeyCascades::default(),
        false => ForeignKeyCascades::among(&sources, traits),
    };
    cascades.track_children(&rules, indirect);
    let by_actions = cascades.untracked_by_actions();
    let why = |place: usize, pair: &oms_core::TablePair| {
        let rule = rules.get(place)?.as_ref()?;
        let has_snapshots = [&pair.source, &pair.destination]
            .iter()
            .all(|table| StorageEngineClass::of(&table.engine) != StorageEngineClass::TableLocks);
        let is_summed = has_snapshots && indirect.sums_keyless;
        if traits
            .get(&pair.source.name)
            .is_some_and(|t| t.leaves_out_changes)
        {
            Some(UntrackedReason::ChangesLeftOut.to_string())
        } else if traits.get(&pair.source.name).is_some_and(|t| t.has_large_objects) {
            Some(LARGE_OBJECTS.to_owned())
        } else if cascades.unseen.contains(&place) {
            Some(UntrackedReason::Cascade.to_string())
        } else if rule.key.is_none() && !is_summed {
            Some("if it is written: it has no key".to_owned())
        } else {
            by_actions
                .contains(&place)
                .then(|| "if the action of a foreign key changes it, which is not logged".to_owned())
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
