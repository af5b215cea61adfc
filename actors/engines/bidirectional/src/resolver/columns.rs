//! Merges a write into its row, in a table whose sets of columns are decided by themselves.

use std::collections::BTreeMap;

use oms_core::{ChangeKind, ConflictCause, Failure, Row};

use super::{Resolver, decision::Encounter};
use crate::{
    column_sets::ColumnSet,
    table::{is_equal_at, project},
    vector::SiteId,
};

fn is_equal_in(set: &ColumnSet, a: &Row, b: &Row) -> bool {
    set.columns.iter().all(|at| is_equal_at(a, b, *at))
}

impl Encounter<'_> {
    /// The columns of the sets that the write wins. `None` if the whole row is decided.
    pub(super) fn won_columns(&self) -> Option<Vec<usize>> {
        if !self.table.is_by_column || self.row.is_none() || self.write.after.is_none() {
            return None;
        }

        let won = self
            .table
            .sets_written_by(self.stamp, self.write)
            .filter(|set| !self.defeat.is_in(set));
        Some(won.flat_map(|set| set.columns.clone()).collect())
    }
}

impl Resolver {
    /// Records the sets that an unseen write has changed too, by the site that loses them.
    pub(super) fn record_column_conflicts(&mut self, met: &Encounter<'_>) -> Result<(), Failure> {
        let mut losses: BTreeMap<(bool, SiteId), Vec<usize>> = BTreeMap::new();
        for set in met.table.sets_written_by(met.stamp, met.write) {
            let is_agreed = met.write.kind() == ChangeKind::Insert
                && met.row.is_some_and(|row| is_equal_in(set, row, met.write.image));
            let Some(rival) = met.versions.of_set(set).rival(met.stamp).filter(|_| !is_agreed) else {
                continue;
            };

            let wins = !met.defeat.is_in(set);
            let loser = if wins { rival } else { met.stamp.site };
            losses.entry((wins, loser)).or_default().extend(&set.columns);
        }

        for ((wins, loser), columns) in losses {
            self.record_columns(met, &columns, wins, Some(loser))?;
        }
        Ok(())
    }

    /// Merges an update without the history of its row. A set that differs from the before image was changed here, too.
    pub(super) fn merge_by_value(&mut self, met: &mut Encounter<'_>, wins: bool) -> Result<(), Failure> {
        let mut merged = Vec::new();
        let mut crossed = Vec::new();
        for set in met.table.sets_written_by(met.stamp, met.write) {
            let is_like = |image: Option<&Row>| {
                met.row
                    .zip(image)
                    .is_some_and(|(row, image)| is_equal_in(set, row, image))
            };
            let is_crossed = !is_like(met.write.before) && !is_like(met.write.after);
            if is_crossed {
                crossed.extend(&set.columns);
            }
            if wins || !is_crossed {
                merged.extend(&set.columns);
            }
        }

        met.merged = Some(merged);
        self.suspect(met.change.table);
        self.record_columns(met, &crossed, wins, None)
    }

    fn record_columns(
        &mut self,
        met: &Encounter<'_>,
        columns: &[usize],
        wins: bool,
        loser: Option<SiteId>,
    ) -> Result<(), Failure> {
        // Under `newest` every write changes the deciding column, and its greater value is no loss.
        let is_loss = columns.iter().any(|at| Some(*at) != met.table.deciding);
        let Some(row) = met.row.filter(|_| is_loss) else {
            return Ok(());
        };
        self.check_conflict_rule(met.table, row)?;

        let own = project(row, columns)?;
        let arriving = project(met.write.image, columns)?;
        let (lost, kept) = if wins {
            (&own, &arriving)
        } else {
            (&arriving, &own)
        };
        self.record(
            met.write.id,
            Some(lost),
            Some(kept),
            wins,
            ConflictCause::Row,
            loser,
        )
        .change = met.write.kind();
        Ok(())
    }

    /// Whether a merged row has the image's values in all columns that foreign keys refer to.
    pub(super) fn has_referenced_values(&self, table: u32, row: &Row, image: &Row) -> bool {
        let mut referenced = self.tables.children(table).iter().flat_map(|key| &key.referenced);
        referenced.all(|at| is_equal_at(row, image, *at))
    }
}
