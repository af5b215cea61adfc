//! Derives the engine's settings from a project's spec.

use std::time::Duration;

use oms_core::Capabilities;
use oms_plan::options::{incremental::resolved, or};
use oms_proto::v1::{self, ProjectSpec};

use crate::{AdaptiveConfig, CommitOrder, ReselectScope, SyncConfig};

/// The maximum number of apply workers that `auto` opens.
const AUTO_LANES: u32 = 16;

/// Least time between two watermarks without rows, where the source sends no more until one is durable.
const AWAITED_WATERMARK_INTERVAL: Duration = Duration::from_millis(50);

/// Bytes of rows that are read ahead from such a source. Its capture needs memory for the batches that it receives.
const AWAITED_READ_AHEAD_BYTES: usize = 32 << 20;

impl SyncConfig {
    /// The settings of a project with this source.
    pub fn from_spec(spec: &ProjectSpec, source: &Capabilities) -> Self {
        let options = resolved(spec, source);
        let mut base = Self::default();
        if source.awaits_apply {
            (base.mark_interval, base.memory_bytes) = (AWAITED_WATERMARK_INTERVAL, AWAITED_READ_AHEAD_BYTES);
        }
        Self {
            lanes: or(options.lanes, AUTO_LANES),
            adaptive: (options.lanes == 0).then(AdaptiveConfig::default),
            commit_order: match options.commit_order() {
                v1::CommitOrder::Strict => CommitOrder::Strict,
                v1::CommitOrder::Relaxed | v1::CommitOrder::Unspecified => CommitOrder::Relaxed,
            },
            range_deletes: source.range_changes,
            unlogged_keys: source.omits_unchanged,
            shares_rows: spec.conflicts.is_some(),
            reselect: match (source.omits_unchanged, spec.publishes()) {
                (false, false) => ReselectScope::Never,
                (false, true) => ReselectScope::Generated,
                (true, false) => ReselectScope::Tables,
                (true, true) => ReselectScope::Messages,
            },
            ..base
        }
    }
}
