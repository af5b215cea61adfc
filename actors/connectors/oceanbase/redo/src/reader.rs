//! Reads all streams of a tenant, and emits their transactions in commit order.
//!
//! It always reads the stream that holds back the merge, so no stream runs ahead and few transactions wait. It concludes that an SCN
//! has been passed only from entries in the log, never from the log's end: a transaction draws its SCN before it appends its commit.
//! A stream is followed before anything is emitted that commits after the stream became `NORMAL`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::assembler::{Assembler, Part};
use crate::group_index::GroupIndex;
use crate::merge::{ENDED, Joined, Merge, Step};
use crate::replicas::{ReplicaCircle, Servers};
use crate::spool::SpillFile;
use crate::stream::{Share, Stream};
use crate::transport::{Connector, Network};
use crate::{Gap, GapCause, RedoError, ResumePoint, StreamId, Topology, Transaction, start};

// The bounds of a reader's memory. Up to three answers of a server come on top.
const KEY_BYTES: usize = 16 << 20;
const UNREAD_BYTES: usize = 40 << 20;
const OPEN_TRANSACTIONS: usize = 40_000;
const WAITING_PARTS: usize = 150_000;

const FIRST_PAUSE: Duration = Duration::from_millis(2);
/// Under load, the next commit comes sooner than this, and the log need not be advanced.
const FIRST_ADVANCE: Duration = Duration::from_millis(10);
const ADVANCE_INTERVAL: Duration = Duration::from_millis(500);

/// The settings of a [`RedoReader`].
#[derive(Debug, Clone)]
pub struct ReaderConfig {
    /// The tenant's `effective_tenant_id()`. Ignored at seekdb.
    pub tenant_id: u64,
    /// Holds one unnamed file with the keys of large transactions. It is created if need be.
    pub spill_dir: PathBuf,
    /// Whether the images of users' rows are kept, beside their keys.
    pub keeps_images: bool,
    /// The limit for one request, and for the time without progress.
    pub timeout: Duration,
    /// The longest pause between two requests at the log's end.
    pub poll_interval: Duration,
    /// That of an earlier reader of the same tenant.
    pub resume_point: Option<ResumePoint>,
}

impl Default for ReaderConfig {
    fn default() -> Self {
        Self {
            tenant_id: 1,
            spill_dir: std::env::temp_dir(),
            keeps_images: false,
            timeout: Duration::from_secs(15),
            poll_interval: Duration::from_millis(20),
            resume_point: None,
        }
    }
}

/// Reads a tenant's committed transactions in the order of their SCNs.
///
/// It works only while one of its methods is awaited, except that it fetches one answer ahead in a backlog. Drop it after an error,
/// and after a call that was not awaited to its end.
#[derive(Debug)]
pub struct RedoReader {
    servers: Servers,
    streams: BTreeMap<StreamId, Stream>,
    merge: Merge<Part>,
    spill: Arc<SpillFile>,
    keeps_images: bool,
    after_scn: u64,
    poll_interval: Duration,
}

/// The timers of one call of [`RedoReader::next`].
struct Wait {
    /// The time of the first fetch since the last progress.
    stalled_since: Option<Instant>,
    pause: Duration,
    next_advance: Option<Instant>,
}

impl RedoReader {
    /// Opens a reader of the transactions that commit after this SCN.
    ///
    /// # Errors
    /// If a stream cannot be reached, or its log does not reach back to the SCN.
    pub async fn open(
        config: ReaderConfig,
        topology: Arc<dyn Topology>,
        after_scn: u64,
    ) -> Result<Self, RedoError> {
        let network = Network {
            tenant_id: config.tenant_id,
            timeout: config.timeout,
        };
        Box::pin(Self::open_with(config, topology, Arc::new(network), after_scn)).await
    }

    pub(crate) async fn open_with(
        config: ReaderConfig,
        topology: Arc<dyn Topology>,
        connector: Arc<dyn Connector>,
        after_scn: u64,
    ) -> Result<Self, RedoError> {
        let mut reader = Self {
            servers: Servers::new(topology, connector, config.timeout),
            streams: BTreeMap::new(),
            merge: Merge::new(after_scn),
            spill: SpillFile::create(&config.spill_dir, KEY_BYTES)?,
            keeps_images: config.keeps_images,
            after_scn,
            poll_interval: config.poll_interval,
        };

        let mut indexes = config.resume_point.unwrap_or_default().streams;
        for id in reader.servers.streams_at(after_scn).await? {
            let mut replicas = ReplicaCircle::new(id, after_scn);
            let mut index = indexes.remove(&id).unwrap_or_default();
            let lsn = start::find(&mut replicas, &mut reader.servers, &mut index, after_scn).await?;
            reader.follow(replicas, lsn, index);
        }
        Ok(reader)
    }

    /// The next transaction with a commit SCN up to `until_scn`, or `None` once no such transaction can come any more.
    ///
    /// It waits until the log has passed `until_scn`, so that must not be later than the server's present SCN.
    ///
    /// # Errors
    /// See [`RedoError`]. Everything up to [`progress`](Self::progress) has been emitted.
    pub async fn next(&mut self, until_scn: u64) -> Result<Option<Transaction>, RedoError> {
        let mut wait = Wait {
            stalled_since: None,
            pause: FIRST_PAUSE,
            next_advance: None,
        };
        loop {
            match self.merge.step(until_scn) {
                Step::Done => return Ok(None),
                Step::Emit {
                    scn,
                    transaction,
                    joined,
                } => return self.emit(scn, transaction, joined).await.map(Some),
                Step::Read { streams, target_scn } => self.read(&streams, target_scn, &mut wait).await?,
            }
            // A long backlog is decoded without waiting for anything.
            tokio::task::coop::consume_budget().await;
        }
    }

