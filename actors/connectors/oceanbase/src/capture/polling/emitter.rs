//! Emits one table's changes in a polling cycle, each expressed against the peer's version of the row.

use super::{
    baselines::{KEYS_PER_QUERY, PeerBaselines},
    row_payload::DiffChange,
    record_encoder::{ReceiverGone, RecordEncoder},
    snapshot_diff::PollAbort,
    queries::{DiffScope, ScnInterval},
};

/// Bytes of changes that wait until what the other end has of their rows is asked for.
const WAITING_BYTES: usize = 4 << 20;

/// Emits row changes. Some are buffered briefly, but only where the opposite direction also writes.
#[derive(Debug)]
pub(super) struct ChangeEmitter<'g, 's> {
    scope: &'g DiffScope,
    record_encoder: &'g mut RecordEncoder<'s>,
    /// `None`: the other end has what the rows were at the beginning.
    baselines: Option<PeerBaselines<'g>>,
    waiting: Vec<DiffChange>,
    waiting_bytes: usize,
}

impl<'g, 's> ChangeEmitter<'g, 's> {
    pub(super) fn new(
        scope: &'g DiffScope,
        record_encoder: &'g mut RecordEncoder<'s>,
        baselines: Option<PeerBaselines<'g>>,
    ) -> Self {
        Self {
            scope,
            record_encoder,
            baselines,
            waiting: Vec::new(),
            waiting_bytes: 0,
        }
    }

    async fn push(&mut self, change: &DiffChange) -> Result<(), ReceiverGone> {
        self.record_encoder.push(&self.scope.table, change).await
    }

    /// Emits deletes for rows that the opposite direction inserted and another writer deleted between the two SCNs.
    pub(super) async fn emit_transient_deletes(&mut self, between: ScnInterval) -> Result<(), PollAbort> {
        let Some(baselines) = &mut self.baselines else {
            return Ok(());
        };
        let keys = baselines.transient_keys(between).await?;
        for some in keys.chunks(KEYS_PER_QUERY) {
            for change in baselines.build_deletes(some).await? {
                self.record_encoder.push(&self.scope.table, &change).await?;
            }
        }
        Ok(())
    }

    /// Gives a change, when [`ChangeEmitter::flush`] is called at the latest. `moved`: the row was given as deleted
    /// before, so it comes as a new one.
    pub(super) async fn emit(&mut self, change: DiffChange, moved: bool) -> Result<(), PollAbort> {
        let change = match change {
            DiffChange::Update { after, .. } if moved => {
                self.push(&DiffChange::Insert(after)).await?;
                return Ok(());
            }
            other => other,
        };
        if self.baselines.is_none() {
            self.push(&change).await?;
            return Ok(());
        }
        self.waiting_bytes += change.size();
        self.waiting.push(change);
        if self.waiting.len() >= KEYS_PER_QUERY || self.waiting_bytes >= WAITING_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    /// Gives what waits.
    pub(super) async fn flush(&mut self) -> Result<(), PollAbort> {
        let waiting = std::mem::take(&mut self.waiting);
        self.waiting_bytes = 0;
        let Some(baselines) = &mut self.baselines else {
            return Ok(());
        };
        for change in baselines.rebase_on_peer(waiting).await? {
            self.push(&change).await?;
        }
        Ok(())
    }

    /// Gives all changes of rows that are there at the end: first what frees values of unique keys, then the rest.
    pub(super) async fn emit_all(&mut self, changes: Vec<(DiffChange, bool)>) -> Result<(), PollAbort> {
        let mut changes = changes;
        if let Some(baselines) = &mut self.baselines {
            let (same, of_both) = baselines.split_by_writer(changes);
            changes = same;
            let told = baselines.rebase_on_peer(of_both).await?;
            // Whether values of unique keys pass on was decided from the rows at the beginning.
            let moves = self.scope.has_moves();
            changes.extend(told.into_iter().map(|change| (change, moves)));
        }
        for (change, _) in changes.iter().filter(|(_, moved)| *moved) {
            if let DiffChange::Update { before, .. } = change {
                self.push(&DiffChange::Delete(before.clone())).await?;
            }
        }
        for (change, moved) in changes {
            let change = match change {
                DiffChange::Update { after, .. } if moved => DiffChange::Insert(after),
                other => other,
            };
            self.push(&change).await?;
        }
        Ok(())
    }
}
