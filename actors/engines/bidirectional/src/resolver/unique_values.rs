//! Decides which row keeps a unique value. The loser returns to earlier values, and is deleted only if crossing writes created it.

use oms_core::{ConflictCause, Failure, Row, RowOp, codes};

use super::{Resolver, is_refusal, strict_op};
use crate::{
    counters::Counts,
    history::PastChange,
    table::{RowId, SiteTable, is_equal_at, overlay},
    transaction::{Change, WriteKind},
};

/// The row that keeps a unique value.
enum Keeper {
    Arriving,
    Holder,
    /// The holder, although no known write gave it the value.
    Unexplained,
}

/// One of two rows that have the same unique value.
struct Claimant {
    id: RowId,
    row: Row,
    /// The unstable write that gave the row its unique values.
    claim: Option<PastChange>,
    /// The other row's write had seen that claim.
    is_older: bool,
}

impl Claimant {
    fn crossing_claim(&self) -> Option<&PastChange> {
        self.claim.as_ref().filter(|_| !self.is_older)
    }
}

fn has_unique_values(table: &SiteTable, row: &Row, other: &Row) -> bool {
    table.unique.iter().all(|at| is_equal_at(row, other, *at))
}

/// The row with the unique values of an earlier version, or `None` if there was no row.
fn with_former_values(table: &SiteTable, row: &Row, former: Option<&Row>) -> Result<Option<Row>, Failure> {
    let columns = table.tied_to_unique();
    former
        .map(|former| overlay(row, former, |at| columns.contains(&at)))
        .transpose()
}

impl Resolver {
    /// Settles one collision of a decided row that the database lacks. Returns the other row if it was removed and must be stored again.
    pub(super) async fn settle_duplicate(
        &mut self,
        id: RowId,
        refusal: Failure,
    ) -> Result<Option<RowId>, Failure> {
        let tables = self.tables.clone();
        let locked = &self.rows[&id];
        let number = locked.table;
        let table = &tables[number];
        let Some(row) = locked.decided.clone() else {
            return Err(refusal);
        };
        let is_repair = locked
            .writer
            .as_ref()
            .is_some_and(|stamp| stamp.kind == WriteKind::Repair);
        let refusal = refusal.context(format!(
            "another row has a unique value of the row with key {}",
            table.describe_key(&row)
        ));
        if table.stops() && !is_repair {
            return Err(refusal);
        }

        let Some(held) = self.writer.lock_duplicate(number, &row).await? else {
            // The conflicting row was deleted meanwhile, unless a trigger has met the duplicate.
            return self.try_store(id).await?.map_or(Ok(None), Err);
        };
        if table.id(&held) == id {
            return self.settle_late_insert(id, row, held).await.map(|()| None);
        }
        let holder = self.adopt(number, held.clone());
        self.catch_up().await?;

        if is_repair {
            // The named site has another version of the holder, which the repair brings too.
            self.record(
                holder,
                Some(&held),
                Some(&row),
                true,
                ConflictCause::Divergence,
                None,
            );
            self.set(holder, None);
            return self.try_store(holder).await?.map_or(Ok(None), Err);
        }

        let arriving = self.claimant(table, id, row, holder)?;
        let holder = self.claimant(table, holder, held, id)?;
        match [&arriving, &holder].map(|claimant| self.has_original_values(table, claimant)) {
            [true, true] => Err(refusal),
            [true, false] => self.displace(table, &holder, &arriving.row).await.map(Some),
            [false, _] => self
                .decide_duplicate(table, &arriving, &holder)
                .await
                .map(|()| None),
        }
    }

    fn has_original_values(&self, table: &SiteTable, claimant: &Claimant) -> bool {
        let original = self.rows[&claimant.id].original.as_ref();
        original.is_some_and(|original| has_unique_values(table, &claimant.row, original))
    }

    /// Removes a row that has taken the values to which another returns. It returns to its own in turn.
    async fn displace(
        &mut self,
        table: &SiteTable,
        holder: &Claimant,
        winner: &Row,
    ) -> Result<RowId, Failure> {
        self.set(holder.id, None);
        self.try_store(holder.id).await?.map_or(Ok(()), Err)?;

        self.return_to_original(table, holder)?;
        self.note_lost_value(holder, winner, true)?;
        Ok(holder.id)
    }

    async fn decide_duplicate(
        &mut self,
        table: &SiteTable,
        arriving: &Claimant,
        holder: &Claimant,
    ) -> Result<(), Failure> {
        match self.keeper(table, arriving, holder)? {
            Keeper::Unexplained => {
                self.suspect(self.rows[&arriving.id].table);
                self.record(
                    arriving.id,
                    Some(&arriving.row),
                    Some(&holder.row),
                    false,
                    ConflictCause::UniqueKey,
                    None,
                );
                return self.return_to_original(table, arriving);
            }
            Keeper::Arriving if self.try_undo_claim(table, holder).await? => {
                return self.note_lost_value(holder, &arriving.row, true);
            }
            // Other sites may have let the arriving row win.
            Keeper::Arriving => self.correct(holder.id, None)?,
            Keeper::Holder => {}
        }

        if !self.try_undo_claim(table, arriving).await? {
            self.return_to_original(table, arriving)?;
        }
        self.note_lost_value(arriving, &holder.row, false)
    }

    /// Stores the row with the values before its claim, or deletes it if that was a crossing insert. Returns whether that is accepted.
    async fn try_undo_claim(&mut self, table: &SiteTable, claimant: &Claimant) -> Result<bool, Failure> {
        let Some(claim) = &claimant.claim else {
            return Ok(false);
        };
        let former = claim.before.as_ref();
        if former.map_or(claimant.is_older, |former| {
            has_unique_values(table, &claimant.row, former)
        }) {
            return Ok(false);
        }

        self.set(claimant.id, with_former_values(table, &claimant.row, former)?);
        let is_accepted = self.try_store(claimant.id).await?.is_none();
        if !is_accepted {
            self.set(claimant.id, Some(claimant.row.clone()));
        }
        Ok(is_accepted)
    }

