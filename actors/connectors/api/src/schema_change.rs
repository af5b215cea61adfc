//! The schema-change event, which is the same from every source.

use std::collections::BTreeSet;

use oms_core::{Position, TableName};

/// The effect of a schema change on its objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaEffect {
    /// None of them is selected, or nothing changes that the destination keeps.
    Nothing,
    /// The tables were emptied.
    Truncation,
    /// Columns were added, dropped or widened. The rows still replicate.
    Columns,
    /// Statements at the destination can make the same change. The rows still replicate.
    Alteration,
    /// Values or keys may have changed without being logged.
    Values,
    /// The tables were created, or altered so that later changes may not fit the destination's table.
    Definition,
    /// Rows may be gone or have other keys, without a logged change.
    Rows,
    /// The tables may have been dropped or renamed.
    Removal,
}

/// A change of tables or views at the source. The schema history derives it from a logged statement; a source that logs none gives
/// it through [`crate::ColumnChanges::captured_tables`]. Table states act on nothing else.
#[derive(Clone, Debug)]
pub struct SchemaChange {
    /// The objects, by source name. Those that are not selected are ignored.
    pub objects: BTreeSet<TableName>,
    /// The objects are views.
    pub are_views: bool,
    /// The effect of the change on the tables.
    pub effect: SchemaEffect,
    /// Rows or values of one of them may now have the name of another, or a new one.
    pub may_rename: bool,
    /// It gives existing rows values in a new column, which earlier messages lack. Only reported for a queue.
    pub backfills: bool,
    /// A position at or after the change. `None` if only its consequence was seen.
    pub position: Option<Position>,
    /// For people.
    pub description: String,
}

impl SchemaChange {
    /// A change of one table, at an unknown position.
    pub fn of_table(table: &TableName, effect: SchemaEffect, description: String) -> Self {
        Self {
            objects: BTreeSet::from([table.clone()]),
            are_views: false,
            effect,
            may_rename: false,
            backfills: false,
            position: None,
            description,
        }
    }

    /// Whether one of its objects may no longer exist.
    pub fn may_remove(&self) -> bool {
        self.effect == SchemaEffect::Removal
    }

    /// Whether the change has a position, and that is after `known`. All positions are after `None`.
    pub fn is_after(&self, known: Option<&Position>) -> bool {
        let at = self.position.as_ref();
        at.is_some_and(|at| known.is_none_or(|known| at > known))
    }
}
