//! Fencing: the rows that prevent a former owner from committing.
//!
//! The component row has lane -1 and holds the highest claim. Each apply worker and each concurrent chunk writer has a
//! separate row, so that none waits for another. A transaction first locks its row and requires its own epoch and claim
//! there; since a new claim must update that row, the transaction either ends before that claim commits, or writes nothing.
//! The checkpoint is written in the same transaction as the data, so after a crash or an commit_unknown commit it shows what was
//! applied. The *turn* counts a row's transactions. The statement before COMMIT requires the current turn, which detects a
//! transaction that a proxy has lost, and each new transaction requires the last committed one, which detects a restored
//! destination. See `node/docs/design/fencing-and-exactly-once.md`.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use oms_core::{
    ApplyCheckpoint, ClaimNumber, ComponentId, Epoch, Failure, FenceEpochs, LaneState, ProjectId, codes,
};
use parking_lot::{Mutex, MutexGuard};

use super::locker::LockAnnouncement;
use crate::sink::{
    applier::block::CompoundStatement,
    encoding::{literal, plan::TablePlan},
    session::{Session, SqlError, StatementOutcome},
};

/// Lane of the component row.
pub(crate) const COMPONENT_ROW: i64 = -1;
/// Lane of the first chunk writer.
pub(crate) const FIRST_WRITER: i64 = 1_000_000;
/// Lane of the first chunk writer on another node.
pub(crate) const FIRST_DELEGATED: i64 = 2_000_000;
/// The claim number in the row of such a writer after it was revoked. No claim has it.
pub(crate) const REVOKED: u64 = 0;
/// An interval too short for a backup and its restore. A lane that commits more often detects a restore in its own row, and
/// need not check the other lanes' rows.
const BUSY_COMMIT_INTERVAL: Duration = Duration::from_millis(50);

/// `ER_BAD_NULL_ERROR`, which a fencing UPDATE provokes when its condition does not hold.
const NULL_REFUSED: u16 = 1048;

/// The component, epoch and claim that hold the right to write.
#[derive(Debug)]
pub(crate) struct ClaimHolder {
    pub(crate) component: ComponentId,
    pub(crate) epoch: Epoch,
    pub(crate) claim: ClaimNumber,
    /// The last turn that each lane has committed under this claim.
    pub(crate) turns: Mutex<BTreeMap<i64, u64>>,
}

impl ClaimHolder {
    /// The failure of a writer whose fence row no longer shows this claim.
    pub(crate) fn fenced(&self) -> Failure {
        let Self {
            component,
            epoch,
            claim,
            ..
        } = self;
        Failure::new(
            codes::apply::FENCED,
            format!(
                "{component}: claim {claim} of epoch {epoch} is not the latest, or the destination was restored"
            ),
        )
    }

    pub(crate) fn component_literal(&self) -> String {
        component_literal(&self.component)
    }

    fn turns(&self) -> MutexGuard<'_, BTreeMap<i64, u64>> {
        self.turns.lock()
    }

    /// The last turn that a lane is known to have committed.
    pub(crate) fn turn(&self, lane: i64) -> u64 {
        self.turns().get(&lane).copied().unwrap_or(0)
    }

    /// Records the turn that a writer on another node has committed.
    pub(crate) fn note_turn(&self, lane: i64, turn: u64) {
        self.turns().insert(lane, turn);
    }

    /// The sum of the other lanes' turns, which changes whenever one of them commits.
    fn sum_of_other_turns(&self, lane: i64) -> u64 {
        let turns = self.turns();
        let others = turns.iter().filter(|(other, _)| **other != lane);
        others.fold(0, |sum, (_, turn)| sum.wrapping_add(*turn))
    }

    /// Reads the turn of a lane, and checks that no lane's turn has gone backwards.
    ///
    /// # Errors
    /// `OMS-APPLY-0004`, also when the destination has lost a commit of any lane.
    pub(crate) async fn read_turn(&self, session: &mut Session, lane: i64) -> Result<u64, Failure> {
        let Self { epoch, claim, .. } = self;
        let committed = self.turns().clone();

        // The commits of a revoked writer still count.
        let has_delegated = lane >= FIRST_DELEGATED || committed.range(FIRST_DELEGATED..).next().is_some();
        let claims = if has_delegated {
            format!("claim IN ({claim},{REVOKED})")
        } else {
            format!("claim={claim}")
        };
        let sql = format!(
            "SELECT lane, turn FROM {} WHERE component={} AND epoch={epoch} AND {claims}",
            session.meta().fence(),
            self.component_literal()
        );
        let found: Vec<(i64, u64)> = session.rows(sql).await?;
        let found = BTreeMap::from_iter(found);

        let is_intact = committed.iter().all(|(lane, turn)| found.get(lane) >= Some(turn));
        found
            .get(&lane)
            .copied()
            .filter(|_| is_intact)
            .ok_or_else(|| self.fenced())
    }

    /// The condition that finds a lane's row only while it shows this claim.
    pub(crate) fn row_condition(&self, lane: i64) -> String {
        let Self { epoch, claim, .. } = self;
        format!(
            "component={} AND lane={lane} AND epoch={epoch} AND claim={claim}",
            self.component_literal()
        )
    }
}

