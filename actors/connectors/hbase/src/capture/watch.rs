//! Tracks replication progress (barriers and lag), and checks that HBase still replicates every captured family.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use oms_core::{Failure, TableName, codes};
use tokio::sync::watch;

use super::peer::{ReceiverGeneration, ReplicationPeer};
use crate::family::Family;

/// The interval between polls for a requested barrier.
const BARRIER_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The interval between polls of the settings and the lag. Region servers report every 3 s.
const SETTINGS_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The last passed barrier, and the approximate time up to which edits have arrived.
#[derive(Clone, Copy)]
pub(super) struct ReplicationProgress {
    /// The last barrier that has passed.
    pub(super) barrier: u64,
    /// Up to about when edits have come, in milliseconds since 1970.
    pub(super) time_ms: i64,
}

/// Passes the barriers that are requested; those of one wait together.
pub(super) async fn barriers(
    peer: &ReplicationPeer,
    families: &[TableName],
    mut generation: ReceiverGeneration,
    reached: &watch::Sender<ReplicationProgress>,
) -> Result<!, Failure> {
    loop {
        tokio::time::sleep(BARRIER_POLL_INTERVAL).await;
        let requested = peer.requested_barrier().await?;
        if requested <= generation.barrier {
            continue;
        }
        match peer.drain().await {
            Ok(()) => {}
            Err(failure) if failure.is_transient() => {
                tracing::debug!(peer = peer.id, "a barrier waits: {failure}");
                tokio::time::sleep(SETTINGS_POLL_INTERVAL).await;
                continue;
            }
            Err(failure) => return Err(failure),
        }
        // Queues are empty, too, when the peer is gone or a family is not replicated.
        peer.start().await?;
        check_replicated(&peer.cluster.families(families).await?)?;
        peer.record_barrier(&mut generation, requested).await?;
        reached.send_modify(|reached| reached.barrier = requested);
    }
}

/// Follows the lag, and fails when the peer, the receiver's znode or the replication of a family is gone.
pub(super) async fn settings(
    peer: &ReplicationPeer,
    families: &[TableName],
    znode: &str,
    reached: &watch::Sender<ReplicationProgress>,
) -> Result<!, Failure> {
    loop {
        tokio::time::sleep(SETTINGS_POLL_INTERVAL).await;
        peer.start().await?;
        if peer.cluster.zookeeper().await?.get(znode).await?.is_none() {
            return Err(Failure::new(
                codes::src::TRANSIENT,
                "ZooKeeper no longer lists the receiver",
            ));
        }
        let look = async {
            check_replicated(&peer.cluster.families(families).await?)?;
            sent_until(peer).await
        };
        match look.await {
            Ok(Some(time_ms)) => reached.send_modify(|reached| reached.time_ms = time_ms),
            Ok(None) => {}
            // Edits come without a master, too.
            Err(failure) if failure.is_transient() => {
                tracing::debug!(peer = peer.id, "the lag is not known: {failure}")
            }
            Err(failure) => return Err(failure),
        }
    }
}

pub(super) fn check_replicated(families: &[Family]) -> Result<(), Failure> {
    match families.iter().find(|family| !family.is_replicated) {
        Some(family) => Err(Failure::new(
            codes::hbase::PEER_LOST,
            format!("{} has REPLICATION_SCOPE 0", family.name),
        )),
        None => Ok(()),
    }
}

/// The present less the greatest lag that a region server reports; `None` where edits may wait that no report covers.
pub(super) async fn sent_until(peer: &ReplicationPeer) -> Result<Option<i64>, Failure> {
    let (status, queues) = (peer.cluster.status().await?, peer.queues().await?);
    if queues.has_recovered || !peer.is_enabled().await? {
        return Ok(None);
    }
    let mut lag_ms = 0;
    for name in queues.servers.keys() {
        let server = status.servers.iter().find(|server| server.name.znode() == *name);
        let loads = server.into_iter().flat_map(|server| &server.load.replication);
        let Some(lag) = loads
            .filter(|load| load.peer_id == peer.id)
            .map(|load| load.lag_ms)
            .max()
        else {
            return Ok(None);
        };
        lag_ms = lag.max(lag_ms);
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let until = now.checked_sub(Duration::from_millis(lag_ms));
    Ok(until.and_then(|time| i64::try_from(time.as_millis()).ok()))
}
