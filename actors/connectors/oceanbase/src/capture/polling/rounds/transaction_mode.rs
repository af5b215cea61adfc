//! Lets a poller emit the source's transactions wherever the redo log has them, and polling cycles only in between.
//!
//! Both end at SCNs, so a change of method needs no other step. Transactions are decoded with the layout of the poller's position,
//! and so they end before each DDL statement. A cycle then crosses the statement, over as few SCNs as possible.

use std::collections::HashMap;

use oms_core::{ChangeDetection, ContinuityProof, Failure, Gtid, NetChangeInterval, ScnProof};
use oms_redo::{TabletId, Transaction};

use super::{PollOutcome, SnapshotPoller};
use crate::capture::{
    polling::{
        continuity::PROOF_RENEWAL_NS,
        crossing::DdlCrossing,
        operations::DdlOperation,
        probe::PolledScope,
        record_encoder::RecordEncoder,
        round::PollAbort,
        shape::{self, CapturedLayout},
        statement::ScnInterval,
        transactions::{CommitContext, CommitTotals, TabletScope, TransactionError},
    },
    redo::ScanReason,
};

/// Intervals of net changes that are closer than this are reported as one, in microseconds. The Store looks at them every second.
const JOINED_INTERVALS_US: i64 = 3_000_000;

/// Where the emitting of transactions has ended.
enum TransactionsEnd {
    /// At the SCN that was asked for.
    Reached,
    /// Before the commit at this SCN.
    Undecodable {
        scn: u64,
        id: Option<Gtid>,
        reason: String,
    },
    /// At the poller's position.
    Unavailable(String),
}

impl From<ScanReason> for TransactionsEnd {
    fn from(reason: ScanReason) -> Self {
        Self::Unavailable(reason.to_string())
    }
}

