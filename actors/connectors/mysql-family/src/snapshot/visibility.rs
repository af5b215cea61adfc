//! Lets a copy read only at a server whose queries see everything before the position from which changes are applied.
//!
//! A transaction is logged before it becomes visible, and may wait for a semi-synchronous replica in between.

use std::{collections::BTreeSet, time::Duration};

use mysql_async::{Error, Row};
use oms_core::{BinlogPosition, Failure, GtidState, codes};
use tokio::time::{sleep, timeout};

use super::{
    by_engine,
    consistent::{at_source, run, snapshot_coordinates},
};
use crate::{
    capture,
    connection::{Conn, Flavor, Process, ServerInfo, Side},
    replicas::GtidHistory,
};

const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// `ER_SPECIFIC_ACCESS_DENIED_ERROR`.
const PRIVILEGE_MISSING: u16 = 1227;

/// Returns when the connection sees every transaction up to `start`.
///
/// # Errors
/// `OMS-SRC-0014` at another server that is not known to have them; a transient one if a commit stays pending.
pub(crate) async fn await_visible(conn: &mut Conn, start: &BinlogPosition) -> Result<(), Failure> {
    let info = ServerInfo::probe(conn, Side::Source).await?;
    if info.server != start.server {
        let lacking = match &start.gtid {
            GtidState::None => Some(format!("the log of {}", start.server)),
            gtid => GtidHistory::wait_for(conn, info.flavor, gtid, Duration::ZERO).await?,
        };
        return lacking.map_or(Ok(()), |lacking| {
            let message = format!(
                "server {} lacks {lacking}, after which capture began",
                info.server
            );
            Err(Failure::new(codes::src::SERVER_CHANGED, message))
        });
    }
    let waiting = async {
        match (info.flavor, &start.gtid) {
            (Flavor::MariaDb, _) => await_snapshot_position(conn, &info).await,
            (_, GtidState::None) => await_prepared(conn).await,
            _ => capture::start_position(conn, &info).await.map(drop),
        }
    };
    timeout(COMMIT_TIMEOUT, waiting).await.unwrap_or_else(|_| {
        let message = "a logged transaction is not seen to commit for half a minute; check the semi-synchronous replicas, \
            and grant PROCESS at a MySQL without GTIDs";
        Err(Failure::new(codes::src::TRANSIENT, message))
    })
}

/// MariaDB reports the position up to which a snapshot sees the log.
async fn await_snapshot_position(conn: &mut Conn, info: &ServerInfo) -> Result<(), Failure> {
    let end = capture::log_end(conn, info).await?;
    loop {
        run(conn, "START TRANSACTION WITH CONSISTENT SNAPSHOT").await?;
        let visible = snapshot_coordinates(conn, info.server.clone()).await?;
        run(conn, "ROLLBACK").await?;
        if end <= visible.into() {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// At MySQL, a logged transaction is prepared in InnoDB until it is visible.
async fn await_prepared(conn: &mut Conn) -> Result<(), Failure> {
    let mut pending = committing(conn).await?;
    while !pending.is_empty() {
        sleep(POLL_INTERVAL).await;
        pending = &pending & &committing(conn).await?;
    }
    Ok(())
}

/// The transactions that are being committed. Where InnoDB does not list them, one entry stands for all that wait for a replica.
async fn committing(conn: &mut Conn) -> Result<BTreeSet<String>, Failure> {
    let status = match conn.query_first::<Row, _>("SHOW ENGINE INNODB STATUS").await {
        Ok(row) => row.as_ref().map(by_engine::status).unwrap_or_default(),
        Err(Error::Server(e)) if e.code == PRIVILEGE_MISSING => String::new(),
        Err(e) => return Err(at_source(e)),
    };
    let Some(list) = by_engine::transaction_list(&status) else {
        let query = "SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_%_wait_sessions'";
        let counts: Vec<(String, String)> = conn.query(query).await.map_err(at_source)?;
        return Ok(counts
            .into_iter()
            .filter(|(_, count)| count != "0")
            .map(|(name, _)| name)
            .collect());
    };
    // After XA PREPARE a transaction stays prepared while its session is idle or gone.
    let processes: Vec<Process> = conn
        .query(Process::query(Flavor::Mysql))
        .await
        .map_err(at_source)?;
    let busy: BTreeSet<u64> = processes.iter().filter(|p| !p.is_idle).map(|p| p.id).collect();
    let id_if_committing = |entry: &str| {
        let (id, details) = entry.split_once(", ACTIVE (PREPARED)")?;
        let (session, _) = details.split_once("MySQL thread id ")?.1.split_once(',')?;
        busy.contains(&session.parse().ok()?).then(|| id.to_owned())
    };
    Ok(list
        .split("---TRANSACTION ")
        .filter_map(id_if_committing)
        .collect())
}
