//! The Store component: captures the source's log into the change log on local disk.

pub(crate) mod captured_log;
mod detection_report;
mod idle_log;
pub(crate) mod primary_watch;
mod recorder;
mod retention;
pub(crate) mod shared_store;
mod store_log;

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    pin::pin,
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use oms_changelog::{ChangeLog, NewRecord, RetentionPolicy};
use oms_connector::DataSource;
use oms_core::{ComponentId, ComponentKind, Failure, Position, RecordFlags, Sink, Source, codes};
use tokio::{
    sync::{Semaphore, mpsc},
    time::{Instant, interval, sleep},
};

use self::{
    captured_log::{note_capture, with_log_node},
    idle_log::IdleLog,
    primary_watch::PrimaryWatch,
    recorder::{BufferedRecord, CaptureWriter},
};
use crate::{
    Behavior, Context, LiveOption, Metadata, ReportedFact, RunCompletion,
    change_log::{
        CONSUMER,
        continuity::{AppliedCheck, until_reset},
        failure_of,
        log_registry::{LogRegistry, OpenLog},
    },
    table_sync::copy::stopped_sync::StoppedSync,
};

/// Bytes that may be between the network and the disk.
const IN_FLIGHT: usize = 32 << 20;
/// Records of one commit, at most.
const MAX_COMMIT_RECORDS: usize = 4_096;
/// The interval between checks of the log's readers and of free disk space.
const RETENTION_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often a polled source's method is shown.
const DETECTION_INTERVAL: Duration = Duration::from_secs(1);
/// How often the applied position is confirmed to a source that waits for it.
const CONFIRM_INTERVAL: Duration = Duration::from_millis(50);
/// How long a record that is previewed waits for others to share its commit.
const PREVIEW_COMMIT_DELAY: Duration = Duration::from_millis(20);

/// The settings of a [`Store`].
#[derive(Clone, Debug)]
pub struct StoreSettings {
    /// Directory of the change log.
    pub dir: PathBuf,
    /// First half of the identity of the project's change logs; the other half is made with each.
    pub log_family: [u8; 8],
    /// Free bytes that are left to others on the disk.
    pub reserve_bytes: u64,
    /// How long records are kept after they were applied.
    pub retention: Duration,
    /// The start position of capture, if it was recorded already. Never changes.
    pub start: Option<Position>,
    /// Without a start: the time from which on changes are wanted, in microseconds since 1970; `None`: from now on.
    pub start_at_us: Option<i64>,
    /// The requested start as a position in the source's notation.
    pub start_position: Option<String>,
    /// The position that incremental synchronization has recorded as applied, if any: a recreated log
    /// begins here.
    pub applied: Option<Position>,
    /// For a log that several projects read: who they are, instead of `applied`. `None`: the project's own log.
    pub readers: Option<LiveOption<LogReaders>>,
}

/// The projects that read a shared change log, according to the metadata.
#[derive(Clone, Debug, Default)]
pub struct LogReaders {
    /// By the name that the log knows each by ([`log_consumer`](crate::change_log::other_nodes::log_consumer)): after which position it needs every
    /// change. `None`: that is not decided yet.
    pub needs: BTreeMap<String, Option<Position>>,
    /// The longest time that any of them wants records to be kept after they were applied.
    pub retention: Duration,
}

impl LogReaders {
    /// The needed positions, earliest first.
    ///
    /// # Errors
    /// `OMS-APPLY-0009` for positions that do not compare.
    fn positions(&self) -> Result<Vec<Position>, Failure> {
        let mut all: Vec<Position> = Vec::new();
        for position in self.needs.values().flatten() {
            let mut at = all.len();
            for (i, other) in all.iter().enumerate() {
                match position.partial_cmp(other) {
                    None => {
                        let what = format!("{position} and {other}, which readers of one change log need");
                        return Err(Failure::new(codes::apply::POSITION_NOT_COMPARABLE, what));
                    }
                    Some(Ordering::Less) => at = at.min(i),
                    Some(_) => {}
                }
            }
            all.insert(at, position.clone());
        }
        Ok(all)
    }
}

