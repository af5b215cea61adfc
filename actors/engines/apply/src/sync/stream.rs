//! Streams a transaction that does not fit into memory to the destination in parts.

use oms_core::RowOp;
use tokio::sync::mpsc;

use super::{
    lane::{LaneWork, StreamPart},
    running::{RunDispatcher, RunInterruption},
    window::TransactionTreatment,
};

/// Parts that may wait in the lane's queue.
const QUEUED_PARTS: usize = 2;

/// A transaction being streamed through lane 0 while nothing else runs.
pub(super) struct StreamedTransaction {
    parts: mpsc::Sender<StreamPart>,
    pub(super) treatment: TransactionTreatment,
    buffer: Vec<RowOp>,
    bytes: usize,
    part_bytes: usize,
}

impl StreamedTransaction {
    /// Waits until nothing else runs and begins.
    pub(super) async fn begin(
        running: &mut RunDispatcher<'_>,
        number: u64,
        treatment: TransactionTreatment,
        part_bytes: usize,
    ) -> Result<Self, RunInterruption> {
        running.drain().await?;
        running.streaming = true;
        let (parts, queue) = mpsc::channel(QUEUED_PARTS);
        running.send(0, LaneWork::Stream { number, parts: queue })?;
        Ok(Self {
            parts,
            treatment,
            buffer: Vec::new(),
            bytes: 0,
            part_bytes,
        })
    }

    /// Adds a row whose bytes the gauge counts already.
    pub(super) async fn push(
        &mut self,
        running: &mut RunDispatcher<'_>,
        op: RowOp,
        bytes: usize,
    ) -> Result<(), RunInterruption> {
        self.buffer.push(op);
        self.bytes += bytes;
        if self.bytes >= self.part_bytes {
            self.flush(running).await?;
        }
        Ok(())
    }

    async fn flush(&mut self, running: &mut RunDispatcher<'_>) -> Result<(), RunInterruption> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let part = StreamPart::Rows(std::mem::take(&mut self.buffer), std::mem::take(&mut self.bytes));
        self.send(running, part).await
    }

    async fn send(&self, running: &mut RunDispatcher<'_>, part: StreamPart) -> Result<(), RunInterruption> {
        let mut room = Box::pin(self.parts.reserve());
        loop {
            match running.step_or(&mut room).await? {
                Some(Ok(permit)) => {
                    permit.send(part);
                    return Ok(());
                }
                // The lane has ended and is about to say why.
                Some(Err(_)) => loop {
                    running.step().await?;
                },
                None => {}
            }
        }
    }

    /// Commits it as the transaction of this number, which the tracker knows.
    pub(super) async fn commit(
        mut self,
        running: &mut RunDispatcher<'_>,
        number: u64,
    ) -> Result<(), RunInterruption> {
        self.flush(running).await?;
        running.note_streamed(number);
        let end = running.tracker.last_position().clone();
        self.send(running, StreamPart::Commit(end)).await?;
        running.drain().await?;
        running.streaming = false;
        Ok(())
    }

    /// Rolls it back: it did not happen.
    pub(super) async fn abort(mut self, running: &mut RunDispatcher<'_>) -> Result<(), RunInterruption> {
        self.buffer.clear();
        running.gauge.remove(std::mem::take(&mut self.bytes));
        self.send(running, StreamPart::Abort).await?;
        running.wait_aborted().await?;
        running.streaming = false;
        Ok(())
    }
}
