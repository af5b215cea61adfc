//! Determines the log position of a snapshot of MySQL without GTID mode, from the list of InnoDB's transactions.
//!
//! The slow way, for servers whose engine status cannot be used. The argument is in
//! `node/docs/design/snapshot-and-log.md`.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use mysql_async::Row;
use oms_core::{Failure, Position};

use super::{
    consistent::{at_source, run, unknown},
    gap::LogGapReader,
    rounds::{PollSchedule, random_byte},
};
use crate::{
    capture,
    connection::{Conn, ServerInfo, transaction_list_failure},
};

/// The time limit for logged transactions to become visible.
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval between polls of the server.
const POLL_INTERVAL: Duration = Duration::from_millis(120);
/// Longest wait between two looks at a list that others look at too.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Begins a snapshot whose position can be determined.
pub(super) async fn begin(
    conn: &mut Conn,
    info: &ServerInfo,
    gap: &LogGapReader<'_>,
) -> Result<Position, Failure> {
    let mut rounds = PollSchedule::begin(conn.id());
    let mut looks = PollBackoff::seeded(u64::from(conn.id()));
    while rounds.next().is_some() {
        looks.reset();
        let low = visible_position(conn, info, &mut looks).await?;
        run(conn, "START TRANSACTION WITH CONSISTENT SNAPSHOT").await?;
        let high = capture::current_position(conn, info).await?;
        if let Some(position) = gap.untouched(&low, &high).await? {
            return Ok(position);
        }
        run(conn, "ROLLBACK").await?;
        tracing::debug!("the tables changed while the snapshot was taken");
    }
    Err(unknown(format!(
        "{}, or enable GTID mode at the source",
        rounds.failure_text()
    )))
}

/// Reads the end of the log, and waits until all transactions before it are visible.
///
/// Without GTIDs: a transaction that is in the log and not committed yet is among InnoDB's
/// transactions. That list is served from a cache, so a transaction of our own in it proves that
/// it is no older than this call. The server renews the cache only when nobody has read it for
/// 100 ms (`CACHE_MIN_IDLE_TIME`), so several readers that look often would starve each other: each
/// waits longer every time, and by an amount of its own.
async fn visible_position(
    conn: &mut Conn,
    info: &ServerInfo,
    looks: &mut PollBackoff,
) -> Result<Position, Failure> {
    let started = Instant::now();
    let late = |what: &str| {
        unknown(format!(
            "{what}; enable GTID mode at the source, or add a key to the table"
        ))
    };
    let me = u64::from(conn.id());
    loop {
        // Our transaction of an earlier attempt must not be taken for the new one.
        if !transactions(conn).await?.iter().any(|t| t.thread == me) {
            break;
        }
        if started.elapsed() > VISIBILITY_TIMEOUT {
            return Err(late("the list of transactions is not renewed"));
        }
        tokio::time::sleep(looks.next_pause()).await;
    }
    // The cache expires before the position is read, because any write to the tables after that fails the attempt.
    tokio::time::sleep(looks.next_pause()).await;
    let position = capture::current_position(conn, info).await?;
    run(conn, "START TRANSACTION WITH CONSISTENT SNAPSHOT").await?;
    let writers: BTreeSet<String> = loop {
        let all = transactions(conn).await?;
        if all.iter().any(|t| t.thread == me) {
            break all
                .into_iter()
                .filter(|t| t.thread != me && t.rows_modified > 0)
                .map(|t| t.id)
                .collect();
        }
        if started.elapsed() > VISIBILITY_TIMEOUT {
            run(conn, "ROLLBACK").await?;
            return Err(late("the list of transactions is not renewed"));
        }
        tokio::time::sleep(looks.next_pause()).await;
    };
    run(conn, "ROLLBACK").await?;
    loop {
        let all = transactions(conn).await?;
        if !all.iter().any(|t| writers.contains(&t.id)) {
            return Ok(position);
        }
        if started.elapsed() > VISIBILITY_TIMEOUT {
            return Err(late("a writing transaction stays open for a minute"));
        }
        tokio::time::sleep(looks.next_pause()).await;
    }
}

/// Pauses between looks at a shared list: growing, and unlike those of other connections.
struct PollBackoff {
    taken: u32,
    state: u64,
}

impl PollBackoff {
    fn seeded(connection: u64) -> Self {
        Self {
            taken: 0,
            state: connection,
        }
    }

    /// Returns to short pauses, without repeating the earlier ones.
    fn reset(&mut self) {
        self.taken = 0;
    }

    /// From 120 ms up to three seconds; each a random part longer than half of its bound.
    fn next_pause(&mut self) -> Duration {
        self.taken = self.taken.saturating_add(1);
        let bound = (POLL_INTERVAL * 2 * self.taken).min(MAX_POLL_INTERVAL);
        let half = bound / 2;
        half + half * u32::from(random_byte(&mut self.state)) / 255
    }
}

struct EngineTransaction {
    id: String,
    thread: u64,
    rows_modified: u64,
}

async fn transactions(conn: &mut Conn) -> Result<Vec<EngineTransaction>, Failure> {
    let query = "SELECT CAST(trx_id AS CHAR), trx_mysql_thread_id, trx_rows_modified FROM information_schema.innodb_trx";
    let rows: Vec<Row> = conn.query(query).await.map_err(|e| {
        if let mysql_async::Error::Server(server) = &e
            && let Some(failure) = transaction_list_failure(server.code)
        {
            return failure;
        }
        let e = at_source(e);
        if e.is_transient() {
            return e;
        }
        let message = format!(
            "the transactions of InnoDB must be listed (PROCESS privilege), or GTID mode enabled: {}",
            e.detail()
        );
        unknown(message).with_source(e)
    })?;
    rows.into_iter()
        .map(|row| {
            let (id, thread, rows_modified) =
                mysql_async::from_row_opt(row).map_err(|_| unknown("INNODB_TRX has an unknown form"))?;
            Ok(EngineTransaction {
                id,
                thread,
                rows_modified,
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_differ_between_connections() {
        let pauses = |id| {
            let mut looks = PollBackoff::seeded(id);
            (0..20).map(|_| looks.next_pause()).collect::<Vec<_>>()
        };
        for id in 1..50 {
            let of = pauses(id);
            assert!(
                of.iter().all(|p| (POLL_INTERVAL..=MAX_POLL_INTERVAL).contains(p)),
                "{of:?}"
            );
            assert_ne!(of, pauses(id + 1));
        }
    }
}
