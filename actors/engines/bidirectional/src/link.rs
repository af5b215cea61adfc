//! One direction between two databases that others write too.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{Applier, Failure, LaneState, RowOp, SiteWriter, TablePair};
use parking_lot::Mutex;

use crate::{
    applier::VersionedApplier,
    conflict_tables::ConflictTables,
    feed::LinkProgress,
    resolver::Resolver,
    site_history::SiteHistory,
    state::SiteState,
    tables::SiteTables,
    transaction::{Change, KeyChecks, Stamp, Transaction, WriteKind},
    vector::SiteId,
};

/// A link's part in a join.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LinkRole {
    /// The link's destination is active.
    #[default]
    Deciding,
    /// The link's destination is a copy of its source, and lacks the history from before that. It follows the source's
    /// decisions.
    Donor,
    /// The link's destination joins with another donor. It delivers nothing, and waits for that link instead.
    Following,
}

/// The present members of a topology, seen from one link.
#[derive(Clone, Debug, Default)]
pub struct Membership {
    /// The highest priority first.
    pub sites: Vec<SiteId>,
    /// The link's part.
    pub role: LinkRole,
}

/// Answers a link's questions about its topology, which changes while the link runs.
#[async_trait]
pub trait LinkTopology: Send + Sync {
    /// Does not wait.
    fn membership(&self) -> Result<Membership, Failure>;

    /// Whether a component waits for the link's checkpoint to reach the end of its source's log.
    fn is_awaited(&self) -> bool;

    /// Reads the source's present state.
    async fn source_state(&self) -> Result<SiteState, Failure>;
}

/// How a link came to its checkpoint, if it has not kept versions since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CaptureStart {
    /// Applications have not written at its source yet.
    NewSource,
    /// The link's destination was copied.
    NewDestination,
    /// The link's source is a promoted replica, which lacks the transactions after the checkpoint.
    Promotion,
    /// The link's source was restored.
    Restore,
    /// By an earlier release, in safe mode, or by skipping changes.
    Unversioned,
}

/// A link's inputs for resolving conflicts by version.
#[derive(Clone)]
pub struct Versioning {
    /// The link's source.
    pub source: SiteId,
    /// The history of its destination.
    pub history: Arc<SiteHistory>,
    /// The link's topology.
    pub topology: Arc<dyn LinkTopology>,
    /// Changes whenever the checkpoint moves without the link.
    pub capture: String,
    /// The last such move.
    pub start: CaptureStart,
}

/// A link during one run of the apply engine.
pub struct Link {
    pub(crate) tables: Arc<SiteTables>,
    logs_cascades: bool,
    pub(crate) versioning: Option<Versioning>,
    pub(crate) progress: Mutex<LinkProgress>,
    conflict_tables: Arc<Mutex<ConflictTables>>,
}

impl Link {
    /// Without `versioning`, a row that differs from a change's before image is a conflict. `logs_cascades` is the source's.
    pub fn new(mut tables: SiteTables, logs_cascades: bool, versioning: Option<Versioning>) -> Arc<Self> {
        if let Some(versioning) = &versioning {
            tables.refine(&versioning.history.lock().details);
        }

        Arc::new(Self {
            tables: Arc::new(tables),
            logs_cascades,
            versioning,
            progress: Mutex::default(),
            conflict_tables: Arc::default(),
        })
    }

    /// The tables that have had conflicts since the last call.
    pub fn take_conflict_tables(&self) -> ConflictTables {
        std::mem::take(&mut self.conflict_tables.lock())
    }

    /// The tables of the writer that [`Link::applier`] takes.
    pub fn writer_tables(&self) -> Result<Arc<Vec<TablePair>>, Failure> {
        self.tables.for_writer()
    }

    /// The applier that continues at `checkpoint`. It takes all transactions, in log order.
    pub async fn applier(
        self: Arc<Self>,
        writer: Box<dyn SiteWriter>,
        checkpoint: Option<LaneState>,
    ) -> Result<Box<dyn Applier>, Failure> {
        let history = self
            .versioning
            .as_ref()
            .map(|versioning| versioning.history.clone());
        let resolver = Resolver::new(writer, self.tables.clone(), history, self.conflict_tables.clone());
        Ok(match self.versioning.clone().zip(checkpoint) {
            Some((versioning, checkpoint)) => {
                Box::new(VersionedApplier::open(self, versioning, resolver, &checkpoint).await?)
            }
            None => Box::new(UnversionedApplier { link: self, resolver }),
        })
    }

    pub(crate) fn change(&self, op: &RowOp) -> Result<Change, Failure> {
        // Polling does not show a session's settings.
        let is_polled = op
            .origin
            .as_ref()
            .is_some_and(|origin| origin.behind.ends_polling_cycle());
        let checks = match op.cascades || is_polled {
            false => KeyChecks::Off,
            true if self.logs_cascades || is_polled => KeyChecks::Logged,
            true => KeyChecks::Unlogged,
        };
        self.tables.change(op, checks)
    }
}

struct UnversionedApplier {
    link: Arc<Link>,
    resolver: Resolver,
}

#[async_trait]
impl Applier for UnversionedApplier {
    async fn begin(&mut self) -> Result<(), Failure> {
        self.resolver.writer.begin().await
    }

    async fn begin_streamed(&mut self) -> Result<(), Failure> {
        self.resolver.writer.begin_streamed().await
    }

    async fn write(&mut self, ops: &[RowOp]) -> Result<(), Failure> {
        let changes = ops
            .iter()
            .map(|op| self.link.change(op))
            .collect::<Result<_, _>>()?;
        let mut transaction = Transaction::new(
            Stamp {
                kind: WriteKind::Application,
                ..Stamp::default()
            },
            changes,
        );
        transaction.join_reinserts(&self.link.tables);
        self.resolver.apply(&mut [transaction]).await
    }

    async fn commit(&mut self, state: &LaneState) -> Result<(), Failure> {
        self.resolver.writer.commit(state).await
    }

    async fn rollback(&mut self) -> Result<(), Failure> {
        self.resolver.writer.rollback().await
    }
}
