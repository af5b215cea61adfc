//! Adapts a message queue to the sink interface.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_core::{
    ApplyCheckpoint, Claim, ClaimToken, ComponentId, ComponentKind, Failure, LaneId, MessageSink,
    RecordReader, Sink, SinkOptions, SnapshotReader, TableName, TableSchema, codes,
};
use oms_plan::{EnvelopeOptions, Publication};
use parking_lot::Mutex;

use crate::{
    CompactionProbe, RefusedLosses, composer::ComposerContext, note_records::NoteRecords,
    state_store::StateStore, topic_claim::TopicClaim,
};

/// The time now, in milliseconds since the epoch.
pub type Clock = Arc<dyn Fn() -> i64 + Send + Sync>;

/// A message queue as a destination. Cheap to share.
///
/// A topic has no definitions of its own, since a message carries the row's columns. It never holds rows, and writes
/// cannot be undone: a change that is reapplied in safe mode becomes another message.
#[derive(derive_more::Debug)]
#[debug("TopicSink({:?})", self.queue)]
pub struct TopicSink {
    pub(crate) queue: Arc<dyn MessageSink>,
    pub(crate) publication: Arc<Publication>,
    pub(crate) clock: Clock,
    pub(crate) envelope: EnvelopeOptions,
    /// `None`: topics are written to whether or not they are compacted.
    pub(crate) compaction: Option<Arc<dyn CompactionProbe>>,
    pub(crate) refused: RefusedLosses,
    pub(crate) forerunners: Vec<ComponentId>,
    /// The component that writes to the same topics at the same time.
    pub(crate) peer: Option<ComponentId>,
    /// The sink sends single tables again for its peer.
    pub(crate) is_for_copies: bool,
    /// The notes of the latest claim.
    claimed: Mutex<Option<(ComponentId, Arc<StateStore>)>>,
    /// The tables of the main stream's latest claim, so that DDL prepares and registers only those that it has changed.
    pub(crate) prepared: Mutex<Option<Arc<ComposerContext>>>,
}

impl TopicSink {
    /// Messages about the tables of a publication.
    pub fn new(queue: Arc<dyn MessageSink>, publication: Publication, clock: Clock) -> Self {
        Self {
            queue,
            publication: Arc::new(publication),
            clock,
            envelope: EnvelopeOptions::default(),
            compaction: None,
            refused: RefusedLosses::default(),
            forerunners: Vec::new(),
            peer: None,
            is_for_copies: false,
            claimed: Mutex::default(),
            prepared: Mutex::default(),
        }
    }

    /// Whether only a claim that has a table can send its truncate event. Avro has no event without the table's schema.
    pub fn truncates_need_schema(&self) -> bool {
        self.publication.settings.encoding == oms_codec::Encoding::Avro
    }

    /// Names the components that published its tables, or wrote to their topics, before it. It keeps their partition
    /// counts. Their notes must be there until it has claimed.
    #[must_use]
    pub fn after(self, forerunners: Vec<ComponentId>) -> Self {
        Self { forerunners, ..self }
    }

    /// Sets the options of the dialect `debezium_3`.
    #[must_use]
    pub fn with_envelope(self, envelope: EnvelopeOptions) -> Self {
        Self { envelope, ..self }
    }

    /// Makes it refuse the messages that a compacted topic would lose.
    #[must_use]
    pub fn with_compaction(self, compaction: Option<Arc<dyn CompactionProbe>>) -> Self {
        Self { compaction, ..self }
    }

    /// Makes it refuse the rows that have these losses.
    #[must_use]
    pub fn refusing(self, refused: RefusedLosses) -> Self {
        Self { refused, ..self }
    }

    /// Returns one sink for the main stream of `main`, and another for the claims of `copies`, which send single tables
    /// beside it. Both use the same partitions, and their messages name one stream.
    pub fn with_copies(self, main: ComponentId, copies: ComponentId) -> (Self, Self) {
        let for_copies = Self {
            queue: self.queue.clone(),
            publication: self.publication.clone(),
            clock: self.clock.clone(),
            envelope: self.envelope.clone(),
            compaction: self.compaction.clone(),
            refused: self.refused,
            forerunners: Vec::new(),
            peer: Some(main),
            is_for_copies: true,
            claimed: Mutex::default(),
            prepared: Mutex::default(),
        };
        let peer = Some(copies);
        (Self { peer, ..self }, for_copies)
    }
}

fn not_for_messages(what: &str) -> Failure {
    Failure::new(
        codes::apply::INTERNAL,
        format!("a queue of messages takes no {what}"),
    )
}

#[async_trait]
impl Sink for TopicSink {
    async fn load_tables(&self, _names: &[TableName]) -> Result<Vec<Option<TableSchema>>, Failure> {
        Err(Failure::new(
            codes::apply::INTERNAL,
            "a queue of messages has no tables",
        ))
    }

    async fn has_rows(&self, _name: &TableName) -> Result<bool, Failure> {
        Ok(false)
    }

    async fn execute_ddl(&self, _database: Option<&str>, _statement: &str) -> Result<(), Failure> {
        Err(not_for_messages("statements"))
    }

    async fn claim(&self, token: ClaimToken, options: SinkOptions) -> Result<Arc<dyn Claim>, Failure> {
        let lanes = if token.component.kind() == ComponentKind::FullImport || self.is_for_copies {
            self.publication.import_lanes.max(1)
        } else {
            options.lanes.max(1)
        };
        let named = self.peer.as_ref().filter(|_| self.is_for_copies);
        let stream = named.unwrap_or(&token.component).project().to_string();
        let component = token.component.clone();
        let run = format!("{component}.{}", token.epoch);
        // Announcements and records beside the changes have a lane of their own. An import writes records only before its rows.
        let has_own_lane = component.kind() == ComponentKind::IncrSync;
        let claim = self.queue.claim(token, lanes + u32::from(has_own_lane)).await?;
        let lane = LaneId(if has_own_lane { lanes } else { 0 });
        let state_store = Arc::new(StateStore::new(claim.clone(), lane));
        // An import must not keep its producers, or a copy of its receipts, beyond its claim.
        let reads_records = has_own_lane || component.kind() == ComponentKind::FullVerification;
        *self.claimed.lock() = reads_records.then(|| (component, state_store.clone()));

        let claim = TopicClaim::new(self, claim, options, lanes, stream, run, state_store).await?;
        *self.prepared.lock() = has_own_lane.then(|| claim.context.clone());
        Ok(Arc::new(claim))
    }

    /// Under a claim, those that are written under it; else those that are committed.
    fn records(&self, component: &ComponentId) -> Option<Arc<dyn RecordReader>> {
        let queue = self.queue.clone();
        let claimed = self.claimed.lock();
        Some(Arc::new(match &*claimed {
            Some((of, state_store)) if of == component => {
                NoteRecords::claimed(queue, component.clone(), state_store.notes().clone())
            }
            _ => NoteRecords::new(queue, component.clone()),
        }))
    }

    fn announces(&self) -> bool {
        true
    }

    fn heartbeat(&self) -> Option<Duration> {
        self.publication.heartbeat
    }

    async fn applied(&self, component: &ComponentId) -> Result<Option<ApplyCheckpoint>, Failure> {
        self.queue.applied(component).await
    }

    async fn forget(&self, component: &ComponentId) -> Result<(), Failure> {
        self.queue.forget(component).await
    }

    fn keeps(&self, component: &ComponentId) -> String {
        self.queue.keeps(component)
    }

    async fn open_snapshot(&self) -> Result<Box<dyn SnapshotReader>, Failure> {
        Err(not_for_messages("questions for rows"))
    }
}