/// A component's name as a literal.
pub(crate) fn component_literal(component: &ComponentId) -> String {
    let mut out = Vec::new();
    literal::text(&mut out, component.to_string().as_bytes());
    // Names of components are ASCII, so this never replaces anything.
    String::from_utf8_lossy(&out).into_owned()
}

/// One row of the fence table, used by one connection.
#[derive(Debug)]
pub(crate) struct Fence {
    holder: Arc<ClaimHolder>,
    lane: i64,
    /// The turn of the transaction that was begun last.
    turn: u64,
    /// The row's turn is at least this, unless the destination was restored.
    committed: u64,
    /// When the row was last read or committed.
    last_used: Instant,
    /// [`ClaimHolder::sum_of_other_turns`] when the last committed transaction began.
    others_at_last_commit: u64,
    /// The same sum when the latest transaction began.
    others_at_begin: u64,
}

impl Fence {
    /// Records this connection in a lane's row, so that a later claim can kill it. Creates the row of a local concurrent
    /// writer at its first use.
    ///
    /// # Errors
    /// `OMS-APPLY-0004`.
    pub(crate) async fn open(
        session: &mut Session,
        holder: &Arc<ClaimHolder>,
        lane: i64,
    ) -> Result<Self, Failure> {
        let connection = session.mark().await?;
        let table = session.meta().fence().to_owned();
        let take = format!(
            "UPDATE {table} SET connection={connection} WHERE {}",
            holder.row_condition(lane)
        );

        let mut taken = session.run(take.as_bytes()).await?.affected == 1;
        if !taken && (FIRST_WRITER..FIRST_DELEGATED).contains(&lane) {
            create_row(session, holder, lane).await?;
            taken = session.run(take.as_bytes()).await?.affected == 1;
        }
        if !taken {
            return Err(holder.fenced());
        }

        let turn = holder.read_turn(session, lane).await?;
        Ok(Self {
            holder: holder.clone(),
            lane,
            turn,
            committed: turn,
            last_used: Instant::now(),
            others_at_last_commit: 0,
            others_at_begin: 0,
        })
    }

    /// Checks, before a transaction, that the destination still has what other lanes committed while this one was idle. This
    /// lane's row would not show that loss, and its next watermark would cover the lost transactions.
    async fn check_other_lanes(&mut self, session: &mut Session) -> Result<(), Failure> {
        self.others_at_begin = self.holder.sum_of_other_turns(self.lane);
        if self.others_at_last_commit != self.others_at_begin
            && self.last_used.elapsed() > BUSY_COMMIT_INTERVAL
        {
            self.holder.read_turn(session, self.lane).await?;
            self.last_used = Instant::now();
        }
        Ok(())
    }

    /// Records that the transaction that was begun last has committed.
    pub(crate) fn note_commit(&mut self) {
        self.committed = self.turn;
        self.last_used = Instant::now();
        self.others_at_last_commit = self.others_at_begin;
        self.holder.turns().insert(self.lane, self.turn);
    }

    /// The condition that finds this row only while it shows this claim and its last commit.
    fn row_condition(&self) -> String {
        format!(
            "{} AND turn>={}",
            self.holder.row_condition(self.lane),
            self.committed
        )
    }

