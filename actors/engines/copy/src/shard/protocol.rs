//! The messages between a worker of an import and a shard (`node/docs/design/shards.md`).
//!
//! The worker sends a [`ChunkOrder`]. The shard sends [`ShardReport::Batch`] and waits for a permit before each write, and
//! ends with another report.

use bytes::Bytes;
use oms_core::{ChunkRange, ClaimNumber, Failure, Row, TablePair, TableSchema, WriterSlot, codes};
use serde::{Deserialize, Serialize};

use crate::copy_keyed::ChunkTotals;

/// The order to copy one chunk.
#[derive(Serialize, Deserialize)]
pub(super) struct ChunkOrder {
    pub(crate) claim: ClaimNumber,
    pub(crate) slot: WriterSlot,
    pub(super) definition: CopyDefinition,
    pub(crate) number: u64,
    pub(crate) after: Option<Vec<u8>>,
    pub(crate) through: Option<Vec<u8>>,
}

impl ChunkOrder {
    pub(crate) fn range(&self) -> Result<ChunkRange, Failure> {
        let key = |bytes: &Option<Vec<u8>>| {
            let row = bytes.as_deref().map(Bytes::copy_from_slice).map(Row::from_bytes);
            row.transpose().map_err(|_| {
                Failure::new(
                    codes::cluster::SHARD_UNAVAILABLE,
                    "a chunk's bound cannot be decoded",
                )
            })
        };
        Ok(ChunkRange {
            after: key(&self.after)?,
            through: key(&self.through)?,
        })
    }
}

/// The settings that the coordinator and the shard must share to write the same rows.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CopyDefinition {
    pub(crate) source: TableSchema,
    destination: TableSchema,
    fingerprint: String,
}

impl CopyDefinition {
    pub(crate) fn new(pair: &TablePair, fingerprint: &str) -> Self {
        let stable = |table: &TableSchema| TableSchema {
            estimated_rows: 0,
            estimated_bytes: 0,
            cascades: Vec::new(),
            ..table.clone()
        };
        Self {
            source: stable(&pair.source),
            destination: stable(&pair.destination),
            fingerprint: fingerprint.to_owned(),
        }
    }
}

/// A shard's message about the chunk that it copies.
#[derive(Serialize, Deserialize)]
pub(super) enum ShardReport {
    /// These rows wait for the throttle. `slowest_us` is the longest write since the last such message.
    Batch { rows: u64, bytes: u64, slowest_us: u64 },
    /// The chunk is committed. `left_out` counts the rows that filters have excluded since the shard last said so.
    Committed {
        copied: ChunkTotals,
        turn: u64,
        left_out: u64,
    },
    /// The text of the error. The chunk may have been committed.
    Failed(String),
}
