//! Decides one write of a row with a key.

use std::sync::Arc;

use oms_core::{ChangeKind, ConflictCause, ConflictRule, Failure, Row, codes};

use super::Resolver;
use crate::{
    counters::Counts,
    history::{Arrival, Chain, Durability},
    table::{SiteTable, is_equal_at, overlay},
    transaction::{Change, RowWrite, Stamp, WriteKind},
    vector::Dot,
    vector::SiteId,
};

/// A write's effect on its row.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// The write only adds to the counters.
    Keep,
    ChangedColumns,
    Replace,
    /// The write replaces the counters, too.
    Reset,
}

/// A write, and the row that it meets.
struct Encounter<'e> {
    table: &'e SiteTable,
    stamp: &'e Stamp,
    change: &'e Change,
    write: &'e RowWrite<'e>,
    row: Option<&'e Row>,
    /// Before the write.
    chain: Chain,
    loses: bool,
}

impl Encounter<'_> {
    fn is_expected(&self) -> bool {
        match self.table.is_increment(self.write) {
            true => self.row.is_some(),
            false => self.table.is_alike(self.row, self.write.before, &[]),
        }
    }

    fn has_result(&self) -> bool {
        self.table.is_alike(self.row, self.write.after, &[])
    }

    /// The decision if the row is a local write of unknown time.
    fn by_value(&self) -> Outcome {
        let wins = match (&self.table.rule, self.row, self.write.after) {
            // The image lacks this site's increments.
            (_, None, _) if !self.table.counters.is_empty() => false,
            (Some(ConflictRule::Source), ..) => true,
            (Some(ConflictRule::Newest { source_wins_ties, .. }), Some(_), Some(_)) => {
                (self.table.precedence(self.write.after), *source_wins_ties)
                    > (self.table.precedence(self.row), false)
            }
            _ => false,
        };
        if wins { Outcome::Replace } else { Outcome::Keep }
    }
}

/// The failure of a conflict under the rule `stop`.
pub(super) fn stopped(table: &SiteTable, row: &Row, what: &str) -> Failure {
    let key = table
        .key
        .as_ref()
        .map(|_| format!(" (key {})", table.describe_key(row)))
        .unwrap_or_default();
    Failure::new(
        codes::apply::CONFLICT,
        format!("{}: {what}{key}; the rule is to stop", table.schema.name),
    )
}

impl Resolver {
    /// Whether the write's decision may depend on a local write that the history lacks yet.
    pub(super) fn is_surprising(&self, stamp: &Stamp, write: &RowWrite<'_>) -> Result<bool, Failure> {
        if self.is_current || self.is_joining {
            return Ok(false);
        }
        let (locked, chain) = (&self.rows[&write.id], self.chain(write.id)?);
        let (table, row) = (&self.tables[locked.table], locked.decided.as_ref());
        Ok(match stamp.kind {
            WriteKind::Application
                if !table.counters.is_empty()
                    && (chain.has_reset || row.is_none() && chain.crosses(stamp)) =>
            {
                true
            }
            WriteKind::Application => !table.is_alike(row, write.before, &[]),
            _ => !table.is_alike(row, write.after, &[]) || !table.counters.is_empty(),
        })
    }

    /// Returns whether the write is applied. `has_lost` says whether it loses to a known write.
    pub(super) fn decide(
        &mut self,
        stamp: &Arc<Stamp>,
        change: &Change,
        write: &RowWrite<'_>,
        overlaps: bool,
        has_lost: &mut bool,
    ) -> Result<bool, Failure> {
        let (tables, row) = (self.tables.clone(), self.rows[&write.id].decided.clone());
        let table = &tables[change.table];
        let mut met = Encounter {
            table,
            stamp,
            change,
            write,
            row: row.as_ref(),
            chain: Chain::default(),
            loses: false,
        };
        let is_outdated = stamp.kind == WriteKind::Correction && self.precedes_stable(stamp);
        if is_outdated || overlaps && !met.is_expected() {
            if !met.has_result() {
                self.suspect(change.table);
            }
            *has_lost = true;
            return Ok(met.has_result());
        }
        if let Some(history) = &self.history {
            let arrival = match self.rows[&write.id].stored {
                _ if *has_lost => Arrival::Lost,
                Some(_) => Arrival::Locked,
                None => Arrival::Knowing(&self.known),
            };
            (met.chain, met.loses) =
                history
                    .lock()
                    .writes
                    .add(table, stamp, write, arrival, Durability::Open)?;
            *has_lost = met.loses;
        }
        let outcome = match stamp.kind {
            WriteKind::Application if change.is_replayed => Outcome::Reset,
            WriteKind::Application if table.rule.is_none() => self.judge_without_rule(&met)?,
            WriteKind::Application => self.judge(&met, overlaps)?,
            _ => self.judge_correction(&met),
        };
        let decided = self.result(&met, outcome)?;
        if let Some(locked) = self.rows.get_mut(&write.id) {
            if outcome != Outcome::Keep || locked.writer.is_none() {
                locked.writer = Some(stamp.clone());
            }
            if let Some(image) = write.after.or(met.row) {
                locked.image = image.clone();
            }
            locked.counts = match write.after {
                _ if stamp.kind != WriteKind::Application => std::mem::take(&mut locked.counts),
                Some(after) => Counts::between(table, write.before, after).plus(&locked.counts),
                None => Counts::of(table, decided.as_ref()),
            };
        }
        self.note_removal(stamp, change, met.row, decided.as_ref());
        self.set(write.id, decided);
        Ok(outcome != Outcome::Keep || met.has_result())
    }

