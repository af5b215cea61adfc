//! Captures changes from the Binlog Service.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use oms_core::{Capture, CapturedRecord, Failure, Position, RecordFlags};
use oms_mysql_family::connection::{Endpoint, Side, connect};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{audited_stream::AuditedStream, marker, stream::DumpItem};

/// The interval between heartbeats, written or emitted.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a heartbeat that could not be written.
const HEARTBEAT_RETRY_DELAY: Duration = Duration::from_secs(10);

/// A running capture from the Binlog Service.
///
/// An idle service does not imply an idle tenant. So heartbeats carry the time of the last transaction, and one is
/// written every second: the reported lag includes that of the service.
pub(super) struct ServiceCapture {
    stream: AuditedStream,
    /// Position and time of the last transaction.
    last: Option<(Position, i64)>,
    next_heartbeat: Instant,
    /// Ends with the capture.
    _writer: JoinSet<()>,
}

impl ServiceCapture {
    pub(super) fn new(stream: AuditedStream, endpoint: Endpoint) -> Self {
        let mut writer = JoinSet::new();
        writer.spawn(async move {
            loop {
                if let Err(failure) = Box::pin(write_heartbeats(&endpoint)).await {
                    tracing::warn!("the lag grows while nothing else is written: {failure}");
                }
                sleep(HEARTBEAT_RETRY_DELAY).await;
            }
        });
        Self {
            stream,
            last: None,
            next_heartbeat: Instant::now(),
            _writer: writer,
        }
    }
}

async fn write_heartbeats(endpoint: &Endpoint) -> Result<(), Failure> {
    let mut conn = connect(endpoint, Side::Source).await?;
    loop {
        marker::heartbeat(&mut conn).await?;
        sleep(HEARTBEAT_INTERVAL).await;
    }
}

#[async_trait]
impl Capture for ServiceCapture {
    async fn next(&mut self) -> Result<CapturedRecord, Failure> {
        loop {
            match (self.stream.next().await?, &self.last) {
                // The start of a file says nothing about the source's time.
                (DumpItem::Record(record), _) if record.flags.has(RecordFlags::CONTEXT) => {}
                (DumpItem::Record(record), _) => {
                    if let Some(position) = &record.position {
                        self.last = Some((position.clone(), record.source_time_us));
                    }
                    return Ok(record);
                }
                (DumpItem::Idle, Some((position, source_time_us)))
                    if Instant::now() >= self.next_heartbeat =>
                {
                    self.next_heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
                    return Ok(CapturedRecord {
                        flags: RecordFlags::HEARTBEAT,
                        source_time_us: *source_time_us,
                        position: Some(position.clone()),
                        payload: Bytes::new(),
                    });
                }
                (DumpItem::Idle, _) => {}
            }
        }
    }

    /// The service takes no acknowledgements.
    async fn acknowledge(&mut self, _: &Position) -> Result<(), Failure> {
        Ok(())
    }

    fn is_repeatable(&self) -> bool {
        true
    }
}