impl SnapshotPoller<'_> {
    /// Gives what lies before `to`, with no DDL in between: as transactions where they are wanted and can be read, else as a cycle.
    pub(super) async fn advance(&mut self, to: u64, now: &CapturedLayout) -> Result<PollOutcome, PollAbort> {
        if self.transactions.is_none() || self.known.as_ref().is_none_or(|(known, _)| known != now) {
            return self.run_cycle(to, now, None).await;
        }

        let mut counted = None;
        while self.from.scn < to {
            let (end, id, reason) = match Box::pin(self.emit_transactions(to, now, &mut counted)).await? {
                TransactionsEnd::Reached => break,
                TransactionsEnd::Undecodable { scn, id, reason } => {
                    (scn, id, format!("in a transaction, {reason}"))
                }
                TransactionsEnd::Unavailable(reason) => (to, None, reason),
            };

            tracing::debug!(end, "a polling cycle takes the place of transactions: {reason}");

            // A database loses nothing by the net changes of one transaction.
            let is_reported = self.for_messages || id.is_none();
            let start = if id.is_some() { end } else { self.from.scn };
            if self.run_cycle(end, now, id).await? == PollOutcome::Nothing {
                return Ok(PollOutcome::Nothing);
            }
            if is_reported {
                self.report_net_changes(start, end, reason);
            }
        }
        Ok(PollOutcome::Round)
    }

    /// Gives the transactions before the first of these DDL operations that has an effect. `None` if a cycle must give them, or if
    /// the position is there already.
    pub(super) async fn advance_to_ddl(
        &mut self,
        to: u64,
        now: &CapturedLayout,
        operations: &[DdlOperation],
    ) -> Result<Option<PollOutcome>, PollAbort> {
        let (Some(first), Some((known, _))) = (operations.first(), &self.known) else {
            return Ok(None);
        };
        if self.transactions.is_none() || self.from.defined.is_some() {
            return Ok(None);
        }

        // Steps without a text prepare or finish a statement, but a direct load replaces a table's storage by them alone.
        let statement = operations.iter().find(|operation| !operation.text.is_empty());
        let mut end = statement.map_or(to, |statement| to.min(statement.at.scn - 1));
        if first.at.scn <= end {
            let storage = shape::storage(&mut self.connections.other, self.tables, Some(end)).await?;
            if !known.names().all(|name| known.storage(name) == storage.get(name)) {
                end = first.at.scn - 1;
            }
        }
        if end <= self.from.scn {
            return Ok(None);
        }

        self.seen = to;
        let outcome = match known == now {
            true => Some(self.advance(end, now).await?),
            false => match Box::pin(self.emit_transactions(end, now, &mut None)).await? {
                TransactionsEnd::Reached => Some(PollOutcome::Round),
                TransactionsEnd::Undecodable { .. } | TransactionsEnd::Unavailable(_) => None,
            },
        };
        self.is_before_ddl = end < to;
        Ok(outcome)
    }

    /// The end of the cycle that crosses DDL: the first statement, if the tables are after it as they are at `to`. Else the last
    /// operation.
    pub(super) async fn end_of_ddl(
        &mut self,
        to: u64,
        now: &CapturedLayout,
        operations: &[DdlOperation],
        statements: &[&DdlOperation],
    ) -> Result<u64, Failure> {
        let Some(last) = operations.last().filter(|_| self.transactions.is_some()) else {
            return Ok(to);
        };

        // A statement that the server has taken back must be crossed together with its reversal.
        let are_all_lasting = operations
            .iter()
            .filter(|operation| !operation.text.is_empty())
            .count()
            == statements.len();
        let first = statements.first().map(|first| first.at.scn);
        let Some(first) = first.filter(|first| are_all_lasting && *first < last.at.scn) else {
            return Ok(last.at.scn);
        };

        let conn = &mut self.connections.other;
        let storage = shape::storage(conn, self.tables, Some(first)).await?;
        let has_same_storage = storage.len() == now.names().count()
            && storage.iter().all(|(name, then)| now.storage(name) == Some(then));
        let is_same =
            has_same_storage && shape::has_same_columns(conn, self.tables, now, [first, to]).await?;
        Ok(if is_same { first } else { last.at.scn })
    }

    /// Reports that a cycle has taken the place of the transactions between two SCNs.
    pub(super) fn report_net_changes(&self, from: u64, to: u64, reason: String) {
        let micros = |scn: u64| i64::try_from(scn / 1_000).unwrap_or(i64::MAX);
        self.report.send_modify(|report| {
            let last = report.net_changes.as_ref();
            let continued = last.filter(|last| micros(from) - last.to_us < JOINED_INTERVALS_US);
            report.net_changes = Some(NetChangeInterval {
                from_us: continued.map_or(micros(from), |last| last.from_us),
                to_us: micros(to),
                reason,
            });
        });
    }

    /// `counted` has the scopes' rows at `to`, once a scan has tested the log up to there.
    async fn emit_transactions(
        &mut self,
        to: u64,
        now: &CapturedLayout,
        counted: &mut Option<Vec<Option<u64>>>,
    ) -> Result<TransactionsEnd, PollAbort> {
        if !self.log.is_trusted() && counted.is_none() {
            match self.test_log(to, now).await? {
                Ok(rows) => *counted = Some(rows),
                Err(reason) => return Ok(TransactionsEnd::Unavailable(reason)),
            }
        }

        let Some((known, mut scopes)) = self.known.take() else {
            return Ok(TransactionsEnd::Unavailable(
                "the tables are not known".to_owned(),
            ));
        };
        if !known.matches_position(&self.from) {
            // The proof may count rows of removed tables.
            self.from.proof = ContinuityProof::default();
        }
        for polled in &mut scopes {
            polled.is_busy = false;
            polled.last_growth = Some(0);
        }

        let tablets = self.tablet_scopes(&known, &scopes, now);
        let end = self.emit_commits(to, &mut scopes, &tablets).await;
        if let Ok(TransactionsEnd::Reached) = end {
            for (polled, rows) in scopes.iter_mut().zip(counted.iter().flatten()) {
                polled.rows = *rows;
            }
            self.reach(to, &known, &mut scopes).await?;
        }

        self.known = Some((known, scopes));
        end
    }

    /// Compares the log with a scan whose rows are discarded. Returns the rows of each scope, or why the log must not be read.
    async fn test_log(
        &mut self,
        to: u64,
        now: &CapturedLayout,
    ) -> Result<Result<Vec<Option<u64>>, String>, PollAbort> {
        let between = ScnInterval {
            from: self.from.scn,
            to,
        };
        if let Some(reason) = self.log.outage() {
            return Ok(Err(reason.to_string()));
        }

        // A table that DDL has changed since cannot be compared. The cycle that crosses that DDL follows at once.
        let Some((known, all)) = &self.known else {
            return Ok(Ok(Vec::new()));
        };
        let count = all.len();
        let readable = all
            .iter()
            .filter(|polled| now.keeps_columns_of(known, &polled.scope.table.name));
        let mut scopes: Vec<PolledScope> = readable.cloned().collect();

        let crossing = DdlCrossing::default();
        let mut discarding = RecordEncoder::discarding();
        let compared = self
            .compare_all(&mut scopes, between, &crossing, true, &mut discarding)
            .await;
        if let Some(failure) = super::explicable_failure(compared)? {
            return Ok(Err(format!("a scan was refused with {}", failure.code())));
        }

        // Unproven, the log may still be read if the scan has found no change in any table, or more than can be compared.
        let inconclusive = [ScanReason::Unproven, ScanReason::TooManyKeys].map(ChangeDetection::from);
        let is_complete = scopes.len() == count;
        let rows = scopes.iter().filter(|_| is_complete).map(|polled| polled.rows);
        Ok(match &self.report.borrow().detection {
            Some(found @ ChangeDetection::Scan { detail, .. })
                if !(is_complete && inconclusive.contains(found)) =>
            {
                Err(detail.clone())
            }
            _ => Ok(rows.collect()),
        })
    }

    fn tablet_scopes(
        &self,
        known: &CapturedLayout,
        scopes: &[PolledScope],
        now: &CapturedLayout,
    ) -> HashMap<TabletId, TabletScope> {
        let is_unchanged = known.digest() == now.digest();
        let mut tablets = HashMap::new();
        for (place, polled) in scopes.iter().enumerate() {
            let name = &polled.scope.table.name;
            if !self.added.contains(name) {
                let is_readable = is_unchanged || now.keeps_columns_of(known, name);
                tablets.extend(
                    polled
                        .storage
                        .tablets
                        .iter()
                        .map(|tablet| (*tablet, TabletScope { place, is_readable })),
                );
            }
        }
        tablets
    }

    async fn emit_commits(
        &mut self,
        to: u64,
        scopes: &mut [PolledScope],
        tablets: &HashMap<TabletId, TabletScope>,
    ) -> Result<TransactionsEnd, PollAbort> {
        if let Some(unknown) = scopes.iter().find(|polled| polled.storage.tablets.is_empty()) {
            return Ok(ScanReason::KeysNotFound(unknown.scope.table.name.clone()).into());
        }
        let Some(stream) = &mut self.transactions else {
            return Ok(ScanReason::TurnedOff.into());
        };
        if let Err(reason) = stream.seek(self.from.scn).await {
            return Ok(reason.into());
        }

        while let Some(stream) = &mut self.transactions {
            let commits = match stream.next_commits(self.from.scn, to).await {
                Ok(commits) if commits.is_empty() => break,
                Ok(commits) => commits,
                Err(reason) => return Ok(reason.into()),
            };
            if let Some(end) = self.emit_commit(commits, scopes, tablets).await? {
                return Ok(end);
            }
        }
        Ok(TransactionsEnd::Reached)
    }

    /// Emits the transactions of one SCN as one, because no position lies between them.
    async fn emit_commit(
        &mut self,
        commits: Vec<Transaction>,
        scopes: &mut [PolledScope],
        tablets: &HashMap<TabletId, TabletScope>,
    ) -> Result<Option<TransactionsEnd>, PollAbort> {
        let (Some(stream), Some(scn)) = (
            &mut self.transactions,
            commits.first().map(|first| first.commit_scn),
        ) else {
            return Ok(None);
        };
        let mut record_encoder = RecordEncoder::new(self.records, scn);
        let mut totals = CommitTotals::default();

        for transaction in commits {
            let id = stream.id_of(&transaction);
            record_encoder.identify(id.clone());
            let mut context = CommitContext {
                conn: &mut self.connections.other,
                scopes,
                tablets,
                record_encoder: &mut record_encoder,
            };

            let end = match stream.emit(transaction, &mut context, &mut totals).await {
                Ok(()) => continue,
                Err(TransactionError::Aborted(abort)) => return Err(abort),
                Err(TransactionError::Unavailable(reason)) => reason.into(),
                Err(TransactionError::Undecodable(reason)) => TransactionsEnd::Undecodable {
                    scn,
                    id: Some(id),
                    reason,
                },
            };
            record_encoder.abort_cycle().await?;
            return Ok(Some(end));
        }
        if record_encoder.is_empty() {
            return Ok(None);
        }

        for (place, growth) in &totals.growth {
            if let Some(polled) = scopes.get_mut(*place) {
                polled.is_busy = true;
                polled.rows = polled.rows.and_then(|rows| rows.checked_add_signed(*growth));
                polled.growth = polled.growth.map(|sum| sum + growth);
            }
        }
        self.continue_proof(scn, &totals);
        self.finish(record_encoder, scn).await?;
        Ok(None)
    }

    /// Continues the proof without a query.
    fn continue_proof(&mut self, scn: u64, totals: &CommitTotals) {
        let last = self.from.proof.0;
        let growth = totals.growth.values().sum();
        let rows = last.and_then(|proof| proof.rows?.checked_add_signed(growth));

        let own = ScnProof {
            rows,
            written: totals.ends_with_write.into(),
            since: scn - 1,
            as_of: scn,
        };
        let kept = last
            .filter(|proof| !totals.ends_with_write && scn.saturating_sub(proof.as_of) < PROOF_RENEWAL_NS);
        self.from.proof = ContinuityProof(Some(kept.map_or(own, |proof| ScnProof { rows, ..proof })));
    }

    /// Moves the position to `to`, after the last transaction before it.
    async fn reach(
        &mut self,
        to: u64,
        known: &CapturedLayout,
        scopes: &mut [PolledScope],
    ) -> Result<(), PollAbort> {
        if self.log.is_trusted() {
            self.report
                .send_modify(|report| report.detection = Some(ChangeDetection::Transactions));
        }

        // Positions must rise, so a change of the selection waits for the next one.
        if self.from.scn < to {
            if !self.added.is_empty() {
                self.from.proof = ContinuityProof::default();
            }
            self.adopt(known);
            self.continue_proof(to, &CommitTotals::default());
            let rows = self.total_rows(scopes);
            self.from.proof.0 = self.from.proof.0.map(|proof| ScnProof { rows, ..proof });
            self.finish(RecordEncoder::new(self.records, to), to).await?;
        }
        self.audit.advance(scopes, to);
        Ok(())
    }
}
