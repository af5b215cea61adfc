//! Runs successive polling cycles: chooses the SCNs to compare and handles the DDL between them.

mod ddl_steps;
mod transaction_mode;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use oms_core::{
    CapturedRecord, CapturedTables, ChangeDetection, ContinuityProof, Failure, Gtid, LOST_ROWS, ProjectId,
    ScanCause, ScnPosition, ScnProof, ScnStatement, TableName, TableSchema, UNSEEN_WRITES, codes,
};
use oms_mysql::{
    catalog::Catalog,
    connection::{Conn, Flavor, ServerInfo, Side, failure, is_refusal},
};
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};

use super::{
    OceanBaseSource,
    audit::LogAudit,
    capture::CaptureReport,
    continuity,
    ddl_crossing::DdlCrossing,
    cycle::PollingCycle,
    ddl_payload::DdlPayload,
    key_lookup::ScopeStorage,
    ddl_history::{self, DdlOperation, DdlWatermark},
    replicated_writes::ReplicatedWrites,
    retained_rows::{RetainedRows, retained_rows},
    probe::PolledScope,
    record_encoder::RecordEncoder,
    rewind::rewound,
    snapshot_diff::{PollAbort, PollConnections},
    scn,
    selection::{self, SelectionHistory},
    layout::{self, CapturedLayout, DictionaryColumns},
    shared_cycles::SharedCycles,
    queries::{DiffMethod, DiffScope, ScnInterval, delta_probe, scopes, scopes_after_ddl},
    transactions::TransactionStream,
};
use crate::capture::redo::TenantLog;

/// With a delta scan rows are counted in the second polling cycle and then once in so many: on a table that was written
/// to, counting costs more than the rest. Not in the first, which is the one that others wait for.
const CYCLES_PER_COUNT: u64 = 64;

/// The prefix of `@@version_comment` where delta scans were tried. Nothing documents them, and an update that one leaves out
/// would be noticed by no count, so no other server is trusted with them: not a cluster with the same kernel either.
const TESTED_DELTA_SCAN_VERSION: &str = "OceanBase 4.3.5.3 seekdb";

type RecordSender = mpsc::Sender<Result<CapturedRecord, Failure>>;

/// Polls a source for changes, starting at a position.
pub(super) struct SnapshotPoller<'s> {
    tables: &'s CapturedTables,
    history: &'s SelectionHistory,
    /// Tables that were added to the project after `from`. They are captured from the end of the next cycle on.
    added: BTreeSet<TableName>,
    /// The project, if what its family writes there is left out.
    own: Option<&'s ProjectId>,
    /// Changes become messages. No unique key refuses those, and consumers act on deletes.
    for_messages: bool,
    names_lost_rows: bool,
    shared: Option<SharedCycles>,
    records: &'s RecordSender,
    connections: PollConnections,
    lower_case: bool,
    /// The position after the last emitted record.
    from: ScnPosition,
    /// The table layout at that position. `None`: only the source knows, and has others now.
    known: Option<(CapturedLayout, Vec<PolledScope>)>,
    reading: DiffMethod,
    rounds: u64,
    /// Up to this SCN all DDL statements are known.
    seen: u64,
    /// The table layout that was last read, with its watermark.
    looked: Option<(DdlWatermark, CapturedLayout)>,
    log: TenantLog,
    audit: LogAudit,
    report: &'s watch::Sender<CaptureReport>,
    /// Set if the source's transactions are wanted instead of net changes.
    transactions: Option<TransactionStream>,
    /// The last transactions have ended at a DDL statement, and not at the present.
    is_before_ddl: bool,
    /// While the log cannot be reached, no cycle takes the place of transactions.
    needs_transactions: bool,
    /// Since when the log cannot be reached for transactions.
    outage_since: Option<Instant>,
}

/// Whether a polling cycle was completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PollOutcome {
    Round,
    /// Not yet: something is being defined.
    Nothing,
}

