//! Claims the right to write for a component, fencing former owners, and provides the writers that use the claim.
//!
//! A claim is one transaction: it locks the component row, refuses if that shows a higher epoch, and writes its epoch and the
//! next claim number into all of the component's fence rows. Every writer's transaction locks its own fence row first, and
//! requires its claim there. So a transaction of an earlier claim either ends before the new claim commits, or matches no
//! row and writes nothing; the checkpoint that is read after claiming is therefore final. A frozen owner would hold its lock
//! indefinitely, so after a short wait the claim kills the component's sessions of its own or a lower epoch, and retries.
//! A claim whose outcome is unknown is simply taken again. See `node/docs/design/fencing-and-exactly-once.md`.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use oms_core::{
    Applier, ApplyCheckpoint, ChunkReceipt, ChunkWriter, Claim, ClaimNumber, ClaimToken, ComponentId,
    DdlExecutor, Failure, LaneId, LaneState, RecordWriter, Row, RowOp, SinkOptions, SiteWriter, TableName,
    TablePair, WriterDelegation, WriterSlot, codes, site_component,
};
use parking_lot::Mutex;

use super::{
    applier::{self, MysqlApplier, lookup_index::LookupIndexer, non_transactional::NonTransactionalWriter},
    chunk_writer::MysqlChunkWriter,
    definer::MysqlDefiner,
    direct_load::{self, MysqlDirectLoader},
    encoding::{plan::TablePlans, redefined},
    journal::{self, Journal},
    meta::{
        conflict_log::ConflictLog,
        delegation,
        fence::{self, COMPONENT_ROW, ClaimHolder, FIRST_WRITER, Fence},
        locker::LockAnnouncement,
        receipt,
        record::MysqlRecordWriter,
    },
    session::{Session, SinkContext, SqlError, impossible},
    site_writer::MysqlSiteWriter,
};
use crate::connection::{Flavor, ServerInfo};

/// Seconds that a claim waits for a transaction of an earlier claim before it kills that session. It is the minimum that
/// servers accept, and enough for a transaction that is about to commit.
pub(super) const LOCK_WAIT_SECONDS: u32 = 1;

/// The lock wait timeout, in seconds, that is restored after claiming. New sessions have the same.
const SESSION_LOCK_WAIT_SECONDS: u32 = 30;
/// The number of lock timeouts after which a claim fails.
pub(super) const MAX_LOCK_WAITS: usize = 10;

/// Rows that one transaction of `clear_table` deletes at most.
const CLEAR_ROWS: u64 = 5_000;

const FENCE_COLUMNS: &str = "component, lane, epoch, claim, turn, connection, state";

/// The right to write to a server, taken by [`take`].
#[derive(Clone, Debug)]
pub(crate) struct MysqlClaim {
    shared: Arc<SinkContext>,
    server: Arc<ServerInfo>,
    holder: Arc<ClaimHolder>,
    options: SinkOptions,
    plans: Arc<TablePlans>,
    writers: Arc<WriterRows>,
    /// Set on a shard: the slot whose fence row its chunk writer uses.
    slot: Option<WriterSlot>,
}

/// Takes over writing for a component.
pub(crate) async fn take(
    session: &mut Session,
    shared: &Arc<SinkContext>,
    token: ClaimToken,
    options: SinkOptions,
) -> Result<MysqlClaim, Failure> {
    let plans = plan_tables(shared, &options.tables, &session.server)?;
    if shared.journals {
        journal::check(&plans)?;
    }

    let component = fence::component_literal(&token.component);
    let announcement = LockAnnouncement::new(session, &component, token.epoch).await?;
    let claim = advance_claim_with_retries(session, &announcement, &component, &token, options.lanes).await?;
    session.set_pinned(false);

    let holder = ClaimHolder {
        component: token.component,
        epoch: token.epoch,
        claim: ClaimNumber(claim),
        turns: Mutex::default(),
    };
    tracing::debug!(component = %holder.component, epoch = %holder.epoch, claim, "claimed the destination");
    Ok(MysqlClaim {
        shared: shared.clone(),
        server: session.server.clone(),
        holder: Arc::new(holder),
        options,
        plans,
        writers: Arc::default(),
        slot: None,
    })
}

