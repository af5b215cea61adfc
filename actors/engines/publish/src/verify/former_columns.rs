//! Explains differences by messages that have a column under a former name. Pure.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{TableSchema, listed};

use super::fold::{FoldedRow, MessagePlace};

/// Bounds the memory for a topic with foreign messages.
const MAX_FORMER_NAMES: usize = 100;

/// The messages of a table that lack some of its columns and have others instead.
#[derive(Debug, Default)]
pub(super) struct FormerColumns {
    names: BTreeSet<String>,
    /// The table's columns that they lack.
    lacking: BTreeSet<usize>,
    /// By partition, the offset of the last of them.
    last: BTreeMap<u32, u64>,
}

impl FormerColumns {
    pub(super) fn record(&mut self, place: MessagePlace, names: &[&str], lacking: &[usize]) {
        for name in names {
            if self.names.len() < MAX_FORMER_NAMES && !self.names.contains(*name) {
                self.names.insert((*name).to_owned());
            }
        }
        self.lacking.extend(lacking);
        self.last.insert(place.partition, place.offset);
    }

    /// Whether the row's last message is one of them, and the row differs in a column that it lacks.
    fn explains(&self, row: &FoldedRow) -> bool {
        let is_older = row.last_messages().any(|place| {
            self.last
                .get(&place.partition)
                .is_some_and(|last| place.offset <= *last)
        });
        is_older && (row.key.is_empty() || self.lacking.iter().any(|column| row.differs_in(*column)))
    }

    /// The cause of these differences; `None` if it is another.
    pub(super) fn cause(&self, table: &TableSchema, rows: &[FoldedRow]) -> Option<String> {
        if !rows.iter().any(|row| self.explains(row)) {
            return None;
        }
        let former: Vec<String> = self.names.iter().map(|name| format!("`{name}`")).collect();
        let columns = self.lacking.iter().filter_map(|index| table.columns.get(*index));
        let present: Vec<String> = columns.map(|column| format!("`{}`", column.name)).collect();
        Some(format!(
            "older messages have column {} where the table now has {}, as after a rename that no message in the topic announces",
            listed(&former),
            listed(&present)
        ))
    }
}
