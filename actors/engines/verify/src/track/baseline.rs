//! The scans that tracking needs once, after the verification of all rows: the sums of tables without a key, and the orphans of
//! tables below a cascade.

use std::{collections::HashSet, sync::Arc, time::Duration};

use futures::{FutureExt as _, future::BoxFuture};
use oms_core::{Failure, Position, Row, SnapshotReader, Source, TableName, TableSchema, codes};

use super::{
    ChangeTracker, UntrackedReason,
    cascades::{ChildLookup, project},
};
use crate::{
    DifferenceKey, Side, VerifyError, VerifyPlan,
    compare::TableRule,
    scan::{LookupKey, ReadThrottle, RowFetcher, RowStream, RowSum},
};

/// The logs are not read while a snapshot's position is sought.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(15);
/// A snapshot precedes what was read of the log only while a logged transaction is committing.
const SNAPSHOT_ATTEMPTS: usize = 3;
/// Missing parents of one table that are kept.
const MAX_ORPHANED: usize = 100_000;

/// A scan that [`ChangeTracker::begin_baseline`] starts.
#[derive(Clone, Copy, Debug)]
pub struct BaselineTask(BaselineKind);

#[derive(Clone, Copy, Debug)]
enum BaselineKind {
    /// Sums the table at this place.
    Sum(usize),
    /// Finds the orphans of the foreign key with this number.
    Orphans(usize),
}

/// The outcome of a scan, for [`ChangeTracker::finish_baseline`].
#[derive(Debug)]
pub struct Baseline(BaselineResult);

#[derive(Debug)]
enum BaselineResult {
    Sum(usize, Result<RowSum, VerifyError>),
    Orphans(usize, Result<HashSet<Row>, VerifyError>),
}

/// A table in a consistent snapshot.
struct TableSnapshot {
    reader: Box<dyn SnapshotReader>,
    table: Arc<TableSchema>,
    position: Position,
}

impl TableSnapshot {
    /// At or after the position that the log is read to: earlier changes cannot be added any more.
    async fn open((source, name, read): (Arc<dyn Source>, TableName, Position)) -> Result<Self, Failure> {
        let names = [name];
        let table = source.load_tables(&names).await?.pop();
        let table = table.ok_or(VerifyError::Internal("a table was not loaded"))?;
        let mut reader = source.open_snapshot().await?;
        for _ in 0..SNAPSHOT_ATTEMPTS {
            let position = reader.begin_consistent(&names).await?;
            if position >= read {
                return Ok(Self {
                    reader,
                    table: Arc::new(table),
                    position,
                });
            }
            reader.end_consistent().await?;
        }
        Err(no_position(format!("no snapshot was at or after {read}")))
    }

    async fn sum(
        mut self,
        side: Side,
        rule: &TableRule,
        pace: &ReadThrottle,
        batch_bytes: usize,
    ) -> Result<RowSum, VerifyError> {
        self.reader.read_all(self.table.clone()).await?;
        let (mut sum, mut scratch) = (RowSum::default(), Vec::new());
        let mut rows = RowStream::new(self.reader.as_mut(), rule, side, pace, batch_bytes);
        while let Some(row) = rows.next().await? {
            sum.add(&rule.digest(side, &row, &mut scratch));
        }
        self.reader.end_consistent().await?;
        Ok(sum)
    }
}

fn no_position(message: String) -> Failure {
    Failure::new(codes::import::SNAPSHOT_POSITION_UNKNOWN, message)
}

/// The source's sum less the destination's.
async fn difference(
    plan: VerifyPlan,
    rule: TableRule,
    [source, destination]: [TableSnapshot; 2],
) -> Result<RowSum, VerifyError> {
    let pace = ReadThrottle::new(plan.options.pacing, Arc::default());
    let batch_bytes = plan.options.batch_bytes();
    let (source, destination) = futures::try_join!(
        source.sum(Side::Source, &rule, &pace, batch_bytes),
        destination.sum(Side::Destination, &rule, &pace, batch_bytes)
    )?;
    Ok(source.minus(destination))
}

/// The keys of the parents that children at the destination refer to, and that are not there.
async fn missing_parents(
    plan: VerifyPlan,
    [parent, child]: [TableRule; 2],
    lookup: ChildLookup,
) -> Result<HashSet<Row>, VerifyError> {
    let side = Side::Destination;
    let (Some(key), Some(places), Some(columns)) =
        (&parent.key, &lookup.in_parent_key, lookup.view.row_key_columns())
    else {
        return Err(VerifyError::Internal("a foreign key does not refer to a row key"));
    };
    let mut columns: Vec<(usize, usize)> = places.iter().copied().zip(columns).collect();
    columns.sort_unstable();
    let columns: Vec<usize> = columns.into_iter().map(|(_, column)| column).collect();
    let pace = ReadThrottle::new(plan.options.pacing, Arc::default());
    let fetch = RowFetcher {
        rule: &parent,
        key,
        pace: &pace,
        batch_bytes: plan.options.batch_bytes(),
        with_rows: false,
    };
    let (mut of_children, mut of_parents) = (plan.sides.open(side).await?, plan.sides.open(side).await?);
    of_children.read_all(child.pair.destination.clone()).await?;
    let mut children = RowStream::new(of_children.as_mut(), &child, side, &pace, fetch.batch_bytes);
    let (mut missing, mut wanted) = (HashSet::new(), HashSet::new());
    loop {
        let row = children.next().await?;
        let parent_key = row.as_ref().and_then(|row| project(row, &columns));
        wanted.extend(parent_key.filter(|values| !values.iter().any(|value| value.is_null())));
        if row.is_some() && wanted.len() < plan.options.lookup_keys.max(1) {
            continue;
        }
        let keys: Vec<Row> = wanted.drain().collect();
        let lookups = keys
            .iter()
            .map(|values| LookupKey::new(&parent, key, side, values, side))
            .collect::<Result<Vec<_>, _>>()?;
        let found = fetch.rows(of_parents.as_mut(), side, &lookups).await?;
        for (values, found) in keys.into_iter().zip(found) {
            if found.is_none() {
                missing.insert(values);
            }
        }
        if missing.len() > MAX_ORPHANED {
            return Err(VerifyError::NotComparable {
                table: child.pair.source.name.clone(),
                detail: format!("more than {MAX_ORPHANED} of its parents are missing"),
            });
        }
        if row.is_none() {
            return Ok(missing);
        }
    }
}