/// Runs [`advance_claim`], and kills the sessions of former owners whenever it times out on a lock.
async fn advance_claim_with_retries(
    session: &mut Session,
    announcement: &LockAnnouncement,
    component: &str,
    token: &ClaimToken,
    lanes: u32,
) -> Result<u64, Failure> {
    let mut attempt = 1;
    loop {
        match advance_claim(session, announcement, component, token, lanes).await {
            Ok(claim) => return Ok(claim),
            Err(ClaimError::Statement(error)) if is_lock_wait(&error) && attempt < MAX_LOCK_WAITS => {
                attempt += 1;
                session.run(b"ROLLBACK").await?;

                // The epoch is checked first, so that an owner that has been superseded kills nobody. A session that is
                // still claiming under a higher epoch is spared by `kill_others`.
                check_epoch(announcement.committed_epoch(session).await?, token)?;
                announcement.kill_others(session, token.epoch).await?;
            }
            Err(ClaimError::Statement(error)) => {
                return Err(error.failure.context(format!("{}: claiming", token.component)));
            }
            Err(ClaimError::Failed(failure)) => return Err(failure),
        }
    }
}

/// Plans the tables that differ from those of the last claim. Every DDL statement needs a new claim.
fn plan_tables(
    shared: &SinkContext,
    tables: &Arc<Vec<TablePair>>,
    server: &ServerInfo,
) -> Result<Arc<TablePlans>, Failure> {
    let earlier = shared.last_plans.lock().upgrade();
    let plans = Arc::new(TablePlans::succeeding(
        earlier.as_deref(),
        tables,
        server,
        shared.dialect.as_ref(),
    )?);
    *shared.last_plans.lock() = Arc::downgrade(&plans);
    Ok(plans)
}

/// Adopts a claim that was taken on another node. Writes nothing.
pub(crate) fn adopt(
    session: &Session,
    shared: &Arc<SinkContext>,
    token: ClaimToken,
    claim: ClaimNumber,
    options: SinkOptions,
) -> Result<MysqlClaim, Failure> {
    let plans = TablePlans::new(&options.tables, &session.server, shared.dialect.as_ref())?;
    Ok(MysqlClaim {
        shared: shared.clone(),
        server: session.server.clone(),
        holder: Arc::new(ClaimHolder {
            component: token.component,
            epoch: token.epoch,
            claim,
            turns: Mutex::default(),
        }),
        options,
        plans: Arc::new(plans),
        writers: Arc::default(),
        slot: None,
    })
}

enum ClaimError {
    /// A statement failed, perhaps because another session holds a row's lock.
    Statement(SqlError),
    Failed(Failure),
}

impl From<SqlError> for ClaimError {
    fn from(error: SqlError) -> Self {
        Self::Statement(error)
    }
}

/// Refuses to claim if the stored `epoch` is higher than the token's.
fn check_epoch(epoch: u64, token: &ClaimToken) -> Result<(), Failure> {
    if epoch <= token.epoch.0 {
        return Ok(());
    }
    Err(Failure::new(
        codes::apply::FENCED,
        format!(
            "{}: epoch {} claims, but epoch {epoch} has claimed already",
            token.component, token.epoch
        ),
    ))
}

/// Whether an error is a lock wait timeout, or one of OceanBase's equivalents.
pub(super) fn is_lock_wait(error: &SqlError) -> bool {
    matches!(error.number, Some(1205 | 4012 | 6004))
}

