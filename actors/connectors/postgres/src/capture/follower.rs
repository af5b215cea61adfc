//! The task that reads the replication connection and answers the server.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use oms_core::{CapturedRecord, Failure, LsnPosition, codes};
use tokio::{
    sync::mpsc,
    time::{Instant, MissedTickBehavior, interval, timeout},
};

use super::{
    assembler::RecordAssembler,
    continuity::OverlapCheck,
    generated::GeneratedValues,
    large_objects::LargeObjectReader,
    other_relations,
    slot::SchemaWatcher,
    standby_guard::StandbyGuard,
    wal::{self, WalEnd},
};
use crate::connection::{ReplicationConnection, Session, WalMessage};

/// The interval between status updates while the end of the log has not been reached.
const STATUS_INTERVAL: Duration = Duration::from_millis(250);
/// The interval between polls of the end of the log and of the catalogue.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A look that takes longer means that the server is gone. Less than the default `wal_sender_timeout`.
const POLL_TIMEOUT: Duration = Duration::from_secs(45);

type RecordSender = mpsc::Sender<Result<Vec<CapturedRecord>, Failure>>;

/// Reads the replication stream, sends its records on and reports progress to the server.
pub(super) struct ReplicationWorker {
    session: Session,
    replication: ReplicationConnection,
    watch: SchemaWatcher,
    pub(super) assembler: RecordAssembler,
    generated: GeneratedValues,
    large_objects: LargeObjectReader,
    /// The remaining messages of the last buffer.
    pending: VecDeque<WalMessage>,
    /// Until continuity is proven, no record is given and the slot does not advance.
    overlap: Option<OverlapCheck>,
    /// The server has sent everything before it.
    received: u64,
    confirmed: Arc<AtomicU64>,
    standby_guard: StandbyGuard,
    reported: u64,
    /// The relation that the server has described last.
    described: u32,
    /// The catalogue was last seen with all commits before this LSN.
    seen: u64,
    looked: Instant,
    /// An end of the log that has not been reached yet. When it is, all that was committed by its time has been sent.
    awaited: Option<WalEnd>,
    /// The latest time of which that is known.
    complete_us: i64,
    /// The LSN of the last heartbeat, and when it was given.
    beaten: (u64, Instant),
    /// Relations of the publication whose changes are left out.
    pub(super) other_relations: BTreeSet<u32>,
}

impl ReplicationWorker {
    pub(super) fn new(
        session: Session,
        replication: ReplicationConnection,
        watch: SchemaWatcher,
        from: LsnPosition,
        overlap: Option<OverlapCheck>,
        confirmed: Arc<AtomicU64>,
    ) -> Self {
        Self {
            session,
            replication,
            watch,
            assembler: RecordAssembler::new(from),
            generated: GeneratedValues::default(),
            large_objects: LargeObjectReader::default(),
            pending: VecDeque::new(),
            overlap,
            received: from.lsn,
            confirmed,
            standby_guard: StandbyGuard::default(),
            reported: 0,
            described: 0,
            seen: 0,
            looked: Instant::now(),
            awaited: None,
            complete_us: 0,
            beaten: (from.lsn, Instant::now()),
            other_relations: BTreeSet::new(),
        }
    }

    /// Sends records until an error, which is sent last.
    pub(super) async fn run(mut self, sender: RecordSender) {
        let Err(failure) = self.follow(&sender).await;
        // The receiver may be gone.
        let _ = sender.send(Err(failure)).await;
    }

