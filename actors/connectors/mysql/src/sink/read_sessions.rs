//! Sessions for short reads, shared by a sink, its claims and its record readers.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::Failure;

use super::session::{Session, SinkContext};
use crate::connection::{ConnectionLease, IdleSlot, ReusableConnection};

#[async_trait]
impl ReusableConnection for Session {
    async fn value(&mut self, query: &str) -> Option<String> {
        let rows: Vec<(String,)> = self.rows(query).await.ok()?;
        rows.into_iter().next().map(|row| row.0)
    }
}

/// Lends sessions to reads that take no lock and change no setting.
///
/// Not part of [`SinkContext`], which every session holds: an idle one would keep itself open.
#[derive(Clone, Debug)]
pub(crate) struct ReadSessions {
    shared: Arc<SinkContext>,
    idle: Arc<IdleSlot<Session>>,
}

impl ReadSessions {
    pub(crate) fn new(shared: Arc<SinkContext>) -> Self {
        Self {
            shared,
            idle: Arc::new(IdleSlot::new()),
        }
    }

    /// The idle session, or else a new one.
    pub(crate) async fn lease(&self) -> Result<ConnectionLease<Session>, Failure> {
        if let Some(lease) = self.idle.take().await {
            return Ok(lease);
        }
        let session = Box::pin(Session::open(&self.shared)).await?;
        Ok(ConnectionLease::new(session))
    }

    /// Takes a session back after its read has succeeded.
    pub(crate) fn keep(&self, lease: ConnectionLease<Session>) {
        self.idle.keep(lease);
    }
}