/// Writes the epoch and the next claim number into all of the component's fence rows, and returns that number. Waits for
/// the transactions that hold one of the rows.
async fn advance_claim(
    session: &mut Session,
    announcement: &LockAnnouncement,
    component: &str,
    token: &ClaimToken,
    lanes: u32,
) -> Result<u64, ClaimError> {
    let (epoch, claim) = lock_component_row(session, announcement, component).await?;
    if let Err(fenced) = check_epoch(epoch, token) {
        session.run(b"ROLLBACK").await?;
        return Err(ClaimError::Failed(fenced));
    }

    // Missing lane rows are inserted before the UPDATE, so that they get the claim too.
    let table = session.meta().fence();
    let next = claim + 1;
    let mut statements = Vec::new();
    if lanes > 0 {
        let rows: Vec<String> = (0..lanes)
            .map(|lane| format!("({component},{lane},0,0,0,0,NULL)"))
            .collect();
        let insert = format!(
            "INSERT INTO {table} ({FENCE_COLUMNS}) VALUES {} ON DUPLICATE KEY UPDATE lane = lane",
            rows.join(",")
        );
        statements.push(insert);
    }

    let update = format!(
        "UPDATE {table} SET epoch={}, claim={next} WHERE component={component}",
        token.epoch
    );
    statements.extend([
        update,
        "COMMIT".to_owned(),
        announcement.withdrawal(),
        session.dialect().lock_wait_statement(SESSION_LOCK_WAIT_SECONDS),
    ]);
    statements.extend(session.dialect().transaction_timeout_statement(false));
    statements.push(announcement.listing());

    // If the connection breaks here, the claim may or may not be taken. The caller claims again either way.
    let registered = session.rows(statements.join(";")).await?;
    announcement
        .remove_ended(session, &registered)
        .await
        .map_err(ClaimError::Failed)?;
    Ok(next)
}

/// Begins a transaction that locks the component row, which is created if it is missing. Returns its epoch and claim number.
async fn lock_component_row(
    session: &mut Session,
    announcement: &LockAnnouncement,
    component: &str,
) -> Result<(u64, u64), ClaimError> {
    let table = session.meta().fence();
    let set_short_wait = session.dialect().lock_wait_statement(LOCK_WAIT_SECONDS);
    let registration = announcement.registration();
    let create_row = format!(
        "INSERT INTO {table} ({FENCE_COLUMNS}) VALUES ({component}, {COMPONENT_ROW}, 0, 0, 0, 0, NULL) \
         ON DUPLICATE KEY UPDATE lane = lane"
    );

    // The registration commits before BEGIN, so that a successor can find this session if it freezes with the lock.
    let sql = format!(
        "{set_short_wait};{registration};{create_row};BEGIN;\
         SELECT epoch, claim FROM {table} WHERE component={component} AND lane={COMPONENT_ROW} FOR UPDATE"
    );
    let stored: Vec<(u64, u64)> = session.rows(sql).await?;
    stored
        .first()
        .copied()
        .ok_or_else(|| ClaimError::Failed(impossible("the fence row is gone")))
}

impl MysqlClaim {
    async fn session(&self) -> Result<Session, Failure> {
        Session::open_known(&self.shared, &self.server)
            .await
            .map(Session::with_deadline)
    }

    fn pair(&self, table: u32) -> Result<&TablePair, Failure> {
        let pair = self.options.tables.get(table as usize);
        pair.ok_or_else(|| impossible(format!("table number {table} was not announced")))
    }

    /// A journal under this component's name, if the sink keeps journals.
    fn journal(&self, component: &ComponentId) -> Option<Journal> {
        self.shared
            .journals
            .then(|| Journal::new(&self.shared.meta, component))
    }

    /// Reserves and opens a separate fence row for a concurrent writer.
    async fn writer_row(&self, session: &mut Session) -> Result<(Fence, WriterRow), Failure> {
        let row = WriterRows::take(&self.writers);
        let lane = self.slot.map_or(row.lane(), delegation::lane);
        let fence = Fence::open(session, &self.holder, lane).await?;
        Ok((fence, row))
    }

