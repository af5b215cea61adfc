//! The change tracker: repeatedly reads both change logs and compares the rows that changed.

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use oms_core::{Failure, LoggedDdl, Position, Source, TableName, TablePair};
use tokio::time::Instant;

use super::{
    IndirectTracking, TrackedTableTraits, UntrackedReason,
    cascades::ForeignKeyCascades,
    changed_keys::{ChangedKey, ChangedKeys},
    checkpoint::{Checkpoint, CheckpointEntry, CheckpointStore, TrackedTable},
    log_reader::LogReader,
    sums::RunningSums,
    table::rule_of,
};
use crate::{
    DifferenceKey, Side, VerifyPlan,
    compare::TableRule,
    scan::{ReaderPair, RowSum},
};

/// Rounds whose positions are remembered while incremental synchronization has not reached them.
const MAX_MARKS: usize = 1_024;
/// Keys in a checkpoint.
const MAX_SAVED: usize = 10_000;
/// Rows that may differ before their tables are given up.
const MAX_DIFFERING: usize = MAX_SAVED / 2;
/// How often a checkpoint is saved when nothing changes.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);

/// Opens a polled side for exactly these tables. With a position of its log, rows are read as of that.
pub type PolledSource =
    Arc<dyn Fn(Side, Vec<TableName>, Option<&Position>) -> Result<Arc<dyn Source>, Failure> + Send + Sync>;

/// Parses a statement of one side's log, and says of each table, given by its names, whether the statement is about it.
pub type DdlTargets = Arc<dyn Fn(Side, &LoggedDdl, &[&[TableName]]) -> Vec<bool> + Send + Sync>;

/// The change logs of both sides. They must contain every change to the tables, whoever made it.
#[derive(Clone)]
pub struct ChangeLogs {
    /// The source, as the project sees it.
    pub source: Arc<dyn Source>,
    /// The destination, as a source.
    pub destination: Arc<dyn Source>,
    /// Whether source and destination find changes by comparing snapshots.
    pub polled: [bool; 2],
    /// Called only for a side that is polled.
    pub open_polled: PolledSource,
    /// May miss tables: a statement is read again until the log's decoder finds it unrelated to the remaining ones.
    pub ddl_targets: DdlTargets,
    /// How changes whose keys no log names are tracked.
    pub indirect: IndirectTracking,
    /// The destination's log has names in lower case.
    pub folds_names: bool,
    /// The traits of the tables that do not move as they are, by their names at the source.
    pub traits: BTreeMap<TableName, TrackedTableTraits>,
}

/// The positions of both logs after a round.
#[derive(Clone)]
struct RoundMark {
    round: u64,
    positions: [Position; 2],
    /// The running sums there, by place.
    sums: BTreeMap<usize, RowSum>,
}

/// Keeps a verification's result valid while both sides are written.
///
/// From its start it records every key that either log shows as changed, and drops the key once its rows are found
/// equal afterwards. A table that a later verification finds equal can therefore differ only in the remaining keys,
/// unless it is untracked (see [`UntrackedReason`]).
///
/// All calls are cancel safe. After an error the tracker must be dropped; the next one resumes from its checkpoint. A
/// log that cannot be read further is not an error: all tables then become untracked.
pub struct ChangeTracker {
    pub(super) plan: VerifyPlan,
    pub(super) change_logs: ChangeLogs,
    pub(super) store: CheckpointStore,
    first_run: u32,
    /// The generation of [`Self::defined`].
    pub(super) generation: u32,
    pub(super) is_prepared: bool,
    /// The tables that are tracked again and await their verification, with the reason why they were untracked.
    pub(super) unverified: BTreeMap<usize, UntrackedReason>,
    pub(super) defined: Vec<TrackedTable>,
    /// By place; `None` of tables that are defined otherwise now.
    pub(super) rules: Vec<Option<TableRule>>,
    pub(super) keys: ChangedKeys,
    pub(super) sums: RunningSums,
    /// The source's foreign keys.
    pub(super) cascades: ForeignKeyCascades,
    /// For source and destination; none when a log could not be read on.
    pub(super) logs: Vec<LogReader>,
    lost: Option<String>,
    pub(super) readers: Option<ReaderPair>,
    pub(super) round: u64,
    marks: VecDeque<RoundMark>,
    /// The last mark whose keys were all compared.
    compared: Option<RoundMark>,
    saved: (u64, Instant),
    saved_positions: Option<[Position; 2]>,
    /// The round up to which a checkpoint is waited for.
    awaited: u64,
}

