//! Reads a project's change log from whichever node runs its Store.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use oms_changelog::{EncodedPosition, LogId, LogRecord, LogSeq, RecordFlags};
use oms_core::{Backoff, Failure, Position, codes};
use oms_types::ProjectId;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::{
    CONSUMER, failure_of,
    log_registry::{LocalStream, LogRegistry},
    other_nodes::{LogConsumer, LogStart, LogStream, StoreSite, log_consumer},
};
use crate::ComponentLog;

/// Longest pause.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// Pauses after errors.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), MAX_PAUSE);

/// How long the log's node may be unreachable before the reader fails. A lost node's Store moves sooner.
const MAX_OUTAGE: Duration = Duration::from_secs(10);

/// Attempts to find a position in a log that others read, too, and that does not reach back to it.
const MAX_OPEN_ATTEMPTS: u32 = 30;

/// A handle to the change log that is currently read, for reporting which records are still needed.
#[derive(Default)]
pub(crate) struct CurrentLogHandle {
    now: Mutex<Option<ConnectedLog>>,
}

#[derive(Clone)]
struct ConnectedLog {
    log_id: LogId,
    site: StoreSite,
    consumer: Arc<dyn LogConsumer>,
}

impl CurrentLogHandle {
    fn set(&self, linked: Option<ConnectedLog>) {
        *self.now.lock() = linked;
    }

    fn get(&self) -> Option<ConnectedLog> {
        self.now.lock().clone()
    }

    /// Notifies the log that no record before this one is needed. Does nothing when that log is not the one
    /// that is read: numbers of one log mean nothing in another.
    pub(crate) async fn needs_from(&self, log_id: LogId, seq: LogSeq) -> Result<(), Failure> {
        match self.get() {
            Some(now) if now.log_id == log_id => now.consumer.needs_from(seq).await,
            _ => Ok(()),
        }
    }

    /// Describes where the log is read, for messages.
    pub(crate) fn place(&self) -> String {
        match self.get() {
            Some(now) => format!("reading the log of {}", owner(now.site)),
            None => "waiting for the log".to_owned(),
        }
    }
}

/// Names the node that holds the log, for messages.
fn owner(site: StoreSite) -> String {
    match site {
        StoreSite::On { node, .. } => format!("node {node}"),
        StoreSite::Here => "this node".to_owned(),
        StoreSite::Nowhere => "no node".to_owned(),
    }
}

/// Reads a project's change log from a position on, across restarts and moves of its Store.
///
/// Records arrive in source order without gaps. Within one log, reading resumes at the next record, even inside a
/// transaction. If the log was recreated, or was read before it was durable, record numbers are meaningless: a partly
/// delivered transaction is voided by a `TXN_ABORT` record, as a reconnecting Store does, and is delivered again in
/// full.
pub(crate) struct ResumingLogReader {
    log_registry: Arc<LogRegistry>,
    /// The project that owns the log.
    project: ProjectId,
    consumer: String,
    /// Attempts to find a position that the log does not reach back to.
    max_attempts: u32,
    current_log: Arc<CurrentLogHandle>,
    log: Arc<ComponentLog>,
    /// The last border that was handed out.
    border: TransactionBoundary,
    /// Another log must carry that very position.
    exact: bool,
    next: Option<(LogId, LogSeq)>,
    last_time_us: i64,
    /// A part of a transaction was handed out.
    within: bool,
    /// That part is void, and the reader does not know yet.
    void: bool,
    stream: Option<(StoreSite, Box<dyn LogStream>)>,
    errors: u32,
    /// The site that cannot be reached, and since when.
    outage: Option<(StoreSite, Instant)>,
}

enum TransactionBoundary {
    Known(Position),
    Encoded(EncodedPosition),
}