    /// The direct loader; `None` if the component cannot have staging tables.
    pub(super) fn loader(&self) -> Option<MysqlDirectLoader> {
        direct_load::applies(&self.server, &self.holder.component).then(|| MysqlDirectLoader {
            shared: self.shared.clone(),
            server: self.server.clone(),
            holder: self.holder.clone(),
            tables: self.options.tables.clone(),
            plans: self.plans.clone(),
            row: Arc::new(WriterRows::take(&self.writers)),
        })
    }

    /// Reads the stored states of the lanes and of the component row, and checks that the claim is the latest. `lock` is
    /// appended to the query.
    async fn states(&self, session: &mut Session, lock: &str) -> Result<Vec<LaneState>, Failure> {
        let stored: Vec<(i64, u64, u64, Option<Vec<u8>>)> = session
            .rows(format!(
                "SELECT lane, epoch, claim, state FROM {} WHERE component={} AND lane<{FIRST_WRITER}{lock}",
                session.meta().fence(),
                self.holder.component_literal()
            ))
            .await?;

        let is_latest = stored.iter().any(|&(lane, epoch, claim, _)| {
            lane == COMPONENT_ROW && epoch == self.holder.epoch.0 && claim == self.holder.claim.0
        });
        if !is_latest {
            return Err(self.holder.fenced());
        }

        stored
            .iter()
            .filter_map(|(.., state)| state.as_deref())
            .map(fence::decode_state)
            .collect()
    }
}

#[async_trait]
impl WriterDelegation for MysqlClaim {
    async fn grant(&self, slot: WriterSlot) -> Result<(), Failure> {
        // The owner creates the row, so that a frozen shard never holds the lock of the component row.
        let mut session = self.session().await?;
        let lane = delegation::lane(slot);
        fence::create_row(&mut session, &self.holder, lane).await?;

        // The next writer's turns would hide that the destination has lost commits of the slot's former writer.
        self.holder.read_turn(&mut session, lane).await.map(drop)
    }

    async fn revoke(&self, slot: WriterSlot) -> Result<(), Failure> {
        let mut session = self.session().await?;
        delegation::revoke(&mut session, &self.holder, slot).await
    }

    fn note_turn(&self, slot: WriterSlot, turn: u64) {
        self.holder.note_turn(delegation::lane(slot), turn);
    }

    fn in_slot(&self, slot: WriterSlot) -> Arc<dyn Claim> {
        Arc::new(Self {
            slot: Some(slot),
            ..self.clone()
        })
    }

    fn turn(&self, slot: WriterSlot) -> u64 {
        self.holder.turn(delegation::lane(slot))
    }
}

#[async_trait]
impl Claim for MysqlClaim {
    fn number(&self) -> ClaimNumber {
        self.holder.claim
    }

    async fn checkpoint(&self) -> Result<Option<ApplyCheckpoint>, Failure> {
        let mut session = self.session().await?;
        let states = self.states(&mut session, "").await?;
        Ok(ApplyCheckpoint::from_lanes(states))
    }

    async fn initialize(&self, state: &LaneState) -> Result<(), Failure> {
        let mut session = self.session().await?;
        let component = self.holder.component_literal();
        let announcement = LockAnnouncement::new(&mut session, &component, self.holder.epoch).await?;
        session
            .run_each(&[announcement.registration(), "BEGIN".to_owned()])
            .await?;

        // The rows stay locked from this check until the commit, so no claim or checkpoint can come in between.
        if !self.states(&mut session, " FOR UPDATE").await?.is_empty() {
            session
                .run_each(&["ROLLBACK".to_owned(), announcement.withdrawal()])
                .await?;
            return Err(impossible(format!(
                "{} has a checkpoint already",
                self.holder.component
            )));
        }

        let mut sql = format!("UPDATE {} SET state=", session.meta().fence()).into_bytes();
        super::encoding::literal::text(&mut sql, &fence::encode_state(state)?);
        let row = format!(
            " WHERE component={} AND lane={COMPONENT_ROW}",
            self.holder.component_literal()
        );
        sql.extend_from_slice(row.as_bytes());
        session.run(&sql).await?;

        session
            .run_each(&["COMMIT".to_owned(), announcement.withdrawal()])
            .await
            .map_err(|error| {
                Failure::new(
                    codes::apply::COMMIT_UNKNOWN,
                    format!(
                        "{}: the first checkpoint: {}",
                        self.holder.component,
                        error.failure.detail()
                    ),
                )
            })?;
        Ok(())
    }