pub(super) fn tracked_table(rule: &TableRule) -> TrackedTable {
    TrackedTable {
        source: rule.pair.source.name.clone(),
        destination: rule.pair.destination.name.clone(),
        fingerprint: rule.fingerprint(),
    }
}

fn store(plan: &VerifyPlan, number: u32) -> CheckpointStore {
    CheckpointStore {
        reader: plan.results.records.clone(),
        writer: plan.recorder.clone(),
        number,
    }
}

impl ChangeTracker {
    /// Begins to track the plan's tables at the ends of both logs. The plan's run must not have begun. `number` distinguishes this tracking
    /// from earlier ones, which are forgotten.
    pub async fn begin(plan: &VerifyPlan, logs: &ChangeLogs, number: u32) -> Result<Self, Failure> {
        let rules = plan.tables.iter().filter_map(|pair| rule_of(plan, pair));
        let tables: Vec<TrackedTable> = rules.map(|rule| tracked_table(&rule)).collect();
        store(plan, number).begin(&tables).await?;
        let ends = futures::try_join!(logs.source.start_position(), logs.destination.start_position());
        let (positions, failure) = match ends {
            Ok((source, destination)) => (Some([source, destination]), None),
            Err(failure) => (None, Some(failure)),
        };
        let checkpoint = Checkpoint {
            first_run: plan.run,
            generation: 0,
            is_prepared: false,
            positions,
            entries: Vec::new(),
        };
        let mut tracker = Self::open(plan, logs, number, tables, checkpoint, failure).await?;
        tracker.save().await?;
        Ok(tracker)
    }

    /// Resumes where an earlier owner ended; `None`: tracking has not begun under this number.
    pub async fn resume(plan: &VerifyPlan, logs: &ChangeLogs, number: u32) -> Result<Option<Self>, Failure> {
        let Some((tables, checkpoint)) = store(plan, number).load().await? else {
            return Ok(None);
        };
        Self::open(plan, logs, number, tables, checkpoint, None)
            .await
            .map(Some)
    }

    pub(super) async fn open(
        plan: &VerifyPlan,
        logs: &ChangeLogs,
        number: u32,
        tables: Vec<TrackedTable>,
        checkpoint: Checkpoint,
        failure: Option<Failure>,
    ) -> Result<Self, Failure> {
        let pairs: HashMap<&TableName, &TablePair> =
            plan.tables.iter().map(|p| (&p.source.name, p)).collect();
        let rule = |table: &TrackedTable| {
            rule_of(plan, pairs.get(&table.source)?).filter(|r| tracked_table(r) == *table)
        };
        let mut tracker = Self {
            plan: plan.clone(),
            change_logs: logs.clone(),
            store: store(plan, number),
            first_run: checkpoint.first_run,
            generation: checkpoint.generation,
            is_prepared: checkpoint.is_prepared,
            unverified: BTreeMap::new(),
            rules: tables.iter().map(rule).collect(),
            keys: ChangedKeys::new(tables.len()),
            sums: RunningSums::default(),
            cascades: ForeignKeyCascades::default(),
            defined: tables,
            logs: Vec::new(),
            lost: None,
            readers: None,
            round: 0,
            marks: VecDeque::new(),
            compared: None,
            saved: (0, Instant::now()),
            saved_positions: checkpoint.positions.clone(),
            awaited: 0,
        };
        let mut parents = Vec::new();
        for entry in checkpoint.entries {
            match entry {
                CheckpointEntry::Untracked(place, why) => tracker.keys.untrack(place, &why),
                CheckpointEntry::Unverified(place, why) => {
                    tracker.unverified.insert(place, why);
                }
                CheckpointEntry::Key(place, key) => tracker.note(place, key),
                CheckpointEntry::Parent(place, name, values) => parents.push((place, name, values)),
                CheckpointEntry::UnloggedDeletes(place) => tracker.keys.note_unlogged_deletes(place),
                CheckpointEntry::Sum(place, difference) => {
                    if let Some(positions) = &checkpoint.positions {
                        tracker.sums.begin(place, positions.clone());
                        tracker.sums.complete(place, difference);
                    }
                }
            }
        }
        tracker.compared = checkpoint
            .positions
            .clone()
            .map(|positions| tracker.mark(positions));
        for (place, (table, rule)) in tracker.defined.iter().zip(&tracker.rules).enumerate() {
            if rule.is_none() {
                tracker.keys.untrack(place, &UntrackedReason::Ddl);
            } else if logs
                .traits
                .get(&table.source)
                .is_some_and(|t| t.leaves_out_changes)
            {
                tracker.keys.untrack(place, &UntrackedReason::ChangesLeftOut);
            } else if logs
                .traits
                .get(&table.source)
                .is_some_and(|t| t.has_large_objects)
            {
                let why = super::table::LARGE_OBJECTS.to_owned();
                tracker.keys.untrack(place, &UntrackedReason::Log(why));
            }
        }
        match (checkpoint.positions, failure) {
            (_, Some(failure)) => tracker.abandon_tracking(failure).await?,
            (None, None) => tracker.untrack_all("a log could not be read on".to_owned()),
            (Some(positions), None) => {
                if let Err(failure) = tracker.open_logs(logs, positions).await {
                    tracker.abandon_tracking(failure).await?;
                }
            }
        }
        for (place, name, values) in parents {
            match (tracker.cascades.find(place, &name), values) {
                (Some(number), DifferenceKey::Key { key, .. }) => {
                    tracker.keys.note_parent(place, (number, key), 0);
                }
                _ => tracker.keys.untrack(place, &UntrackedReason::Cascade),
            }
        }
        tracker.untrack_children();
        Ok(tracker)
    }

