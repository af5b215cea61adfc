//! Fencing: only the latest claim of a component may write.
//!
//! Every transaction holds the component's advisory lock shared, and then checks that its claim is the latest. A claim
//! takes the lock exclusively. So once a claim has committed, no transaction of an earlier one is open, and none passes
//! the check.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use oms_core::{
    ApplyCheckpoint, ClaimNumber, ClaimToken, ComponentId, Epoch, Failure, FenceEpochs, LaneState, ProjectId,
    codes,
};

use super::{
    impossible,
    meta::{FENCE, MARKER, RECEIPT, RECORD},
    statements::counts,
};
use crate::{connection::Session, sql};

/// The lane of the component's own row, which has the claim and the first checkpoint.
pub(super) const OWN_ROW: i64 = -1;
/// From this lane on, `claim` counts the commits of one server process under the latest claim.
const FIRST_COUNTER: i64 = 1_000_000;
/// Lock waits of a second each before a claim gives up for now.
const MAX_LOCK_WAITS: usize = 10;

/// The owner of a claim.
#[derive(Clone, Debug)]
pub(super) struct ClaimHolder {
    pub(super) token: ClaimToken,
    pub(super) number: ClaimNumber,
    /// Acknowledged commits. A destination that counts fewer was restored.
    commits: Arc<AtomicU64>,
}

fn literal(component: &ComponentId) -> String {
    sql::string(&component.to_string())
}

/// The key of the component's advisory lock: FNV-1a, without the sign. Nodes of all versions must agree on it.
fn lock_key(component: &ComponentId) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    component.to_string().bytes().fold(0xcbf2_9ce4_8422_2325, step) >> 1
}

fn fenced(token: &ClaimToken) -> Failure {
    Failure::new(
        codes::apply::FENCED,
        format!(
            "{}: epoch {} has not the latest claim, or the destination was restored",
            token.component, token.epoch
        ),
    )
}

/// Executes statements under the exclusive lock in one request, so that a client that stops cannot keep it. Ends transactions
/// that keep it waiting, unless `may_end` has become false.
async fn exclusively(
    session: &Session,
    component: &ComponentId,
    statements: &str,
    may_end: &str,
) -> Result<(), Failure> {
    let key = lock_key(component);
    let request = format!("SET LOCAL lock_timeout = '1s'; SELECT pg_advisory_xact_lock({key}); {statements}");
    let end_holders = format!(
        "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory' AND granted AND mode = 'ShareLock' \
         AND database = (SELECT oid FROM pg_database WHERE datname = current_database()) \
         AND classid::int8 = {} AND objid::int8 = {} AND objsubid = 1 AND {may_end}",
        key >> 32,
        key & 0xffff_ffff
    );
    let mut attempt = 1;
    loop {
        match session.execute(&request).await {
            Err(failure) if failure.code() == codes::dst::TRANSIENT && attempt < MAX_LOCK_WAITS => {
                attempt += 1
            }
            done => return done,
        }
        session.execute(&end_holders).await?;
    }
}

/// Takes over writing for a component.
pub(super) async fn claim(session: &Session, token: ClaimToken) -> Result<ClaimHolder, Failure> {
    let (component, epoch) = (literal(&token.component), token.epoch.0);
    let in_order =
        format!("NOT EXISTS (SELECT 1 FROM {FENCE} WHERE component = {component} AND epoch > {epoch})");
    if session.texts(&format!("SELECT {in_order}")).await? != ["t"] {
        return Err(fenced(&token));
    }
    // The session keeps the number: read later, the row may be that of another claim.
    let raise = format!(
        "WITH raised AS (INSERT INTO {FENCE} AS f VALUES ({component}, {OWN_ROW}, {epoch}, 1, NULL) ON CONFLICT (component, lane) \
         DO UPDATE SET epoch = {epoch}, claim = f.claim + 1 WHERE f.epoch <= {epoch} RETURNING claim) \
         SELECT set_config('omsnode.claim', coalesce((SELECT claim::text FROM raised), ''), false); \
         DELETE FROM {FENCE} WHERE component = {component} AND lane >= {FIRST_COUNTER} AND {in_order}; \
         DELETE FROM {MARKER} WHERE component = {component}"
    );
    exclusively(session, &token.component, &raise, &in_order).await?;
    let [number] = session.texts("SELECT current_setting('omsnode.claim')").await?;
    let number = ClaimNumber(number.parse().map_err(|_| fenced(&token))?);
    Ok(ClaimHolder {
        token,
        number,
        commits: Arc::default(),
    })
}

/// Removes all rows of a component, which fences its claims. The row that records its end stays.
pub(super) async fn forget(session: &Session, component: &ComponentId) -> Result<(), Failure> {
    let delete = |table| format!("DELETE FROM {table} WHERE component = {};", literal(component));
    let statements = format!(
        "DELETE FROM {FENCE} WHERE component = {} AND epoch IS DISTINCT FROM {}; {}",
        literal(component),
        Epoch::ENDED,
        [MARKER, RECEIPT, RECORD].map(delete).concat()
    );
    exclusively(session, component, &statements, "true").await
}