    fn return_to_original(&mut self, table: &SiteTable, claimant: &Claimant) -> Result<(), Failure> {
        let original = self.rows[&claimant.id].original.as_ref();
        self.set(claimant.id, with_former_values(table, &claimant.row, original)?);
        Ok(())
    }

    /// Records and publishes that a row has given up its values.
    fn note_lost_value(&mut self, loser: &Claimant, winner: &Row, is_holder: bool) -> Result<(), Failure> {
        let author = self.versions(loser.id)?.row.author().map(|version| version.site);
        self.record(
            loser.id,
            Some(&loser.row),
            Some(winner),
            is_holder,
            ConflictCause::UniqueKey,
            author,
        );

        let locked = &self.rows[&loser.id];
        let instead = locked.decided.clone();
        self.note_eviction(locked.table, &loser.row, instead.as_ref());
        self.correct(loser.id, Some(ConflictCause::UniqueKey))
    }

    /// An application has inserted the key since it was read.
    async fn settle_late_insert(&mut self, id: RowId, row: Row, local: Row) -> Result<(), Failure> {
        let (tables, number) = (self.tables.clone(), self.rows[&id].table);
        let table = &tables[number];
        let Some(site) = self.history.as_ref().map(|history| history.site) else {
            return Err(Failure::new(
                codes::dst::TRANSIENT,
                format!("{}: a row was inserted meanwhile", table.schema.name),
            ));
        };
        let writer = self.rows[&id].writer.clone();
        self.is_current = false;
        self.catch_up().await?;
        let wins = self
            .versions(id)?
            .row
            .last()
            .is_some_and(|last| last.site != site);
        let (lost, kept) = if wins { (&local, &row) } else { (&row, &local) };
        let losing_site = if wins {
            Some(site)
        } else {
            writer.map(|stamp| stamp.site)
        };
        self.record(id, Some(lost), Some(kept), wins, ConflictCause::Row, losing_site);
        let sums = Counts::of(table, Some(&row)).plus(&Counts::of(table, Some(&local)));
        self.set(id, Some(sums.assign(table, kept, kept)?));
        self.writer.write(&[RowOp::strict_delete(number, local)]).await?;
        self.correct(id, None)
    }

    fn claimant(&self, table: &SiteTable, id: RowId, row: Row, other: RowId) -> Result<Claimant, Failure> {
        let is_claim = |change: &PastChange| {
            change
                .after
                .as_ref()
                .is_some_and(|after| has_unique_values(table, &row, after))
        };
        let Some(history) = self.history.as_ref().map(|history| history.lock()) else {
            return Ok(Claimant {
                id,
                row,
                claim: None,
                is_older: true,
            });
        };

        let claim = history.writes.last_change(table, id, is_claim)?;
        let is_older = claim
            .as_ref()
            .is_none_or(|claim| match &self.rows[&other].writer {
                Some(stamp) => stamp.has_seen(claim.version.dot),
                None => history.committed.contains(claim.version.dot),
            });
        Ok(Claimant {
            id,
            row,
            claim,
            is_older,
        })
    }

    fn keeper(&self, table: &SiteTable, arriving: &Claimant, holder: &Claimant) -> Result<Keeper, Failure> {
        let Some((history, stamp)) = self.history.as_ref().zip(self.rows[&arriving.id].writer.as_ref())
        else {
            return Ok(Keeper::Unexplained);
        };
        let is_explained = self.versions(holder.id)?.crosses(stamp)
            || self.rows[&holder.id].writer.is_some()
            || [arriving.id, holder.id]
                .iter()
                .any(|id| self.corrections.contains_key(id));
        if !is_explained {
            return Ok(Keeper::Unexplained);
        }

        // A row without a crossing claim has had its values for longer.
        let arriving_keeps = match (arriving.crossing_claim(), holder.crossing_claim()) {
            (Some(claim), Some(held)) => history
                .lock()
                .writes
                .ranking(table)
                .outranks(&claim.version, &held.version),
            (claim, _) => claim.is_none(),
        };
        Ok(if arriving_keeps {
            Keeper::Arriving
        } else {
            Keeper::Holder
        })
    }

    /// Adds the counts of rows that have lost their unique values to the winners. Only the site of the insert does, so it happens once.
    pub(super) async fn pass_counts_on(&mut self) -> Result<(), Failure> {
        let tables = self.tables.clone();
        let gone = self.rows.iter().filter(|(_, row)| {
            row.decided.is_none() && !row.counts.is_zero() && !tables[row.table].unique.is_empty()
        });
        let gone: Vec<_> = gone
            .map(|(id, row)| (*id, row.table, row.image.clone(), row.counts.clone()))
            .collect();
        for (id, number, image, counts) in gone {
            if self.versions(id)?.is_inserted_here
                && let Some(winner) = self.writer.lock_duplicate(number, &image).await?
            {
                let table = &tables[number];
                let after = Some(
                    counts
                        .plus(&Counts::of(table, Some(&winner)))
                        .assign(table, &winner, &winner)?,
                );
                if self
                    .writer
                    .try_write(
                        &[strict_op(number, Some(winner.clone()), after.clone())],
                        is_refusal,
                    )
                    .await?
                    .is_none()
                {
                    self.own_changes.push(Change {
                        table: number,
                        before: Some(winner),
                        after,
                        ..Change::default()
                    });
                }
            }
        }
        Ok(())
    }
}
