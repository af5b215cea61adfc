//! Finds the LSN from which a stream is read for the commits after an SCN.
//!
//! A commit's SCN is at most that of its entry, and entry SCNs rise. So any group with an SCN up to the given one is a valid start,
//! as is LSN 0. A later group only saves reading.

use crate::RedoError;
use crate::decode::group::{BLOCK_BYTES, Group};
use crate::decode::wire::Cursor;
use crate::group_index::GroupIndex;
use crate::replicas::{ReplicaCircle, Servers};
use crate::transport::Request;

/// What is found at an LSN, relative to the SCN that is looked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Probe {
    Recycled,
    NotLater,
    /// A later group, or the log's end.
    Later,
}

/// Returns the start. Clears an `index` that does not fit this log.
pub(crate) async fn find(
    replicas: &mut ReplicaCircle,
    servers: &mut Servers,
    index: &mut GroupIndex,
    scn: u64,
) -> Result<u64, RedoError> {
    if let Some(lsn) = index.last_up_to_scn(scn) {
        match probe(replicas, servers, lsn, scn).await {
            Ok(Probe::NotLater) => return Ok(lsn),
            Ok(_) | Err(RedoError::UnknownFormat { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    *index = GroupIndex::default();

    // If a block begins with the located group, the answer does not prove that the block before it had nothing later.
    let located = replicas.ask(servers, &Request::Locate { scn }).await?.located_lsn;
    match located {
        Some(lsn) if lsn == 0 || lsn % BLOCK_BYTES != 0 => Ok(lsn),
        _ => search_blocks(replicas, servers, scn).await,
    }
}

/// A binary search for the last block that does not begin after the SCN.
async fn search_blocks(
    replicas: &mut ReplicaCircle,
    servers: &mut Servers,
    scn: u64,
) -> Result<u64, RedoError> {
    const BLOCKS: u64 = u64::MAX / BLOCK_BYTES;

    // Most starts are in the last block.
    let mut guesses = Vec::new();
    if let Some(replica) = replicas.current() {
        let lsns = [
            replica.begin_lsn,
            replica.base_lsn,
            replica.end_lsn.map(|end| end.saturating_add(BLOCK_BYTES)),
            replica.end_lsn,
        ];
        guesses.extend(lsns.into_iter().flatten().map(|lsn| lsn / BLOCK_BYTES));
    }

    // The blocks before `low` are recycled or not later, and those from `high` on are later.
    let mut low = 0;
    let mut high = BLOCKS;
    let mut before_low = Probe::NotLater;
    while low < high {
        guesses.retain(|block| (low..high).contains(block));
        let block = guesses
            .pop()
            .unwrap_or_else(|| (low + (high - low) / 2).min(2 * low));
        match probe(replicas, servers, block * BLOCK_BYTES, scn).await? {
            Probe::Later => high = block,
            found => {
                low = block + 1;
                before_low = found;
            }
        }
    }

    if before_low == Probe::Recycled {
        return Err(RedoError::LogGone {
            stream: replicas.stream(),
            reason: format!("its log begins after SCN {scn}"),
        });
    }
    Ok(low.saturating_sub(1) * BLOCK_BYTES)
}

async fn probe(
    replicas: &mut ReplicaCircle,
    servers: &mut Servers,
    lsn: u64,
    scn: u64,
) -> Result<Probe, RedoError> {
    let bytes = match replicas.ask(servers, &Request::OneGroup { lsn }).await {
        Ok(answer) => answer.bytes,
        Err(RedoError::LogGone { .. }) => return Ok(Probe::Recycled),
        Err(error) => return Err(error),
    };
    if bytes.is_empty() {
        return Ok(Probe::Later);
    }

    let group =
        Group::read(&mut Cursor::new(&bytes), lsn).map_err(|error| error.at(replicas.stream(), lsn))?;
    Ok(if group.scn <= scn {
        Probe::NotLater
    } else {
        Probe::Later
    })
}