/// The epochs in the own rows of a project's components.
pub(super) async fn epochs(session: &Session, project: &ProjectId) -> Result<FenceEpochs, Failure> {
    let query = format!(
        "SELECT component, epoch FROM {FENCE} WHERE split_part(component, '.', 1) = $1 AND lane = {OWN_ROW}"
    );
    let mut epochs = FenceEpochs::new();
    for row in &session.rows(&query, &[&project.as_str()]).await? {
        if let Ok(component) = session.get::<&str>(row, 0)?.parse::<ComponentId>() {
            epochs.insert(
                component.kind(),
                Epoch(session.get::<i64>(row, 1)?.unsigned_abs()),
            );
        }
    }
    Ok(epochs)
}

/// As [`oms_core::Sink::records_of_ended`].
pub(super) async fn records_of_ended(session: &Session, list: &str) -> Result<Vec<bytes::Bytes>, Failure> {
    let query = format!(
        "SELECT r.content FROM {FENCE} f JOIN {RECORD} r USING (component) WHERE r.list = $1 AND f.lane = {OWN_ROW} AND f.epoch = {}",
        Epoch::ENDED
    );
    let rows = session.rows(&query, &[&list]).await?;

    rows.iter()
        .map(|row| Ok(session.get::<Vec<u8>>(row, 0)?.into()))
        .collect()
}

/// Reads the checkpoint that a component's apply workers have committed.
pub(super) async fn checkpoint(
    session: &Session,
    component: &ComponentId,
) -> Result<Option<ApplyCheckpoint>, Failure> {
    let query = format!("SELECT state FROM {FENCE} WHERE component = $1 AND state IS NOT NULL");
    let mut lanes: Vec<LaneState> = Vec::new();
    for row in &session.rows(&query, &[&component.to_string()]).await? {
        let state = serde_json::from_str(session.get(row, 0)?);
        lanes.push(
            state.map_err(|e| impossible(format!("the checkpoint of {component} cannot be read: {e}")))?,
        );
    }
    Ok(ApplyCheckpoint::from_lanes(lanes))
}

impl ClaimHolder {
    pub(super) fn component(&self) -> String {
        literal(&self.token.component)
    }

    fn is_latest(&self) -> String {
        let (component, epoch, claim) = (self.component(), self.token.epoch.0, self.number.0);
        format!(
            "FROM {FENCE} WHERE component = {component} AND lane = {OWN_ROW} AND epoch = {epoch} AND claim = {claim} \
             AND (SELECT coalesce(sum(claim), 0) FROM {FENCE} WHERE component = {component} AND lane >= {FIRST_COUNTER}) >= {}",
            self.commits.load(Ordering::Relaxed)
        )
    }

    /// # Errors
    /// `OMS-APPLY-0004` unless the claim is the latest now.
    pub(super) async fn check(&self, session: &Session) -> Result<(), Failure> {
        match session.texts(&format!("SELECT 1 {}", self.is_latest())).await? == ["1"] {
            true => Ok(()),
            false => Err(fenced(&self.token)),
        }
    }

    /// Begins a transaction that no later claim overtakes, with the marker as its first change.
    pub(super) async fn begin(&self, session: &Session) -> Result<(), Failure> {
        let request = format!(
            "BEGIN; SELECT pg_advisory_xact_lock_shared({}); INSERT INTO {MARKER} SELECT component, pg_backend_pid() {} \
             ON CONFLICT (component, process) DO UPDATE SET process = excluded.process",
            lock_key(&self.token.component),
            self.is_latest()
        );
        if counts(session, &request).await?.last() == Some(&1) {
            return Ok(());
        }
        session.execute("ROLLBACK").await?;
        Err(fenced(&self.token))
    }

    /// Executes last statements, each ended by a semicolon, and commits.
    pub(super) async fn commit(&self, session: &Session, statements: &str) -> Result<(), Failure> {
        let request = format!(
            "{statements} INSERT INTO {FENCE} AS f (component, lane, claim) VALUES ({}, {FIRST_COUNTER} + pg_backend_pid()::int8, 1) \
             ON CONFLICT (component, lane) DO UPDATE SET claim = f.claim + 1; COMMIT",
            self.component()
        );
        let committed = session.execute(&request).await;
        if committed.is_ok() {
            self.commits.fetch_add(1, Ordering::Relaxed);
        }
        committed.map_err(|failure| match failure.code() == codes::dst::UNREACHABLE {
            true => Failure::new(
                codes::apply::COMMIT_UNKNOWN,
                format!("{}: {}", self.token.component, failure.detail()),
            ),
            false => failure,
        })
    }

    /// The statement that saves an apply worker's state.
    pub(super) fn save_statement(&self, lane: i64, state: &LaneState) -> Result<String, Failure> {
        let state = serde_json::to_string(state).map_err(|e| impossible(e.to_string()))?;
        Ok(format!(
            "INSERT INTO {FENCE} (component, lane, state) VALUES ({}, {lane}, {}) \
             ON CONFLICT (component, lane) DO UPDATE SET state = excluded.state;",
            self.component(),
            sql::string(&state)
        ))
    }
}
