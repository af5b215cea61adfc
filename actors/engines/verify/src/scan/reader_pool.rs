//! Lends readers to the tables that are being finished. A table holds none while it waits for its next round.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::ReaderPair;
use crate::{ReaderFactory, VerifyError};

/// Limits how many tables are finished at once, and so their connections.
pub(crate) struct ReaderPool {
    sides: Arc<dyn ReaderFactory>,
    permits: Semaphore,
    /// The readers of tables that are between two rounds.
    idle: Mutex<Vec<ReaderPair>>,
}

impl ReaderPool {
    pub(crate) fn new(sides: Arc<dyn ReaderFactory>, size: usize) -> Self {
        Self {
            sides,
            permits: Semaphore::new(size),
            idle: Mutex::default(),
        }
    }

    /// Waits for a permit. Readers are opened when they are first needed.
    pub(crate) async fn lease(&self) -> Result<ReaderLease<'_>, VerifyError> {
        Ok(ReaderLease {
            pool: self,
            permit: Some(self.permit().await?),
            readers: None,
        })
    }

    async fn permit(&self) -> Result<SemaphorePermit<'_>, VerifyError> {
        self.permits.acquire().await.map_err(|_| VerifyError::Cancelled)
    }
}

/// One table's share of a [`ReaderPool`]. Dropping it closes its readers, whose state is unknown after an error.
pub(crate) struct ReaderLease<'p> {
    pool: &'p ReaderPool,
    permit: Option<SemaphorePermit<'p>>,
    readers: Option<ReaderPair>,
}

/// The readers of re-check rounds.
pub(crate) enum RoundReaders<'r, 'p> {
    /// Those of a worker in the middle of a scan, which keeps them.
    Worker(&'r mut ReaderPair),
    Leased(&'r mut ReaderLease<'p>),
}

impl RoundReaders<'_, '_> {
    /// After [`Self::release`], these may be other readers than before.
    pub(crate) async fn get(&mut self) -> Result<&mut ReaderPair, VerifyError> {
        let lease = match self {
            Self::Worker(readers) => return Ok(readers),
            Self::Leased(lease) => lease,
        };
        if lease.permit.is_none() {
            lease.permit = Some(lease.pool.permit().await?);
        }

        let known = lease.readers.take().or_else(|| lease.pool.idle.lock().pop());
        let readers = match known {
            Some(readers) => readers,
            None => ReaderPair::open(lease.pool.sides.as_ref()).await?,
        };
        Ok(lease.readers.insert(readers))
    }

    /// Lets another table have the readers. No read may be under way.
    pub(crate) fn release(&mut self) {
        if let Self::Leased(lease) = self {
            lease.pool.idle.lock().extend(lease.readers.take());
            lease.permit = None;
        }
    }
}
