//! Settles decided rows that the database refuses.

use std::collections::VecDeque;

use oms_core::{ConflictCause, ConflictRule, Failure, Row, RowOp, codes};

use super::{Resolver, decision::stopped, is_refusal, strict_op};
use crate::{
    counters::Counts,
    table::{RowId, overlay},
};

/// The refusals of one row after which the link stops. Each settles one of at most 64 keys, before or after the row has given up
/// its values.
const MAX_REFUSALS: usize = 200;

impl Resolver {
    /// `refused` has what the database still holds of each row. All are removed first, so that they can exchange unique values.
    pub(super) async fn settle_refused(&mut self, refused: Vec<(RowId, Option<Row>)>) -> Result<(), Failure> {
        let mut deletes = Vec::new();
        for (id, former) in &refused {
            if let Some(locked) = self.rows.get_mut(id) {
                locked.stored = None;
                deletes.extend(former.clone().map(|row| RowOp::strict_delete(locked.table, row)));
            }
        }
        self.writer.write(&deletes).await?;

        let mut waiting = VecDeque::new();
        for (id, _) in refused {
            waiting.extend(self.try_store(id).await?.map(|_| id));
        }

        // A row is displaced only to return to its original values, and so only once.
        while let Some(id) = waiting.pop_front() {
            waiting.extend(self.store(id).await?);
        }
        Ok(())
    }

    /// Changes the row, or those in its way, until the database takes it. Returns the rows that it has displaced.
    async fn store(&mut self, id: RowId) -> Result<Vec<RowId>, Failure> {
        let mut displaced = Vec::new();
        let mut original = self.rows[&id].original.clone();

        for _ in 0..MAX_REFUSALS {
            match self.try_store(id).await? {
                None => return Ok(displaced),
                Some(refusal) if refusal.code() == codes::apply::ROW_EXISTS => {
                    displaced.extend(self.settle_duplicate(id, refusal).await?);
                }
                Some(refusal) => self.settle_values(id, original.take().as_ref(), refusal)?,
            }
        }

        let locked = &self.rows[&id];
        let key = self.tables[locked.table].describe_key(&locked.image);
        match self.try_store(id).await? {
            Some(refusal) => {
                Err(refusal.context(format!("no version of the row with key {key} is accepted")))
            }
            None => Ok(displaced),
        }
    }

    pub(super) async fn try_store(&mut self, id: RowId) -> Result<Option<Failure>, Failure> {
        let Some(locked) = self.rows.get_mut(&id).filter(|row| row.stored != row.decided) else {
            return Ok(None);
        };
        let op = strict_op(locked.table, locked.stored.clone(), locked.decided.clone());
        let refusal = self.writer.try_write(&[op], is_refusal).await?;
        if refusal.is_none() {
            locked.stored = locked.decided.clone();
        }
        Ok(refusal)
    }

    /// Gives a row whose sums or merged columns are refused its former counters, or else the last image that arrived, which was valid
    /// at its site.
    fn settle_values(&mut self, id: RowId, former: Option<&Row>, refusal: Failure) -> Result<(), Failure> {
        let locked = &self.rows[&id];
        let table = &self.tables[locked.table];
        let image = locked.image.clone();
        let Some(row) = locked.decided.clone() else {
            return Err(refusal);
        };

        let has_sums = Counts::of(table, Some(&row)) != Counts::of(table, Some(&image));
        let is_merged = table.is_by_column && !table.is_alike(Some(&row), Some(&image), &[]);
        let what = match (has_sums, is_merged) {
            (true, _) => "the sum of a counter is refused",
            (_, true) => "the columns that both ends have changed are refused together",
            _ => return Err(refusal),
        };
        if table.rule == Some(ConflictRule::Stop) {
            return Err(stopped(table, &row, what));
        }

        let (lost, kept) = match former.filter(|_| has_sums) {
            Some(former) => (&image, overlay(&row, former, |at| table.counters.contains(&at))?),
            None => (
                if is_merged { &row } else { &image },
                overlay(&row, &image, |_| true)?,
            ),
        };
        self.record(id, Some(lost), Some(&kept), false, ConflictCause::Row, None);
        self.set(id, Some(kept));
        self.correct(id, None)
    }
}