    /// Begins a transaction whose first statement locks the row.
    ///
    /// # Errors
    /// `OMS-APPLY-0004`.
    pub(crate) async fn begin(&mut self, session: &mut Session) -> Result<(), Failure> {
        self.check_other_lanes(session).await?;
        self.turn += 1;
        let sql = format!(
            "BEGIN;UPDATE {} SET turn={} WHERE {}",
            session.meta().fence(),
            self.turn,
            self.row_condition()
        );

        let outcomes = session.run_all(sql.as_bytes(), 2).await?;
        if outcomes.last().is_none_or(|o| o.affected != 1) {
            session.run(b"ROLLBACK").await?;
            return Err(self.holder.fenced());
        }
        Ok(())
    }

    /// As [`Fence::begin`], and returns the rows of these statements, which change nothing, from the same round trip.
    pub(crate) async fn begin_reading(
        &mut self,
        session: &mut Session,
        reads: Vec<Vec<u8>>,
    ) -> Result<Vec<Vec<mysql_async::Row>>, Failure> {
        self.check_other_lanes(session).await?;
        self.turn += 1;
        let take = format!(
            "UPDATE {} SET turn={} WHERE {}",
            session.meta().fence(),
            self.turn,
            self.row_condition()
        );
        let statements = [vec![b"BEGIN".to_vec(), take.into_bytes()], reads].concat();

        let mut results = session.results(&statements).await?.into_iter().skip(1);
        if results.next().is_none_or(|(taken, _)| taken.affected != 1) {
            session.run(b"ROLLBACK").await?;
            return Err(self.holder.fenced());
        }
        Ok(results.map(|(_, rows)| rows).collect())
    }

    /// Begins a transaction that locks the row without changing it, so that it may write tables without transactions. It must
    /// do so before it writes any other, and set no savepoint.
    ///
    /// # Errors
    /// `OMS-APPLY-0004`.
    pub(crate) async fn lock(&mut self, session: &mut Session) -> Result<(), Failure> {
        self.check_other_lanes(session).await?;
        session.run(b"BEGIN").await?;
        let sql = format!(
            "SELECT turn FROM {} WHERE {} FOR UPDATE",
            session.meta().fence(),
            self.row_condition()
        );

        let held: Vec<(u64,)> = session.rows(sql).await?;
        let Some(&(turn,)) = held.first() else {
            session.run(b"ROLLBACK").await?;
            return Err(self.holder.fenced());
        };
        self.turn = turn;
        Ok(())
    }

    /// Begins a transaction that writes this table first, in the way that its storage engine allows.
    pub(crate) async fn begin_for(
        &mut self,
        session: &mut Session,
        table: &TablePlan,
    ) -> Result<(), Failure> {
        if table.transactional {
            self.begin(session).await
        } else {
            self.lock(session).await
        }
    }

    /// Builds the statements that begin a transaction in the same packet as its first changes. If the row no longer shows this
    /// claim, the last of them fails (NULL for a NOT NULL column), so the server does not execute the changes.
    pub(crate) async fn prelude(&mut self, session: &mut Session) -> Result<TransactionPrelude, Failure> {
        self.check_other_lanes(session).await?;
        self.turn += 1;

        let ClaimHolder { epoch, claim, .. } = *self.holder;
        let sql = format!(
            "BEGIN;UPDATE {} SET turn=IF(epoch={epoch} AND claim={claim} AND turn>={},{},NULL) WHERE component={} AND lane={};",
            session.meta().fence(),
            self.committed,
            self.turn,
            self.holder.component_literal(),
            self.lane
        );
        Ok(TransactionPrelude {
            sql: sql.into_bytes(),
            holder: self.holder.clone(),
        })
    }

    /// Starts a compound statement for a whole transaction. Its first statement locks the row and writes the lane's state.
    pub(crate) async fn block(
        &mut self,
        session: &mut Session,
        state: &LaneState,
    ) -> Result<CompoundStatement, Failure> {
        self.check_other_lanes(session).await?;
        self.turn += 1;

        let mut sql = format!("UPDATE {} SET turn={},state=", session.meta().fence(), self.turn).into_bytes();
        literal::text(&mut sql, &encode_state(state)?);
        sql.extend_from_slice(b" WHERE ");
        sql.extend_from_slice(self.row_condition().as_bytes());
        Ok(CompoundStatement::new(&sql))
    }