/// Captures a source's log.
///
/// Order: that of the source. Durability: a record is acknowledged to the source, and readable on other nodes, only
/// when it is durable; on this node it may be read slightly earlier if the source can deliver it again. Restart:
/// resumes after the last complete transaction in the log; the durable part of an incomplete transaction is voided in
/// the log. The start position is durable in the log before it is reported, and reported before the component counts as
/// running.
///
/// If the node has no log, or one that lacks needed records, a new log is created at the applied position or at the
/// start position (`store_log`).
///
/// The report precedes each connection to the source. A former owner's report is rejected, and an owner that is cut off
/// from the metadata cannot make one, so neither reads the source's log alongside its successor.
pub struct Store {
    source: Arc<dyn Source>,
    log_registry: Arc<LogRegistry>,
    settings: StoreSettings,
    idle: IdleLog,
    /// Found once: later runs must not report a later position as the start.
    start: OnceLock<Position>,
    recreates_log: Option<LiveOption<bool>>,
    starts_at_present: bool,
    restarted_server: Option<DataSource>,
    moves_checkpoint: Option<(Arc<dyn Sink>, StoppedSync)>,
    imported: Option<LiveOption<Option<Position>>>,
    applied: Option<LiveOption<Option<Position>>>,
    awaits_apply: bool,
    keeps_slot: Option<LiveOption<bool>>,
    slot_limit: Option<LiveOption<Option<Position>>>,
    primary: Option<PrimaryWatch>,
    notes_node: Option<Metadata>,
}

impl Store {
    /// A Store of a source; readers find its log in the registry.
    pub fn new(source: Arc<dyn Source>, log_registry: Arc<LogRegistry>, settings: StoreSettings) -> Self {
        Self {
            source,
            log_registry,
            settings,
            idle: IdleLog::default(),
            start: OnceLock::new(),
            recreates_log: None,
            starts_at_present: false,
            restarted_server: None,
            moves_checkpoint: None,
            imported: None,
            applied: None,
            awaits_apply: false,
            keeps_slot: None,
            slot_limit: None,
            primary: None,
            notes_node: None,
        }
    }

    /// While `wanted` is true, starts a new log at the present if the source has lost the changes after the current log:
    /// incremental synchronization then makes up for what is missing. Otherwise it stops.
    #[must_use]
    pub fn recreating_log(mut self, wanted: LiveOption<bool>) -> Self {
        self.recreates_log = Some(wanted);
        self
    }

    /// Without a recorded start, begins at the present, whatever log is on the disk.
    #[must_use]
    pub fn starting_at_present(self, starts_at_present: bool) -> Self {
        Self {
            starts_at_present,
            ..self
        }
    }

    /// Restarts capture where this server's history leaves the applied one, so that no commit after its promotion or restore is skipped.
    pub(crate) fn starting_with_server(mut self, server: Option<DataSource>) -> Self {
        self.restarted_server = server;
        self
    }

    /// The position at which capture restarts.
    async fn restart_position(&self, context: &Context) -> Result<Position, Failure> {
        let Some(server) = &self.restarted_server else {
            return self.source.start_position().await;
        };
        let sync = ComponentId::new(context.id.project().clone(), ComponentKind::IncrSync);
        if let Some((sink, _)) = &self.moves_checkpoint
            && let Some(checkpoint) = sink.applied(&sync).await?
        {
            // A link commits in log order.
            let mut applied = checkpoint
                .newest
                .0
                .map_or(checkpoint.watermark.position, |(_, end)| end);
            if let Some(positions) = self.source.extensions().named_positions {
                applied = positions.shared_position(&applied).await?.unwrap_or(applied);
            }
            match self.source.check_continuity(&applied).await {
                Err(failure) if failure.code() == codes::src::LOG_DIVERGED => {}
                checked => {
                    return checked
                        .and(self.source.check_position(&applied).await)
                        .map(|()| applied);
                }
            }
        }
        match server.started_at().await? {
            Some(seconds) => self.source.position_at(seconds.saturating_mul(1_000_000)).await,
            None => Err(Failure::new(
                codes::src::LOG_DIVERGED,
                "the source went back in time, and does not tell where its new history begins",
            )),
        }
    }

    /// Moves the destination's checkpoint to a new start before it reports that start.
    pub(crate) fn moving_checkpoint(mut self, sync: Option<(Arc<dyn Sink>, StoppedSync)>) -> Self {
        self.moves_checkpoint = sync;
        self
    }