impl ResumingLogReader {
    /// Opens the log after a position; waits for the Store, and for the log to reach it. Unless `exact`, a transaction that
    /// began before the position may come first.
    ///
    /// # Errors
    /// `OMS-APPLY-0006` when the log does not reach back to the position, `OMS-API-0009` when its node stays unreachable;
    /// others that do not pass by themselves.
    pub(crate) async fn open(
        log_registry: Arc<LogRegistry>,
        project: ProjectId,
        reader: &ProjectId,
        from: &Position,
        exact: bool,
        current_log: Arc<CurrentLogHandle>,
        log: Arc<ComponentLog>,
    ) -> Result<Self, Failure> {
        let mut reader = Self {
            log_registry,
            consumer: log_consumer(&project, reader),
            max_attempts: 0,
            project,
            current_log,
            log,
            border: TransactionBoundary::Known(from.clone()),
            exact,
            next: None,
            last_time_us: 0,
            within: false,
            void: false,
            stream: None,
            errors: 0,
            outage: None,
        };
        reader.connect().await?;
        // A position that was found once and is gone means that the log was recreated meanwhile.
        reader.max_attempts = MAX_OPEN_ATTEMPTS;
        Ok(reader)
    }

    /// Opens the log at the position that the metadata records as this reader's need. The Store of a shared log may learn of
    /// that need only now, and then recreates the log.
    ///
    /// # Errors
    /// As [`ResumingLogReader::open`].
    pub(crate) async fn open_needed(
        log_registry: Arc<LogRegistry>,
        project: ProjectId,
        reader: &ProjectId,
        from: &Position,
        exact: bool,
        current_log: Arc<CurrentLogHandle>,
        log: Arc<ComponentLog>,
    ) -> Result<Self, Failure> {
        let mut attempts = 0;
        loop {
            let shared = project != *reader;
            match Self::open(
                log_registry.clone(),
                project.clone(),
                reader,
                from,
                exact,
                current_log.clone(),
                log.clone(),
            )
            .await
            {
                Err(failure)
                    if shared
                        && failure.code() == codes::apply::POSITION_BEHIND_STORE
                        && attempts < MAX_OPEN_ATTEMPTS =>
                {
                    attempts += 1;
                    sleep(MAX_PAUSE).await;
                }
                opened => return opened,
            }
        }
    }

    /// For a number that the last read gave: its log, and a number at or before it that will keep its meaning there.
    pub(crate) fn lasting(&self, seq: LogSeq) -> Option<(LogId, LogSeq)> {
        let (_, stream) = self.stream.as_ref()?;
        Some((
            stream.log_id(),
            stream.unconfirmed().map_or(seq, |first| first.min(seq)),
        ))
    }

    /// The next records: at least one. Not cancel safe: the reader then reconnects.
    ///
    /// # Errors
    /// As [`ResumingLogReader::open`]. Everything else is waited for.
    pub(crate) async fn next_batch(&mut self, max_bytes: usize) -> Result<Vec<LogRecord>, Failure> {
        loop {
            if std::mem::take(&mut self.void) {
                self.within = false;
                return Ok(vec![self.abort_record()]);
            }
            let Some((site, stream)) = &mut self.stream else {
                self.connect().await?;
                continue;
            };
            let left = self.log_registry.others().store_left(&self.project, *site);
            // Records that are there go first: what was read needs not be sent again.
            let read = tokio::select! {
                biased;
                read = stream.next_batch(max_bytes) => read,
                () = left => {
                    self.disconnect();
                    continue;
                }
            };
            match read {
                Ok(records) => {
                    let log_id = stream.log_id();
                    self.note(log_id, &records);
                    return Ok(records);
                }
                Err(failure) => {
                    let site = *site;
                    self.disconnect();
                    self.pause(site, failure).await?;
                }
            }
        }
    }

    /// Records the resume position.
    fn note(&mut self, log_id: LogId, records: &[LogRecord]) {
        if let Some(position) = records.iter().rev().find_map(|record| record.position.as_ref()) {
            self.border = TransactionBoundary::Encoded(position.clone());
        }
        if let Some(record) = records.last() {
            let ends = record.position.is_some() || record.flags.has(RecordFlags::TXN_ABORT);
            self.within = !ends;
            self.next = Some((log_id, record.seq.next()));
            self.last_time_us = record.source_time_us;
        }
        self.errors = 0;
    }

    fn abort_record(&self) -> LogRecord {
        LogRecord {
            // Nobody keeps the number of a record without a position.
            seq: LogSeq::NONE,
            flags: RecordFlags::TXN_ABORT,
            source_time_us: self.last_time_us,
            position: None,
            payload: Bytes::new(),
        }
    }

    fn disconnect(&mut self) {
        let stream = self.stream.take();
        if stream.is_some_and(|(_, stream)| stream.unconfirmed().is_some()) {
            self.next = None;
            self.void |= self.within;
        }
        self.current_log.set(None);
    }

