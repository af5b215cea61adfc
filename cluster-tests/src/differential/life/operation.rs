//! The operations of the life-cycle test, and their seeded random choice.
//!
//! A new operation needs a variant, an arm in [`LifeCycleRun::perform`] and a line in [`EPISODES`].

use std::fmt;

use anyhow::{Context, ensure};
use clap::ValueEnum;
use oms_testbed::ServerKind;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::{
    DestinationKind, Route, SourceKind,
    addresses::End,
    backup::{DiskSnapshot, reset_log},
    judge::logs_column_names,
    project::LifeCycleRun,
    redo_log,
    stops::StopCause,
    workload::DdlKind,
};

/// The project's `incremental.ddl`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum DdlMode {
    /// The test applies DDL to the destination when the project stops at it
    Stop,
    /// The project replicates DDL
    Follow,
}

/// One event in a project's life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Operation {
    /// Insert, update and delete rows at the source
    Write,
    /// Alter or truncate a table
    Alter,
    /// Move a column before another of the same type; at PostgreSQL, alter a table
    MoveColumn,
    /// Create, rename or drop a table; under `stop`, alter one
    ChangeTables,
    /// Change the type or default of a key, or add a column with a value
    ChangeKeysAndDefaults,
    /// Begin to repair one topic
    Repair,
    /// Verify the topics, and take the recommended actions until they are equal
    CorrectTopics,
    /// Pause the project
    Pause,
    /// Start the node, resume the project or take the way out of its stop, without waiting
    Resume,
    /// Take every way out until the project has caught up
    CatchUp,
    /// Wait until the project has stopped or caught up, and take no way out
    AwaitStop,
    /// Verify, whether or not the project has caught up
    Verify,
    /// Begin to copy one table again
    Recopy,
    /// Lock a table as DDL does, during its throttled copy
    LockDuringCopy,
    /// Rename the schema, or a table, out of the selection and back; under `stop`, write
    RenameAway,
    /// Run a second project that leaves deletes out, while unique values are used again
    Archive,
    /// Kill the node, which stays down until an operation needs it
    KillNode,
    /// Kill and restart the source
    CrashSource,
    /// Kill and restart the destination
    CrashDestination,
    /// Snapshot the source's disk
    BackUpSource,
    /// Restart the source from its last snapshot
    RestoreSource,
    /// Delete the source's binary log and GTIDs
    ResetLog,
    /// Restart a seekdb source without its redo log's port
    CloseLogPort,
    /// Restart it with that port
    OpenLogPort,
    /// Make a seekdb source give up its redo log so far
    RecycleLog,
    /// Snapshot the destination's disk; dump OceanBase
    BackUpDestination,
    /// Dump the destination with the hidden database
    DumpDestination,
    /// Restore the destination's last snapshot or dump
    RestoreDestination,
    /// Run `omsnode admin backup`
    BackUpMetadata,
    /// Replace the node by one from the last backup
    RestoreMetadata,
    /// Lead the source's address to the destination for a while; may also follow `switch-over-with-reverse`
    MoveSourceAddress,
    /// Lead the destination's address to the source for a while
    MoveDestinationAddress,
    /// Switch over without reverse replication. Only `restore-metadata` may follow
    SwitchOver,
    /// The same with reverse replication
    SwitchOverWithReverse,
    /// Switch over, write at the destination, and switch back
    SwitchOverAndBack,
    /// Switch over, release, drop omsnode's account, and run the same statements at both ends
    SwitchOverAndLeave,
}