    /// Rolls back a failed block, and checks that it did not commit. The error does not show how far the server got, but the
    /// row's turn does, since nobody else writes the row under this claim.
    ///
    /// # Errors
    /// `OMS-APPLY-0005` when it was or may have been committed, `OMS-APPLY-0004`.
    pub(crate) async fn roll_back_block(
        &self,
        session: &mut Session,
        error: SqlError,
    ) -> Result<(), Failure> {
        if error.number.is_none() {
            return Err(self.commit_unknown(&error));
        }
        session
            .run(b"ROLLBACK")
            .await
            .map_err(|_| self.commit_unknown(&error))?;

        let table = session.meta().fence();
        let row = self.row_condition();
        let sql = format!("SELECT turn FROM {table} WHERE {row}");
        let turn: Vec<(u64,)> = session.rows(sql).await.map_err(|_| self.commit_unknown(&error))?;
        match turn.first() {
            Some((turn,)) if *turn < self.turn => Ok(()),
            Some(_) => Err(self.commit_unknown(&error)),
            None => Err(self.holder.fenced()),
        }
    }

    /// Commits, in one packet with some last statements, such as a chunk checkpoint, and with the lane's state if there is one.
    ///
    /// The statement before COMMIT fails by itself (NULL for a NOT NULL column) unless the row still
    /// shows what [`Fence::begin`] wrote in this very transaction; then the server does not reach
    /// COMMIT. That guards against a proxy that has lost the transaction and continued in a new one.
    ///
    /// # Errors
    /// `OMS-APPLY-0005` when it is not known whether the transaction was committed.
    pub(crate) async fn commit(
        &mut self,
        session: &mut Session,
        state: Option<&LaneState>,
        last_statements: &[Vec<u8>],
    ) -> Result<(), Failure> {
        let ClaimHolder { epoch, claim, .. } = *self.holder;
        let mut sql = Vec::new();
        let statement_count = last_statements.len() + 2;
        for statement in last_statements {
            sql.extend_from_slice(statement);
            sql.push(b';');
        }

        sql.extend_from_slice(
            format!(
                "UPDATE {} SET turn=IF(epoch={epoch} AND claim={claim} AND turn={},turn,NULL)",
                session.meta().fence(),
                self.turn
            )
            .as_bytes(),
        );
        if let Some(state) = state {
            sql.extend_from_slice(b",state=");
            literal::text(&mut sql, &encode_state(state)?);
        }
        sql.extend_from_slice(
            format!(
                " WHERE component={} AND lane={};COMMIT",
                self.holder.component_literal(),
                self.lane
            )
            .as_bytes(),
        );

        let result = session.run_all(&sql, statement_count).await;
        result.map_err(|error| self.commit_failure(error, statement_count - 1))?;
        self.note_commit();
        Ok(())
    }

    /// Classifies an error of the packet whose statement at `commit_index` is COMMIT.
    fn commit_failure(&self, error: SqlError, commit_index: usize) -> Failure {
        let component = &self.holder.component;
        let is_before_commit = error.statement_index < commit_index;
        match error.number {
            Some(NULL_REFUSED) if is_before_commit => Failure::new(
                codes::dst::TRANSIENT,
                format!(
                    "{component}: the transaction was lost before its commit; nothing of it was committed"
                ),
            ),
            Some(_) if is_before_commit => error.failure,
            // COMMIT itself failed, or the connection did, and then the server may have gone on to commit.
            _ => self.commit_unknown(&error),
        }
    }

    fn commit_unknown(&self, error: &SqlError) -> Failure {
        let what = format!("{}: {}", self.holder.component, error.failure.detail());
        Failure::new(codes::apply::COMMIT_UNKNOWN, what).lasting_for(error.failure.lasting())
    }
}

/// The statements that begin a transaction, sent in the same packet as its first changes.
#[derive(Debug)]
pub(crate) struct TransactionPrelude {
    sql: Vec<u8>,
    holder: Arc<ClaimHolder>,
}

impl TransactionPrelude {
    /// The number of its statements.
    pub(crate) const STATEMENTS: usize = 2;

    /// The prelude's statements, each with a semicolon after it.
    pub(crate) fn sql(&self) -> &[u8] {
        &self.sql
    }

    /// Checks that the prelude found its fence row, given the outcomes of its packet.
    ///
    /// # Errors
    /// `OMS-APPLY-0004`.
    pub(crate) fn verify(&self, outcomes: &[StatementOutcome]) -> Result<(), Failure> {
        match outcomes.get(Self::STATEMENTS - 1) {
            Some(outcome) if outcome.affected == 1 => Ok(()),
            _ => Err(self.holder.fenced()),
        }
    }

