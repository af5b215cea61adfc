//! Reads positions in the write-ahead log (WAL), and waits for open transactions.

use oms_core::{ContinuityProof, Failure, LsnPosition, Position, codes};

use crate::{connection::Session, sql::parse_lsn};

/// The first `server_version_num` with pgoutput.
pub(crate) const FIRST_WITH_CAPTURE: u32 = 100_000;

pub(crate) fn lsn(text: &str) -> Result<u64, Failure> {
    parse_lsn(text).ok_or_else(|| Failure::new(codes::src::STATEMENT_FAILED, format!("{text:?} is no LSN")))
}

/// The position of PostgreSQL that this is.
pub(crate) fn lsn_position(position: &Position) -> Result<LsnPosition, Failure> {
    match position {
        Position::Lsn(at) => Ok(**at),
        other => Err(Failure::new(
            codes::src::SERVER_CHANGED,
            format!("{other} is no position of PostgreSQL"),
        )),
    }
}

pub(crate) fn diverged(at: LsnPosition, why: &str) -> Failure {
    Failure::new(
        codes::src::LOG_DIVERGED,
        format!("the WAL was read up to {at}, but {why}"),
    )
}

/// The end of the log, and the server's time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WalEnd {
    pub(crate) position: LsnPosition,
    /// Microseconds since 1970.
    pub(crate) time_us: i64,
    /// Whether replication can reach it without a further write.
    is_flushed: bool,
}

/// The functions that read positions.
pub(crate) const FUNCTIONS: [&str; 4] = [
    "pg_control_system()",
    "pg_current_wal_insert_lsn()",
    "pg_current_wal_flush_lsn()",
    "pg_last_wal_replay_lsn()",
];

/// The condition that the account may call them.
pub(crate) fn may_read_positions() -> String {
    FUNCTIONS
        .map(|function| format!("has_function_privilege('{function}', 'EXECUTE')"))
        .join(" AND ")
}

/// Whether changes of the database can be captured, or a project has begun to. Otherwise no WAL function may be called: a plain
/// copy needs none, and Aurora refuses them unless `wal_level` is logical.
pub(crate) async fn has_positions(session: &Session) -> Result<bool, Failure> {
    if session.version < FIRST_WITH_CAPTURE || session.is_greenplum() {
        return Ok(false);
    }
    let query = format!(
        "SELECT CASE WHEN current_setting('wal_level') = 'logical' AND {} THEN true \
         ELSE EXISTS (SELECT 1 FROM pg_publication WHERE pubname ~ '^omsnode_') \
         OR EXISTS (SELECT 1 FROM pg_replication_slots WHERE slot_name ~ '^omsnode_' AND database = current_database()) END",
        may_read_positions()
    );
    Ok(session.texts(&query).await? == ["t"])
}

/// Every commit so far is before it, asynchronous ones included. Without [`has_positions`] it is always 0.
pub(crate) async fn inserted(session: &Session) -> Result<WalEnd, Failure> {
    if !has_positions(session).await? {
        return Ok(WalEnd {
            position: LsnPosition {
                system: 0,
                lsn: 0,
                part: 0,
                proof: ContinuityProof::default(),
            },
            time_us: 0,
            is_flushed: true,
        });
    }
    let query = "SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::int8, (SELECT system_identifier FROM pg_control_system()), \
 CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END, \
 CASE WHEN NOT pg_is_in_recovery() THEN pg_current_wal_flush_lsn() END";
    let [time, system, end, flushed] = session.texts(query).await?;
    let number = |text: &str| {
        text.parse::<i64>()
            .map_err(|e| Failure::new(codes::src::STATEMENT_FAILED, e.to_string()))
    };
    let end = lsn(&end)?;
    Ok(WalEnd {
        position: LsnPosition {
            system: number(&system)?.cast_unsigned(),
            lsn: end,
            part: 0,
            proof: ContinuityProof::default(),
        },
        time_us: number(&time)?,
        is_flushed: parse_lsn(&flushed).is_none_or(|flushed| flushed >= end),
    })
}

/// Refuses another cluster, and a standby or a restored server that is before the position.
pub(crate) async fn require_reached(session: &Session, position: Option<LsnPosition>) -> Result<(), Failure> {
    let Some(position) = position else { return Ok(()) };
    let end = inserted(session).await?.position;
    if end.system == position.system && end.lsn >= position.lsn {
        return Ok(());
    }
    let detail = format!(
        "capture began at {position} of the cluster {}, and the server that answers is at {end} of {}",
        position.system, end.system
    );
    Err(Failure::new(codes::src::SERVER_CHANGED, detail))
}

/// [`inserted`], which replication will reach also on an idle database.
pub(crate) async fn reachable_end(session: &Session) -> Result<WalEnd, Failure> {
    let end = inserted(session).await?;
    if !end.is_flushed {
        // Only flushed WAL is sent, and only a commit has a partial page flushed. This commits nothing but a transaction id.
        session.execute("SELECT txid_current()").await?;
    }
    Ok(end)
}

/// The open transactions up to an id, without those of other databases. The views have ids without their epoch.
const STILL_OPEN: &str = "SELECT 1 FROM txid_snapshot_xip(txid_current_snapshot()) AS x WHERE x <= $1 AND (x % 4294967296)::text NOT IN ( \
    SELECT backend_xid::text FROM pg_stat_activity WHERE backend_xid IS NOT NULL AND datname <> current_database() \
    UNION ALL SELECT transaction::text FROM pg_prepared_xacts WHERE database <> current_database()) LIMIT 1";

/// Waits until all transactions of this database have ended that have written so far. One whose commit is in the log may not be
/// visible yet, for example while it waits for a synchronous standby.
pub(crate) async fn wait_for_open_transactions(session: &Session) -> Result<(), Failure> {
    let ours: i64 = match session.rows("SELECT txid_current()", &[]).await?.first() {
        Some(row) => session.get(row, 0)?,
        None => {
            return Err(Failure::new(
                codes::src::STATEMENT_FAILED,
                "txid_current() gave no row",
            ));
        }
    };
    while !session.rows(STILL_OPEN, &[&ours]).await?.is_empty() {
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    Ok(())
}
