//! The traits that supply decoded log events to the apply engine.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{Failure, LogEvent, Position, Source, Watermark};

/// Opens feeds of one source's decoded log.
#[async_trait]
pub trait EventSource: Send + Sync {
    /// Opens a feed of the events after a position, which is a transaction boundary. Opening twice at the same position
    /// gives the same transactions in the same order.
    async fn open(&self, from: &Position) -> Result<Box<dyn EventFeed>, Failure>;

    /// Whether a transaction without rows should be committed. By the default, two opposite links answer each other's
    /// checkpoints for ever.
    fn needs_checkpoint(&self, durable: &Watermark, reached: &Watermark) -> bool {
        durable != reached
    }

    /// The source whose log it is, if its present rows can be read.
    fn database(&self) -> Option<Arc<dyn Source>> {
        None
    }
}

/// An open stream of decoded log events.
#[async_trait]
pub trait EventFeed: Send {
    /// Waits for the next events and returns them in log order: at least one event, with at most about `max_bytes` of
    /// rows (a single row may be larger). `None` means that the feed has ended permanently, which only finite feeds do.
    /// A [`LogEvent::Ddl`] is always the last event of its batch: later events are decoded only after it has been
    /// handled, because it may change the tables.
    ///
    /// Need not be cancel safe: a feed is dropped after a cancelled call.
    async fn next(&mut self, max_bytes: usize) -> Result<Option<Vec<LogEvent>>, Failure>;
}