impl<'s> SnapshotPoller<'s> {
    /// Begins after a position that was checked.
    pub(super) async fn open(
        source: &'s OceanBaseSource,
        from: ScnPosition,
        records: &'s RecordSender,
        report: &'s watch::Sender<CaptureReport>,
    ) -> Result<Self, Failure> {
        let OceanBaseSource {
            endpoint,
            tables,
            history,
            ..
        } = source;
        let own = source.own.as_ref();

        let mut connections = PollConnections::open(endpoint, own.is_some()).await?;
        let info = ServerInfo::probe(&mut connections.other, Side::Source).await?;
        let shape = layout::read(&mut connections.other, tables).await?;
        let added = history
            .resume(&mut connections.other, tables, &shape, &from)
            .await?;
        let reading = detect_diff_method(&mut connections.other, shape.names().next()).await?;
        let log = TenantLog::of(endpoint, &info, &source.redo_log);
        let spill_dir = source.transaction_spill_dir.clone();
        let transactions =
            spill_dir.map(|dir| TransactionStream::new(log.clone(), dir, source.for_messages, own));
        let shared = own.map(|project| SharedCycles::new(project, transactions.is_some()));
        let mut rounds = Self {
            audit: LogAudit::new(endpoint.clone(), log.clone(), source.audit_pause, from.scn),
            log,
            report,
            transactions,
            is_before_ddl: false,
            needs_transactions: source.needs_transactions,
            outage_since: None,
            tables,
            history,
            added,
            own,
            for_messages: source.for_messages,
            names_lost_rows: source.names_lost_rows,
            shared,
            records,
            connections,
            lower_case: info.lower_case_table_names == 1,
            known: None,
            reading,
            rounds: 0,
            seen: from.scn,
            looked: None,
            from,
        };
        if (!tables.has_ddl() || shape.matches_position(&rounds.from))
            && let Some(schemas) = rounds.schemas(&shape).await?
            // Both are of the same SCN.
            && rounds.current_layout().await? == shape
        {
            rounds.set_layout(shape, &schemas)?;
        }
        Ok(rounds)
    }

    /// Looks at the tables, or remembers what they are like as long as nothing is defined.
    async fn current_layout(&mut self) -> Result<CapturedLayout, Failure> {
        let conn = &mut self.connections.other;
        if let Some((mark, shape)) = &self.looked
            && mark.is_current(conn).await?
        {
            return Ok(shape.clone());
        }
        let scn = scn::current(conn).await?;
        let mark = DdlWatermark::take(conn, scn)
            .await?
            .filter(|mark| mark.is_settled(scn));
        let shape = layout::read(conn, self.tables).await?;
        self.looked = mark.map(|mark| (mark, shape.clone()));
        Ok(shape)
    }