    fn start(&self) -> Result<LogStart, Failure> {
        Ok(LogStart {
            position: match &self.border {
                TransactionBoundary::Known(position) => position.clone(),
                TransactionBoundary::Encoded(position) => position.decode().map_err(failure_of)?,
            },
            next: self.next,
            consumer: self.consumer.clone(),
            exact: self.exact,
        })
    }

    async fn connect(&mut self) -> Result<(), Failure> {
        loop {
            let from = self.start()?;
            let others = self.log_registry.others();
            let site = others.store_site(&self.project);
            let opening = async {
                match site {
                    StoreSite::Here => {
                        LocalStream::open(self.log_registry.wait_for(&self.project).await, &from).await
                    }
                    StoreSite::On { .. } => others.open_log(&self.project, site, &from).await,
                    StoreSite::Nowhere => std::future::pending().await,
                }
            };
            let opened = tokio::select! {
                opened = opening => opened,
                () = others.store_left(&self.project, site) => continue,
            };
            match opened {
                Ok(stream) => {
                    self.begin(site, stream);
                    return Ok(());
                }
                // Heartbeats and a void transaction after the applied position may have been reclaimed: the position decides.
                Err(failure) if failure.code() == codes::store::POSITION_PURGED && self.next.is_some() => {
                    self.next = None;
                    self.void |= self.within;
                }
                Err(failure) => self.pause(site, failure).await?,
            }
        }
    }

    fn begin(&mut self, site: StoreSite, stream: Box<dyn LogStream>) {
        let log_id = stream.log_id();
        self.current_log.set(Some(ConnectedLog {
            log_id,
            site,
            consumer: stream.consumer(),
        }));
        let another = self.next.is_some_and(|(known, _)| known != log_id);
        if another {
            self.next = None;
            self.void |= self.within;
        }
        if another || self.errors > 0 {
            let recreated = if another { ", which was recreated" } else { "" };
            self.log.info(format!("{}{recreated}", self.current_log.place()));
        }
        self.stream = Some((site, stream));
        self.outage = None;
    }

    /// How long another node has been unreachable, if this failure says that it is.
    fn outage_of(&mut self, site: StoreSite, failure: &Failure) -> Option<Duration> {
        let is_unreachable =
            matches!(site, StoreSite::On { .. }) && failure.code() == codes::api::UNAVAILABLE;
        let earlier = self.outage.filter(|(known, _)| *known == site);
        self.outage = is_unreachable.then(|| earlier.unwrap_or((site, Instant::now())));
        self.outage.map(|(_, since)| since.elapsed())
    }

    /// Waits a while before the next attempt; gives back what no attempt can fix.
    async fn pause(&mut self, site: StoreSite, failure: Failure) -> Result<(), Failure> {
        let may_come = self.consumer != CONSUMER && self.errors < self.max_attempts;
        if failure.code() == codes::store::POSITION_PURGED && !may_come {
            let border = self.start()?.position;
            return Err(Failure::new(
                codes::apply::POSITION_BEHIND_STORE,
                format!("{border}: {}", failure.detail()),
            ));
        }
        if self.exact && failure.code() == codes::store::POSITION_UNKNOWN {
            // Not waited for: the next log begins at the checkpoint, which may be before the border.
            let message = "the change log has other polling cycles than were applied, and is begun again";
            return Err(Failure::new(codes::src::TRANSIENT, message));
        }
        if !failure.is_transient() && failure.code() != codes::store::POSITION_PURGED {
            return Err(failure);
        }
        // The supervisor shows the error, and has the component moved to a node that may reach the log.
        if let Some(lasting) = self
            .outage_of(site, &failure)
            .filter(|lasting| *lasting >= MAX_OUTAGE)
        {
            let context = format!("the change log of {}", owner(site));
            return Err(failure.context(context).lasting_for(lasting));
        }
        if self.errors == 0 && failure.code() != codes::store::POSITION_AHEAD {
            self.log.warn(format!(
                "the change log of {} cannot be read: {failure}; trying again",
                owner(site)
            ));
        }
        let pause = BACKOFF.pause(self.errors);
        self.errors = self.errors.saturating_add(1);
        tokio::select! {
            () = sleep(pause) => {}
            () = self.log_registry.others().store_left(&self.project, site) => {}
        }
        Ok(())
    }
}
