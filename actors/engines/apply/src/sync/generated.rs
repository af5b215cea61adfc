//! Checks that the log carries the source's generated columns that the destination does not compute.

use std::sync::Arc;

use oms_core::{LogEvent, TablePair};

use crate::ApplyError;

/// Detects changes that lack the new value of such a column, which would keep its old value after an update. Pure.
pub(super) struct GeneratedColumnCheck(Arc<Vec<TablePair>>);

impl GeneratedColumnCheck {
    /// `None` where no table has such a column.
    pub(super) fn for_tables(tables: &Arc<Vec<TablePair>>) -> Option<Self> {
        let any = tables.iter().any(|pair| written(pair).next().is_some());
        any.then(|| Self(tables.clone()))
    }

    /// # Errors
    /// [`ApplyError::GeneratedNotLogged`] for a row that has all other columns. In a partial image absent means unchanged.
    pub(super) fn check(&self, events: &[LogEvent]) -> Result<(), ApplyError> {
        for event in events {
            if let LogEvent::Row(change) = event
                && let Some(after) = &change.after
                && let Some(pair) = self.0.get(change.table as usize)
                && let Some(absent) = written(pair).find(|c| after.get(*c).is_absent())
                && let Some(column) = pair.source.columns.get(absent)
            {
                let mut columns = pair.source.columns.iter().enumerate();
                if columns.all(|(at, c)| c.generated.is_some() || !after.get(at).is_absent()) {
                    return Err(ApplyError::GeneratedNotLogged {
                        table: pair.source.name.clone(),
                        column: column.name.clone(),
                    });
                }
            }
        }
        Ok(())
    }
}

fn written(pair: &TablePair) -> impl Iterator<Item = usize> {
    let is_generated = |at: &usize| {
        pair.source
            .columns
            .get(*at)
            .is_some_and(|c| c.generated.is_some())
    };
    pair.columns.iter().map(|c| c.source).filter(is_generated)
}