    pub(super) fn rule(&self, place: usize) -> Option<&TableRule> {
        self.rules.get(place)?.as_ref()
    }

    /// The mark of the present round, in which the logs are read to these positions.
    fn mark(&self, positions: [Position; 2]) -> RoundMark {
        RoundMark {
            round: self.round,
            sums: self.sums.at(&positions),
            positions,
        }
    }

    pub(super) fn positions(&self) -> Option<[Position; 2]> {
        match self.logs.as_slice() {
            [source, destination] => Some([source.position.clone(), destination.position.clone()]),
            _ => None,
        }
    }

    async fn open_logs(
        &mut self,
        logs: &ChangeLogs,
        [at_source, at_destination]: [Position; 2],
    ) -> Result<(), Failure> {
        let redefined: Vec<bool> = self
            .keys
            .iter()
            .map(|(_, t)| t.untracked == Some(UntrackedReason::Ddl))
            .collect();
        let named = |name: &dyn Fn(&TrackedTable) -> TableName| {
            let tables = self.defined.iter().zip(&redefined).enumerate();
            let kept = tables.filter(|(_, (_, redefined))| !**redefined);
            kept.map(|(place, (table, _))| (place, name(table)))
                .collect::<Vec<_>>()
        };
        let of_source = named(&|t| t.source.clone());
        let of_destination = named(&|t| match logs.folds_names {
            true => TableName::new(
                t.destination.database.to_lowercase(),
                t.destination.table.to_lowercase(),
            ),
            false => t.destination.clone(),
        });
        let (mut source, destination) = futures::try_join!(
            LogReader::new(Side::Source, logs, of_source, at_source),
            LogReader::new(Side::Destination, logs, of_destination, at_destination),
        )?;
        source.cascades.track_children(&self.rules, logs.indirect);
        self.cascades = source.cascades.clone();
        self.logs = vec![source, destination];
        for log in &mut self.logs {
            log.drop_redefined(&self.rules, &mut self.keys);
            log.share_schemas(&self.rules);
            for place in &log.cascades.unseen {
                self.keys.untrack(*place, &UntrackedReason::Cascade);
            }
            log.connect().await?;
        }
        Ok(())
    }

    /// Rows of an untracked table change unseen, and so may those that its foreign keys act on.
    pub(super) fn untrack_children(&mut self) {
        let untracked = self.keys.iter().filter(|(_, t)| t.untracked.is_some());
        let mut parents: Vec<usize> = untracked.map(|(place, _)| place).collect();
        while let Some(parent) = parents.pop() {
            for (_, key) in self.logs.iter().flat_map(|log| log.cascades.referring_to(parent)) {
                if self.keys.is_tracked(key.child) {
                    self.keys.untrack(key.child, &UntrackedReason::Cascade);
                    parents.push(key.child);
                }
            }
        }
    }

    fn untrack_all(&mut self, why: String) {
        let reason = UntrackedReason::Log(why.clone());
        for place in 0..self.defined.len() {
            self.keys.untrack(place, &reason);
        }
        self.logs.clear();
        self.compared = None;
        self.lost = Some(why);
    }

    /// Gives all tables up for a failure that will not pass.
    async fn abandon_tracking(&mut self, failure: Failure) -> Result<(), Failure> {
        if failure.is_transient() {
            return Err(failure);
        }
        self.untrack_all(format!("a log cannot be read: {failure}"));
        self.save().await
    }

