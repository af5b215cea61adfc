//! The trait through which a claim's owner lets other nodes write chunks (`node/docs/design/shards.md`).

use std::sync::Arc;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use crate::{Claim, Failure};

/// Identifies the fence row of one chunk writer on another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct WriterSlot(pub u32);

/// Chunk writers on other nodes that write under a claim. A later claim fences them all; the owner can also fence a single one.
#[async_trait]
pub trait WriterDelegation: Send + Sync {
    /// At the owner: prepares a slot for a writer. Idempotent. A slot that was revoked stays so under this claim.
    ///
    /// # Errors
    /// `OMS-APPLY-0004` when the claim is no longer the latest.
    async fn grant(&self, slot: WriterSlot) -> Result<(), Failure>;

    /// At the owner: fences the writer of a granted slot. Afterwards its transaction has ended, and it can commit no other, so
    /// the chunk checkpoints show whether its last chunk was committed. Idempotent.
    ///
    /// # Errors
    /// `OMS-APPLY-0004` when the claim is no longer the latest; a transient error while the transaction cannot be ended.
    async fn revoke(&self, slot: WriterSlot) -> Result<(), Failure>;

    /// At the owner: records a writer's [`turn`](Self::turn), so that the claim is fenced if the destination loses its commits.
    fn note_turn(&self, slot: WriterSlot, turn: u64);

    /// At the other node: returns the claim whose [`Claim::chunk_writer`] writes through the slot. At most one writer may exist at a time.
    fn in_slot(&self, slot: WriterSlot) -> Arc<dyn Claim>;

    /// At the other node: returns the number of the last transaction that was committed through the slot.
    fn turn(&self, slot: WriterSlot) -> u64;
}
