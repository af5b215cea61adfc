//! Tracks online schema changes by gh-ost, Spirit and pt-online-schema-change. These tools fill a shadow table and finally
//! swap it with the original by renaming both.

use std::collections::BTreeSet;

use oms_core::TableName;
use serde::{Deserialize, Serialize};

use super::SchemaTracker;
use crate::{AlterTable, CreateTable, TableDefinition, TablePart, TriggerSummary};

/// A helper table of an online schema change tool, recognized by its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnlineTable {
    /// The table that is filled (`_t_gho`, `_t_new`). Names of the table that it may be for, the likeliest first:
    /// pt-online-schema-change adds leading underscores where a name is taken.
    Shadow(Vec<String>),
    /// The tool's own log or checkpoint (`_t_ghc`, `_t_chkpnt`).
    Log(Vec<String>),
    /// The table that was replaced (`_t_del`, `_t_old`).
    Replaced(Vec<String>),
}

impl OnlineTable {
    /// Recognizes a tool's table by its name. It belongs to a tool only if one of its possible originals exists.
    pub fn recognize(name: &str) -> Option<Self> {
        let rest = name.strip_prefix('_')?;
        let bases = |rest: &str| -> Vec<String> {
            let shorter = rest.trim_start_matches('_');
            let more = (0..=rest.len() - shorter.len()).filter_map(|n| rest.get(n..));
            more.filter(|base| !base.is_empty()).map(str::to_owned).collect()
        };
        let some = |list: Vec<String>| (!list.is_empty()).then_some(list);
        if let Some(rest) = rest.strip_suffix("_gho").or_else(|| rest.strip_suffix("_new")) {
            return some(bases(rest)).map(Self::Shadow);
        }
        if let Some(rest) = rest.strip_suffix("_ghc").or_else(|| rest.strip_suffix("_chkpnt")) {
            return some(bases(rest)).map(Self::Log);
        }
        let rest = rest.strip_suffix("_del").or_else(|| rest.strip_suffix("_old"))?;
        let mut list = bases(rest);
        // gh-ost can put the time between the name and the suffix.
        if let Some((base, time)) = rest.rsplit_once('_')
            && time.len() == 14
            && time.bytes().all(|b| b.is_ascii_digit())
        {
            list.extend(bases(base));
        }
        some(list).map(Self::Replaced)
    }

    /// Whether a tool made this table for another one of `all`.
    pub fn is_among(table: &TableName, all: &BTreeSet<TableName>) -> bool {
        let exists = |base: &String| all.contains(&TableName::new(&table.database, base));
        Self::recognize(&table.table).is_some_and(|tool| tool.bases().iter().any(exists))
    }

    /// Names of the table that it may be for.
    pub fn bases(&self) -> &[String] {
        match self {
            Self::Shadow(list) | Self::Log(list) | Self::Replaced(list) => list,
        }
    }
}

/// An online schema change in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OnlineChange {
    /// The table that is changed, in the same database.
    pub of: String,
    /// The ALTER TABLE statements that ran on the shadow table, in order.
    pub statements: Vec<AlterTable>,
    /// A trigger of the changed table writes to the one beside it.
    #[serde(default)]
    pub has_triggers: bool,
}

impl SchemaTracker {
    /// The change that a table is being filled for.
    pub fn online_change(&self, shadow: &TableName) -> Option<&OnlineChange> {
        self.databases.get(&shadow.database)?.changes.get(&shadow.table)
    }

    /// Whether a tool was seen to copy the rows of the changed table into the one that is filled. gh-ost and Spirit have a
    /// table of their own beside it, pt-online-schema-change has triggers; whoever makes a table of such a name without
    /// either may put other rows into it.
    pub fn is_copied(&self, shadow: &TableName) -> bool {
        let (Some(database), Some(change)) =
            (self.databases.get(&shadow.database), self.online_change(shadow))
        else {
            return false;
        };
        let suffix = if shadow.table.ends_with("_gho") {
            "_ghc"
        } else {
            "_chkpnt"
        };
        let is_log = |(name, base): (&String, &String)| *base == change.of && name.ends_with(suffix);
        change.has_triggers || database.online.iter().any(is_log)
    }

