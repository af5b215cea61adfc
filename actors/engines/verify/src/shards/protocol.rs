//! The messages between a worker of a verification and a shard (`node/docs/design/shards.md`).
//!
//! The worker sends a [`ChunkOrder`]. The shard sends [`ShardReport::Read`] and waits for a permit after each read, then
//! sends its candidates, and ends with one of the other reports.

use std::sync::Arc;

use oms_core::{ChunkRange, Row, TableName, ThrottleAmount};
use ring::digest;
use serde::{Deserialize, Serialize};

use crate::{
    DifferenceKey, Side, VerifyOptions,
    compare::TableRule,
    results::key_text,
    scan::{ChunkScan, ChunkScanMethod, NextChunk},
};

/// Bytes of keys in one message, before they are encoded.
const PART_BYTES: usize = 256 << 10;

/// Describes all that decides a source table's rows apart from its definition: the servers, its filter, the tables merged with it.
pub type ReadFingerprint = Arc<dyn Fn(&TableName) -> String + Send + Sync>;

/// The order to compare one chunk.
#[derive(Serialize, Deserialize)]
pub(super) struct ChunkOrder {
    pub(super) source: TableName,
    pub(super) destination: TableName,
    /// The coordinator's [`table_fingerprint`].
    pub(super) fingerprint: String,
    pub(super) method: ChunkScanMethod,
    side: Side,
    number: u64,
    #[serde(with = "key_text")]
    after: Option<Row>,
    #[serde(with = "key_text")]
    through: Option<Row>,
    workers: usize,
    memory_bytes: usize,
    undivided_rows: u64,
    lookup_keys: usize,
    ignore_destination_only: bool,
}

impl ChunkOrder {
    pub(super) fn new(
        scan: &ChunkScan<'_>,
        chunk: &NextChunk,
        method: ChunkScanMethod,
        reads: &ReadFingerprint,
    ) -> Self {
        let (pair, options) = (&scan.rule.pair, scan.options);
        Self {
            source: pair.source.name.clone(),
            destination: pair.destination.name.clone(),
            fingerprint: table_fingerprint(scan.rule, options, reads),
            method,
            side: chunk.side,
            number: chunk.number,
            after: chunk.range.after.clone(),
            through: chunk.range.through.clone(),
            workers: options.workers,
            memory_bytes: options.memory_bytes,
            undivided_rows: options.undivided_rows,
            lookup_keys: options.lookup_keys,
            ignore_destination_only: options.ignore_destination_only,
        }
    }

    pub(super) fn chunk(&self) -> NextChunk {
        NextChunk {
            side: self.side,
            number: self.number,
            range: ChunkRange {
                after: self.after.clone(),
                through: self.through.clone(),
            },
        }
    }

    /// The coordinator's options, as far as the scan of a chunk uses them.
    pub(super) fn options(&self) -> VerifyOptions {
        VerifyOptions {
            workers: self.workers,
            memory_bytes: self.memory_bytes,
            undivided_rows: self.undivided_rows,
            lookup_keys: self.lookup_keys,
            ignore_destination_only: self.ignore_destination_only,
            ..VerifyOptions::default()
        }
    }
}

/// A checksum of all that the coordinator and a shard must agree on to compare the same rows by the same rules.
pub(super) fn table_fingerprint(
    rule: &TableRule,
    options: &VerifyOptions,
    reads: &ReadFingerprint,
) -> String {
    let pair = &rule.pair;
    let parts = (
        reads(&pair.source.name),
        rule.fingerprint(),
        &pair.destination.name,
        options.ignore_destination_only,
    );
    hex::encode(digest::digest(&digest::SHA256, format!("{parts:?}").as_bytes()))
}

/// A shard's message about the chunk that it compares.
#[derive(Serialize, Deserialize)]
pub(super) enum ShardReport {
    /// This read waits for the throttle.
    Read(ThrottleAmount),
    /// Some of the chunk's candidates.
    Candidates(Vec<DifferenceKey>),
    /// The whole chunk is compared, and so many candidates were sent.
    Compared {
        rows: u64,
        held: u64,
        bytes: u64,
        candidates: usize,
    },
    /// Keys did not arrive in the expected order.
    Disordered,
    /// The shard has another fingerprint of the table.
    Refused,
    /// The text of the error.
    Failed(String),
}

/// Splits candidates into parts that fit into a message each.
pub(super) fn candidate_parts(candidates: Vec<DifferenceKey>) -> Vec<Vec<DifferenceKey>> {
    let mut parts: Vec<Vec<DifferenceKey>> = Vec::new();
    let mut filled = 0;
    for candidate in candidates {
        let size = match &candidate {
            DifferenceKey::Key { key, .. } => key.as_bytes().len(),
            DifferenceKey::Digest(digest) => digest.len(),
        };
        // The JSON around a key counts too.
        let size = size + 16;
        match parts.last_mut() {
            Some(part) if filled + size <= PART_BYTES => {
                filled += size;
                part.push(candidate);
            }
            _ => {
                filled = size;
                parts.push(vec![candidate]);
            }
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use oms_core::{RowBuilder, Value};

    use super::*;

    #[test]
    fn parts_of_candidates_fit_into_messages() {
        for (count, length) in [(0, 1), (300_000, 1), (2_000, 3_000)] {
            let bytes = vec![7_u8; length];
            let candidate = DifferenceKey::Key {
                side: Side::Destination,
                key: RowBuilder::build([Value::Bytes(&bytes)].into_iter()).unwrap(),
            };
            let parts = candidate_parts(vec![candidate; count]);
            assert_eq!(parts.iter().map(Vec::len).sum::<usize>(), count);
            for part in parts {
                let message = serde_json::to_vec(&ShardReport::Candidates(part)).unwrap();
                assert!(message.len() < 1_000_000);
            }
        }
    }
}