    /// Also checks continuity up to the end of full import, whose rows may be ahead of the log.
    pub(crate) fn after_import(mut self, end: LiveOption<Option<Position>>) -> Self {
        self.imported = Some(end);
        self
    }

    /// Confirms to the source the position that incremental synchronization has recorded as applied ([`oms_core::Capture::confirm`]).
    /// `awaited`: the source sends no more until it has heard.
    #[must_use]
    pub fn confirming(mut self, applied: LiveOption<Option<Position>>, awaited: bool) -> Self {
        (self.applied, self.awaits_apply) = (Some(applied), awaited);
        self
    }

    /// Neither advances nor drops a replication slot while this is true: somebody else reads from it.
    #[must_use]
    pub fn keeping_slot(mut self, wanted: LiveOption<bool>) -> Self {
        self.keeps_slot = Some(wanted);
        self
    }

    /// Advances a replication slot no further than this position, while there is one.
    #[must_use]
    pub fn limiting_slot(mut self, limit: LiveOption<Option<Position>>) -> Self {
        self.slot_limit = Some(limit);
        self
    }

    /// Captures only while no other server of the source is writable.
    #[must_use]
    pub fn watching(self, primary: Option<PrimaryWatch>) -> Self {
        Self { primary, ..self }
    }

    /// Records its node whenever it has reached the source, so that an emergency cut-over finds the log.
    pub(crate) fn noting_node(self, notes_node: Option<Metadata>) -> Self {
        Self { notes_node, ..self }
    }

    async fn other_primary(&self) -> Failure {
        match &self.primary {
            Some(watch) => watch.until_replaced().await,
            None => std::future::pending().await,
        }
    }

    fn keeps_slot(&self) -> bool {
        self.keeps_slot.as_ref().is_some_and(LiveOption::now)
    }

    fn recreates_log(&self) -> bool {
        self.recreates_log.as_ref().is_some_and(LiveOption::now)
    }

    /// Removes the directory of a change log that no Store will use again, with everything in it. Idempotent.
    ///
    /// # Errors
    /// `OMS-STORE-0003` when the log is open, `OMS-STORE-0006` when the disk refuses.
    pub async fn discard(dir: &Path) -> Result<(), Failure> {
        store_log::discard_unused(dir).await
    }

