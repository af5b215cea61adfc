//! Overwrites copied rows of a cascade set with those of a recent snapshot, children before their parents.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
    time::Duration,
};

use oms_apply::ApplyError;
use oms_core::{
    AppliedSet, Applier, ApplyMode, ChunkRange, ContinuityProof, Failure, KeyOrder, LaneId, LaneState,
    Position, Row, RowOp, SnapshotReader, TableName, TableSchema, Watermark, codes,
};
use tokio::time::{Instant, sleep};

use super::{
    chunked::RefreshError,
    key_collations::{is_plain_ascii, non_ascii_reason},
    refresh_plan::{CascadeMember, RefreshPlan},
    row_lookup::{RowLookup, has_null},
    stale_rows::{StaleRowLookup, StaleRows},
};
use crate::pass::ImportPass;

/// Values of one query, and keys of one transaction.
const PAGE_SIZE: usize = 1_000;
/// Keys that are taken from a query of the destination before they are refreshed.
const READ_AHEAD_KEYS: usize = 5_000;
/// Most bytes of keys from a query of the source. Its one connection cannot read rows until it has given them all.
const MAX_SOURCE_KEY_BYTES: usize = 48 << 20;
/// The age at which a snapshot is replaced.
pub(super) const MAX_SNAPSHOT_AGE: Duration = Duration::from_secs(30);
/// The time for which a snapshot is kept after an attempt to replace it has failed, which can take minutes.
const RENEWAL_PAUSE: Duration = Duration::from_secs(600);
/// Attempts at the first snapshot, if the source cannot report its position.
const SNAPSHOT_ATTEMPTS: u32 = 5;

/// A step of a refresh. Steps are taken from a stack, so a page is written after all that was found through it.
enum RefreshStep<'p> {
    FindCopied(&'p RowLookup, Arc<[Row]>),
    /// The rest of that query.
    ContinueRead(usize, Box<dyn SnapshotReader>),
    FindPresent(&'p RowLookup, Vec<Row>),
    /// Finds what must be refreshed before the rows with these keys.
    Inspect(usize, Vec<Row>),
    Write(usize, Vec<Row>),
}

fn pages(values: &[Row], size: usize) -> impl Iterator<Item = Vec<Row>> + '_ {
    values.chunks(size).map(<[Row]>::to_vec)
}

/// Pages of the values that can find a row.
fn lookup_pages(values: HashSet<Row>) -> Vec<Arc<[Row]>> {
    let values: Vec<Row> = values.into_iter().filter(|values| !has_null(values)).collect();
    values.chunks(PAGE_SIZE).map(Arc::from).collect()
}

/// Takes a snapshot on a new connection.
async fn take_snapshot(
    pass: &ImportPass,
    watched: &[TableName],
) -> Result<(Box<dyn SnapshotReader>, Position), Failure> {
    let mut source = pass.source.open_snapshot().await?;
    source.mark_json_types();
    let position = source.begin_consistent(watched).await?;
    Ok((source, position))
}

fn is_position_unknown(failure: &Failure) -> bool {
    failure.code() == codes::import::SNAPSHOT_POSITION_UNKNOWN
}

/// Takes a snapshot, with several attempts if the source cannot report its position.
pub(super) async fn first_snapshot(
    pass: &ImportPass,
    watched: &[TableName],
) -> Result<(Box<dyn SnapshotReader>, Position), Failure> {
    let mut attempts = 1;
    loop {
        match take_snapshot(pass, watched).await {
            Err(failure) if is_position_unknown(&failure) && attempts < SNAPSHOT_ATTEMPTS => {
                tracing::warn!(code = %failure.code(), "import waits and tries again: {failure}");
                pass.progress.retry(Some(&failure));
            }
            taken => return taken,
        }
        // An attempt can take minutes, which is no stall.
        pass.counters.add_transactions(1);
        sleep(pass.config.retry.backoff.pause(attempts)).await;
        attempts += 1;
    }
}

/// The connections of a refresh, which serve all sets. After an error of a refresh they must be dropped.
pub(super) struct RowRefresher<'p> {
    pass: &'p ImportPass,
    source: Box<dyn SnapshotReader>,
    /// The position of the source's snapshot.
    pub(crate) snapshot: Position,
    renew_at: Instant,
    /// The mean size of the rows that were written last; at least 1.
    row_bytes: u64,
    /// Readers of the destination without a query.
    idle: Vec<Box<dyn SnapshotReader>>,
    applier: Box<dyn Applier>,
    state: LaneState,
}

