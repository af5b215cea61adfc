//! Checks that the WAL before a position is the one that was captured. A server that is restored from a disk snapshot keeps its
//! system identifier, its timeline and its slot, and gives out the same LSNs again.

use oms_core::{Failure, LsnPosition, WalProof, codes};

use super::{
    assembler::EPOCH_US,
    frame::{self, FieldReader},
    wal::diverged,
};
use crate::{
    connection::ReplicationConnection,
    sql::{lsn_text, parse_lsn},
};

/// The server's timeline.
///
/// # Errors
/// `OMS-SRC-0035` unless it is the position's, or branched off that at or after the position.
pub(super) async fn timeline(
    replication: &mut ReplicationConnection,
    from: LsnPosition,
) -> Result<u32, Failure> {
    let system = replication.query("IDENTIFY_SYSTEM").await?;
    let now: u32 = system
        .get(1)
        .and_then(|text| text.parse().ok())
        .ok_or_else(|| Failure::new(codes::src::STATEMENT_FAILED, "IDENTIFY_SYSTEM names no timeline"))?;
    let then = from.proof.0.map_or(now, |proof| proof.timeline);
    if now == then {
        return Ok(now);
    }
    let history = match now > then {
        true => replication.query(&format!("TIMELINE_HISTORY {now}")).await?.pop(),
        false => None,
    };
    match end_of(&history.unwrap_or_default(), then) {
        Some(end) if end >= from.lsn => Ok(now),
        _ => Err(diverged(
            from,
            &format!("the server is on timeline {now}, which lacks that part of timeline {then}"),
        )),
    }
}

/// The LSN at which a history file leaves a timeline.
fn end_of(history: &str, timeline: u32) -> Option<u64> {
    history.lines().find_map(|line| {
        let mut fields = line.split_whitespace();
        (fields.next()?.parse() == Ok(timeline)).then(|| parse_lsn(fields.next()?))?
    })
}

/// Verifies what the server resends from [`WalProof::since`] up to the position: it must be that transaction, and no
/// other change.
pub(super) struct OverlapCheck {
    from: LsnPosition,
    proof: WalProof,
    /// The transaction of the proof is still to come.
    awaited: bool,
    /// Commit LSN and time of the transaction that is being received.
    receiving: (u64, Option<i64>),
}

impl OverlapCheck {
    /// A slot that has advanced past the transaction proves it, because only applied positions are confirmed.
    pub(super) fn new(from: LsnPosition, confirmed: u64) -> Option<Self> {
        let proof = from.proof.0?;
        Some(Self {
            from,
            proof,
            awaited: proof.committed_us.is_some() && proof.since >= confirmed,
            receiving: (0, None),
        })
    }

    /// Takes a message of pgoutput. True: it is the first one after the overlap.
    pub(super) fn ends_with(&mut self, message: &[u8]) -> Result<bool, Failure> {
        let expected = (self.proof.since, self.proof.committed_us);
        match message {
            [b'B', body @ ..] => {
                let mut fields = FieldReader(body);
                // The assembler refuses a damaged one.
                let Some(lsn) = fields.u64() else { return Ok(true) };
                self.receiving = (
                    lsn,
                    fields.u64().map(|us| us.cast_signed().saturating_add(EPOCH_US)),
                );
                self.awaited &= self.receiving != expected;
                self.ends_if(lsn >= self.from.lsn)
            }
            [frame::INSERT | frame::UPDATE | frame::DELETE | b'T', ..] if self.receiving != expected => {
                let detail = format!(
                    "it now has a commit at {} that was not captured",
                    lsn_text(self.receiving.0)
                );
                Err(diverged(self.from, &detail))
            }
            _ => Ok(false),
        }
    }

    /// Takes the server's word that all commits before an LSN are sent. True: the overlap is over.
    pub(super) fn ends_at(&self, sent: u64) -> Result<bool, Failure> {
        self.ends_if((sent, 0) >= (self.from.lsn, self.from.part))
    }

    fn ends_if(&self, is_reached: bool) -> Result<bool, Failure> {
        match is_reached && self.awaited {
            true => Err(diverged(
                self.from,
                &format!("the commit at {} is no longer there", lsn_text(self.proof.since)),
            )),
            false => Ok(is_reached),
        }
    }
}