    async fn applier(&self, lane: LaneId) -> Result<Box<dyn Applier>, Failure> {
        if lane.0 >= self.options.lanes {
            return Err(impossible(format!(
                "lane {} of {} was asked for",
                lane.0, self.options.lanes
            )));
        }

        let mut session = self.session().await?;
        session.set_pinned(true);
        let fence = Fence::open(&mut session, &self.holder, i64::from(lane.0)).await?;
        let journal = self.journal(&self.holder.component);

        let mut non_transactional = None;
        if self.plans.iter().any(|plan| !plan.transactional) {
            let mut session = self.session().await?;
            let (fence, row) = self.writer_row(&mut session).await?;
            non_transactional = Some(NonTransactionalWriter::new(session, fence, row));
        }

        Ok(Box::new(MysqlApplier::new(
            session,
            fence,
            self.plans.clone(),
            journal,
            LookupIndexer::new(&self.shared, &self.server),
            non_transactional,
        )))
    }

    async fn site_writer(&self, tables: Arc<Vec<TablePair>>) -> Result<Box<dyn SiteWriter>, Failure> {
        let mut plans = TablePlans::new(&tables, &self.server, self.shared.dialect.as_ref())?;
        redefined::allow_absent(&mut plans);

        let mut session = self.session().await?;
        session.set_pinned(true);
        let fence = Fence::open(&mut session, &self.holder, 0).await?;
        if self.server.flavor == Flavor::MariaDb {
            // ALTER TABLE waits for the row locks in a table's children while it holds the metadata lock. The server does not
            // detect that deadlock, so the link must give way.
            session.run(b"SET SESSION lock_wait_timeout = 2").await?;
        }

        let site = site_component(self.holder.component.project());
        let journal = self.journal(&self.holder.component);
        let indexer = LookupIndexer::new(&self.shared, &self.server);
        Ok(Box::new(MysqlSiteWriter {
            applier: MysqlApplier::new(session, fence, Arc::new(plans), journal, indexer, None),
            tables,
            conflicts: ConflictLog::new(self.holder.clone(), LaneId(0)),
            component: fence::component_literal(&site),
            journal: self.journal(&site),
            deferred: Vec::new(),
            is_at_savepoint: false,
        }))
    }

    async fn chunk_writer(&self) -> Result<Box<dyn ChunkWriter>, Failure> {
        let mut session = Session::open_for_bulk(&self.shared, &self.server)
            .await?
            .with_deadline();
        let (fence, row) = self.writer_row(&mut session).await?;
        Ok(Box::new(MysqlChunkWriter::new(
            session,
            fence,
            row,
            self.holder.clone(),
            self.plans.clone(),
        )))
    }

    async fn definer(&self, settings: &[&str]) -> Result<Box<dyn DdlExecutor>, Failure> {
        let session = Session::open_known(&self.shared.unpooled(), &self.server).await?;
        let row = WriterRows::take(&self.writers);
        let definer = MysqlDefiner::open(session, &self.holder, row, settings).await?;
        Ok(Box::new(definer))
    }

    fn delegation(&self) -> Option<&dyn WriterDelegation> {
        Some(self)
    }

