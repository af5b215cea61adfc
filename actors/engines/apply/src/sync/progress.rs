//! Progress reporting of incremental apply.

use oms_core::{AppliedSet, ApplyCheckpoint, ContinuityProof, Watermark};

/// The progress of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApplyProgress {
    /// Everything up to here is at the destination. `None` before the run began.
    pub watermark: Option<Watermark>,
    /// The watermark stored at the destination: a new claim's checkpoint is not before it. It may lag `watermark` by
    /// transactions without rows and by heartbeats.
    pub durable: Option<Watermark>,
    /// The number of the transaction that a lane committed last; it may be above `durable`.
    pub last_committed: Option<u64>,
    /// When the source committed the last transaction of the prefix, or said that there is nothing
    /// more: now minus this is the lag. In microseconds since the epoch.
    pub source_time_us: Option<i64>,
    /// Transactions that were read and are not at the destination.
    pub transactions_in_flight: usize,
    /// How many lanes are given work.
    pub lanes: usize,
    /// How many have rows that are not committed.
    pub busy_lanes: usize,
    /// Bytes of rows in memory.
    pub bytes_in_memory: usize,
    /// The most bytes of rows that were in memory at any time of the run.
    pub peak_bytes: usize,
    /// Whether a transaction larger than memory is being streamed.
    pub streaming: bool,
}

impl ApplyProgress {
    /// A checkpoint that the destination's covers, unless the destination has lost its latest commits.
    pub fn committed(&self) -> Option<ApplyCheckpoint> {
        let mut above = AppliedSet::default();
        if let Some(number) = self.last_committed {
            above.insert(number);
        }
        let watermark = self.durable.clone()?;
        above.remove_through(watermark.applied);
        Some(ApplyCheckpoint {
            watermark,
            above,
            newest: ContinuityProof::default(),
        })
    }
}