    async fn capture(&self, context: &Context, open_log: &OpenLog) -> Result<(), Failure> {
        // A source that is idle sends heartbeats, so there always is work.
        context.progress.advance();
        let log = &open_log.log;
        // The last run may have ended at a full disk.
        self.reclaim(context, open_log).await?;
        let mut writer = log.writer().await.map_err(failure_of)?;
        if writer.open_transaction().is_some() {
            writer
                .append(vec![NewRecord::abort(0)])
                .await
                .map_err(failure_of)?;
        }
        writer.commit().await.map_err(failure_of)?;
        let from = log.resume_position().map_err(failure_of)?;
        self.source.check_continuity(&from).await?;
        if let Some(end) = self
            .imported
            .as_ref()
            .and_then(LiveOption::now)
            .filter(|end| *end > from)
        {
            self.source.check_continuity(&end).await?;
        }
        if self.settings.start.is_some() {
            // Not sooner: a slot that is created again in a shorter log would seem to hold all changes.
            self.source.prepare().await?;
        }
        self.source.check_position(&from).await?;
        if let Some(metadata) = &self.notes_node {
            note_capture(metadata, context).await?;
        }
        context.log.info(format!("capturing from {from}"));
        let mut capture = self.source.open_capture(&from).await?;

        // A reader ahead of a shared log would have it recreated for all others, too.
        let previewed = capture.is_repeatable() && self.settings.readers.is_none();
        let preview = previewed.then_some(&open_log.preview);

        let (sender, mut receiver) = mpsc::channel::<BufferedRecord>(MAX_COMMIT_RECORDS);
        let (acknowledge, mut acknowledged) = mpsc::channel::<Position>(1);
        let budget = Arc::new(Semaphore::new(IN_FLIGHT >> 10));
        let mut confirm = interval(if self.awaits_apply {
            CONFIRM_INTERVAL
        } else {
            RETENTION_CHECK_INTERVAL
        });
        let mut report_detection = interval(DETECTION_INTERVAL);
        let mut detection_reporter = detection_report::DetectionReporter::default();
        let mut applied_check = AppliedCheck::new(from, self.settings.applied.as_ref());
        let reading = async move {
            loop {
                tokio::select! {
                    record = capture.next() => {
                        let record = record?;
                        // Before any later position is stored, because a capture from there would not find the crash again.
                        if record.flags.has(RecordFlags::AFTER_CRASH) {
                            report_crash(context).await?;
                        }
                        if record.flags.has(RecordFlags::CONTEXT) {
                            continue;
                        }
                        let cost = ((record.payload.len() >> 10) + 1).min(IN_FLIGHT >> 10);
                        let permit = budget.clone().acquire_many_owned(u32::try_from(cost).unwrap_or(u32::MAX)).await
                            .map_err(|e| Failure::new(codes::store::IO, e.to_string()))?;
                        if sender.send((record, permit)).await.is_err() {
                            return Ok(());
                        }
                    }
                    _ = confirm.tick(), if self.applied.is_some() => {
                        // In this order: a state that has a position after a switchover's stop has the switchover, too.
                        if let Some(applied) = self.applied.as_ref().and_then(LiveOption::now) && !self.keeps_slot() {
                            applied_check.check(&applied, &*self.source, &**log).await?;
                            let limit = self.slot_limit.as_ref().and_then(LiveOption::now);
                            capture.confirm(limit.as_ref().filter(|limit| **limit < applied).unwrap_or(&applied));
                        }
                    }
                    _ = report_detection.tick() => detection_reporter.publish(context, &*capture),
                    Some(position) = acknowledged.recv() => capture.acknowledge(&position).await?,
                }
            }
        };
        let mut recorder = CaptureWriter::new(context, writer, preview, acknowledge);
        // The writer goes first when both are ready: what was read is made durable before the end.
        let ended = tokio::select! {
            biased;
            written = self.write(context, open_log, &mut recorder, &mut receiver) => written,
            read = reading => read,
            failure = self.other_primary() => Err(failure),
            failure = until_reset(&*self.source, &**log) => Err(failure),
            () = open_log.misaligned.cancelled() => {
                Err(Failure::new(codes::src::TRANSIENT, "no polling cycle of the change log ends at the applied position"))
            }
            never = retention::publish(context, &*self.source, &**log) => match never {},
        };
        let ended = ended.and(recorder.finish().await);
        // To a running dump, a log that is reset may look purged.
        if ended.as_ref().is_err_and(|f| f.code() == codes::src::LOG_PURGED)
            && let Ok(at @ Position::Binlog(_)) = log.resume_position()
            && let Err(failure) = self.source.check_continuity(&at).await
            && failure.code() == codes::src::LOG_DIVERGED
        {
            return Err(failure);
        }
        ended
    }

    async fn write(
        &self,
        context: &Context,
        open_log: &OpenLog,
        recorder: &mut CaptureWriter<'_>,
        receiver: &mut mpsc::Receiver<BufferedRecord>,
    ) -> Result<(), Failure> {
        // Grows with the load: a node may have a hundred Stores at rest.
        let mut buffered = Vec::new();
        let mut sweep = interval(Duration::from_secs(30));
        let mut look = interval(RETENTION_CHECK_INTERVAL);
        let mut due = pin!(sleep(PREVIEW_COMMIT_DELAY));
        let mut served = BTreeSet::new();
        loop {
            let waiting = recorder.is_open();
            tokio::select! {
                () = context.cancel.cancelled() => return Ok(()),
                _ = look.tick() => {
                    self.serve(context, open_log, &mut served).await?;
                    self.reclaim(context, open_log).await?;
                }
                _ = sweep.tick() => {
                    recorder.commit().await?;
                    self.sweep(context, open_log).await?;
                }
                () = &mut due, if waiting => recorder.commit().await?,
                got = receiver.recv_many(&mut buffered, MAX_COMMIT_RECORDS) => {
                    if got == 0 {
                        return Ok(());
                    }
                    recorder.take(buffered.drain(..)).await?;
                    if !waiting && recorder.is_open() {
                        due.as_mut().reset(Instant::now() + PREVIEW_COMMIT_DELAY);
                    }
                }
            }
        }
    }

