//! Applies changes of tables without a key.

use std::sync::Arc;

use oms_core::{ChangeKind, ConflictCause, Failure, LostRow, Row, RowOp, codes};

use super::{Resolver, decision::stopped, is_refusal, strict_op};
use crate::{
    chain::Version,
    history::{Arrival, Durability, PastChange},
    transaction::{Change, Stamp},
    vector::SiteId,
};

/// The most updates of a losing row that are followed. Updates may also go round in a circle.
const MAX_SUCCESSORS: usize = 1_000;

impl Resolver {
    pub(super) fn add_keyless(&mut self, stamp: &Arc<Stamp>, change: &Change) -> Result<(), Failure> {
        self.keyless.push((
            strict_op(change.table, change.before.clone(), change.after.clone()),
            stamp.clone(),
        ));
        self.note_cascade(stamp, change, true);
        if let Some(before) = &change.before {
            self.note_taken(stamp.removal(), change.table, before, change.after.as_ref())?;
        }

        let table = &self.tables[change.table];
        self.history.as_ref().map_or(Ok(()), |history| {
            history
                .lock()
                .writes
                .add_change(table, stamp, change, Arrival::Locked, Durability::Open)
        })
    }

    pub(super) async fn flush_keyless(&mut self) -> Result<(), Failure> {
        let (ops, stamps): (Vec<RowOp>, Vec<Arc<Stamp>>) = self.keyless.drain(..).unzip();
        for at in self.write_accepted(&ops).await? {
            // An earlier conflict may have brought its row.
            if let Some(refusal) = self.writer.try_write(&ops[at..=at], is_refusal).await? {
                Box::pin(self.settle_keyless(&ops[at], &stamps[at], refusal)).await?;
            }
        }
        Ok(())
    }

    async fn settle_keyless(&mut self, op: &RowOp, stamp: &Stamp, refusal: Failure) -> Result<(), Failure> {
        let (table, is_missing) = (
            &self.tables[op.table],
            refusal.code() == codes::apply::ROW_MISSING,
        );
        let (key, change) = match (&op.before, &op.after) {
            (Some(row), _) if is_missing && table.rule.is_some() && table.stops() => {
                return Err(stopped(
                    table,
                    row,
                    "a row without a key was changed at both ends",
                ));
            }
            _ if table.stops() || !is_missing && refusal.code() != codes::apply::ROW_EXISTS => {
                return Err(refusal);
            }
            (Some(row), Some(_)) => (row, ChangeKind::Update),
            (Some(row), None) => (row, ChangeKind::Delete),
            (None, after) => (after.as_ref().ok_or(refusal)?, ChangeKind::Insert),
        };
        self.suspect(op.table);
        self.is_current = false;
        self.catch_up().await?;
        let cause = if is_missing {
            ConflictCause::Row
        } else {
            ConflictCause::UniqueKey
        };
        let mut loss = LostRow {
            table: op.table,
            key: key.clone(),
            change,
            source_won: false,
            lost: op.after.clone(),
            kept: None,
            cause,
            losing_site: None,
            detail: None,
        };
        if let Some((site, result, wins)) = self.rival_result(op, key, stamp)?.filter(|_| is_missing) {
            if result.is_none() && op.after.is_none() {
                return Ok(());
            }
            let replacement = [strict_op(op.table, result.clone(), op.after.clone())];
            loss = match wins && self.writer.try_write(&replacement, is_refusal).await?.is_none() {
                true => LostRow {
                    source_won: true,
                    lost: result,
                    kept: op.after.clone(),
                    losing_site: Some(site),
                    ..loss
                },
                false => LostRow {
                    kept: result,
                    losing_site: Some(stamp.site),
                    ..loss
                },
            };
        }
        self.losses.push(loss);
        Ok(())
    }

    /// The site of an unseen change that has taken the row, what became of the row, and whether `op` outranks that change.
    fn rival_result(
        &self,
        op: &RowOp,
        row: &Row,
        stamp: &Stamp,
    ) -> Result<Option<(SiteId, Option<Row>, bool)>, Failure> {
        let Some(history) = self.history.as_ref().map(|history| history.lock()) else {
            return Ok(None);
        };
        let table = &self.tables[op.table];
        let takes = |change: &PastChange| change.before.is_some() && !stamp.has_seen(change.version.dot);
        let Some(PastChange {
            version, mut after, ..
        }) = history.writes.last_change(table, table.id(row), takes)?
        else {
            return Ok(None);
        };
        for _ in 0..MAX_SUCCESSORS {
            let Some(row) = &after else { break };
            let Some(next) = history.writes.last_change(table, table.id(row), takes)? else {
                break;
            };
            after = next.after;
        }
        let wins = history
            .writes
            .ranking(table)
            .outranks(&Version::new(table, stamp, op.after.as_ref()), &version);
        Ok(Some((version.site, after, wins)))
    }
}