    fn record_writer(&self) -> Result<Arc<dyn RecordWriter>, Failure> {
        Ok(Arc::new(MysqlRecordWriter::new(
            self.shared.clone(),
            self.server.clone(),
            self.holder.clone(),
            WriterRows::take(&self.writers),
        )))
    }

    fn direct_loader(&self) -> Option<Box<dyn oms_core::DirectLoader>> {
        Some(Box::new(self.loader()?))
    }

    async fn receipts(
        &self,
        table: &TableName,
        first: u64,
        limit: usize,
    ) -> Result<Vec<ChunkReceipt>, Failure> {
        let mut session = self.session().await?;
        receipt::read(&mut session, &self.holder, table, first, limit).await
    }

    async fn clear_table(&self, table: u32) -> Result<(), Failure> {
        let pair = self.pair(table)?;
        let plan = self.plans.get(table)?;
        let mut session = self.session().await?;
        let (mut fence, _row) = self.writer_row(&mut session).await?;

        // TRUNCATE commits implicitly, so the fence could not stop a former owner from running it.
        let mut delete = b"DELETE FROM ".to_vec();
        delete.extend_from_slice(&plan.target);
        delete.extend_from_slice(format!(" LIMIT {CLEAR_ROWS}").as_bytes());
        loop {
            fence.begin_for(&mut session, plan).await?;
            let outcome = session
                .run(&delete)
                .await
                .map_err(|e| e.failure.context(&plan.name))?;
            fence.commit(&mut session, None, &[]).await?;
            if outcome.affected < CLEAR_ROWS {
                break;
            }
        }

        // The chunk checkpoints go last: after an interruption, they show the next owner that the remaining rows are its own.
        fence.begin(&mut session).await?;
        let mut sql = format!("DELETE FROM {} WHERE ", session.meta().receipt()).into_bytes();
        sql.extend_from_slice(&receipt::of_table(&self.holder, &pair.source.name));
        session.run(&sql).await?;
        fence.commit(&mut session, None, &[]).await?;
        Ok(())
    }

    async fn delete_rows(&self, table: u32, handles: &[Row]) -> Result<(), Failure> {
        let tables = Arc::new(vec![self.pair(table)?.destination_with_itself()?]);
        let plans = TablePlans::new(&tables, &self.server, self.shared.dialect.as_ref())?;
        let ops: Vec<RowOp> = handles
            .iter()
            .map(|row| RowOp::strict_delete(0, row.clone()))
            .collect();

        // Indexes are added before the transaction begins, because their DDL would wait for it.
        let mut indexer = LookupIndexer::new(&self.shared, &self.server);
        for plan in indexer.wanted(&plans, &ops).await? {
            indexer.add(plan).await?;
        }

        let mut session = self.session().await?;
        let (mut fence, _row) = self.writer_row(&mut session).await?;
        fence.begin_for(&mut session, plans.get(0)?).await?;
        Box::pin(applier::execute(&mut session, &plans, &ops, None)).await?;
        fence.commit(&mut session, None, &[]).await
    }
}

/// The numbers of the fence rows that this claim's concurrent writers have reserved.
#[derive(Debug, Default)]
struct WriterRows(Mutex<BTreeSet<u32>>);

impl WriterRows {
    fn take(rows: &Arc<Self>) -> WriterRow {
        let mut used = rows.0.lock();
        let number = (0..=u32::MAX).find(|n| !used.contains(n)).unwrap_or(u32::MAX);
        used.insert(number);
        WriterRow {
            rows: rows.clone(),
            number,
        }
    }
}

/// A reserved writer row of the fence table; released when dropped.
#[derive(Debug)]
pub(crate) struct WriterRow {
    rows: Arc<WriterRows>,
    number: u32,
}

impl WriterRow {
    pub(crate) fn lane(&self) -> i64 {
        FIRST_WRITER + i64::from(self.number)
    }
}

impl Drop for WriterRow {
    fn drop(&mut self) {
        self.rows.0.lock().remove(&self.number);
    }
}