    /// Whether a trigger writes to a table that is being filled for an online change.
    pub fn fills(&self, trigger: &TriggerSummary) -> bool {
        self.filled_by(trigger).is_some()
    }

    fn filled_by(&self, trigger: &TriggerSummary) -> Option<String> {
        let changes = &self.databases.get(&trigger.table.database)?.changes;
        let mut of_table = changes
            .iter()
            .filter(|(_, change)| change.of == trigger.table.table);
        let (shadow, _) = of_table.find(|(shadow, _)| trigger.names.contains(*shadow))?;
        Some(shadow.clone())
    }

    pub(super) fn note_trigger(&mut self, trigger: &TriggerSummary) {
        if let Some(shadow) = self.filled_by(trigger)
            && let Some(database) = self.databases.get_mut(&trigger.table.database)
            && let Some(change) = database.changes.get_mut(&shadow)
        {
            change.has_triggers = true;
        }
    }

    /// If the table is one that a tool made, the table that it is for. Names alone do not make it
    /// one: it was seen to be made like the other, or beside it, or to be what a change replaced.
    pub fn online_base(&self, name: &TableName) -> Option<TableName> {
        let base = self.databases.get(&name.database)?.online.get(&name.table)?;
        Some(TableName::new(&name.database, base))
    }

    /// A table gets another name: a change ends, or makes room for its end.
    pub(super) fn end_change(&mut self, from: &TableName, to: &TableName) {
        let Some(database) = self.databases.get_mut(&from.database) else {
            return;
        };
        database.changes.remove(&from.table);
        database.online.remove(&from.table);
        let is_changed = database.changes.values().any(|change| change.of == from.table);
        if let Some(OnlineTable::Replaced(bases)) = OnlineTable::recognize(&to.table)
            && is_changed
            && from.database == to.database
            && bases.contains(&from.table)
        {
            database.online.insert(to.table.clone(), from.table.clone());
        }
    }

    /// gh-ost makes its table LIKE the other.
    pub(super) fn begin_change(&mut self, name: &TableName, like: &TableName) {
        let Some(OnlineTable::Shadow(bases)) = OnlineTable::recognize(&name.table) else {
            return;
        };
        if like.database == name.database && bases.contains(&like.table) {
            self.insert_change(name, &like.table);
        }
    }

    /// pt-online-schema-change writes the definition out.
    pub(super) fn note_copy(&mut self, create: &CreateTable, definition: &TableDefinition) {
        let name = &create.table;
        let bases = match OnlineTable::recognize(&name.table) {
            Some(OnlineTable::Shadow(bases)) => bases,
            Some(OnlineTable::Log(bases)) => {
                let there = |base: &String| self.table(&TableName::new(&name.database, base)).is_some();
                if let Some(base) = bases.into_iter().find(there)
                    && let Some(database) = self.databases.get_mut(&name.database)
                {
                    database.online.insert(name.table.clone(), base);
                }
                return;
            }
            _ => return,
        };
        let copied = bases.into_iter().find(|base| {
            self.table(&TableName::new(&name.database, base))
                .is_some_and(|original| {
                    let explicit = |table: &TableDefinition| table.explicit(&name.database, &str::to_owned);
                    let found = crate::differences(&explicit(original), &explicit(definition));
                    found.iter().all(|d| {
                        !d.is_certain
                            || matches!(
                                d.part,
                                TablePart::ForeignKey | TablePart::Check | TablePart::Collation
                            )
                    })
                })
        });
        if let Some(base) = copied {
            self.insert_change(name, &base);
        }
    }

    fn insert_change(&mut self, name: &TableName, of: &str) {
        if let Some(database) = self.databases.get_mut(&name.database) {
            let change = OnlineChange {
                of: of.to_owned(),
                statements: Vec::new(),
                has_triggers: false,
            };
            database.changes.insert(name.table.clone(), change);
            database.online.insert(name.table.clone(), of.to_owned());
        }
    }

    pub(super) fn note_alter(&mut self, alter: &AlterTable) {
        if let Some(database) = self.databases.get_mut(&alter.table.database)
            && let Some(change) = database.changes.get_mut(&alter.table.table)
        {
            change.statements.push(alter.clone());
        }
    }
}