    /// Whether the transaction's site has gone back, to before writes that the history has forgotten.
    fn precedes_stable(&self, stamp: &Stamp) -> bool {
        let Some(history) = self.history.as_ref().filter(|_| !self.is_joining) else {
            return false;
        };
        // Applications commit while a correction is being made, so it need not have seen all that precedes it in its site's log.
        let own = self
            .links
            .get(&stamp.site)
            .filter(|_| stamp.kind == WriteKind::Correction);
        let is_known = |dot: &Dot| stamp.has_seen(*dot) || own.is_some_and(|link| link.passed.contains(*dot));
        !history.lock().writes.stable.dots.iter().all(is_known)
    }

    fn judge(&mut self, met: &Encounter<'_>, overlaps: bool) -> Result<Outcome, Failure> {
        let Encounter {
            table,
            stamp,
            write,
            row,
            chain,
            ..
        } = met;
        let is_increment = table.is_increment(write);
        if is_increment && (row.is_some() || Counts::between(table, write.before, write.image).is_zero()) {
            return Ok(Outcome::Keep);
        }
        let is_crossed = met.loses || chain.crosses(stamp);
        if !is_crossed && !met.is_expected() && !self.is_joining && !self.awaits_correction(write.id) {
            return self.judge_unexplained(met);
        }
        let outcome = if met.loses || is_increment {
            Outcome::Keep
        } else {
            Outcome::Replace
        };
        // Equal updates may each have been meant to count, unlike equal inserts or deletes.
        let is_agreed = write.kind() != ChangeKind::Update && met.has_result();
        if let Some(rival) = chain.rival(stamp).filter(|_| !is_agreed && !overlaps) {
            self.record_conflict(
                met,
                outcome,
                ConflictCause::Row,
                Some(if outcome == Outcome::Keep {
                    stamp.site
                } else {
                    rival
                }),
            )?;
        } else if outcome == Outcome::Replace
            && write.after.is_none()
            && row.is_some_and(|row| !Counts::between(table, write.before, row).is_zero())
        {
            self.record(write.id, *row, None, true, ConflictCause::Row, None);
        }
        if outcome == Outcome::Replace && write.kind() == ChangeKind::Insert {
            self.cancel_orphan_correction(write.id);
        }
        // Other sites have the default in a column that the winner lacks. An insert may yet meet increments that found no row.
        let lacks_columns = write.after.is_some_and(|after| table.lacks_columns(after));
        let drops_increments = row.is_none() && write.after.is_some() && !table.counters.is_empty();
        if outcome == Outcome::Keep && drops_increments
            || outcome == Outcome::Replace && is_crossed && lacks_columns
            || is_crossed && stamp.is_reused
        {
            self.correct(write.id, None)?;
        }
        if row.is_none() && outcome == Outcome::Replace && table.is_filled_uncertainly(write.image) {
            self.correct(write.id, None)?;
        }
        if row.is_none() && write.before.is_some() && outcome == Outcome::Replace {
            self.note_revival(met.change);
        }
        Ok(outcome)
    }

    /// The row is not as the write expects, and no known write has changed it.
    fn judge_unexplained(&mut self, met: &Encounter<'_>) -> Result<Outcome, Failure> {
        let Encounter {
            table,
            stamp,
            write,
            row,
            change,
            ..
        } = met;
        let has_history = stamp.seen.is_some()
            && self
                .history
                .as_ref()
                .is_some_and(|history| stamp.has_seen_all(&history.lock().gap));
        // No log names the rows of a cascade. The write's own site corrects the row when the parent's change arrives there.
        let cascaded = self.tables.cascaded_columns(change.table);
        if self.history.is_some()
            && !cascaded.is_empty()
            && (row.is_none() || table.is_alike(*row, write.before, &cascaded))
        {
            self.note_revival(change);
            return Ok(if table.is_increment(write) {
                Outcome::Keep
            } else {
                Outcome::ChangedColumns
            });
        }
        let outcome = match (write.kind(), row) {
            _ if !has_history => met.by_value(),
            // The row was deleted just now, and a link at the write's site has missed that.
            (ChangeKind::Update, None) if met.chain.has_reset && !table.is_increment(write) => {
                Outcome::Replace
            }
            (ChangeKind::Update, None) => Outcome::Keep,
            (ChangeKind::Update, _) if self.precedes_stable(stamp) => Outcome::Replace,
            (ChangeKind::Update, _) => Outcome::ChangedColumns,
            _ => Outcome::Reset,
        };
        self.suspect(change.table);
        if !met.has_result()
            || outcome == Outcome::Reset && Counts::of(table, *row) != Counts::of(table, write.after)
        {
            self.record_conflict(
                met,
                outcome,
                if has_history {
                    ConflictCause::Divergence
                } else {
                    ConflictCause::Row
                },
                None,
            )?;
        }
        Ok(outcome)
    }

