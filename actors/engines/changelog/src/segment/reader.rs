//! The asynchronous reader of a segment log, with read-ahead.

use std::collections::VecDeque;
use std::sync::Arc;

use async_trait::async_trait;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::pins::ReaderPin;
use crate::{ChangeLogError, LogReader, LogRecord, LogSeq, Result};

use super::cursor::{ReadLimit, SegmentCursor};
use super::engine::{PublishedEnd, SegmentEngine, interrupted};

/// A reader of a [`SegmentLog`](crate::SegmentLog): hands out one buffer while the next is being read.
pub(crate) struct SegmentReader {
    engine: Arc<SegmentEngine>,
    published: watch::Receiver<PublishedEnd>,
    pin: ReaderPin,
    ready: VecDeque<LogRecord>,
    ready_bytes: usize,
    /// The next record that is not in `ready`.
    fetch_next: LogSeq,
    cursor: Option<SegmentCursor>,
    /// The pending read. Kept here so that `next_batch` is cancel-safe.
    running: Option<JoinHandle<(SegmentCursor, Result<Vec<LogRecord>>)>>,
}

impl SegmentReader {
    pub(crate) fn new(engine: Arc<SegmentEngine>, from: LogSeq, pin: ReaderPin) -> Self {
        let published = engine.published.subscribe();
        Self {
            engine,
            published,
            pin,
            ready: VecDeque::new(),
            ready_bytes: 0,
            fetch_next: from,
            cursor: None,
            running: None,
        }
    }

    fn start_read(&mut self, amount: ReadLimit) {
        let mut cursor = self
            .cursor
            .take()
            .unwrap_or_else(|| SegmentCursor::new(self.fetch_next));
        let engine = self.engine.clone();
        self.running = Some(tokio::task::spawn_blocking(move || {
            let records = cursor.read(&engine, amount);
            (cursor, records)
        }));
    }

    async fn await_pending_read(&mut self) -> Result<()> {
        let Some(running) = &mut self.running else {
            return Ok(());
        };
        let result = running.await;
        self.running = None;
        let (cursor, records) = result.map_err(|error| interrupted(&error))?;
        self.store_read_result(cursor, records)
    }

    fn store_read_result(&mut self, cursor: SegmentCursor, records: Result<Vec<LogRecord>>) -> Result<()> {
        // After an error the next attempt begins with a fresh cursor at the same record.
        let records = records?;
        self.cursor = Some(cursor);
        if let Some(last) = records.last() {
            self.fetch_next = last.seq.next();
        }
        self.ready_bytes = records.iter().map(LogRecord::size).sum();
        self.ready = VecDeque::from(records);
        Ok(())
    }

    fn take_batch(&mut self, max_bytes: usize) -> Vec<LogRecord> {
        if self.ready_bytes <= max_bytes {
            self.ready_bytes = 0;
            return Vec::from(std::mem::take(&mut self.ready));
        }
        let mut batch = Vec::new();
        let mut bytes = 0;
        while let Some(size) = self.ready.front().map(LogRecord::size) {
            if !batch.is_empty() && bytes + size > max_bytes {
                break;
            }
            bytes += size;
            batch.extend(self.ready.pop_front());
        }
        self.ready_bytes -= bytes;
        batch
    }
}

#[async_trait]
impl LogReader for SegmentReader {
    async fn next_batch(&mut self, max_bytes: usize) -> Result<Vec<LogRecord>> {
        while self.ready.is_empty() {
            if self.running.is_none() {
                let published = *self.published.borrow_and_update();
                if published.last < self.fetch_next {
                    if published.closed || self.published.changed().await.is_err() {
                        return Err(ChangeLogError::Closed);
                    }
                    continue;
                }
                // Data that was just written is in the system's cache: another thread would take longer to wake than
                // this to read.
                if let Some(mut cursor) = self.cursor.take_if(|cursor| cursor.is_near_end(&self.engine)) {
                    let records = cursor.read(&self.engine, ReadLimit::Buffer);
                    self.store_read_result(cursor, records)?;
                    if !self.ready.is_empty() {
                        break;
                    }
                }
                self.start_read(ReadLimit::AtLeastOne);
            }
            self.await_pending_read().await?;
        }
        let buffered = self.ready_bytes;
        let batch = self.take_batch(max_bytes);
        if let Some(last) = batch.last() {
            self.pin.move_to(last.seq.next());
        }
        // Read ahead one buffer, but hold no second large record.
        let ahead =
            self.ready.is_empty() && self.running.is_none() && buffered <= self.engine.config.read_ahead;
        if ahead && self.published.borrow().last >= self.fetch_next {
            self.start_read(ReadLimit::Buffer);
        }
        Ok(batch)
    }

    fn next_seq(&self) -> LogSeq {
        self.ready.front().map_or(self.fetch_next, |record| record.seq)
    }
}