    /// Keeps what new readers need and forgets those that are gone.
    ///
    /// # Errors
    /// `OMS-SRC-0013` when a reader needs what the log does not hold and the source still does: the next run begins a log with it.
    async fn serve(
        &self,
        context: &Context,
        open_log: &OpenLog,
        served: &mut BTreeSet<String>,
    ) -> Result<(), Failure> {
        let Some(readers) = self.settings.readers.as_ref().map(LiveOption::now) else {
            return Ok(());
        };
        let log = &open_log.log;
        let known = log.consumers();
        for gone in known.keys().filter(|name| !readers.needs.contains_key(*name)) {
            log.remove_consumer(gone).await.map_err(failure_of)?;
            context.log.info(format!("{gone} reads the log no more"));
        }
        for (name, needs) in &readers.needs {
            if !known.contains_key(name) {
                let all = log.stats().first_seq;
                log.set_low_watermark(name, all).await.map_err(failure_of)?;
                context.log.info(format!("{name} reads the log, too"));
            }
            let Some(position) = needs.as_ref().filter(|_| !served.contains(name)) else {
                continue;
            };
            if store_log::missing_reason(&**log, position).await?.is_some() {
                match self.source.check_position(position).await {
                    Ok(()) => {
                        let what = format!(
                            "{name} needs the changes after {position}, which this log does not hold"
                        );
                        return Err(Failure::new(codes::src::TRANSIENT, what));
                    }
                    // That reader stops by itself, and the others continue.
                    Err(failure) if store_log::is_gone(&failure) => {}
                    Err(failure) => return Err(failure),
                }
            }
            served.insert(name.clone());
        }
        Ok(())
    }

    /// Gives up applied changes if the disk is short of room. It goes by the positions in the metadata, because the next run
    /// would discard a log that does not reach back to them.
    async fn reclaim(&self, context: &Context, open_log: &OpenLog) -> Result<(), Failure> {
        let needs = match &self.settings.readers {
            Some(readers) => readers.now().needs,
            None => [(
                CONSUMER.to_owned(),
                self.applied.as_ref().and_then(LiveOption::now),
            )]
            .into(),
        };
        let Some(applied) = needs.into_iter().map(|(name, at)| Some((name, at?))).collect() else {
            return Ok(());
        };
        let removed = open_log.log.reclaim(applied).await.map_err(failure_of)?;
        if removed.segments > 0 {
            context.log.info(format!(
                "the disk is short of room: removed {} bytes of applied changes before the end of their retention",
                removed.bytes
            ));
        }
        Ok(())
    }

    async fn sweep(&self, context: &Context, open_log: &OpenLog) -> Result<(), Failure> {
        let retention = match &self.settings.readers {
            Some(readers) => readers.now().retention,
            None => self.settings.retention,
        };
        let policy = RetentionPolicy {
            min_age_us: i64::try_from(retention.as_micros()).unwrap_or(i64::MAX),
            max_bytes: u64::MAX,
        };
        let now_us = context.clock.now_ms().saturating_mul(1_000);
        let retained = open_log.log.retain(now_us, policy).await.map_err(failure_of)?;
        if retained.segments > 0 {
            context.log.info(format!(
                "removed {} applied segments, {} bytes",
                retained.segments, retained.bytes
            ));
        }
        Ok(())
    }
}

impl Store {
    /// The positions after which readers need every change.
    fn needed(&self) -> Result<Vec<Position>, Failure> {
        let settings = &self.settings;
        let start = settings.start.as_ref().or(self.start.get());
        // A slot may have been advanced to what was noted since this Store was built.
        let applied = self
            .applied
            .as_ref()
            .and_then(LiveOption::now)
            .or_else(|| settings.applied.clone());
        Ok(match &settings.readers {
            Some(readers) => readers.now().positions()?,
            None => applied.as_ref().or(start).cloned().into_iter().collect(),
        })
    }