    fn judge_without_rule(&mut self, met: &Encounter<'_>) -> Result<Outcome, Failure> {
        let Encounter {
            table,
            stamp,
            write,
            row,
            chain,
            ..
        } = met;
        if row.is_some() != write.before.is_some() {
            let (code, what) = match row {
                Some(_) => (codes::apply::ROW_EXISTS, "is there already"),
                None => (codes::apply::ROW_MISSING, "is missing"),
            };
            let (name, key) = (&table.schema.name, table.describe_key(write.image));
            let hint =
                "if both ends wrote it, see \"A row was written at both ends\" in guide/troubleshoot.md";
            return Err(Failure::new(
                code,
                format!("{name}: the row with key {key} {what}; {hint}"),
            ));
        }
        if write.kind() != ChangeKind::Update || table.is_increment(write) || !chain.crosses(stamp) {
            return Ok(Outcome::ChangedColumns);
        }
        let outcome = if met.loses {
            Outcome::Keep
        } else {
            Outcome::Replace
        };
        self.record_conflict(
            met,
            outcome,
            ConflictCause::Row,
            if met.loses {
                Some(stamp.site)
            } else {
                chain.rival(stamp)
            },
        )?;
        Ok(outcome)
    }

    fn judge_correction(&mut self, met: &Encounter<'_>) -> Outcome {
        if met.loses {
            return Outcome::Keep;
        }
        let Encounter {
            table, write, row, ..
        } = met;
        let (is_repair, has_other_counts) = (
            met.stamp.kind == WriteKind::Repair,
            Counts::of(table, *row) != Counts::of(table, write.after),
        );
        if let Some(cause) = met.change.cause
            && (row.is_some() || is_repair)
            && (!met.has_result() || is_repair && has_other_counts)
        {
            let author = met
                .chain
                .author()
                .filter(|_| matches!(cause, ConflictCause::UniqueKey | ConflictCause::Orphan));
            self.record(
                write.id,
                *row,
                write.after,
                true,
                cause,
                author.map(|version| version.site),
            );
        }
        Outcome::Reset
    }

    fn record_conflict(
        &mut self,
        met: &Encounter<'_>,
        outcome: Outcome,
        cause: ConflictCause,
        losing_site: Option<SiteId>,
    ) -> Result<(), Failure> {
        let Encounter {
            table, write, row, ..
        } = met;
        if table.rule == Some(ConflictRule::Stop) && !self.is_joining {
            return Err(stopped(table, write.image, "a row was changed at both ends"));
        }
        let wins = outcome != Outcome::Keep;
        let (lost, kept) = if wins {
            (*row, write.after)
        } else {
            (write.after, *row)
        };
        self.record(write.id, lost, kept, wins, cause, losing_site).change = write.kind();
        Ok(())
    }

    fn result(&self, met: &Encounter<'_>, outcome: Outcome) -> Result<Option<Row>, Failure> {
        let Encounter {
            table,
            stamp,
            write,
            row,
            ..
        } = met;
        let result = match (outcome, row, write.before, write.after) {
            (Outcome::Keep, ..) => row.cloned(),
            (Outcome::ChangedColumns, Some(row), Some(before), Some(after)) => {
                Some(overlay(row, after, |at| !is_equal_at(before, after, at))?)
            }
            (_, Some(row), _, Some(after)) if after.is_partial() => Some(overlay(row, after, |_| true)?),
            (.., after) => after.cloned(),
        };
        let counts =
            !table.counters.is_empty() && (outcome != Outcome::Keep || stamp.kind == WriteKind::Application);
        let (Some(decided), Some(after), true) = (&result, write.after, counts) else {
            return Ok(result);
        };
        let own = Counts::of(table, Some(after));
        let sums = if outcome == Outcome::Keep
            || outcome != Outcome::Reset && row.is_some() && !met.chain.has_reset
        {
            Counts::between(table, write.before, after).plus(&Counts::of(table, *row))
        } else if let Some(history) = &self.history {
            history
                .lock()
                .writes
                .with_unseen_increments(write.id, stamp, own)?
        } else {
            own
        };
        sums.assign(table, decided, after).map(Some)
    }
}
