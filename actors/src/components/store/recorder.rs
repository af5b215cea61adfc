//! Appends captured records to the change log and commits them.

use std::time::Duration;

use oms_changelog::{LogRecord, LogWriter, NewRecord};
use oms_core::{CapturedRecord, Failure, Position, RecordFlags, codes};
use tokio::{
    sync::{OwnedSemaphorePermit, mpsc},
    time::Instant,
};

use crate::{
    Context,
    change_log::{failure_of, preview::LogPreview},
};

/// An idle source's position is noted this often.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// Records and bytes of payload that may wait for their commit while they are previewed.
const PREVIEW_RECORDS: usize = 1_024;
const PREVIEW_BYTES: u64 = 128 << 10;

/// A captured record, with its permit from the memory budget for records not yet written to disk.
pub(super) type BufferedRecord = (CapturedRecord, OwnedSemaphorePermit);

/// Writes captured records to the change log. A record is acknowledged to the source, and counted as progress, only
/// when it is durable.
pub(super) struct CaptureWriter<'a> {
    context: &'a Context,
    writer: Box<dyn LogWriter>,
    /// `None`: nobody may see what is not durable.
    preview: Option<&'a LogPreview>,
    acknowledge: mpsc::Sender<Position>,
    last_heartbeat: Option<Instant>,
    /// The last record was a heartbeat.
    idle: bool,
    open: UncommittedRecords,
}

#[derive(Default)]
struct UncommittedRecords {
    /// One for each record.
    permits: Vec<OwnedSemaphorePermit>,
    bytes: u64,
    events: u64,
    transactions: u64,
    newest: Option<Position>,
    source_time_us: i64,
}

impl<'a> CaptureWriter<'a> {
    pub(crate) fn new(
        context: &'a Context,
        writer: Box<dyn LogWriter>,
        preview: Option<&'a LogPreview>,
        acknowledge: mpsc::Sender<Position>,
    ) -> Self {
        Self {
            context,
            writer,
            preview,
            acknowledge,
            last_heartbeat: None,
            idle: false,
            open: UncommittedRecords::default(),
        }
    }

    /// Whether records wait for [`CaptureWriter::commit`].
    pub(crate) fn is_open(&self) -> bool {
        !self.open.permits.is_empty()
    }

    /// Appends records and commits them, unless they are few and somebody reads the preview: then they are shown there.
    ///
    /// After an error or a dropped call nothing but a commit may follow.
    pub(crate) async fn take(
        &mut self,
        buffered: impl Iterator<Item = BufferedRecord>,
    ) -> Result<(), Failure> {
        self.context.progress.advance();
        let records = self.admit(buffered)?;
        let few = self.open.permits.len() <= PREVIEW_RECORDS && self.open.bytes <= PREVIEW_BYTES;
        let Some(preview) = self.preview.filter(|preview| few && preview.is_read()) else {
            self.writer.append(records).await.map_err(failure_of)?;
            return self.commit().await;
        };
        let shown = self.numbered(&records)?;
        // The log refuses an order that makes no sense before anybody has seen it.
        self.writer.append(records).await.map_err(failure_of)?;
        preview.show(shown);
        Ok(())
    }

    /// Makes the appended records durable, and reports them.
    pub(crate) async fn commit(&mut self) -> Result<(), Failure> {
        self.writer.commit().await.map_err(failure_of)?;
        if let Some(preview) = self.preview {
            preview.clear();
        }
        let done = std::mem::take(&mut self.open);
        let lag_ms = match self.idle {
            true => Some(0),
            false => (done.events > 0).then(|| lag(self.context.clock.now_ms(), done.source_time_us)),
        };
        self.context.progress.update(|p| {
            p.rows += done.events;
            p.bytes += done.bytes;
            p.objects += done.transactions;
            if let Some(position) = &done.newest {
                p.position = position.to_string();
            }
            p.lag_ms = lag_ms.or(p.lag_ms);
        });
        if let Some(position) = done.newest {
            // One waiting acknowledgement is enough: the next covers it.
            let _ = self.acknowledge.try_send(position);
        }
        Ok(())
    }

    /// Makes what was appended durable at the end of a run. Reports nothing: the last records may not have been appended.
    pub(crate) async fn finish(mut self) -> Result<(), Failure> {
        self.writer.commit().await.map(|_| ()).map_err(failure_of)
    }

    /// Counts the records, and leaves out heartbeats that are not due.
    fn admit(&mut self, buffered: impl Iterator<Item = BufferedRecord>) -> Result<Vec<NewRecord>, Failure> {
        let mut records = Vec::with_capacity(buffered.size_hint().0);
        let now_ms = self.context.clock.now_ms();
        let open = &mut self.open;
        for (record, permit) in buffered {
            self.idle = record.flags.has(RecordFlags::HEARTBEAT);
            if self.idle {
                if self.last_heartbeat.is_some_and(|t| t.elapsed() < HEARTBEAT) {
                    continue;
                }
                self.last_heartbeat = Some(Instant::now());
            } else {
                open.bytes += record.payload.len() as u64;
                open.events += 1;
                open.source_time_us = record.source_time_us;
            }
            open.transactions += u64::from(record.flags.has(RecordFlags::TXN_LAST));
            if let Some(position) = &record.position {
                open.newest = Some(position.clone());
            }
            records.push(new_record(record, now_ms)?);
            open.permits.push(permit);
        }
        Ok(records)
    }

    /// The records as the log will give them if they are appended next.
    fn numbered(&self, records: &[NewRecord]) -> Result<Vec<LogRecord>, Failure> {
        let numbers = std::iter::successors(Some(self.writer.next_seq()), |seq| Some(seq.next()));
        let numbered = records
            .iter()
            .zip(numbers)
            .map(|(record, seq)| record.as_read(seq));
        numbered.collect::<Result<_, _>>().map_err(failure_of)
    }
}

fn lag(now_ms: i64, source_time_us: i64) -> u64 {
    u64::try_from(now_ms.saturating_sub(source_time_us / 1_000)).unwrap_or_default()
}

fn new_record(record: CapturedRecord, now_ms: i64) -> Result<NewRecord, Failure> {
    let CapturedRecord {
        flags,
        source_time_us,
        position,
        payload,
    } = record;
    let (first, last) = (
        flags.has(RecordFlags::TXN_FIRST),
        flags.has(RecordFlags::TXN_LAST),
    );
    let position = || {
        position.ok_or_else(|| {
            Failure::new(
                codes::store::INTERNAL,
                "the capture gave a border without a position",
            )
        })
    };
    Ok(if flags.has(RecordFlags::TXN_ABORT) {
        NewRecord::abort(source_time_us)
    } else if flags.has(RecordFlags::HEARTBEAT) {
        let time = if source_time_us > 0 {
            source_time_us
        } else {
            now_ms.saturating_mul(1_000)
        };
        NewRecord::heartbeat(time, position()?)
    } else {
        match (first, last) {
            (true, true) => NewRecord::single(source_time_us, position()?, payload),
            (true, false) => NewRecord::first(source_time_us, payload),
            (false, true) => NewRecord::last(source_time_us, position()?, payload),
            (false, false) => NewRecord::middle(source_time_us, payload),
        }
    })
}