impl ChangeTracker {
    /// The scans that are due. Call it when a verification of all rows has ended and the logs were read after that: its result stays
    /// true only once each of them is finished.
    pub fn baseline_tasks(&self) -> Vec<BaselineTask> {
        let sums = self.change_logs.indirect.sums_keyless;
        let keyless = self.keys.iter().filter(|(place, table)| {
            let is_due = match &table.untracked {
                None => !self.sums.is_complete(*place),
                Some(why) => *why == UntrackedReason::NoKey,
            };
            sums && is_due && self.rule(*place).is_some_and(|rule| rule.key.is_none())
        });
        let below_cascades = self
            .cascades
            .by_deleted_key()
            .filter(|(_, key)| self.keys.has_unlogged_deletes(key.parent) && self.keys.is_tracked(key.child))
            .filter(|(_, key)| !self.is_prepared || self.unverified.contains_key(&key.child));
        let tasks = keyless.map(|(place, _)| BaselineKind::Sum(place));
        tasks
            .chain(below_cascades.map(|(number, _)| BaselineKind::Orphans(number)))
            .map(BaselineTask)
            .collect()
    }

    /// Starts a scan. The logs should be read while it runs.
    pub async fn begin_baseline(&mut self, task: BaselineTask) -> BoxFuture<'static, Baseline> {
        let plan = self.plan.clone();
        match task.0 {
            BaselineKind::Sum(place) => {
                let opened = self.open_snapshots(place).await;
                let scan = async move {
                    let (rule, snapshots) = opened?;
                    difference(plan, rule, snapshots).await
                };
                scan.map(move |sum| Baseline(BaselineResult::Sum(place, sum)))
                    .boxed()
            }
            BaselineKind::Orphans(number) => {
                let tables = self.cascades.get(number).and_then(|key| {
                    let rules = [self.rule(key.parent)?.clone(), self.rule(key.child)?.clone()];
                    Some((rules, key.lookup.clone()?))
                });
                let scan = async move {
                    let (rules, lookup) = tables.ok_or(VerifyError::Internal("an unknown foreign key"))?;
                    missing_parents(plan, rules, lookup).await
                };
                scan.map(move |missing| Baseline(BaselineResult::Orphans(number, missing)))
                    .boxed()
            }
        }
    }

    async fn open_snapshots(&mut self, place: usize) -> Result<(TableRule, [TableSnapshot; 2]), VerifyError> {
        let (rule, source, destination) = match (self.rule(place), self.logs.as_slice()) {
            (Some(rule), [source, destination]) => (
                rule.clone(),
                source.snapshot_source(place)?,
                destination.snapshot_source(place)?,
            ),
            _ => return Err(VerifyError::Internal("the logs are not read any more")),
        };
        let both = futures::future::try_join(TableSnapshot::open(source), TableSnapshot::open(destination));
        let (source, destination) = tokio::time::timeout(SNAPSHOT_TIMEOUT, both).await.map_err(|_| {
            no_position(format!(
                "no snapshot with a known position within {} s",
                SNAPSHOT_TIMEOUT.as_secs()
            ))
        })??;
        self.sums
            .begin(place, [source.position.clone(), destination.position.clone()]);
        Ok((rule, [source, destination]))
    }

    /// Takes a scan's outcome. `Some` gives the reason why a table may have to be compared completely after all.
    ///
    /// # Errors
    /// Transient failures of a scan for orphans.
    pub fn finish_baseline(&mut self, baseline: Baseline) -> Result<Option<String>, Failure> {
        let (place, error) = match baseline.0 {
            BaselineResult::Sum(place, Ok(difference)) => {
                if self.sums.complete(place, difference) {
                    self.keys.track_by_sum(place);
                }
                return Ok(None);
            }
            // Also after a transient error: a server may have no slot or connection to spare.
            BaselineResult::Sum(place, Err(error)) => {
                self.sums.remove(place);
                (place, error)
            }
            BaselineResult::Orphans(_, Err(error)) if error.ends_run() => return Err(error.into()),
            BaselineResult::Orphans(number, missing) => {
                let Some((parent, child)) = self.cascades.get(number).map(|key| (key.parent, key.child))
                else {
                    return Ok(None);
                };
                match missing {
                    Ok(missing) => {
                        let side = Side::Destination;
                        for key in missing {
                            self.note(parent, DifferenceKey::Key { side, key });
                        }
                        return Ok(None);
                    }
                    Err(error) => {
                        self.keys.untrack(child, &UntrackedReason::Cascade);
                        (child, error)
                    }
                }
            }
        };
        Ok(self.rule(place).map(|rule| {
            let table = &rule.pair.source.name;
            format!("{table} may have to be compared completely while writes are stopped: {error}")
        }))
    }
}