    async fn open_and_capture(&self, context: &Context) -> Result<RunCompletion, Failure> {
        if let Some(watch) = &self.primary {
            watch.look().await?;
        }
        let settings = &self.settings;
        let begins_again = self.starts_at_present && settings.start.is_none() && self.start.get().is_none();
        if begins_again {
            // A slot that is lost, or whose tables have changed, is made again.
            self.source.release().await?;
            store_log::discard_unused(&settings.dir).await?;
        }
        if settings.start.is_none() {
            self.source.prepare().await?;
        }
        if begins_again {
            let present = self.restart_position(context).await?;
            if let Some((sink, sync)) = &self.moves_checkpoint {
                let sync = StoppedSync {
                    restart: Some(present.clone()),
                    ..*sync
                };
                sync.stop(context, &**sink).await?;
            }
            self.start.get_or_init(|| present);
        }
        let needed = self.needed()?;
        self.idle.close().await;
        let (mut log, mut log_id) = store_log::open(settings, &needed, &*self.source, &context.log).await?;
        if self.recreates_log() {
            let resume = log.resume_position().map_err(failure_of)?;
            let checked = async {
                self.source.check_continuity(&resume).await?;
                self.source.check_position(&resume).await
            };
            match checked.await {
                Ok(()) => {}
                Err(failure) if store_log::is_lost(&failure) => {
                    context
                        .log
                        .warn(format!("the change log is recreated: {failure}"));
                    (log, log_id) = store_log::recreate(settings, log, &*self.source).await?;
                }
                Err(failure) => return Err(failure),
            }
        }
        let log: Arc<dyn ChangeLog> = Arc::new(log);
        let open_log = OpenLog::new(log.clone(), log_id);
        let start = match &settings.start {
            Some(start) => start.clone(),
            // Durable in the log since it was opened; an earlier run may have made it.
            None => {
                let resume = log.resume_position().map_err(failure_of)?;
                self.start.get_or_init(|| resume).clone()
            }
        };
        store_log::note_start(settings, &start).await;
        context.reporter.facts(ReportedFact::StoreStart(start)).await?;
        let guard = self
            .log_registry
            .put(context.id.project().clone(), open_log.clone());
        let result = self.capture(context, &open_log).await;
        drop(guard);
        log.close().await.map_err(failure_of)?;
        match result {
            // The next run finds that, too, and begins a log.
            Err(failure) if store_log::is_lost(&failure) && self.recreates_log() => {
                return Err(Failure::new(codes::src::TRANSIENT, failure.to_string()));
            }
            result => result?,
        }
        if context.cancel.is_cancelled() {
            Ok(RunCompletion::Stopped)
        } else {
            Err(Failure::new(
                codes::src::UNREACHABLE,
                "the source ended the log stream",
            ))
        }
    }
}

/// Expires the verification, because only a new one can find the rows that the source has kept and its log has lost.
async fn report_crash(context: &Context) -> Result<(), Failure> {
    let reason = "the source has crashed without sync_binlog=1, so its log may lack committed changes";
    context.log.warn(reason);

    let expired = ReportedFact::VerificationExpired(reason.to_owned());
    context.reporter.facts(expired).await
}

#[async_trait]
impl Behavior for Store {
    async fn run(&self, context: &Context) -> Result<RunCompletion, Failure> {
        let ended = self.open_and_capture(context).await;
        match &ended {
            Err(failure) if failure.is_transient() && failure.code().as_str().starts_with("OMS-SRC-") => {
                let needed = self.needed()?;
                if let Err(other) = Box::pin(self.idle.open(
                    context,
                    &self.log_registry,
                    &self.settings,
                    &*self.source,
                    &needed,
                ))
                .await
                {
                    tracing::debug!(component = %context.id, "the change log stays closed: {other}");
                }
            }
            _ => self.idle.close().await,
        }
        let ended = ended.map_err(|failure| match &self.notes_node {
            Some(metadata) if failure.code() == codes::src::LOG_PURGED => {
                with_log_node(failure, metadata, context)
            }
            _ => failure,
        });
        let captured = context.progress.read().0.position;
        ended.map_err(|failure| match failure.is_transient() || captured.is_empty() {
            true => failure,
            false => failure.at_position(captured),
        })
    }

    async fn remove(&self, _: &Context) -> Result<(), Failure> {
        self.idle.close().await;
        store_log::remove_all(&self.settings.dir).await?;
        match self.keeps_slot() {
            true => Ok(()),
            false => self.source.release().await,
        }
    }

    fn keeps(&self, context: &Context) -> String {
        let at_source = self.source.keeps().map(|what| format!(", and {what}"));
        format!("what {} keeps{}", context.id, at_source.unwrap_or_default())
    }
}