    async fn follow(&mut self, sender: &RecordSender) -> Result<!, Failure> {
        let mut tick = interval(STATUS_INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        self.poll_schema().await?;
        loop {
            if self.pending.is_empty() {
                self.pending = self.buffered().await?.into();
            }
            // With large objects, a buffer of short messages may become records of any size.
            while (self.assembler.records.is_empty() || !self.session.values.has_large_objects())
                && let Some(message) = self.pending.pop_front()
            {
                self.take(message).await?;
            }
            // Nothing more is read until the records are taken, which bounds memory; the server is answered all the same.
            let has_records = !self.assembler.records.is_empty();
            tokio::select! {
            filled = self.replication.fill(), if !has_records => filled?,
            permit = sender.reserve(), if has_records => {
            let permit = permit.map_err(|_| Failure::new(codes::src::UNREACHABLE, "the capture was closed"))?;
            permit.send(Ok(std::mem::take(&mut self.assembler.records)));
            }
            _ = tick.tick() => {
            let looks = self.looked.elapsed() >= POLL_INTERVAL;
            if looks {
            self.poll_schema().await?;
            }
            if looks || self.awaited.is_some() {
            self.report(!has_records).await?;
            }
            }
            }
        }
    }

    /// The messages that have been received, with the values of generated columns.
    async fn buffered(&mut self) -> Result<Vec<WalMessage>, Failure> {
        let mut messages = Vec::new();
        while let Some(message) = self
            .replication
            .buffered()
            .map_err(|failure| self.explain_encoding(failure))?
        {
            if let WalMessage::Data(data, _) = &message
                && let [b'R', a, b, c, d, ..] = **data
            {
                self.described = u32::from_be_bytes([a, b, c, d]);
            }
            messages.push(message);
        }
        if !messages.is_empty() {
            let completing = Box::pin(self.generated.complete(&self.session, &mut messages));
            let late = |_| Failure::new(codes::src::UNREACHABLE, "no answer about generated columns");
            timeout(POLL_TIMEOUT, completing).await.map_err(late)??;
        }
        Ok(messages)
    }

    /// The server names no table when it cannot convert a text. After a restart, the last one that it has described is the likely one.
    fn explain_encoding(&self, failure: Failure) -> Failure {
        match self.watch.table_of(self.described, 0).filter(|_| failure.is_server_error("22P05")) {
Some((table, _)) => Failure::new(failure.code(), format!("a change, probably of {table}, has a text that cannot be read as UTF-8; correct it at the source, then `omsnode project restart-capture`, `verify` and `repair`")).with_fields_of(&failure),
None => failure }
    }

    async fn take(&mut self, mut message: WalMessage) -> Result<(), Failure> {
        if let WalMessage::Data(data, _) = &mut message
            && !other_relations::remove(data, &self.other_relations)
        {
            return Ok(());
        }
        if let Some(overlap) = &mut self.overlap {
            match &message {
                WalMessage::Data(data, _) if !overlap.ends_with(data)? => {
                    // A relation is described once. One that is no longer known stops capture only if it changes again.
                    if data.first() == Some(&b'R') {
                        let table_of = |relation| self.watch.table_of(relation, 0);
                        self.large_objects.describe(data, &self.session.values, &table_of);
                        let _ = self
                            .assembler
                            .take(data, &|relation| self.watch.table_of(relation, 0));
                    }
                    return Ok(());
                }
                WalMessage::Keepalive { sent, .. } if !overlap.ends_at(*sent)? => return Ok(()),
                _ => self.overlap = None,
            }
        }
        match message {
            WalMessage::Data(data, lsn) => {
                let commit = self.assembler.pending_commit_lsn().unwrap_or_default();
                // The server describes a relation before its first change, and again after each DDL on it.
                if let [b'R', a, b, c, d, ..] = *data {
                    if commit >= self.seen {
                        self.poll_schema().await?;
                    }
                    self.watch
                        .note_change(&self.session, u32::from_be_bytes([a, b, c, d]), commit)
                        .await?;
                }
                let data = self.large_objects.fill(&self.session, data).await?;
                let table_of = |relation| self.watch.table_of(relation, commit);
                self.large_objects
                    .describe(&data, &self.session.values, &table_of);
                self.assembler.message_lsn = lsn;
                self.assembler.take(&data, &table_of)?;
                if let Some(record) = self.assembler.records.last() {
                    self.complete_us = self.complete_us.max(record.source_time_us);
                }
            }
            WalMessage::Keepalive { sent, wants_reply } => {
                self.received = self.received.max(sent);
                if self.assembler.pending_commit_lsn().is_none() {
                    self.heartbeat_if_due(sent);
                }
                if wants_reply {
                    self.report(false).await?;
                }
            }
        }
        Ok(())
    }

    /// Gives a heartbeat when the awaited end is reached, and now and then on the way through WAL of other tables.
    fn heartbeat_if_due(&mut self, sent: u64) {
        let reached = self.awaited.take_if(|end| end.position.lsn <= sent);
        if let Some(end) = reached {
            self.complete_us = self.complete_us.max(end.time_us);
        }
        if reached.is_some() || (sent > self.beaten.0 && self.beaten.1.elapsed() >= 2 * POLL_INTERVAL) {
            self.assembler.heartbeat(sent, self.complete_us);
            self.beaten = (sent, Instant::now());
        }
    }

    async fn poll_schema(&mut self) -> Result<(), Failure> {
        let looking = async {
            let confirmed = self.confirmed.load(Ordering::Relaxed);
            self.standby_guard.advance(&self.session, confirmed).await?;
            Ok((
                wal::reachable_end(&self.session).await?,
                self.watch.poll_changes(&self.session).await?,
            ))
        };
        let late = |_| {
            Err(Failure::new(
                codes::src::UNREACHABLE,
                format!("no answer within {} s", POLL_TIMEOUT.as_secs()),
            ))
        };
        let (end, redefinitions) = timeout(POLL_TIMEOUT, Box::pin(looking))
            .await
            .unwrap_or_else(late)?;
        self.assembler.queue_redefinitions(redefinitions);
        self.awaited.get_or_insert(end);
        (self.seen, self.looked) = (end.position.lsn, Instant::now());
        Ok(())
    }

    async fn report(&mut self, wants_reply: bool) -> Result<(), Failure> {
        let confirmed = self.standby_guard.reportable();
        if confirmed > self.reported && self.overlap.is_none() {
            // A later write position would acknowledge commits under `synchronous_commit = remote_write`.
            self.replication.report(confirmed, confirmed, false).await?;
            self.reported = confirmed;
        }
        // The last word is always "no flush position": with one that lags, the server would wait for it when it shuts down.
        // Without one, the connection is no candidate for a synchronous standby either.
        self.replication.report(self.received, 0, wants_reply).await
    }
}
