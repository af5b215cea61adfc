//! Takes the notes out of a link's feed: the source's states, and the writes to relay.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use oms_apply::{EventFeed, EventSource};
use oms_core::{Failure, LogEvent, Position, RowChange, RowOp, Source, Value, Watermark};
use prost::Message as _;

use crate::{
    link::{Link, Versioning},
    note::{Note, NoteDecoder},
    state::SiteState,
    table::build_row,
};

/// The interval between checkpoints of a link that has read only other links' checkpoints.
const IDLE_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);

/// The state shared by a link's feed and its applier.
#[derive(Default)]
pub(crate) struct LinkProgress {
    /// The source's states that the applier has not reached.
    pub(crate) states: VecDeque<(Position, SiteState)>,
    /// The end of the last transaction that is worth a checkpoint.
    wanted: Option<Position>,
    pub(crate) committed_at: Option<Instant>,
    /// The committed [`crate::state::LinkState::checked`].
    pub(crate) checked: u64,
}

/// The log that a [`Link`] applies.
pub struct LinkFeed {
    /// The link.
    pub link: Arc<Link>,
    /// The log of the link's source, with notes.
    pub log: Box<dyn EventSource>,
}

#[async_trait]
impl EventSource for LinkFeed {
    async fn open(&self, from: &Position) -> Result<Box<dyn EventFeed>, Failure> {
        let events = self.log.open(from).await?;
        Ok(Box::new(NoteFilter {
            link: self.link.clone(),
            events,
            notes: NoteDecoder::default(),
            state: None,
            has_rows: false,
            last_state: None,
        }))
    }

    fn needs_checkpoint(&self, durable: &Watermark, reached: &Watermark) -> bool {
        let Some(versioning) = &self.link.versioning else {
            return durable != reached;
        };
        let is_awaited = versioning.topology.is_awaited();
        let (history, progress) = (versioning.history.lock(), self.link.progress.lock());
        let is_due = is_awaited
            || progress.wanted.as_ref().is_some_and(|wanted| {
                wanted
                    .partial_cmp(&durable.position)
                    .is_none_or(std::cmp::Ordering::is_gt)
            })
            || progress
                .committed_at
                .is_none_or(|at| at.elapsed() > IDLE_CHECKPOINT_INTERVAL);
        let has_news =
            history.serial > progress.checked || !history.suspects.is_empty() || history.failure.is_some();
        has_news || is_due && durable != reached
    }

    fn database(&self) -> Option<Arc<dyn Source>> {
        self.log.database()
    }
}

struct NoteFilter {
    link: Arc<Link>,
    events: Box<dyn EventFeed>,
    notes: NoteDecoder,
    /// The site state noted in the open transaction.
    state: Option<SiteState>,
    has_rows: bool,
    /// The serial of the state before it.
    last_state: Option<u64>,
}

impl NoteFilter {
    fn filter(&mut self, versioning: &Versioning, event: &mut LogEvent) -> Result<(), Failure> {
        match event {
            LogEvent::Begin { .. } => {
                (self.notes, self.state, self.has_rows) = (NoteDecoder::default(), None, false)
            }
            LogEvent::Row(_) => self.has_rows = true,
            LogEvent::Note(part) => match self.notes.push(part)? {
                Some(Note::State(state)) => self.state = Some(state),
                Some(Note::Batch(batch)) if !versioning.history.lock().committed.covers(&batch.dots) => {
                    let bytes = batch.encode_to_vec();
                    *event = LogEvent::Row(RowChange {
                        table: RowOp::RELAYED,
                        after: Some(build_row(1, |_| Value::Bytes(&bytes))?),
                        ..RowChange::EMPTY
                    });
                }
                // A cycle lacks the increments of rows that a link wrote later in it.
                Some(Note::MergedCycles) => {
                    for table in self.link.tables.with_counters() {
                        versioning.history.suspect(table.clone());
                    }
                }
                _ => {}
            },
            LogEvent::Commit { position, .. } => {
                let mut progress = self.link.progress.lock();
                let is_checkpoint = self
                    .state
                    .as_ref()
                    .is_some_and(|state| self.last_state.replace(state.serial) == Some(state.serial));
                if self.has_rows || !is_checkpoint {
                    progress.wanted = Some(position.clone());
                }
                progress
                    .states
                    .extend(self.state.take().map(|state| (position.clone(), state)));
            }
            LogEvent::Ddl(ddl) => self.link.progress.lock().wanted = Some(ddl.position.clone()),
            LogEvent::Abort | LogEvent::Coordinates(_) | LogEvent::Heartbeat { .. } => {}
        }
        Ok(())
    }
}

#[async_trait]
impl EventFeed for NoteFilter {
    async fn next(&mut self, max_bytes: usize) -> Result<Option<Vec<LogEvent>>, Failure> {
        let mut events = self.events.next(max_bytes).await?;
        if let Some(versioning) = &self.link.clone().versioning {
            events
                .iter_mut()
                .flatten()
                .try_for_each(|event| self.filter(versioning, event))?;
        }
        Ok(events)
    }
}
