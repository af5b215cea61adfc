//! Emits the transactions of the redo log, up to the present or to a [`Gap`].
//!
//! A transaction and a cycle both end at an SCN, with the same rows at the destination, so either can continue from the
//! other's position. All transactions of one SCN are committed together; if one cannot be decoded, what was sent of them is
//! aborted, and that SCN is a gap. The position moves beyond the last commit only after the reader has
//! shown that no other lies before the new SCN. No transaction is emitted before the log has passed the test of
//! [`super::trust`].

use oms_core::{ChangeDetection, ContinuityProof, ScnProof, codes};

use super::{
    Follower, PollOutcome,
    continuity::PROOF_RENEWAL_NS,
    ddl_steps::Present,
    gap::{Gap, GapKind, StepResult},
};
use crate::capture::{
    abort::PollAbort,
    redo::{
        ScanReason, log_start,
        transactions::{CaptureTables, Commit, CommitTotals, TabletScope, TabletScopes, TransactionError},
    },
    scan::probe::PolledScope,
    tenant::{layout::CapturedLayout, record_encoder::RecordEncoder},
};

impl Follower<'_> {
    /// Emits transactions towards `scn`, up to the next DDL statement, or returns the gap that follows the position.
    pub(super) async fn read_log(&mut self, scn: u64) -> Result<StepResult, PollAbort> {
        if self.transactions.is_none() {
            return Ok(Err(Gap::endless()));
        }

        let layout = self.current_layout().await?;
        let operations = self.pending_ddl(&layout).await?;
        if let Some(transactions) = &mut self.transactions {
            transactions.locate_journal(&mut self.connections.general).await?;
        }

        self.ddl_known_until = scn;
        let present = Present {
            scn,
            layout: &layout,
            operations: &operations,
        };
        let is_known = self.is_known_layout(&layout);
        if !self.tables.has_ddl() || is_known && operations.is_empty() {
            return self.advance(scn, present, None).await;
        }

        match Box::pin(self.step_through_ddl(present)).await {
            // The dictionary of the position has expired, but no statement since needs it.
            Err(PollAbort::Failed(failure))
                if failure.code() == codes::src::LOG_PURGED
                    && is_known
                    && log_start::leaves_tables_alone(&operations, self.tables, &layout) =>
            {
                let without_ddl = Present {
                    operations: &[],
                    ..present
                };
                self.advance(scn, without_ddl, None).await
            }
            stepped => stepped,
        }
    }

    /// Emits the transactions up to `to`, with no statement in between. `counted` has the scopes' row counts there, if the
    /// log needs no test before it.
    pub(super) async fn advance(
        &mut self,
        to: u64,
        present: Present<'_>,
        counted: Option<Vec<Option<u64>>>,
    ) -> Result<StepResult, PollAbort> {
        if self.position.scn >= to {
            return Ok(Ok(PollOutcome::Advanced));
        }

        let found = Box::pin(self.emit_transactions(to, present.layout, counted)).await?;
        Ok(match found {
            None => Ok(PollOutcome::Advanced),
            Some(Gap {
                kind: GapKind::Transaction { .. },
                reason,
            }) if !self.can_compare(present) => Err(present.gap(reason)),
            Some(gap) => Err(gap),
        })
    }

    /// Whether snapshot queries show the tables as they were at the position. A table that was renamed twice looks as before, and is
    /// refused.
    fn can_compare(&self, present: Present<'_>) -> bool {
        let mut renames = present.operations.iter().filter(|operation| operation.renames());
        self.position.defined.is_none()
            && self.is_known_layout(present.layout)
            && !renames.any(|rename| present.layout.names().any(|name| rename.names(name)))
    }

    /// Emits transactions until `to`, or until a gap. `counted` is as for [`Self::advance`].
    async fn emit_transactions(
        &mut self,
        to: u64,
        present_layout: &CapturedLayout,
        mut counted: Option<Vec<Option<u64>>>,
    ) -> Result<Option<Gap>, PollAbort> {
        if !self.log.is_trusted() && counted.is_none() {
            match self.test_log(to, present_layout).await? {
                Ok(rows) => counted = Some(rows),
                Err(gap) => return Ok(Some(gap)),
            }
        }

        let Some((known, mut scopes)) = self.known.take() else {
            return Ok(Some(Gap::until_present("the tables are not known")));
        };
        if !known.matches_position(&self.position) {
            // The proof may count rows of removed tables.
            self.position.proof = ContinuityProof::default();
        }
        for polled in &mut scopes {
            polled.is_busy = false;
            polled.last_growth = Some(0);
        }

        let tablets = self.tablet_scopes(&known, &scopes, present_layout);
        let end = self.emit_commits(to, &mut scopes, &tablets).await;
        if let Ok(None) = end {
            for (polled, rows) in scopes.iter_mut().zip(counted.iter().flatten()) {
                polled.rows = *rows;
            }
            self.commit_heartbeat(to, &known, &mut scopes).await?;
        }

        self.known = Some((known, scopes));
        end
    }

    /// Maps each captured tablet to its scope. Tables that were just added to the project are left out.
    fn tablet_scopes(
        &self,
        known: &CapturedLayout,
        scopes: &[PolledScope],
        present_layout: &CapturedLayout,
    ) -> TabletScopes {
        let is_unchanged = known.checksum() == present_layout.checksum();
        let mut tablets = TabletScopes::default();
        for (index, polled) in scopes.iter().enumerate() {
            let name = &polled.scope.table.name;
            if !self.added_tables.contains(name) {
                let is_readable = is_unchanged || present_layout.keeps_columns_of(known, name);
                for tablet in &polled.storage.tablets {
                    tablets.insert(*tablet, TabletScope { index, is_readable });
                }
            }
        }
        tablets
    }

    /// Reads the log from the position to `to`, and emits its commits in order.
    async fn emit_commits(
        &mut self,
        to: u64,
        scopes: &mut [PolledScope],
        tablets: &TabletScopes,
    ) -> Result<Option<Gap>, PollAbort> {
        if let Some(unknown) = scopes.iter().find(|polled| polled.storage.tablets.is_empty()) {
            return Ok(Some(
                ScanReason::KeysNotFound(unknown.scope.table.name.clone()).into(),
            ));
        }
        let Some(stream) = &mut self.transactions else {
            return Ok(Some(Gap::endless()));
        };
        if let Err(reason) = stream.seek(self.position.scn).await {
            return Ok(Some(reason.into()));
        }

        while let Some(stream) = &mut self.transactions {
            let mut tables = CaptureTables {
                conn: &mut self.connections.general,
                scopes,
                tablets,
            };
            let commit = match stream.next_commit(self.position.scn, to, &mut tables).await {
                Ok(Some(commit)) => commit,
                Ok(None) => break,
                Err(TransactionError::Aborted(abort)) => return Err(abort),
                Err(TransactionError::Unavailable(reason)) => return Ok(Some(reason.into())),
                Err(TransactionError::Undecodable(reason)) => return Ok(Some(Gap::until_present(reason))),
            };
            if let Some(gap) = self.emit_commit(commit, scopes, tablets).await? {
                return Ok(Some(gap));
            }
        }
        Ok(None)
    }

    /// Emits the transactions of one SCN as one, because no position lies between them.
    async fn emit_commit(
        &mut self,
        commit: Commit,
        scopes: &mut [PolledScope],
        tablets: &TabletScopes,
    ) -> Result<Option<Gap>, PollAbort> {
        let Some(stream) = &mut self.transactions else {
            return Ok(None);
        };
        let scn = commit.scn;
        let id = commit.id.clone();

        let mut record_encoder = RecordEncoder::new(self.records, scn);
        let mut tables = CaptureTables {
            conn: &mut self.connections.general,
            scopes,
            tablets,
        };

        let totals = match stream.emit(commit, &mut tables, &mut record_encoder).await {
            Ok(totals) => totals,
            Err(error) => {
                record_encoder.abort_cycle().await?;
                return match error {
                    TransactionError::Aborted(abort) => Err(abort),
                    TransactionError::Unavailable(reason) => Ok(Some(reason.into())),
                    TransactionError::Undecodable(reason) => Ok(Some(Gap {
                        kind: GapKind::Transaction { scn, id },
                        reason: format!("in a transaction, {reason}"),
                    })),
                };
            }
        };
        if record_encoder.is_empty() && totals.growth.is_empty() {
            self.note_commit(scn);
            return Ok(None);
        }

        for (index, growth) in &totals.growth {
            if let Some(polled) = scopes.get_mut(*index) {
                polled.is_busy = true;
                polled.rows = polled.rows.and_then(|rows| rows.checked_add_signed(*growth));
                polled.growth = polled.growth.map(|sum| sum + growth);
            }
        }
        self.continue_proof(scn, &totals);
        self.note_commit(scn);
        self.commit(record_encoder, scn).await?;
        Ok(None)
    }

    /// Continues the continuity proof from a commit's totals, without a query.
    fn continue_proof(&mut self, scn: u64, totals: &CommitTotals) {
        let last = self.position.proof.0;
        let growth = totals.growth.values().sum();
        let rows = last.and_then(|proof| proof.rows?.checked_add_signed(growth));

        let renewed = ScnProof {
            rows,
            written: totals.ends_with_write.into(),
            since: scn - 1,
            as_of: scn,
            commit: last.and_then(|proof| proof.commit),
        };
        let kept = last
            .filter(|proof| !totals.ends_with_write && scn.saturating_sub(proof.as_of) < PROOF_RENEWAL_NS);
        self.position.proof = ContinuityProof(Some(kept.map_or(renewed, |proof| ScnProof { rows, ..proof })));
    }

    /// Makes this the commit by which the log proves the continuity of the next positions. It may be one of other tables.
    fn note_commit(&mut self, scn: u64) {
        if let Some(proof) = &mut self.position.proof.0 {
            proof.commit = Some(scn);
        }
    }

    /// Moves the position to `to`, after the last transaction before it.
    async fn commit_heartbeat(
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
        if self.position.scn < to {
            if !self.added_tables.is_empty() {
                self.position.proof = ContinuityProof::default();
            }
            self.adopt_selection(known);
            self.continue_proof(to, &CommitTotals::default());
            let rows = self.total_rows(scopes);
            self.position.proof.0 = self.position.proof.0.map(|proof| ScnProof { rows, ..proof });
            self.commit(RecordEncoder::new(self.records, to), to).await?;
        }
        self.audit.advance(scopes, to);
        Ok(())
    }
}