impl Operation {
    /// Whether a life on the route can perform it.
    fn is_possible(self, route: Route, no_restores: bool) -> bool {
        use Operation::*;
        match self {
            BackUpSource
            | RestoreSource
            | ResetLog
            | BackUpDestination
            | DumpDestination
            | RestoreDestination
            | BackUpMetadata
            | RestoreMetadata
            | MoveSourceAddress
            | MoveDestinationAddress => route.is_mysql_family() && !route.is_from_oceanbase() && !no_restores,
            // seekdb 1.2 crashes at a start after its RPC service was turned off.
            CloseLogPort | OpenLogPort => route.source == SourceKind::Mysql(ServerKind::SeekDb),
            RecycleLog => route.is_from_oceanbase() && !route.is_from_scratch_tenant(),

            CrashSource => !route.is_from_scratch_tenant(),
            SwitchOverWithReverse | SwitchOverAndBack => route.is_mysql_family(),
            // MySQL 5.7 and OceanBase have no default of a TEXT column.
            LockDuringCopy | SwitchOverAndLeave => {
                !route.is_to_kafka()
                    && !route.is_from_oceanbase()
                    && route.source != SourceKind::Mysql(ServerKind::Mysql57)
                    && route.destination != DestinationKind::Database(ServerKind::Mysql57)
            }
            RenameAway => !route.is_from_oceanbase() && !no_restores,
            Archive => {
                !route.is_from_scratch_tenant()
                    && matches!(route.destination, DestinationKind::Database(kind) if logs_column_names(kind))
            }
            // The broker is shared, so it is never killed.
            SwitchOver | CrashDestination => !route.is_to_kafka(),
            ChangeKeysAndDefaults | Repair | CorrectTopics => route.is_to_kafka(),
            Verify | Write | Alter | MoveColumn | ChangeTables | Pause | Resume | CatchUp | AwaitStop
            | Recopy | KillNode => true,
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

/// Sequences of operations with their weights. A plan interleaves several, each in its own order.
const EPISODES: &[(u32, &[Operation])] = {
    use Operation::*;
    &[
        (3, &[Write, Alter, Write, Alter]),
        (2, &[ChangeTables, Write, ChangeTables]),
        (2, &[Pause, Write, MoveColumn, Write, Resume]),
        (2, &[Pause, Write, Alter, Write, Alter, Resume]),
        (2, &[KillNode, Write, Alter, Write, Resume]),
        (2, &[Write, KillNode, Resume]),
        (2, &[Write, CatchUp]),
        (2, &[Write, Verify]),
        (1, &[Recopy, Write]),
        (1, &[Write, CrashSource]),
        (1, &[Write, CrashDestination]),
        (1, &[BackUpSource, Write, RestoreSource, Resume]),
        (
            1,
            &[
                BackUpSource,
                Write,
                CatchUp,
                KillNode,
                RestoreSource,
                Write,
                Write,
            ],
        ),
        (1, &[Write, ResetLog, Write]),
        (1, &[Write, CloseLogPort, Write, CatchUp, OpenLogPort, Write]),
        (1, &[Pause, Write, RecycleLog, Resume, Write]),
        (1, &[MoveSourceAddress, Write]),
        (1, &[MoveDestinationAddress, Write]),
        (2, &[BackUpDestination, Write, CatchUp, RestoreDestination]),
        (1, &[DumpDestination, Write, RestoreDestination, Write]),
        (2, &[BackUpMetadata, Write, RestoreMetadata]),
        (5, &[ChangeKeysAndDefaults, Write, CatchUp, Verify]),
        (3, &[ChangeKeysAndDefaults, Write, ChangeKeysAndDefaults, Repair]),
        (2, &[ChangeKeysAndDefaults, CorrectTopics, Write]),
    ]
};

/// A life to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LifeCyclePlan {
    /// Decides tables, statements and delays.
    pub seed: u64,
    /// The project's `incremental.ddl`.
    pub ddl: DdlMode,
    /// Nothing is restored, DDL does not wait for a copy, as it never does to Kafka, and any stop is counted instead of judged.
    pub no_restores: bool,
    /// Performed in order, from the start of the full import on.
    pub operations: Vec<Operation>,
    /// The types before `id` in the primary key of every table. Empty: the seed decides the keys.
    pub key_types: Vec<String>,
    /// An OceanBase source has `capture: redo`.
    pub has_transactions: bool,
    /// Neither the project nor its data sources name an option.
    pub has_defaults: bool,
}

impl LifeCyclePlan {
    /// [`Self::of_seed`] within the MySQL family.
    pub fn random(seed: u64) -> Self {
        Self::of_seed(seed, Route::MARIADB)
    }

    /// The plan of a seed: even ones name no option, and odd ones replicate DDL.
    pub fn of_seed(seed: u64, route: Route) -> Self {
        let plan = Self::for_route(seed, route, false);
        if seed.is_multiple_of(2) {
            plan.with_defaults(route)
        } else {
            plan
        }
    }

    /// The plan of a seed with options, made of the episodes that the route can perform. Even ones run under `stop`, if that is possible.
    pub fn for_route(seed: u64, route: Route, no_restores: bool) -> Self {
        let is_possible = |operation: Operation| operation.is_possible(route, no_restores);
        let has_restores = is_possible(Operation::RestoreMetadata);
        let mut possible = EPISODES.to_vec();
        possible.retain(|episode| episode.1.iter().copied().all(is_possible));
        let mut random = StdRng::seed_from_u64(seed);
        let count = random.random_range(3..6);
        let mut episodes: Vec<&[Operation]> = (0..count)
            .filter_map(|_| Some(possible.choose_weighted(&mut random, |e| e.0).ok()?.1))
            .collect();
        // Lives from other sources may also end with `SwitchOverAndLeave`.
        let switchover_share = if route.is_from_oceanbase() { 0.45 } else { 0.25 };
        let switches_over = random.random_bool(switchover_share) && is_possible(Operation::SwitchOver);
        if switches_over && has_restores {
            episodes.push(&[Operation::BackUpMetadata]);
        }
        let mut operations = vec![Operation::Write];
        if random.random_bool(0.7) {
            operations.push(Operation::CatchUp);
        }
        while !episodes.is_empty() {
            let at = random.random_range(0..episodes.len());
            let length = episodes[at].len().min(random.random_range(1..4));
            let (now, later) = episodes[at].split_at(length);
            operations.extend(now);
            episodes[at] = later;
            episodes.retain(|episode| !episode.is_empty());
        }

        // These come first, because a restore would have to know of them.
        let of_kept_rows = match seed % 10 {
            1 => Some(Operation::RenameAway),
            2 => Some(Operation::Archive),
            _ => None,
        };
        if let Some(operation) = of_kept_rows.filter(|operation| is_possible(*operation)) {
            operations.insert(1, operation);
        }

        if switches_over {
            operations.push(
                match random.random_bool(0.5) || !is_possible(Operation::SwitchOverWithReverse) {
                    true => Operation::SwitchOver,
                    false => Operation::SwitchOverWithReverse,
                },
            );
            if operations.last() == Some(&Operation::SwitchOverWithReverse) && random.random_bool(0.5) {
                operations.pop();
                operations.push(Operation::SwitchOverAndBack);
            } else {
                let is_reversed = operations.last() == Some(&Operation::SwitchOverWithReverse);
                operations.extend((has_restores && is_reversed).then_some(Operation::MoveSourceAddress));
                operations.extend(has_restores.then_some(Operation::RestoreMetadata));
            }
        }
        if !switches_over && random.random_bool(0.3) && is_possible(Operation::SwitchOverAndLeave) {
            operations.extend(random.random_bool(0.4).then_some(Operation::LockDuringCopy));
            operations.push(Operation::SwitchOverAndLeave);
        }
        let ddl = if allows_manual_ddl(route, no_restores) && seed.is_multiple_of(2) {
            DdlMode::Stop
        } else {
            DdlMode::Follow
        };
        Self {
            seed,
            ddl,
            no_restores,
            operations,
            key_types: Vec::new(),
            has_transactions: false,
            has_defaults: false,
        }
    }

    pub(super) fn has_any(&self, operations: &[Operation]) -> bool {
        operations
            .iter()
            .any(|operation| self.operations.contains(operation))
    }

    /// Fails if a life on the route cannot follow the plan.
    pub(super) fn check(&self, route: Route) -> anyhow::Result<()> {
        ensure!(
            self.ddl == DdlMode::Follow || self.has_defaults || allows_manual_ddl(route, self.no_restores),
            "only --ddl follow is possible: {route} {self}"
        );
        ensure!(
            self.key_types.is_empty() || route.is_from_oceanbase(),
            "--key-type needs OceanBase as the source: {route} {self}"
        );
        ensure!(
            !self.has_transactions || route.is_from_oceanbase(),
            "--transactions needs OceanBase as the source: {route} {self}"
        );
        for operation in &self.operations {
            ensure!(
                operation.is_possible(route, self.no_restores),
                "{operation} is not possible: {route} {self}"
            );
        }
        Ok(())
    }
}

pub(super) fn allows_manual_ddl(route: Route, no_restores: bool) -> bool {
    route.is_mysql_family() && !no_restores
}

/// The options of `deploy/differential --life` that repeat the plan.
impl fmt::Display for LifeCyclePlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ddl = self.ddl.to_possible_value().ok_or(fmt::Error)?;
        let operations: Vec<String> = self.operations.iter().map(Operation::to_string).collect();
        write!(
            f,
            "--from {} --seeds 1{} --ddl {} --operations {}",
            self.seed,
            if self.no_restores { " --no-restores" } else { "" },
            ddl.get_name(),
            operations.join(",")
        )?;
        if self.has_defaults {
            f.write_str(" --defaults")?;
        } else if self.has_transactions {
            f.write_str(" --transactions")?;
        }
        self.key_types
            .iter()
            .try_for_each(|ty| write!(f, " --key-type \"{ty}\""))
    }
}

