//! Settles decided rows that the database refuses, for a unique value or for the sum of a counter.

use oms_core::{ConflictCause, ConflictRule, Failure, Row, RowOp, codes};

use super::{Resolver, decision::stopped, is_refusal, strict_op};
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

fn has_unique_values(table: &SiteTable, row: &Row, other: &Row) -> bool {
    table.unique.iter().all(|at| is_equal_at(row, other, *at))
}

/// The row with the unique values of an earlier version; `None` if that has no others.
fn with_former_values(table: &SiteTable, row: &Row, former: Option<&Row>) -> Result<Option<Row>, Failure> {
    let former = former.filter(|former| !has_unique_values(table, row, former));
    former
        .map(|former| overlay(row, former, |at| table.unique.contains(&at)))
        .transpose()
}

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
        let mut waiting = Vec::new();
        for (id, former) in refused {
            waiting.extend(self.try_store(id).await?.map(|_| (id, former)));
        }
        for (id, former) in waiting {
            let mut has_own_sums = true;
            while let Some(refusal) = self.try_store(id).await? {
                match refusal.code() == codes::apply::ROW_EXISTS {
                    true => self.settle_duplicate(id, former.as_ref(), refusal).await?,
                    false => self.settle_sums(
                        id,
                        former.as_ref().filter(|_| std::mem::take(&mut has_own_sums)),
                        refusal,
                    )?,
                }
            }
        }
        Ok(())
    }

    async fn try_store(&mut self, id: RowId) -> Result<Option<Failure>, Failure> {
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

    /// Gives the row its former counters, or else the last image that arrived, which was valid at its site.
    fn settle_sums(&mut self, id: RowId, former: Option<&Row>, refusal: Failure) -> Result<(), Failure> {
        let locked = &self.rows[&id];
        let (table, image) = (&self.tables[locked.table], locked.image.clone());
        let Some(row) = locked
            .decided
            .as_ref()
            .filter(|row| Counts::of(table, Some(row)) != Counts::of(table, Some(&image)))
        else {
            return Err(refusal);
        };
        if table.rule == Some(ConflictRule::Stop) {
            return Err(stopped(table, row, "the sum of a counter is refused"));
        }
        let kept = overlay(row, former.unwrap_or(&image), |at| {
            former.is_none() || table.counters.contains(&at)
        })?;
        self.record(id, Some(&image), Some(&kept), false, ConflictCause::Row, None);
        self.set(id, Some(kept));
        self.correct(id, None)
    }

    async fn settle_duplicate(
        &mut self,
        id: RowId,
        former: Option<&Row>,
        refusal: Failure,
    ) -> Result<(), Failure> {
        let (tables, number) = (self.tables.clone(), self.rows[&id].table);
        let (table, Some(row)) = (&tables[number], self.rows[&id].decided.clone()) else {
            return Err(refusal);
        };
        let is_repair = self.rows[&id]
            .writer
            .as_ref()
            .is_some_and(|stamp| stamp.kind == WriteKind::Repair);
        if table.stops() && !is_repair {
            return Err(refusal.context(format!(
                "another row has a unique value of the row with key {}",
                table.describe_key(&row)
            )));
        }
        let Some(held) = self.writer.lock_duplicate(number, &row).await? else {
            // The conflicting row was deleted meanwhile, unless a trigger has met the duplicate.
            return self.try_store(id).await?.map_or(Ok(()), Err);
        };
        if table.id(&held) == id {
            return self.settle_late_insert(id, row, held).await;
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
            return self.try_store(holder).await?.map_or(Ok(()), Err);
        }
        let (claim, held_claim) = (self.claim(table, id, &row)?, self.claim(table, holder, &held)?);
        match self.keeper(table, id, claim.as_ref(), holder, held_claim.as_ref())? {
            Keeper::Arriving => {
                let former = held_claim.and_then(|claim| claim.before);
                self.give_up_value(
                    holder,
                    with_former_values(table, &held, former.as_ref())?,
                    &row,
                    true,
                )?;
                if self.try_store(holder).await?.is_some() {
                    self.note_eviction(number, &held, None);
                    self.set(holder, None);
                }
                self.try_store(holder).await?.map_or(Ok(()), Err)
            }
            Keeper::Holder => self.give_up_value(id, with_former_values(table, &row, former)?, &held, false),
            Keeper::Unexplained => {
                self.suspect(number);
                self.record(id, Some(&row), Some(&held), false, ConflictCause::UniqueKey, None);
                self.set(id, with_former_values(table, &row, former)?);
                Ok(())
            }
        }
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
            .chain(id)?
            .versions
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

    /// The write that gave a row its unique values.
    fn claim(&self, table: &SiteTable, id: RowId, row: &Row) -> Result<Option<PastChange>, Failure> {
        let is_claim = |change: &PastChange| {
            change
                .after
                .as_ref()
                .is_some_and(|after| has_unique_values(table, row, after))
        };
        self.history.as_ref().map_or(Ok(None), |history| {
            history.lock().writes.last_change(table, id, is_claim)
        })
    }

    fn keeper(
        &self,
        table: &SiteTable,
        id: RowId,
        claim: Option<&PastChange>,
        holder: RowId,
        held: Option<&PastChange>,
    ) -> Result<Keeper, Failure> {
        let Some((history, stamp)) = self.history.as_ref().zip(self.rows[&id].writer.as_ref()) else {
            return Ok(Keeper::Unexplained);
        };
        let chain = self.chain(holder)?;
        let is_corrected = |id| self.corrections.contains_key(&id);
        let is_held_by_correction = chain.versions.last().is_some_and(|last| !last.is_application());
        let arriving_keeps = match (claim, held) {
            _ if !chain.crosses(stamp)
                && self.rows[&holder].writer.is_none()
                && !is_corrected(id)
                && !is_corrected(holder) =>
            {
                return Ok(Keeper::Unexplained);
            }
            (Some(claim), Some(held)) => history
                .lock()
                .writes
                .outranks(table, &claim.version, &held.version),
            (None, Some(_)) => false,
            (Some(_), None) => is_held_by_correction,
            // All sites must choose alike between two corrections, or they would correct each other for ever.
            (None, None) => is_held_by_correction && (stamp.kind == WriteKind::Application || id < holder),
        };
        Ok(if arriving_keeps {
            Keeper::Arriving
        } else {
            Keeper::Holder
        })
    }

    fn give_up_value(
        &mut self,
        id: RowId,
        instead: Option<Row>,
        winner: &Row,
        is_holder: bool,
    ) -> Result<(), Failure> {
        let (number, lost) = (self.rows[&id].table, self.rows[&id].decided.clone());
        let author = self.chain(id)?.author().map(|version| version.site);
        self.record(
            id,
            lost.as_ref(),
            Some(winner),
            is_holder,
            ConflictCause::UniqueKey,
            author,
        );
        if let Some(lost) = &lost {
            self.note_eviction(number, lost, instead.as_ref());
        }
        self.set(id, instead);
        self.correct(id, Some(ConflictCause::UniqueKey))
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
            if self.chain(id)?.is_inserted_here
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
