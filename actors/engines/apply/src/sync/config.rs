//! The plan and configuration of incremental apply.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use oms_core::{Position, TablePair};

use crate::{AdaptiveConfig, ForeignKeyEdge, KeyExtractor, ReselectScope};

/// The tables to apply and their position bounds. Fixed for a run.
#[derive(Clone, Debug)]
pub struct SyncPlan {
    /// The tables, in the order of the decoder's [`oms_core::TableMap`] and of
    /// [`oms_core::SinkOptions::tables`].
    pub tables: Arc<Vec<TablePair>>,
    /// Foreign keys between them that the destination checks while rows are applied.
    pub foreign_keys: Vec<ForeignKeyEdge>,
    /// Tables without a key that were imported in one snapshot: its position. Changes in
    /// transactions that end at or before it are skipped.
    pub skip_until: BTreeMap<u32, Position>,
    /// Transactions that end at or before this position are applied in safe mode (tables with a
    /// key): the position noted after the last chunk of full import.
    pub safe_until: Option<Position>,
    /// Tables with a key whose changes are always applied in safe mode.
    pub always_safe: BTreeSet<u32>,
    /// Apply everything up to this position, then end.
    pub stop_at: Option<Position>,
}

/// In which order the source's transactions become visible at the destination. Each is visible as a whole in both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CommitOrder {
    /// Transactions that change a common key value keep the source's order; others commit in any order.
    #[default]
    Relaxed,
    /// All in the source's order: who sees one sees all before it.
    Strict,
}

/// Sizes and times.
#[derive(Clone, Debug, PartialEq)]
pub struct SyncConfig {
    /// Number of lanes; at least 1. Where the number is found out, the most there may be.
    pub lanes: u32,
    /// Finds the number of lanes out while running, between 1 and `lanes`. `None`: all of them work.
    pub adaptive: Option<AdaptiveConfig>,
    /// The interval at which the throughput is sampled.
    pub adapt_interval: Duration,
    /// In which order transactions become visible.
    pub commit_order: CommitOrder,
    /// In strict order: how long a destination transaction may hold its locks while it waits for its turn. Then it is
    /// rolled back, and executed again when it is its turn.
    pub turn_timeout: Duration,
    /// Rows after which a destination transaction is committed; more where [`oms_core::Applier::batch_overhead`] is long.
    pub batch_rows: usize,
    /// Bytes of rows after which a destination transaction is committed.
    pub batch_bytes: usize,
    /// Both shrink, down to an eighth, while writing so much takes longer than this.
    pub batch_time: Duration,
    /// Age at which a destination transaction is committed although more is waiting.
    pub batch_age: Duration,
    /// Rows of a destination transaction that are handed to the destination together, as far as source transactions allow.
    pub write_rows: usize,
    /// How long a destination transaction waits for more, where a commit is expensive. It does so only under a backlog: while it has
    /// got `write_rows` rows in each such time on average.
    pub linger: Duration,
    /// Reading pauses while the rows that are collected or queued occupy more than this.
    pub memory_bytes: usize,
    /// Bytes of rows above which a source transaction is streamed instead of collected.
    pub large_bytes: usize,
    /// Rows above which a source transaction is streamed instead of collected.
    pub large_rows: usize,
    /// Bytes that are asked of the feed at once; also the size of the parts in which a large
    /// transaction is written.
    pub feed_bytes: usize,
    /// How many transactions the last one started may be ahead of the watermark. Bounds the
    /// checkpoint's size.
    pub window: usize,
    /// Least time between two watermarks that are written without rows.
    pub mark_interval: Duration,
    /// How long to wait for a commit that is under way when the run ends early.
    pub stop_grace: Duration,
    /// The interval at which the destination receives the source time that was read. `None`: never.
    pub heartbeat: Option<Duration>,
    /// Labels each change with its source transaction ([`oms_core::RowOp::origin`]).
    pub origins: bool,
    /// Changes with [`oms_core::RowChange::cascades`] are range deletes. Each names at least the leading column of the row key.
    pub range_deletes: bool,
    /// Which changes get values that the log leaves out from [`crate::EventSource::database`].
    pub reselect: ReselectScope,
    /// The log may lack the old values of any key but the row key. That is a setting of each table, which may have been another
    /// in the backlog.
    pub unlogged_keys: bool,
    /// Others write the same rows of the destination. After a transient failure, such as a deadlock, source transactions are then
    /// committed one by one for a while: a batch locks its rows in an order that no application has.
    pub shares_rows: bool,
    /// The applier resolves conflicts. Every origin then has its transaction's end, [`oms_core::RowOp::RELAYED`] is passed on, and
    /// `cascades` keeps its meaning from the log, because the applier runs the actions.
    pub resolves_conflicts: bool,
}

impl SyncConfig {
    /// Finds the locks of the plan's changes.
    pub(super) fn key_extractor(&self, plan: &SyncPlan) -> KeyExtractor {
        let mut keys = KeyExtractor::new(plan.tables.clone(), &plan.foreign_keys);
        if self.unlogged_keys {
            keys = keys.with_unlogged_keys();
        }
        if self.range_deletes {
            keys = keys.with_range_deletes();
        }
        keys
    }

    /// Adapts the configuration to an applier that resolves conflicts, which takes the transactions in log order.
    #[must_use]
    pub fn resolving_conflicts(self) -> Self {
        Self {
            lanes: 1,
            adaptive: None,
            commit_order: CommitOrder::Relaxed,
            origins: true,
            resolves_conflicts: true,
            mark_interval: Duration::from_millis(250),
            ..self
        }
    }

    /// Adapts the configuration to a message queue. Ending a transaction costs it as much as thousands of messages, so
    /// under a backlog they are long; rows are not kept until then, so little is read ahead.
    #[must_use]
    pub fn for_messages(self, heartbeat: Option<Duration>) -> Self {
        Self {
            batch_rows: 128_000,
            batch_bytes: 96 << 20,
            write_rows: 1_024,
            linger: Duration::from_millis(10),
            memory_bytes: 8 << 20,
            window: 40_000,
            heartbeat,
            origins: true,
            ..self
        }
    }
}

impl Default for SyncConfig {
    fn default() -> Self {
        Self {
            lanes: 8,
            adaptive: None,
            adapt_interval: Duration::from_millis(500),
            commit_order: CommitOrder::Relaxed,
            turn_timeout: Duration::from_secs(1),
            batch_rows: 1_000,
            batch_bytes: 4 << 20,
            batch_time: Duration::from_secs(2),
            batch_age: Duration::from_millis(500),
            write_rows: usize::MAX,
            linger: Duration::ZERO,
            memory_bytes: 128 << 20,
            large_bytes: 16 << 20,
            large_rows: 100_000,
            feed_bytes: 1 << 20,
            window: 4_096,
            mark_interval: Duration::from_secs(1),
            stop_grace: Duration::from_secs(10),
            heartbeat: None,
            origins: false,
            range_deletes: false,
            reselect: ReselectScope::Never,
            unlogged_keys: false,
            shares_rows: false,
            resolves_conflicts: false,
        }
    }
}