    pub(super) fn note(&mut self, place: usize, key: DifferenceKey) {
        let rule = self.rules.get(place).and_then(Option::as_ref);
        match (
            key,
            rule.and_then(|r| Some((r.key.as_ref()?, r.charsets.as_ref()))),
        ) {
            (DifferenceKey::Key { side, key }, Some((rule, charsets))) => {
                let identity = rule.identity(side, &key, charsets);
                self.keys
                    .note(place, identity, ChangedKey::new(side, key, self.round));
            }
            _ => self.keys.untrack(place, &UntrackedReason::NoKey),
        }
    }

    /// Takes rows that a verification could not judge for changed ones.
    pub fn suspect(&mut self, table: &TableName, keys: Vec<DifferenceKey>) {
        if let Some(place) = self.defined.iter().position(|t| t.source == *table) {
            for key in keys {
                self.note(place, key);
            }
        }
    }

    /// Notes the keys of all that was committed at either side before the call.
    pub async fn read_logs(&mut self) -> Result<(), Failure> {
        self.round += 1;
        let mut read = Ok(());
        for log in &mut self.logs {
            read = log
                .read(&self.rules, &mut self.keys, &mut self.sums, self.round)
                .await;
            if read.is_err() {
                break;
            }
        }
        if let Err(failure) = read {
            return self.abandon_tracking(failure).await;
        }
        self.untrack_children();
        if let Some(mark) = self.positions().map(|positions| self.mark(positions)) {
            self.marks.truncate(MAX_MARKS - 1);
            self.marks.push_back(mark);
        }
        Ok(())
    }

    /// Compares the keys of earlier rounds whose changes are applied, according to `applied`.
    pub async fn compare_applied(&mut self, applied: &Position) -> Result<(), Failure> {
        let passed = |mark: &RoundMark| {
            let [at_source, _] = &mark.positions;
            mark.round < self.round && applied >= at_source
        };
        let Some(mark) = self.marks.iter().rev().find(|mark| passed(mark)).cloned() else {
            return Ok(());
        };
        self.compare_through(mark.round).await?;
        self.marks.retain(|later| later.round > mark.round);
        self.compared = Some(mark);
        if self.differing().iter().map(|(_, rows)| rows).sum::<usize>() > MAX_DIFFERING {
            let fullest = self
                .keys
                .iter()
                .max_by_key(|(_, t)| t.keys.values().filter(|c| c.differs()).count());
            if let Some((place, _)) = fullest {
                self.keys.untrack(place, &UntrackedReason::TooManyDifferences);
            }
        }
        if self.saved.0 < self.awaited || self.saved.1.elapsed() > SAVE_INTERVAL {
            self.save().await?;
        }
        Ok(())
    }

    /// Reads both logs to their ends and compares all keys that are left; returns their number.
    pub async fn conclude(&mut self) -> Result<usize, Failure> {
        self.read_logs().await?;
        self.compare_through(u64::MAX).await
    }

    /// The entries of a checkpoint at the end of a round, which had these running sums.
    pub(super) fn entries(&self, round: u64, sums: Option<&BTreeMap<usize, RowSum>>) -> Vec<CheckpointEntry> {
        let mut entries = Vec::new();
        for (place, table) in self.keys.iter().filter(|_| self.lost.is_none()) {
            entries.extend(
                table
                    .untracked
                    .clone()
                    .map(|why| CheckpointEntry::Untracked(place, why)),
            );
            // Keys of later rounds are found in the logs again.
            let left = table.keys.values().filter(|changed| changed.round <= round);
            entries.extend(left.map(|changed| CheckpointEntry::Key(place, changed.difference_key())));
            for ((number, values), _) in table.parents.iter().filter(|(_, noted)| **noted <= round) {
                let name = self.cascades.get(*number).map(|key| key.name.clone());
                let (side, key) = (Side::Source, values.clone());
                let values = DifferenceKey::Key { side, key };
                entries.push(CheckpointEntry::Parent(place, name.unwrap_or_default(), values));
            }
            if table.has_unlogged_deletes {
                entries.push(CheckpointEntry::UnloggedDeletes(place));
            }
            if self.sums.is_complete(place) {
                entries.push(match sums.and_then(|sums| sums.get(&place)) {
                    Some(difference) => CheckpointEntry::Sum(place, *difference),
                    None => CheckpointEntry::Untracked(place, UntrackedReason::NoKey),
                });
            }
        }

        for (place, why) in &self.unverified {
            entries.push(CheckpointEntry::Unverified(*place, why.clone()));
        }
        entries
    }