impl<'p> RowRefresher<'p> {
    pub(crate) async fn open(
        pass: &'p ImportPass,
        source: Box<dyn SnapshotReader>,
        snapshot: Position,
    ) -> Result<Self, Failure> {
        let checkpoint = pass.claim.checkpoint().await?;
        let applier = pass.claim.applier(LaneId(0)).await?;
        // A commit needs a checkpoint. One that exists is that of a later catch-up, and must not move.
        let state = match checkpoint {
            Some(checkpoint) => LaneState {
                watermark: checkpoint.watermark,
                above: checkpoint.above,
                newest: checkpoint.newest,
            },
            None => LaneState {
                watermark: Watermark {
                    applied: 0,
                    position: snapshot.clone(),
                },
                above: AppliedSet::default(),
                newest: ContinuityProof::default(),
            },
        };
        Ok(Self {
            pass,
            source,
            snapshot,
            renew_at: Instant::now() + MAX_SNAPSHOT_AGE,
            row_bytes: 1,
            idle: Vec::new(),
            applier,
            state,
        })
    }

    pub(super) fn is_old(&self) -> bool {
        Instant::now() >= self.renew_at
    }

    /// Replaces the snapshot, or keeps it if the source gives no other now.
    pub(super) async fn renew(&mut self, watched: &[TableName]) -> Result<(), Failure> {
        match take_snapshot(self.pass, watched).await {
            Ok((source, snapshot)) => {
                let mut old = std::mem::replace(&mut self.source, source);
                (self.snapshot, self.renew_at) = (snapshot, Instant::now() + MAX_SNAPSHOT_AGE);
                // If this fails, closing the connection ends the snapshot.
                let _ = old.end_consistent().await;
            }
            Err(failure) if is_position_unknown(&failure) || failure.is_transient() => {
                tracing::warn!(code = %failure.code(), "the import keeps its snapshot: {failure}");
                self.renew_at = Instant::now() + RENEWAL_PAUSE;
            }
            Err(failure) => return Err(failure),
        }
        Ok(())
    }

    /// Closes the destination's connections, and gives the reader that is in the snapshot.
    pub(super) fn into_source(self) -> Box<dyn SnapshotReader> {
        self.source
    }

    /// Keys of one transaction: at most a second's worth under the rate limits.
    fn page_size(&self) -> usize {
        let (rows, bytes) = self.pass.tuning.borrow().bound_chunk(PAGE_SIZE as u64, u64::MAX);
        rows.min(bytes / self.row_bytes).max(1) as usize
    }

    /// Makes these rows, and the children of those that are gone, equal to the snapshot's.
    pub(super) async fn refresh(&mut self, plan: &RefreshPlan, stale: StaleRows) -> Result<(), RefreshError> {
        for (by, values) in stale.values.into_iter().rev() {
            for page in values.chunks(self.page_size()) {
                let first = match by {
                    StaleRowLookup::Key(table) => Some(RefreshStep::Inspect(table, page.to_vec())),
                    StaleRowLookup::CopiedChildren(n) => plan
                        .references
                        .get(n)
                        .map(|r| RefreshStep::FindCopied(&r.children, page.into())),
                    StaleRowLookup::PresentChildren(n) => plan
                        .references
                        .get(n)
                        .map(|r| RefreshStep::FindPresent(&r.children, page.to_vec())),
                };
                self.take_steps(plan, Vec::from_iter(first)).await?;
                // Lookups in thousands of children may write nothing for long, which is no stall.
                self.pass.counters.add_transactions(1);
            }
        }
        Ok(())
    }

