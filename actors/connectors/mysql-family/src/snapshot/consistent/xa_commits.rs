//! Takes a MariaDB snapshot that does not overlap an XA COMMIT.
//!
//! An XA COMMIT is logged first and committed in the engine afterwards, outside the group commit. A snapshot taken
//! between the two reports a position after a transaction that it does not contain.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use mysql_async::Row;
use oms_core::{Failure, Position, Source};

use super::{at_source, binlog, mariadb_position, run, unknown};
use crate::{
    connection::Conn,
    snapshot::{gap::LogGapReader, rounds::PollSchedule},
};

/// A transaction that stays prepared for so long was not being committed when the wait began.
const MAX_COMMIT_DURATION: Duration = Duration::from_secs(3);
const SNAPSHOT: &str = "START TRANSACTION WITH CONSISTENT SNAPSHOT";

/// Begins a snapshot and returns its position.
pub(super) async fn begin(
    conn: &mut Conn,
    source: &dyn Source,
    gap: &LogGapReader<'_>,
) -> Result<Position, Failure> {
    let mut rounds = PollSchedule::begin(conn.id());
    while let Some(looks) = rounds.next() {
        let low = source.current_position().await?;
        let server = binlog(low.clone())?.server;
        // A commit that began before the count is listed as prepared until it is done; one that begins later is counted.
        let mut commits = begun_commits(conn).await?;
        let (mut pending, since) = (prepared(conn).await?, Instant::now());
        while !pending.is_empty() && since.elapsed() < MAX_COMMIT_DURATION {
            rounds.pause().await;
            pending = &pending & &prepared(conn).await?;
        }
        run(conn, SNAPSHOT).await?;
        let mut is_exact = begun_commits(conn).await? == commits;
        for _ in 1..looks {
            if is_exact {
                break;
            }
            rounds.pause().await;
            commits = begun_commits(conn).await?;
            let is_idle = prepared(conn).await?.is_empty();
            run(conn, SNAPSHOT).await?;
            is_exact = is_idle && begun_commits(conn).await? == commits;
        }
        let position = mariadb_position(conn, server).await?;
        // Commits up to `low` are done. Later ones may all be about other tables.
        if is_exact || gap.untouched(&low, &position).await?.is_some() {
            return Ok(position);
        }
        run(conn, "ROLLBACK").await?;
    }
    Err(unknown(rounds.failure_text()))
}

/// Reads the number of XA COMMIT statements that have begun.
async fn begun_commits(conn: &mut Conn) -> Result<Option<(String, String)>, Failure> {
    let query = "SHOW GLOBAL STATUS LIKE 'Com_xa_commit'";
    conn.query_first(query).await.map_err(at_source)
}

/// The ids of the prepared transactions.
async fn prepared(conn: &mut Conn) -> Result<BTreeSet<Option<Vec<u8>>>, Failure> {
    let rows: Vec<Row> = conn.query("XA RECOVER").await.map_err(at_source)?;
    Ok(rows
        .iter()
        .map(|row| row.get_opt(3).and_then(Result::ok))
        .collect())
}