    /// The definitions of tables that look like this; `None` where they do not any more and that is followed.
    async fn schemas(&mut self, shape: &CapturedLayout) -> Result<Option<Vec<Arc<TableSchema>>>, Failure> {
        let names: Vec<TableName> = shape.names().cloned().collect();
        let loaded = Catalog::new(&mut self.connections.other, Flavor::OceanBase, Side::Source)
            .load_tables(&names)
            .await;
        match loaded {
            Ok(schemas) => Ok(Some(schemas.into_iter().map(Arc::new).collect())),
            Err(failure) if failure.code() == codes::src::TABLE_MISSING && self.tables.has_ddl() => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Continues with this table layout.
    fn set_layout(&mut self, shape: CapturedLayout, schemas: &[Arc<TableSchema>]) -> Result<(), Failure> {
        let mut all = Vec::new();
        for schema in schemas {
            for scope in scopes(schema, &shape.partitions(&schema.name), self.reading)? {
                all.push(self.polled(scope, &shape));
            }
        }
        self.known = Some((shape, all));
        self.rounds = 0;
        if let Some(transactions) = &mut self.transactions {
            transactions.forget_tables();
        }
        Ok(())
    }

    /// The scope as the project's destination needs it.
    fn polled(&self, scope: DiffScope, layout: &CapturedLayout) -> PolledScope {
        let storage = ScopeStorage::of(&scope, layout.storage(&scope.table.name));
        let scope = if self.for_messages {
            scope.for_messages()
        } else {
            scope
        };
        PolledScope {
            storage,
            ..scope.into()
        }
    }

    /// Whether the last cycle had changes, and read only their keys. The next one is then cheap, and probably needed.
    pub(super) fn is_following_log(&self) -> bool {
        let mut scopes = self.known.iter().flat_map(|(_, scopes)| scopes);
        let uses_log = matches!(
            self.report.borrow().detection,
            Some(ChangeDetection::RedoLog | ChangeDetection::Transactions)
        );
        uses_log && scopes.any(|polled| polled.is_busy)
    }

    /// Gives what lies between the last position and now.
    ///
    /// # Errors
    /// `OMS-SRC-0019` where DDL is not replicated and there was one; those of [`PollingCycle::emit`].
    pub(super) async fn next(&mut self) -> Result<PollOutcome, PollAbort> {
        self.is_before_ddl = false;
        let outcome = Box::pin(self.poll()).await;
        match &outcome {
            Err(PollAbort::Failed(failure)) if failure.is_transient() => self.log.forget_keys(),
            Err(PollAbort::Failed(failure))
                if failure.code() == codes::src::LOG_PURGED && self.transactions.is_some() =>
            {
                self.log.note_dead_end(self.from.scn);
            }
            _ => {}
        }
        outcome
    }

    async fn poll(&mut self) -> Result<PollOutcome, PollAbort> {
        let present = scn::current(&mut self.connections.other).await?;
        match &self.transactions {
            _ if present <= self.from.scn => Ok(PollOutcome::Nothing),
            Some(_) => Box::pin(self.poll_transactions(present)).await,
            None => Box::pin(self.poll_cycle(present, None)).await,
        }
    }

    /// Runs one cycle, up to `end` or else towards the present SCN.
    async fn poll_cycle(&mut self, present: u64, end: Option<u64>) -> Result<PollOutcome, PollAbort> {
        let conn = &mut self.connections.other;
        let mut to = end.unwrap_or(present).min(present);
        match (&mut self.shared, end) {
            (Some(shared), Some(_)) => shared.fix_end(conn, to).await?,
            (Some(shared), None) => {
                let mut least = self.from.scn;
                // Rows are read with the present layout, so a cycle cannot end before a statement.
                if self.tables.has_ddl()
                    && let Some(last) = ddl_history::read(conn, least, self.lower_case).await?.last()
                {
                    least = last.at.scn;
                    shared.expect_changes();
                }
                to = shared.next_end(conn, self.from.scn, least, to).await?;
            }
            (None, _) => {}
        }
        if to <= self.from.scn {
            return Ok(PollOutcome::Nothing);
        }

        // The table layout is read after the cycle's end and after its last read: whatever was
        // done to them before either shows.
        let now = self.current_layout().await?;
        if !self.tables.has_ddl() {
            return self.run_cycle(to, &now, None).await;
        }
        let all = ddl_history::read(&mut self.connections.other, self.from.scn, self.lower_case).await?;
        if all.last().is_some_and(|last| last.at.scn > to) {
            // The layout may be newer than the cycle's end.
            return Ok(PollOutcome::Nothing);
        }
        self.seen = to;
        // A shared end does not move, so a statement would never grow old by it.
        let Some(statements) = ddl_history::lasting_statements(&all, self.from.defined, present) else {
            return Ok(PollOutcome::Nothing);
        };
        let same = self.known.as_ref().is_some_and(|(known, _)| *known == now);
        if same && statements.is_empty() && self.from.defined.is_none() {
            return self.run_cycle(to, &now, None).await;
        }
        self.cross_ddl(to, now, &all, &statements).await
    }

    /// Whether the next cycle's end has passed already.
    pub(super) fn is_behind(&self) -> bool {
        let shared = self.shared.as_ref();
        self.is_before_ddl || shared.is_some_and(|shared| shared.is_behind(self.from.scn))
    }

    /// Whether the tables were redefined while a polling cycle read them. One that was renamed and has its old name again looks
    /// as before: only the refused read shows it.
    async fn was_redefined(
        &mut self,
        before: &CapturedLayout,
        refused: Option<&Failure>,
    ) -> Result<bool, Failure> {
        if self.current_layout().await? != *before {
            return Ok(true);
        }
        let Some(refused) = refused else { return Ok(false) };
        if refused.code() == codes::src::REDEFINED {
            // A storage that is replaced already, by a statement that is about to take effect.
            tracing::warn!("tables are being redefined: {refused}");
            return Ok(true);
        }
        let conn = &mut self.connections.other;
        let since = ddl_history::read(conn, self.seen, self.lower_case).await?;
        Ok(!since.is_empty())
    }

    /// Runs a polling cycle between two SCNs with the same table layout. `id` is that of the only transaction between them.
    async fn run_cycle(
        &mut self,
        to: u64,
        now: &CapturedLayout,
        id: Option<Gtid>,
    ) -> Result<PollOutcome, PollAbort> {
        let Some((known, mut compared)) = self.known.take() else {
            return Err(Failure::new(codes::src::REDEFINED, "the tables are not known").into());
        };
        now.must_equal(&known)?;
        let mut record_encoder = RecordEncoder::new(self.records, to);
        if let Some(id) = id {
            record_encoder.identify(id);
        }
        let between = ScnInterval {
            from: self.from.scn,
            to,
        };
        let counts = self.rounds % CYCLES_PER_COUNT == 1;
        let crossing = DdlCrossing::default();
        let done = self
            .compare_all(&mut compared, between, &crossing, counts, &mut record_encoder)
            .await;
        let failed = explicable_failure(done)?;
        // Rows of a table that is redefined meanwhile do not add up, or are refused: that is the reason to report then.
        if !self.tables.has_ddl() {
            self.current_layout().await?.must_equal(&known)?;
        }
        let has_changes = record_encoder.changes > 0;
        let lacks_end = self
            .shared
            .as_mut()
            .is_some_and(|shared| !shared.accepts(to, has_changes));
        if lacks_end || self.tables.has_ddl() && self.was_redefined(&known, failed.as_ref()).await? {
            record_encoder.abort_cycle().await?;
            compared.iter_mut().for_each(PolledScope::reset);
            self.known = Some((known, compared));
            return Ok(PollOutcome::Nothing);
        }
        if let Some(failure) = &failed
            && self.reading == DiffMethod::Delta
            && is_refused(failure)
        {
            record_encoder.abort_cycle().await?;
            tracing::warn!("the delta scan fails; rows are compared from now on: {failure}");
            self.reading = DiffMethod::Difference;
            for polled in &mut compared {
                polled.scope.read_by(self.reading);
                polled.reset();
            }
            self.known = Some((known, compared));
            return Ok(PollOutcome::Nothing);
        }
        if let Some(failure) = failed {
            return Err(failure.into());
        }
        if !known.matches_position(&self.from) {
            // The proof may count rows of removed tables.
            self.from.proof = ContinuityProof::default();
        }
        self.adopt(&known);
        let rows = self.total_rows(&compared);
        let proof = self.next_proof(&record_encoder, &known, to).await?;
        self.from.proof = ContinuityProof(Some(ScnProof { rows, ..proof }));
        self.audit.advance(&mut compared, to);
        self.known = Some((known, compared));
        self.finish(record_encoder, to).await?;
        self.rounds += 1;
        Ok(PollOutcome::Round)
    }

    /// The rows of all scopes after a cycle. A poller that only reads by keys has counted none, and continues the number in its position.
    fn total_rows(&self, scopes: &[PolledScope]) -> Option<u64> {
        let counted: Option<u64> = scopes.iter().map(|polled| polled.rows).sum();
        counted.or_else(|| {
            let growth: Option<i64> = scopes.iter().map(|polled| polled.last_growth).sum();
            self.from.proof.0?.rows?.checked_add_signed(growth?)
        })
    }

    /// Makes the next position one of the present selection, which has this layout.
    fn adopt(&mut self, layout: &CapturedLayout) {
        self.from.shape = self.history.shape(layout.digest());
        self.added.clear();
    }

    /// The proof after a polling cycle, but for its number of rows.
    async fn next_proof(
        &mut self,
        changes: &RecordEncoder<'_>,
        shape: &CapturedLayout,
        to: u64,
    ) -> Result<ScnProof, Failure> {
        let since = self.from.scn;
        Ok(match self.from.proof.0 {
            _ if changes.written > 0 => ScnProof {
                rows: None,
                written: changes.written,
                since,
                as_of: to,
            },
            // The proof's rows are still there, unless the other direction has deleted them.
            Some(proof) if proof.as_of == since && changes.is_empty() && self.own.is_none() => {
                ScnProof { as_of: to, ..proof }
            }
            Some(proof) if to.saturating_sub(proof.as_of) < continuity::PROOF_RENEWAL_NS => proof,
            // Finding the newest row would scan. The number of rows remains as the proof.
            _ if self.log.is_trusted() => ScnProof {
                rows: None,
                written: 0,
                since,
                as_of: to,
            },
            _ => {
                let names: Vec<TableName> = shape.names().cloned().collect();
                continuity::newest_row(&mut self.connections.other, &names, to).await?
            }
        })
    }

    async fn compare_all(
        &mut self,
        all: &mut [PolledScope],
        between: ScnInterval,
        crossing: &DdlCrossing,
        counts: bool,
        record_encoder: &mut RecordEncoder<'_>,
    ) -> Result<(), PollAbort> {
        let echoes = match self.own {
            Some(own) => ReplicatedWrites::read(&mut self.connections.other, own, between, crossing).await?,
            None => ReplicatedWrites::default(),
        };
        if let Some(shared) = &self.shared {
            shared
                .emit_notes(&mut self.connections.other, between, record_encoder)
                .await?;
        }

        let cycle = PollingCycle {
            connections: &mut self.connections,
            log: &self.log,
            between,
            crossing,
            echoes: &echoes,
            added: &self.added,
            counts,
        };
        let detection = Box::pin(cycle.emit(all, record_encoder)).await?;
        let mut last = Some(detection.clone());
        self.report
            .send_modify(|report| std::mem::swap(&mut report.detection, &mut last));
        // Status shows only the last cycle, and the next one probably uses the log again.
        if let ChangeDetection::Scan {
            cause: ScanCause::LogIncomplete,
            detail,
        } = &detection
            && last.as_ref() != Some(&detection)
        {
            tracing::info!("a polling cycle has scanned: {detail}");
        }
        Ok(())
    }

    async fn finish(&mut self, record_encoder: RecordEncoder<'_>, to: u64) -> Result<(), PollAbort> {
        self.from.scn = to;
        self.from.defined = None;
        record_encoder.finish(self.from.clone()).await?;
        Ok(())
    }

    /// DDL statements, with the rows that they found and those that they left.
    ///
    /// The cycle ends before the first statement that demands something of the rows, if they can be given up to there;
    /// the next pass begins with it.
    async fn cross_ddl(
        &mut self,
        to: u64,
        now: CapturedLayout,
        all: &[DdlOperation],
        statements: &[&DdlOperation],
    ) -> Result<PollOutcome, PollAbort> {
        let Some(schemas) = self.schemas(&now).await? else {
            return Ok(PollOutcome::Nothing);
        };
        // Rows of later definitions would stop a decoder before it sees that their cycle is aborted.
        if self.current_layout().await? != now {
            return Ok(PollOutcome::Nothing);
        }
        // A server applies a statement shortly after it took effect.
        let mut there = layout::columns(&mut self.connections.other, self.tables, to).await?;
        there.retain(|name, _| now.storage(name).is_some());
        if !is_up_to_date(&schemas, &there) {
            return Ok(PollOutcome::Nothing);
        }
        let (to, tables) = match self
            .before_first_constraint(&now, &there, statements, &schemas)
            .await?
        {
            Some(found) => found,
            None => (to, schemas.clone()),
        };
        let conn = &mut self.connections.other;
        let then = layout::storage(conn, self.tables, Some(self.from.scn)).await?;
        let since = |o: &&DdlOperation| (self.from.scn + 1..=to).contains(&o.at.scn);
        let since: Vec<DdlOperation> = all.iter().filter(since).cloned().collect();
        let mut pasts: BTreeMap<TableName, RetainedRows> = BTreeMap::new();
        for schema in &tables {
            if let Some(storage) = now.storage(&schema.name)
                && !self.added.contains(&schema.name)
            {
                let past = retained_rows(&schema.name, then.get(&schema.name), storage, &since);
                pasts.insert(schema.name.clone(), past);
            }
        }
        let mut crossing = DdlCrossing::default();
        if self.own.is_some() {
            crossing = DdlCrossing::new(&since, &tables);
            Box::pin(crossing.find_starts(conn, self.tables, &then, &now, to, &mut pasts)).await?;
        }
        let record_encoder = RecordEncoder::new(self.records, to);
        for statement in statements.iter().filter(|statement| statement.at.scn <= to) {
            self.define(&record_encoder, &DdlPayload::of(statement), statement.at)
                .await?;
        }
        // After all others, and known by the last of them.
        let first = ScnStatement {
            scn: self.from.scn,
            place: 0,
        };
        let mut at = since.last().map_or(first, |last| last.at);
        if self.history.has_removed_since(&self.from) {
            // The places that were emitted may be those of removed tables. Truncating again does no harm.
            at = at.max(self.from.defined.unwrap_or(at));
        }
        let unseen = crossing.with_unseen_writes().into_iter();
        let mut added: Vec<String> = unseen
            .map(|name| format!("{UNSEEN_WRITES} ALTER TABLE {name} FORCE"))
            .collect();
        for (name, _) in pasts.iter().filter(|(_, past)| **past == RetainedRows::Lost) {
            tracing::warn!(table = %name, "its earlier rows cannot be compared any more: all of its rows are copied again");
            added.push(match self.names_lost_rows {
                true => format!("{LOST_ROWS} ALTER TABLE {name} FORCE"),
                false => format!("TRUNCATE TABLE {name}"),
            });
        }
        for statement in added {
            at.place += 1;
            let database = String::new();
            let definition = DdlPayload { database, statement };
            self.define(&record_encoder, &definition, at).await?;
        }
        let same = self.known.as_ref().is_some_and(|(known, _)| *known == now);
        if same && crossing.is_plain() && pasts.values().all(|past| *past == RetainedRows::Whole) {
            return self.run_cycle(to, &now, None).await;
        }
        self.rows_after_ddl(to, now, &schemas, &tables, &pasts, &crossing, record_encoder)
            .await
    }

    /// The SCN before the first statement that demands something of the rows, and the tables as they were then. `None`: there is no
    /// such statement, or rows of that SCN cannot be read any more.
    async fn before_first_constraint(
        &mut self,
        now: &CapturedLayout,
        present: &DictionaryColumns,
        statements: &[&DdlOperation],
        schemas: &[Arc<TableSchema>],
    ) -> Result<Option<(u64, Vec<Arc<TableSchema>>)>, PollAbort> {
        let conn = &mut self.connections.other;
        for statement in statements.iter().filter(|statement| statement.validates_rows()) {
            let before = statement.at.scn - 1;
            // A commit's statements are emitted all or none.
            if before <= self.from.scn || self.from.defined.is_some_and(|last| last.scn > before) {
                continue;
            }
            let mut storage = layout::storage(conn, self.tables, Some(before)).await?;
            storage.retain(|name, _| !self.added.contains(name));
            if !storage.iter().all(|(name, then)| now.storage(name) == Some(then)) {
                continue;
            }
            let mut then = layout::columns(conn, self.tables, before).await?;
            // The dictionary has more than tables.
            then.retain(|name, _| storage.contains_key(name));
            if let Some(tables) = rewound(schemas, present, &then) {
                return Ok(Some((before, tables)));
            }
        }
        Ok(None)
    }

    async fn define(
        &mut self,
        record_encoder: &RecordEncoder<'_>,
        definition: &DdlPayload,
        at: ScnStatement,
    ) -> Result<(), PollAbort> {
        if Some(at) > self.from.defined {
            self.from.defined = Some(at);
            let time_us = i64::try_from(at.scn / 1_000).unwrap_or(i64::MAX);
            record_encoder
                .define(definition, self.from.clone(), time_us)
                .await?;
        }
        Ok(())
    }

    /// Gives the rows after the statements, compared with what those made of the earlier ones. The tables: as they are now, and as they are
    /// at the end of the polling cycle.
    async fn rows_after_ddl(
        &mut self,
        to: u64,
        now: CapturedLayout,
        schemas: &[Arc<TableSchema>],
        tables: &[Arc<TableSchema>],
        pasts: &BTreeMap<TableName, RetainedRows>,
        crossing: &DdlCrossing,
        mut record_encoder: RecordEncoder<'_>,
    ) -> Result<PollOutcome, PollAbort> {
        let mut compared = Vec::new();
        for schema in tables {
            let past = pasts.get(&schema.name).unwrap_or(&RetainedRows::Lost);
            for scope in scopes_after_ddl(schema, &now.partitions(&schema.name), past)? {
                compared.push(self.polled(scope, &now));
            }
        }
        let between = ScnInterval {
            from: self.from.scn,
            to,
        };
        let done = self
            .compare_all(&mut compared, between, crossing, true, &mut record_encoder)
            .await;
        let failed = explicable_failure(done)?;
        if self.was_redefined(&now, failed.as_ref()).await? {
            record_encoder.abort_cycle().await?;
            return Ok(PollOutcome::Nothing);
        }
        if let Some(failure) = failed {
            return Err(failure.into());
        }
        // The proof's rows may be gone with their table.
        self.from.proof = ContinuityProof::default();
        self.audit.restart(to);
        if schemas == tables {
            self.adopt(&now);
            self.set_layout(now, schemas)?;
        } else {
            // The tables' earlier layout has no checksum; the source is asked again.
            self.from.shape = match self.added.is_empty() {
                true => self.history.shape(""),
                // Added tables may not have existed yet, so the next cycle leaves them out, too.
                false => selection::without_digest(&self.from),
            };
            self.known = None;
        }
        self.finish(record_encoder, to).await?;
        Ok(PollOutcome::Round)
    }
}

/// Whether definitions have the columns that the dictionary has.
fn is_up_to_date(schemas: &[Arc<TableSchema>], there: &DictionaryColumns) -> bool {
    schemas.len() == there.len()
        && schemas.iter().all(|schema| {
            there.get(&schema.name).is_some_and(|columns| {
                columns.len() == schema.columns.len()
                    && columns
                        .iter()
                        .all(|column| schema.column_index(&column.name).is_some())
            })
        })
}

/// Passes on the failures that a schema change may explain; aborts on any other.
fn explicable_failure(done: Result<(), PollAbort>) -> Result<Option<Failure>, PollAbort> {
    match done {
        Ok(()) => Ok(None),
        Err(PollAbort::Failed(failure)) if !failure.is_transient() => Ok(Some(failure)),
        Err(other) => Err(other),
    }
}

/// Whether the server refused a statement, or what it asks for.
fn is_refused(failure: &Failure) -> bool {
    [codes::src::STATEMENT_FAILED, codes::src::LOG_PURGED].contains(&failure.code())
}

/// Detects how the server can find changed rows, by trying one of the tables.
async fn detect_diff_method(conn: &mut Conn, table: Option<&TableName>) -> Result<DiffMethod, Failure> {
    let at = |e| failure(e, Side::Source).context("how changed rows can be found");
    let kernel: Option<String> = conn.query_first("SELECT @@version_comment").await.map_err(at)?;
    let was_tried = kernel.is_some_and(|k| k.starts_with(TESTED_DELTA_SCAN_VERSION));
    let Some(table) = table.filter(|_| was_tried) else {
        return Ok(DiffMethod::Difference);
    };
    let scn = scn::current(conn).await?;
    let reading = match conn.query_drop(delta_probe(table, scn)).await {
        Ok(()) => DiffMethod::Delta,
        Err(error) if is_refusal(&error) => DiffMethod::Difference,
        Err(e) => return Err(at(e)),
    };
    tracing::info!(?reading, "how changed rows are found");
    Ok(reading)
}