    async fn take_steps<'s>(
        &mut self,
        plan: &'s RefreshPlan,
        mut steps: Vec<RefreshStep<'s>>,
    ) -> Result<(), RefreshError> {
        // Rows may refer to each other, and each finds itself by its unique keys.
        let mut unwritten: HashSet<(usize, Row)> = HashSet::new();
        while let Some(step) = steps.pop() {
            match step {
                RefreshStep::FindCopied(lookup, values) => {
                    if !values.iter().all(|row| is_plain_ascii(row, &lookup.ascii_places)) {
                        return Err(RefreshError::Unusable(non_ascii_reason(&lookup.source.name)));
                    }
                    let mut reader = self.destination().await?;
                    reader.read_keys(lookup.destination.clone(), &values).await?;
                    steps.push(RefreshStep::ContinueRead(lookup.table, reader));
                }
                RefreshStep::ContinueRead(table, reader) => {
                    self.continue_read(plan, table, reader, &mut steps).await?
                }
                RefreshStep::FindPresent(lookup, values) => {
                    let keys = self.present_keys(plan, lookup, &values).await?;
                    steps.extend(
                        pages(&keys, self.page_size()).map(|page| RefreshStep::Inspect(lookup.table, page)),
                    );
                }
                RefreshStep::Inspect(table, mut keys) => {
                    keys.retain(|key| unwritten.insert((table, key.clone())));
                    if !keys.is_empty() {
                        steps.push(RefreshStep::Write(table, keys.clone()));
                        self.inspect(plan, table, &keys, &mut steps).await?;
                    }
                }
                RefreshStep::Write(table, keys) => {
                    self.write(plan, table, &keys).await?;
                    for key in keys {
                        unwritten.remove(&(table, key));
                    }
                }
            }
        }
        Ok(())
    }

    /// Refreshes the rows in the next chunk of a destination table that lack their parent there. Gives the
    /// chunk's end, or `None` after the last.
    pub(super) async fn refresh_orphans(
        &mut self,
        plan: &RefreshPlan,
        table: usize,
        after: Option<Row>,
    ) -> Result<Option<Row>, RefreshError> {
        let pass = self.pass;
        let schema = pass
            .tables
            .get(table)
            .ok_or_else(|| not_in_set(table))?
            .destination
            .clone();
        let mut reader = self.destination().await?;
        let rows = pass.config.chunk_rows.max(1);
        let through = reader.chunk_end(&schema, after.as_ref(), rows).await?;
        let range = ChunkRange { after, through };
        let mut stale = StaleRows::default();
        for &number in &member(plan, table)?.scanned_references {
            let reference = plan.references.get(number);
            let Some((children, parents)) = reference.and_then(|r| Some((&r.children, r.unlogged.as_ref()?)))
            else {
                continue;
            };
            reader.read_chunk(schema.clone(), &range, KeyOrder::Any).await?;
            let mut missing = HashSet::new();
            while let Some(batch) = reader.next_batch(pass.config.batch_bytes).await? {
                for row in &batch.rows {
                    missing.insert(children.of_destination(row)?);
                }
            }
            missing.retain(|values| !has_null(values));
            let wanted = Vec::from_iter(missing.iter().cloned());
            for page in wanted.chunks(PAGE_SIZE) {
                reader.read_keys(parents.destination.clone(), page).await?;
                while let Some(batch) = reader.next_batch(pass.config.batch_bytes).await? {
                    for row in &batch.rows {
                        missing.remove(&parents.of_destination(row)?);
                    }
                }
            }
            stale
                .values
                .insert(StaleRowLookup::CopiedChildren(number), Arc::from_iter(missing));
        }
        self.idle.push(reader);
        self.refresh(plan, stale).await?;
        Ok(range.through)
    }

    async fn destination(&mut self) -> Result<Box<dyn SnapshotReader>, Failure> {
        let pass = self.pass;
        match self.idle.pop() {
            Some(reader) => Ok(reader),
            None => pass.sink.open_snapshot().await,
        }
    }

    async fn continue_read(
        &mut self,
        plan: &RefreshPlan,
        table: usize,
        mut reader: Box<dyn SnapshotReader>,
        steps: &mut Vec<RefreshStep<'_>>,
    ) -> Result<(), Failure> {
        let key = &member(plan, table)?.key;
        let bytes = self.pass.config.batch_bytes;
        let mut keys = Vec::new();
        loop {
            let Some(batch) = reader.next_batch(bytes).await? else {
                self.idle.push(reader);
                break;
            };
            for row in &batch.rows {
                keys.push(key.of_destination(row)?);
            }
            if keys.len() >= READ_AHEAD_KEYS {
                steps.push(RefreshStep::ContinueRead(table, reader));
                break;
            }
        }
        steps.extend(pages(&keys, self.page_size()).map(|page| RefreshStep::Inspect(table, page)));
        Ok(())
    }

    async fn present_keys(
        &mut self,
        plan: &RefreshPlan,
        lookup: &RowLookup,
        values: &[Row],
    ) -> Result<Vec<Row>, RefreshError> {
        let key = &member(plan, lookup.table)?.key;
        let batch_bytes = self.pass.config.batch_bytes;
        self.source.read_keys(lookup.source.clone(), values).await?;
        let (mut keys, mut bytes) = (Vec::new(), 0);
        while let Some(batch) = self.source.next_batch(batch_bytes).await? {
            for row in &batch.rows {
                let found = key.of_source(row)?;
                bytes += found.size() + 3 * size_of::<Row>();
                keys.push(found);
            }
            if bytes > MAX_SOURCE_KEY_BYTES {
                let name = &lookup.source.name;
                let message = format!(
                    "ON UPDATE CASCADE has changed more than {} rows of {name} at once",
                    keys.len()
                );
                return Err(RefreshError::Unusable(message));
            }
        }
        Ok(keys)
    }

    /// Adds the steps for the children of rows that are about to vanish: with their keys, or because another row takes a unique value.
    async fn inspect<'s>(
        &mut self,
        plan: &'s RefreshPlan,
        table: usize,
        keys: &[Row],
        steps: &mut Vec<RefreshStep<'s>>,
    ) -> Result<(), Failure> {
        let bytes = self.pass.config.batch_bytes;
        let member = member(plan, table)?;
        let mut references: Vec<_> = member
            .unlogged_references
            .iter()
            .filter_map(|n| plan.references.get(*n))
            .collect();
        if references.is_empty() {
            return Ok(());
        }
        // The steps run in reverse. Those that may write this table, and so displace one of these rows, must come last.
        references.sort_by_key(|reference| !reference.is_cyclic);

        // By the referenced columns, which thousands of children may share.
        let mut vanishing = BTreeMap::new();
        for parents in references
            .iter()
            .filter_map(|reference| reference.unlogged.as_ref())
        {
            vanishing.insert(&parents.columns, (parents, HashSet::new()));
        }

        let mut taken: Vec<HashSet<Row>> = vec![HashSet::new(); member.unique.len()];
        let mut reader = self.destination().await?;
        reader.read_keys(member.key.destination.clone(), keys).await?;
        while let Some(batch) = reader.next_batch(bytes).await? {
            for row in &batch.rows {
                for (parents, values) in vanishing.values_mut() {
                    values.insert(parents.of_destination(row)?);
                }
            }
        }
        self.idle.push(reader);
        self.source.read_keys(source_of(self.pass, table)?, keys).await?;
        while let Some(batch) = self.source.next_batch(bytes).await? {
            for row in &batch.rows {
                for (parents, values) in vanishing.values_mut() {
                    values.remove(&parents.of_source(row)?);
                }
                for (key, values) in member.unique.iter().zip(&mut taken) {
                    values.insert(key.of_source(row)?);
                }
            }
        }

        for (lookup, values) in member.unique.iter().zip(taken) {
            steps.extend(
                lookup_pages(values)
                    .into_iter()
                    .map(|page| RefreshStep::FindCopied(lookup, page)),
            );
        }
        let vanished: BTreeMap<_, _> = vanishing
            .into_iter()
            .map(|(columns, (_, values))| (columns, lookup_pages(values)))
            .collect();
        for reference in references {
            for page in vanished.get(&reference.columns).into_iter().flatten() {
                steps.push(RefreshStep::FindCopied(&reference.children, page.clone()));
            }
        }
        Ok(())
    }

    /// Replaces the rows with these keys by the snapshot's, in one transaction.
    async fn write(&mut self, plan: &RefreshPlan, table: usize, keys: &[Row]) -> Result<(), RefreshError> {
        let pass = self.pass;
        let written = member(plan, table)?;
        let key = &written.key;
        let op = |before: Option<Row>, after: Option<Row>| RowOp {
            table: u32::try_from(table).unwrap_or(u32::MAX),
            mode: ApplyMode::Safe,
            before,
            after,
            origin: None,
            cascades: false,
        };
        let mut deletes = Vec::with_capacity(keys.len());
        for values in keys {
            deletes.push(op(Some(key.partial_row(values)?), None));
        }
        // Both waits are outside the transaction, so that it holds no locks meanwhile. The bytes are known only afterwards.
        pass.throttle.pass(keys.len() as u64, 0).await;
        pass.back_pressure.released().await;
        let (mut rows, mut bytes) = (0_u64, 0_u64);
        self.source.read_keys(source_of(pass, table)?, keys).await?;
        self.applier.begin_writing(&deletes).await?;
        while let Some(batch) = self.source.next_batch(pass.config.batch_bytes).await? {
            if !batch
                .rows
                .iter()
                .all(|row| is_plain_ascii(row, &written.ascii_columns))
            {
                return Err(RefreshError::Unusable(non_ascii_reason(&key.source.name)));
            }
            rows += batch.rows.len() as u64;
            bytes += batch.bytes;
            let inserts: Vec<RowOp> = batch.rows.into_iter().map(|row| op(None, Some(row))).collect();
            self.applier.write(&inserts).await?;
        }
        self.applier.commit(&self.state).await?;
        pass.counters.add_transactions(1);
        if let Some(mean) = bytes.checked_div(rows) {
            self.row_bytes = mean.max(1);
        }
        pass.throttle.pass(0, bytes).await;
        Ok(())
    }
}

pub(super) fn not_in_set(table: usize) -> Failure {
    ApplyError::Protocol(format!("table number {table} is not in its cascade set")).into()
}

fn member(plan: &RefreshPlan, table: usize) -> Result<&CascadeMember, Failure> {
    plan.members.get(&table).ok_or_else(|| not_in_set(table))
}

fn source_of(pass: &ImportPass, table: usize) -> Result<Arc<TableSchema>, Failure> {
    let pair = pass.tables.get(table).ok_or_else(|| not_in_set(table))?;
    Ok(pair.source.clone())
}
