//! Passes the reads of a shard to its coordinator's throttle.

use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

/// The size of one read.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct ReadAmount {
    pub(super) rows: u64,
    pub(super) bytes: u64,
    /// The servers computed checksums, and the bytes are an estimate.
    pub(super) is_digested: bool,
}

/// A read that waits for the coordinator's throttle.
#[derive(Debug)]
pub(crate) struct ThrottleRequest {
    pub(crate) amount: ReadAmount,
    pub(crate) permit: oneshot::Sender<()>,
}

/// Waits until the read is permitted, or nobody answers any more.
pub(super) async fn await_permit(relay: &mpsc::Sender<ThrottleRequest>, amount: ReadAmount) {
    let (permit, permitted) = oneshot::channel();
    if relay.send(ThrottleRequest { amount, permit }).await.is_ok() {
        let _ = permitted.await;
    }
}
