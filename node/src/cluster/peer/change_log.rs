//! Serves the change log of a local Store to readers on other nodes.
//!
//! One stream reads one log. Records are sent only while the reader has credit, in messages of bounded size, so that
//! neither a large record nor a slow link blocks keep-alive messages. The reader's position holds back retention while
//! the stream is open.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use oms_actors::{LogRegistry, LogStart, OpenLog};
use oms_changelog::{ChangeLogError, LogId, LogReader, LogRecord, LogSeq};
use oms_core::{Failure, Position, codes};
use oms_proto::{
    peer::{
        ChangeLogRecord, OpenChangeLog, ReadChangeLogRequest, ReadChangeLogResponse,
        read_change_log_request::Body,
    },
    status_of,
};
use oms_types::ProjectId;
use tokio::{
    sync::mpsc,
    time::{Interval, MissedTickBehavior, interval, sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::{PeerApi, PeerService};
use crate::api::{Backend, status};

/// Payload bytes of one message.
const MESSAGE_BYTES: usize = 256 << 10;
/// Messages that wait for the connection.
const QUEUE_CAPACITY: usize = 2;
/// The longest interval between two messages to a reader.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a reader may take to send its request, and the Store to open its log.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);
/// The interval between two checks whether the log has reached the reader's position.
const POSITION_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The most credit that is kept: more is not needed and could only come from a broken reader.
const MAX_CREDIT: i64 = 1 << 40;
/// A record's overhead beyond its payload and position.
pub(super) const RECORD_COST: usize = 40;

pub(crate) async fn read(
    backend: &Backend,
    request: Request<Streaming<ReadChangeLogRequest>>,
) -> Result<Response<<PeerApi as PeerService>::ReadChangeLogStream>, Status> {
    let stream = serve(
        backend.log_registry.clone(),
        &backend.cluster_id,
        request.into_inner(),
    )
    .await?;
    Ok(Response::new(Box::pin(stream)))
}

/// Answers one reader. Ends when the log closes, the reader goes, or with what cannot be answered.
///
/// # Errors
/// `OMS-CLUSTER-0004` for a reader of another cluster, `OMS-API-0001` for one that does not say what it
/// wants; on the stream those of [`OpenLog::open_reader`], and `OMS-API-0009` while no Store of the
/// project is up here.
pub(super) async fn serve<S>(
    log_registry: Arc<LogRegistry>,
    cluster_id: &str,
    mut requests: S,
) -> Result<impl Stream<Item = Result<ReadChangeLogResponse, Status>> + Send + use<S>, Status>
where
    S: Stream<Item = Result<ReadChangeLogRequest, Status>> + Unpin + Send + 'static,
{
    let invalid = |message: String| status(Failure::new(codes::api::INVALID_ARGUMENT, message));
    let first = timeout(OPEN_TIMEOUT, requests.next()).await;
    let Ok(Some(Ok(ReadChangeLogRequest {
        body: Some(Body::Open(open)),
    }))) = first
    else {
        return Err(invalid("the first message does not open a change log".to_owned()));
    };
    if open.cluster_id != cluster_id {
        return Err(status(Failure::new(
            codes::cluster::WRONG_CLUSTER,
            format!(
                "the reader is of cluster {}, this node of {cluster_id}",
                open.cluster_id
            ),
        )));
    }
    let project: ProjectId = open
        .project
        .parse()
        .map_err(|e| invalid(format!("{:?} is not a project: {e}", open.project)))?;
    let from = start(&open).map_err(invalid)?;
    let (out, stream) = mpsc::channel(QUEUE_CAPACITY);
    let mut alive = interval(KEEPALIVE_INTERVAL);
    alive.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let sending = LogSender {
        requests,
        out: out.clone(),
        credit: credit(open.credit_bytes),
        alive,
        open_log: None,
        consumer: from.consumer.clone(),
    };
    tokio::spawn(async move {
        if let Err(StreamEnd::Refused(status)) = sending.run(&log_registry, &project, &from).await {
            // Nobody may be listening any more.
            let _ = out.send(Err(status)).await;
        }
    });
    Ok(ReceiverStream::new(stream))
}

fn start(open: &OpenChangeLog) -> Result<LogStart, String> {
    let position = Position::decode(&open.position)?;
    let next = match <[u8; 16]>::try_from(open.log_id.as_ref()) {
        Ok(id) => Some((LogId(id), LogSeq(open.seq))),
        Err(_) if open.log_id.is_empty() => None,
        Err(_) => return Err("the identity of a log has 16 bytes".to_owned()),
    };
    // Nodes from before logs were shared name none.
    let consumer = match open.consumer.as_str() {
        "" => "incr-sync".to_owned(),
        name => name.to_owned(),
    };
    Ok(LogStart {
        position,
        next,
        consumer,
        exact: open.exact,
    })
}

fn credit(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(MAX_CREDIT).min(MAX_CREDIT)
}

/// The reason why a stream ends before its log does.
enum StreamEnd {
    /// The reader went away.
    Gone,
    Refused(Status),
}

impl From<ChangeLogError> for StreamEnd {
    fn from(error: ChangeLogError) -> Self {
        Self::Refused(status_of(error.code(), error.to_string()))
    }
}

struct LogSender<S> {
    requests: S,
    out: mpsc::Sender<Result<ReadChangeLogResponse, Status>>,
    credit: i64,
    alive: Interval,
    open_log: Option<OpenLog>,
    consumer: String,
}

impl<S> LogSender<S>
where
    S: Stream<Item = Result<ReadChangeLogRequest, Status>> + Unpin + Send,
{
    async fn run(
        mut self,
        log_registry: &LogRegistry,
        project: &ProjectId,
        from: &LogStart,
    ) -> Result<(), StreamEnd> {
        let open_log = timeout(OPEN_TIMEOUT, log_registry.wait_for(project))
            .await
            .map_err(|_| {
                let message = format!("no Store of project {project} is up on this node");
                StreamEnd::Refused(status(Failure::new(codes::api::UNAVAILABLE, message)))
            })?;
        let mut reader = self.open(&open_log, from).await?;
        self.open_log = Some(open_log.clone());
        self.send(ReadChangeLogResponse {
            log_id: Bytes::copy_from_slice(&open_log.log_id.0),
            ..Default::default()
        })
        .await?;
        loop {
            let room = usize::try_from(self.credit).unwrap_or(0).min(MESSAGE_BYTES);
            tokio::select! {
                biased;
                () = self.out.closed() => return Err(StreamEnd::Gone),
                request = self.requests.next() => self.take(request).await?,
                read = reader.next_batch(room), if room > 0 => match read {
                    Ok(records) => self.records(records).await?,
                    Err(ChangeLogError::Closed) => return Ok(()),
                    Err(error) => return Err(error.into()),
                },
                _ = self.alive.tick() => self.send(ReadChangeLogResponse::default()).await?,
            }
        }
    }

    /// Opens the log, waiting until capture has come to the position.
    async fn open(&mut self, open_log: &OpenLog, from: &LogStart) -> Result<Box<dyn LogReader>, StreamEnd> {
        loop {
            match open_log.open_reader(from).await {
                Ok(reader) => return Ok(reader),
                Err(ChangeLogError::Closed) => {
                    let message = "the Store is being stopped";
                    return Err(StreamEnd::Refused(status(Failure::new(
                        codes::api::UNAVAILABLE,
                        message,
                    ))));
                }
                Err(ChangeLogError::PositionAhead { .. }) => {}
                Err(error) => return Err(error.into()),
            }
            tokio::select! {
                () = self.out.closed() => return Err(StreamEnd::Gone),
                request = self.requests.next() => self.take(request).await?,
                _ = self.alive.tick() => self.send(ReadChangeLogResponse::default()).await?,
                () = sleep(POSITION_POLL_INTERVAL) => {}
            }
        }
    }

    async fn take(&mut self, request: Option<Result<ReadChangeLogRequest, Status>>) -> Result<(), StreamEnd> {
        match request {
            Some(Ok(ReadChangeLogRequest { body: Some(body) })) => match body {
                Body::Credit(more) => {
                    self.credit = self.credit.saturating_add(credit(more.bytes)).min(MAX_CREDIT);
                }
                Body::Applied(applied) => {
                    if let Some(open_log) = &self.open_log
                        && let Err(failure) = open_log
                            .needs_from(&self.consumer, LogSeq(applied.needs_from))
                            .await
                    {
                        // Too much is kept then, never too little.
                        tracing::warn!("the watermark of a reader is not kept: {failure}");
                    }
                }
                Body::Open(_) => {
                    let message = "the stream is open already";
                    return Err(StreamEnd::Refused(status(Failure::new(
                        codes::api::INVALID_ARGUMENT,
                        message,
                    ))));
                }
            },
            Some(Ok(ReadChangeLogRequest { body: None })) => {
                let message = "a message of an unknown kind";
                return Err(StreamEnd::Refused(status(Failure::new(
                    codes::api::INVALID_ARGUMENT,
                    message,
                ))));
            }
            Some(Err(_)) | None => return Err(StreamEnd::Gone),
        }
        Ok(())
    }

    /// Sends records in messages of bounded size.
    async fn records(&mut self, records: Vec<LogRecord>) -> Result<(), StreamEnd> {
        let mut message = Vec::new();
        let mut size = 0;
        for record in records {
            for part in parts(record) {
                let cost = cost(&part);
                if size > 0 && size + cost > MESSAGE_BYTES + RECORD_COST {
                    self.send_with_credit(std::mem::take(&mut message), size).await?;
                    size = 0;
                }
                size += cost;
                message.push(part);
            }
        }
        self.send_with_credit(message, size).await
    }

    /// Sends a message when there is credit left; it may be overdrawn by one message.
    async fn send_with_credit(
        &mut self,
        records: Vec<ChangeLogRecord>,
        cost: usize,
    ) -> Result<(), StreamEnd> {
        while self.credit <= 0 {
            tokio::select! {
                () = self.out.closed() => return Err(StreamEnd::Gone),
                request = self.requests.next() => self.take(request).await?,
                _ = self.alive.tick() => self.send(ReadChangeLogResponse::default()).await?,
            }
        }
        self.credit = self.credit.saturating_sub_unsigned(cost as u64);
        self.send(ReadChangeLogResponse {
            records,
            ..Default::default()
        })
        .await
    }

    async fn send(&mut self, response: ReadChangeLogResponse) -> Result<(), StreamEnd> {
        self.out.send(Ok(response)).await.map_err(|_| StreamEnd::Gone)?;
        self.alive.reset();
        Ok(())
    }
}

/// The share of the reader's credit that a record uses.
pub(super) fn cost(record: &ChangeLogRecord) -> usize {
    record.payload.len() + record.position.len() + RECORD_COST
}

/// A record as one or more parts that fit into messages. The payload is shared, not copied.
fn parts(record: LogRecord) -> impl Iterator<Item = ChangeLogRecord> {
    let LogRecord {
        seq,
        flags,
        source_time_us,
        position,
        payload,
    } = record;
    let count = payload.len().div_ceil(MESSAGE_BYTES).max(1);
    (0..count).map(move |n| {
        let last = n + 1 == count;
        let end = if last {
            payload.len()
        } else {
            (n + 1) * MESSAGE_BYTES
        };
        let position = position.as_ref().filter(|_| last);
        ChangeLogRecord {
            seq: seq.0,
            flags: u32::from(flags.bits()),
            source_time_us,
            position: position.map(|p| p.as_bytes().clone()).unwrap_or_default(),
            payload: payload.slice(n * MESSAGE_BYTES..end),
            continues: !last,
        }
    })
}