    /// Maps an error of such a packet to a failure, if the prelude itself caused it.
    pub(crate) fn refusal(&self, error: &SqlError) -> Option<Failure> {
        (error.statement_index == Self::STATEMENTS - 1 && error.number == Some(NULL_REFUSED))
            .then(|| self.holder.fenced())
    }
}

/// Creates a writer's row if it is missing. That happens under the lock of the component row, and only if that still shows
/// the holder's claim, so that no later claim can miss the new row.
pub(crate) async fn create_row(
    session: &mut Session,
    holder: &ClaimHolder,
    lane: i64,
) -> Result<(), Failure> {
    let component = holder.component_literal();
    let table = session.meta().fence().to_owned();
    let announcement = LockAnnouncement::new(session, &component, holder.epoch).await?;

    let held: Vec<(u8,)> = session
        .rows(format!(
            "{};BEGIN;SELECT 1 FROM {table} WHERE {} FOR UPDATE",
            announcement.registration(),
            holder.row_condition(COMPONENT_ROW)
        ))
        .await?;
    if held.is_empty() {
        session
            .run_each(&["ROLLBACK".to_owned(), announcement.withdrawal()])
            .await?;
        return Err(holder.fenced());
    }

    let insert = format!(
        "INSERT INTO {table} (component, lane, epoch, claim, turn, connection, state) \
         VALUES ({component}, {lane}, {}, {}, 0, 0, NULL) ON DUPLICATE KEY UPDATE lane = lane",
        holder.epoch, holder.claim
    );
    session
        .run_each(&[insert, "COMMIT".to_owned(), announcement.withdrawal()])
        .await?;
    Ok(())
}

/// Reads a component's checkpoint without claiming; it is empty where there are no hidden tables.
pub(crate) async fn read_checkpoint(
    session: &mut Session,
    component: &ComponentId,
) -> Result<Option<ApplyCheckpoint>, Failure> {
    let sql = format!(
        "SELECT state FROM {} WHERE component={} AND lane<{FIRST_WRITER} AND state IS NOT NULL",
        session.meta().fence(),
        component_literal(component)
    );
    let stored: Vec<(Vec<u8>,)> = match session.rows(sql).await {
        Ok(stored) => stored,
        Err(error) if error.is_missing_table() => return Ok(None),
        Err(error) => return Err(error.into()),
    };

    let states: Vec<LaneState> = stored
        .iter()
        .map(|(state,)| decode_state(state))
        .collect::<Result<_, _>>()?;
    Ok(ApplyCheckpoint::from_lanes(states))
}

/// Reads the epochs in a project's component rows; `None` without the hidden tables.
pub(crate) async fn read_epochs(
    session: &mut Session,
    project: &ProjectId,
) -> Result<Option<FenceEpochs>, Failure> {
    // Ids have only letters, digits and `_`; '/' is the byte after '.'.
    let sql = format!(
        "SELECT component, epoch FROM {} WHERE component>'{project}.' AND component<'{project}/' AND lane={COMPONENT_ROW}",
        session.meta().fence()
    );
    let stored: Vec<(Vec<u8>, u64)> = match session.rows(sql).await {
        Ok(stored) => stored,
        Err(error) if error.is_missing_table() => return Ok(None),
        Err(error) => return Err(error.into()),
    };

    let epochs = stored.iter().filter_map(|(component, epoch)| {
        let component: ComponentId = std::str::from_utf8(component).ok()?.parse().ok()?;
        Some((component.kind(), Epoch(*epoch)))
    });
    Ok(Some(epochs.collect()))
}

pub(crate) fn encode_state(state: &LaneState) -> Result<Vec<u8>, Failure> {
    serde_json::to_vec(state).map_err(|e| {
        Failure::new(codes::apply::INTERNAL, "the lane's state cannot be encoded").with_source(e)
    })
}

pub(crate) fn decode_state(bytes: &[u8]) -> Result<LaneState, Failure> {
    serde_json::from_slice(bytes).map_err(|e| {
        Failure::new(
            codes::apply::INTERNAL,
            "the state of a lane in the fence table cannot be read",
        )
        .with_source(e)
    })
}
