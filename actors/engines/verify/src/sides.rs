//! The verifier's interfaces to its caller: readers of both databases, the replication barrier and a timer.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_core::{Failure, Sink, SnapshotReader, Source};
use serde::{Deserialize, Serialize};

/// One of the two databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Side {
    /// Rows come from here.
    Source,
    /// Rows go there.
    Destination,
}

impl Side {
    /// The other one.
    pub fn other(self) -> Self {
        match self {
            Self::Source => Self::Destination,
            Self::Destination => Self::Source,
        }
    }
}

/// Opens readers of the source and the destination. May be called concurrently.
#[async_trait]
pub trait ReaderFactory: Send + Sync {
    /// Opens a reader of the side's rows on a dedicated connection.
    async fn open(&self, side: Side) -> Result<Box<dyn SnapshotReader>, Failure>;
}

/// Opens readers through a project's source and sink connectors.
#[derive(Clone, Debug)]
pub struct SourceAndSink {
    /// The source.
    pub source: Arc<dyn Source>,
    /// The destination.
    pub sink: Arc<dyn Sink>,
}

#[async_trait]
impl ReaderFactory for SourceAndSink {
    async fn open(&self, side: Side) -> Result<Box<dyn SnapshotReader>, Failure> {
        match side {
            Side::Source => self.source.open_snapshot().await,
            Side::Destination => self.sink.open_snapshot().await,
        }
    }
}

/// Waits for incremental synchronization to catch up with the source.
#[async_trait]
pub trait ReplicationBarrier: Send + Sync {
    /// Returns when everything that was committed at the source before the call is at the
    /// destination. The future may be dropped at any time, and calls may be concurrent.
    ///
    /// # Errors
    /// Fails when this cannot be determined. After a transient error the re-check round proves nothing; any other error
    /// ends the table's verification.
    async fn settled(&self) -> Result<(), Failure>;
}

/// Waits between re-check rounds.
#[async_trait]
pub trait RoundPause: Send + Sync {
    /// Returns after `time` has elapsed.
    async fn pause(&self, time: Duration);
}

/// Waits on tokio's timer.
#[derive(Clone, Copy, Debug, Default)]
pub struct TokioPause;

#[async_trait]
impl RoundPause for TokioPause {
    async fn pause(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }
}