impl LifeCycleRun<'_> {
    pub(super) async fn perform(&mut self, operation: Operation) -> anyhow::Result<()> {
        use Operation::*;
        let interrupts_copy =
            self.is_copying && matches!(operation, Pause | KillNode | CrashSource | CrashDestination);
        if interrupts_copy || matches!(operation, RestoreSource | RestoreDestination | RestoreMetadata) {
            self.judge.warrants.allow_all();
        }

        match operation {
            RestoreMetadata if self.is_switched_over => self.restore_after_switchover().await?,
            MoveSourceAddress => Box::pin(self.move_address(End::Source)).await?,
            _ if self.is_switched_over => anyhow::bail!("{operation} cannot follow a switchover"),
            MoveDestinationAddress => Box::pin(self.move_address(End::Destination)).await?,
            RenameAway if self.ddl == DdlMode::Follow => Box::pin(self.rename_away()).await?,
            Write | RenameAway => self.write().await?,
            Archive => Box::pin(self.archive_members()).await?,
            ChangeTables if self.ddl == DdlMode::Follow => self.change_schema(DdlKind::Tables).await?,
            Alter | ChangeTables => self.change_schema(DdlKind::Alter).await?,
            MoveColumn => self.change_schema(DdlKind::MoveColumn).await?,
            ChangeKeysAndDefaults => self.change_schema(DdlKind::KeysAndDefaults).await?,
            Repair => self.repair_table().await?,
            CorrectTopics => Box::pin(self.correct_topics()).await?,
            // Refused unless the project is running.
            Pause => drop(self.attempt("project pause life").await?),
            Resume => drop(self.resume().await?),
            CatchUp => self.catch_up().await?,
            AwaitStop => drop(self.attempt("project wait life --timeout 2m").await?),
            Verify => drop(self.verify().await?),
            Recopy => self.recopy_table().await?,
            LockDuringCopy => Box::pin(self.lock_during_copy()).await?,
            SwitchOverAndLeave => Box::pin(self.switch_over_and_leave()).await?,
            KillNode => self.kill_node()?,
            CrashSource => self.source.crash().await?,
            CrashDestination => {
                let server = self.destination.database()?;
                server.settled().await?;
                server.kill()?;
                server.restart().await?;
            }
            BackUpSource => self.source_backup = Some(DiskSnapshot::take(self.source.mysql()?).await?),
            RestoreSource => {
                self.causes.insert(StopCause::SourceWentBack);
                let snapshot = self.source_backup.as_ref().context("the source has no backup")?;
                snapshot.restore(self.source.mysql()?).await?;
            }
            ResetLog => {
                self.causes.insert(StopCause::SourceWentBack);
                reset_log(self.source.mysql()?).await?;
            }
            CloseLogPort => redo_log::set_port(self.source.mysql()?, false).await?,
            OpenLogPort => redo_log::set_port(self.source.mysql()?, true).await?,
            RecycleLog => redo_log::recycle(self.source.mysql()?).await?,
            BackUpDestination => match self.destination.database()?.kind().is_oceanbase() {
                true => self.dump_destination().await?,
                false => self.snapshot_destination().await?,
            },
            DumpDestination => self.dump_destination().await?,
            RestoreDestination => self.restore_destination().await?,
            BackUpMetadata => self.back_up_metadata().await?,
            RestoreMetadata => self.restore_metadata().await?,
            SwitchOver => self.switch_over(false).await?,
            SwitchOverWithReverse => self.switch_over(true).await?,
            SwitchOverAndBack => Box::pin(self.switch_over_and_back()).await?,
        }
        Ok(())
    }
}