    /// Saves what holds as of the last mark whose keys were compared; nothing while too many of them are left.
    pub(super) async fn save(&mut self) -> Result<(), Failure> {
        let round = self.compared.as_ref().map_or(self.round, |mark| mark.round);
        let entries = self.entries(round, self.compared.as_ref().map(|mark| &mark.sums));
        let keys = entries
            .iter()
            .filter(|entry| matches!(entry, CheckpointEntry::Key(..) | CheckpointEntry::Parent(..)));
        if keys.count() > MAX_SAVED {
            return Ok(());
        }

        let checkpoint = Checkpoint {
            first_run: self.first_run,
            generation: self.generation,
            is_prepared: self.is_prepared,
            positions: self.compared.as_ref().map(|mark| mark.positions.clone()),
            entries,
        };
        self.store.save(&checkpoint).await?;
        self.saved = (round, Instant::now());
        self.saved_positions = checkpoint.positions;
        Ok(())
    }

    /// From now on [`ChangeTracker::has_caught_up`] speaks of everything that is committed or suspected by now.
    pub fn await_present(&mut self) {
        self.awaited = self.round + 1;
    }

    /// Whether all keys up to [`ChangeTracker::await_present`] are equal, proven to differ or changed again, and that is saved.
    pub fn has_caught_up(&self) -> bool {
        let open = |changed: &ChangedKey| changed.round <= self.awaited && !changed.differs();
        self.saved.0 >= self.awaited && !self.keys.iter().any(|(_, t)| t.keys.values().any(open))
    }

    /// The first run that began after tracking did: its results and those of later ones stay true.
    pub fn first_run(&self) -> u32 {
        self.first_run
    }

    /// The source's position in the saved checkpoint. `None` if nothing is tracked any more.
    pub fn resume_position(&self) -> Option<&Position> {
        self.saved_positions.as_ref().map(|[at_source, _]| at_source)
    }

    /// Why nothing is tracked any more, if so.
    pub fn lost(&self) -> Option<&str> {
        self.lost.as_deref()
    }

    /// The tables that have to be compared completely again, with their estimated rows.
    pub fn untracked(&self) -> Vec<(&TableName, u64, &UntrackedReason)> {
        let rows: HashMap<&TableName, u64> = self
            .plan
            .tables
            .iter()
            .map(|p| (&p.source.name, p.source.estimated_rows))
            .collect();
        let tables = self.defined.iter().zip(self.keys.iter());
        let untracked = tables.filter_map(|(table, (place, keys))| {
            let estimate = rows.get(&table.source).copied().unwrap_or_default();
            Some((
                &table.source,
                estimate,
                keys.untracked.as_ref().or(self.unverified.get(&place))?,
            ))
        });
        untracked.collect()
    }

    /// The tables with rows that keep differing though no log shows a change of them, and how many these are.
    pub fn differing(&self) -> Vec<(&TableName, usize)> {
        let tables = self.defined.iter().zip(self.keys.iter());
        let counted =
            tables.map(|(t, (_, keys))| (&t.source, keys.keys.values().filter(|c| c.differs()).count()));
        counted.filter(|(_, rows)| *rows > 0).collect()
    }

    /// The remaining keys of the plan's tracked tables whose definitions are unchanged. A table whose running sums
    /// differ is not among them, because only reading it identifies the rows.
    pub fn left(&self, plan: &VerifyPlan) -> BTreeMap<TableName, Vec<DifferenceKey>> {
        let sums = self.positions().map(|at| self.sums.at(&at)).unwrap_or_default();
        let agrees =
            |place: usize| !self.sums.is_complete(place) || sums.get(&place) == Some(&RowSum::default());
        let tracked = self
            .defined
            .iter()
            .zip(self.keys.iter())
            .filter(|(_, (place, keys))| {
                keys.untracked.is_none() && agrees(*place) && !self.unverified.contains_key(place)
            });
        let tracked: HashMap<_, _> = tracked
            .map(|(table, (_, keys))| (&table.source, (table, keys)))
            .collect();
        let left = plan.tables.iter().filter_map(|pair| {
            let (table, keys) = tracked.get(&pair.source.name)?;
            rule_of(plan, pair).filter(|rule| tracked_table(rule) == **table)?;
            Some((
                table.source.clone(),
                keys.keys.values().map(ChangedKey::difference_key).collect(),
            ))
        });
        left.collect()
    }
}