    /// The SCN up to which every transaction has been emitted. After `next(scn)` has returned `None`, it is `scn`.
    pub fn progress(&self) -> u64 {
        self.merge.emitted_scn()
    }

    /// A hint for a later reader that starts at about this one's progress, or after it.
    pub fn resume_point(&self) -> ResumePoint {
        ResumePoint {
            streams: self
                .streams
                .iter()
                .map(|(id, stream)| (*id, stream.index.clone()))
                .collect(),
        }
    }

    fn follow(&mut self, replicas: ReplicaCircle, lsn: u64, index: GroupIndex) {
        let id = replicas.stream();
        tracing::debug!(stream = id.0, lsn, "following a log stream");
        self.merge.set_progress(id, 0);
        let assembler = Assembler::new(id, self.after_scn, self.spill.clone(), self.keeps_images);
        self.streams
            .insert(id, Stream::new(replicas, lsn, index, assembler));
    }

    async fn emit(
        &mut self,
        commit_scn: u64,
        id: u64,
        joined: Joined<Part>,
    ) -> Result<Transaction, RedoError> {
        if joined.parts.iter().any(|(_, part)| part.changes_streams) {
            self.update_streams(commit_scn).await?;
        }

        let unread = joined.absent.into_iter().map(|stream| Gap {
            tablet: None,
            cause: GapCause::UnreadStream(stream),
        });
        let mut transaction = Transaction {
            id,
            commit_scn,
            gaps: unread.collect(),
            stores: Vec::new(),
            spill: self.spill.clone(),
        };
        for (_, part) in joined.parts {
            transaction.gaps.extend(part.gaps);
            transaction.stores.push(part.rows);
        }
        Ok(transaction)
    }

    async fn update_streams(&mut self, scn: u64) -> Result<(), RedoError> {
        let normal = self.servers.streams_at(scn).await?;
        for (id, stream) in &mut self.streams {
            stream.is_normal = normal.contains(id);
        }
        for id in normal {
            if !self.merge.knows(id) {
                self.follow(ReplicaCircle::new(id, scn), 0, GroupIndex::default());
            }
        }
        Ok(())
    }

    /// Reads a group of the candidate that is furthest behind, or waits for one.
    async fn read(
        &mut self,
        candidates: &[StreamId],
        target_scn: u64,
        wait: &mut Wait,
    ) -> Result<(), RedoError> {
        let count = self.streams.len().max(1);
        let share = Share {
            unread_bytes: UNREAD_BYTES / count,
            open_transactions: OPEN_TRANSACTIONS / count,
        };
        let (&id, stream) = self
            .streams
            .iter_mut()
            .filter(|(id, _)| candidates.contains(id))
            .min_by_key(|(_, stream)| stream.read_scn())
            .ok_or_else(|| RedoError::Topology("no stream is left to read".to_owned()))?;

        let is_overdue = !stream.has_unread()
            && wait.stalled_since.get_or_insert_with(Instant::now).elapsed() > self.servers.timeout();
        if is_overdue || self.merge.waiting_parts() > WAITING_PARTS {
            let reason = if stream.read_scn() < target_scn {
                "it has no later entry"
            } else {
                "a prepared transaction has no outcome in it"
            };
            return Err(RedoError::Stalled {
                stream: id,
                progress: self.merge.emitted_scn(),
                reason: reason.to_owned(),
            });
        }

        let progress_before = stream.progress();
        let fetched = if stream.has_unread() {
            None
        } else {
            Some(stream.fetch(&mut self.servers).await?)
        };
        stream
            .read_group(&mut self.servers, &mut self.merge, share)
            .await?;
        let progress = stream.progress();
        self.merge.set_progress(id, progress);

        let backlog_answers = fetched.map_or(0, |_| stream.backlog_answers);
        let has_advanced = progress_before < target_scn && progress > progress_before;
        if has_advanced || backlog_answers > 0 {
            wait.stalled_since = None;
        }

        if progress == ENDED {
            tracing::debug!(stream = id.0, "a log stream has ended");
            self.streams.remove(&id);
        } else if fetched == Some(0) {
            self.pause(target_scn, wait).await;
        } else if backlog_answers > 1 {
            // The first answer is often all that a reader needs.
            self.prefetch(id);
        }
        Ok(())
    }

    /// Lets the server send a stream's next groups while the last ones are decoded. Only one stream does so at a time, which bounds
    /// the memory.
    fn prefetch(&mut self, id: StreamId) {
        if !self.streams.values().any(Stream::has_prefetch)
            && let Some(stream) = self.streams.get_mut(&id)
        {
            stream.prefetch(&mut self.servers);
        }
    }

    /// Waits at the log's end.
    async fn pause(&self, target_scn: u64, wait: &mut Wait) {
        let now = Instant::now();
        if now >= *wait.next_advance.get_or_insert(now + FIRST_ADVANCE) {
            self.servers.advance_log(target_scn).await;
            wait.next_advance = Some(Instant::now() + ADVANCE_INTERVAL);
            wait.pause = FIRST_PAUSE;
        } else {
            tokio::time::sleep(wait.pause).await;
            wait.pause = (wait.pause * 2).min(self.poll_interval);
        }
    }
}
