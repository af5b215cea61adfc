//! Reads the redo log into a window of keys, as far as its callers ask.
//!
//! The window's end advances only after the reader has returned every transaction up to that SCN, so the keys before it are
//! complete. A read that fails may have added part of a transaction. The feed then stays failed, and never answers for an
//! SCN beyond its end.

use std::{sync::Arc, time::Duration};

use oms_mysql_family::connection::Endpoint;
use oms_redo::{ReaderConfig, RedoError, RedoReader, TabletId, Transaction};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{LoggedChanges, RedoLogAccess, ScanReason, topology::TenantTopology, window::KeyWindow};

/// The memory for one feed's keys: about 400,000 of one integer.
const WINDOW_BYTES: usize = 48 << 20;
/// How long a request may take, and the streams may stand still.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// How far a feed may be behind the start of a request, in nanoseconds. Beyond that a new reader is cheaper.
const MAX_CATCH_UP_NS: u64 = 120_000_000_000;
/// Rows of a large transaction that are added before other tasks run.
const ROWS_PER_STEP: usize = 4_096;

enum ReaderState {
    Unopened,
    Open(Box<RedoReader>),
    Failed(ScanReason),
}

/// One reader of a tenant's log, and the keys that it has read.
pub(super) struct KeyFeed {
    window: Mutex<KeyWindow>,
    /// Callers read in turn. The window has a lock of its own, so that choosing a feed waits for no read.
    reader: tokio::sync::Mutex<ReaderState>,
    last_used: Mutex<Instant>,
}

impl KeyFeed {
    /// A feed of the changes after this SCN. Nothing is opened yet.
    pub(super) fn new(start: u64) -> Self {
        Self {
            window: Mutex::new(KeyWindow::new(start, WINDOW_BYTES)),
            reader: tokio::sync::Mutex::new(ReaderState::Unopened),
            last_used: Mutex::new(Instant::now()),
        }
    }

    /// The SCN up to which it has read, if it can give the keys of these tablets after `from`.
    pub(super) fn progress_for(&self, tablets: &[TabletId], from: u64) -> Option<u64> {
        let window = self.window.lock();
        let is_near = from.saturating_sub(window.end()) <= MAX_CATCH_UP_NS;
        (is_near && window.reaches_back(tablets, from)).then(|| window.end())
    }

    /// Keeps the keys of these tablets from now on.
    pub(super) fn want(&self, tablets: &[TabletId]) {
        self.window.lock().want(tablets);
        *self.last_used.lock() = Instant::now();
    }

    pub(super) fn last_used(&self) -> Instant {
        *self.last_used.lock()
    }

    /// The changes of wanted tablets after `from`, up to `to`. Must not be cancelled. After an error the feed is of no more use.
    pub(super) async fn changes(
        &self,
        endpoint: &Endpoint,
        access: &RedoLogAccess,
        tablets: &[TabletId],
        (from, to): (u64, u64),
    ) -> Result<LoggedChanges, ScanReason> {
        if self.window.lock().end() < to {
            let mut state = self.reader.lock().await;
            if let Err(reason) = self.read_to(&mut state, endpoint, access, to).await {
                *state = ReaderState::Failed(reason.clone());
                return Err(reason);
            }
        }
        *self.last_used.lock() = Instant::now();

        let mut window = self.window.lock();
        let changes = window.changes(tablets, from, to);
        window.trim(from);
        Ok(changes)
    }

    async fn read_to(
        &self,
        state: &mut ReaderState,
        endpoint: &Endpoint,
        access: &RedoLogAccess,
        to: u64,
    ) -> Result<(), ScanReason> {
        // The caller before this one may have read far enough.
        let end = self.window.lock().end();
        if end >= to {
            return Ok(());
        }

        let mut reader = match std::mem::replace(state, ReaderState::Unopened) {
            ReaderState::Open(reader) => reader,
            ReaderState::Unopened => {
                let (reader, _) = open_reader(endpoint, access, ReaderConfig::default(), end).await?;
                Box::new(reader)
            }
            ReaderState::Failed(reason) => return Err(reason),
        };
        while let Some(transaction) = reader.next(to).await? {
            self.add(transaction).await?;
        }

        self.window.lock().advance(to);
        *state = ReaderState::Open(reader);
        Ok(())
    }

    async fn add(&self, transaction: Transaction) -> Result<(), RedoError> {
        let scn = transaction.commit_scn;
        for gap in &transaction.gaps {
            self.window.lock().add_gap(scn, gap.tablet, gap.cause.to_string());
        }

        for (number, row) in transaction.rows().enumerate() {
            self.window.lock().add_row(scn, row?);
            if (number + 1) % ROWS_PER_STEP == 0 {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }
}

/// Opens a reader of the changes after an SCN, and returns it with the tenant's id.
pub(super) async fn open_reader(
    endpoint: &Endpoint,
    access: &RedoLogAccess,
    config: ReaderConfig,
    after: u64,
) -> Result<(RedoReader, u64), ScanReason> {
    let topology = TenantTopology::discover(endpoint, access).await?;
    let tenant_id = topology.tenant_id();
    let config = ReaderConfig {
        tenant_id,
        timeout: READ_TIMEOUT,
        ..config
    };
    let reader = Box::pin(RedoReader::open(config, Arc::new(topology), after)).await?;
    Ok((reader, tenant_id))
}

impl From<RedoError> for ScanReason {
    fn from(error: RedoError) -> Self {
        match error {
            RedoError::LogGone { .. } => Self::LogGone(error.to_string()),
            _ => Self::Unreadable(error.to_string()),
        }
    }
}
