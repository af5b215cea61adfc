//! Empties and fills the tables of a copy set. Full import and the table worker of incremental synchronization both run it.

use std::{collections::BTreeSet, sync::Arc};

use oms_copy::{ImportConfig, ImportEnd, ImportLog, ImportReport, ImportShards, Importer, TableState};
use oms_core::{Claim, Failure, Position, Source, TableName, TableNameMapping, TablePair, counted};
use oms_transform::{FilterCounters, MergedSource, MergedTables};

use super::{
    import_log::ProjectImportLog,
    import_progress::{follow, publish},
};
use crate::{
    Context,
    pairs::{load_pairs, with_reproduced_keys},
    shards::logged_shards,
    table_sync::{
        settings::TableSyncSettings,
        state::{
            record::{CopySet, TableStateRecord, rebuilt_table},
            transitions::{CopyMode, DetachedTable},
        },
    },
};

/// The tables of a copy set that the source still has. One table stands for each group of merged tables.
#[derive(Clone)]
pub(crate) struct CopySetTables {
    /// The source, filtered and merged.
    pub(crate) source: Arc<dyn Source>,
    /// The position as of which rows are read, if the source supports that.
    pub(crate) as_of: Option<Position>,
    pub(crate) left_out: Option<Arc<FilterCounters>>,
    /// The order must stay the same for all owners of the copy set.
    pub(crate) tables: Vec<(TableName, DetachedTable)>,
    /// The actions of foreign keys are reproduced over the copied rows.
    pub(crate) has_actions: bool,
    /// See [`TableStateRecord::kept`].
    pub(crate) kept: BTreeSet<TableName>,
}

impl CopySetTables {
    /// The tables of a stored copy set.
    pub(crate) fn from_record(
        settings: &TableSyncSettings,
        record: &TableStateRecord,
        copy_set: &CopySet,
        as_of: &Position,
    ) -> Result<Self, Failure> {
        let mut source = (settings.source)(Some(as_of))?;
        if !copy_set.hidden.is_empty() {
            let destinations = record
                .members()
                .filter(|(name, _)| !copy_set.dropped.contains(name))
                .map(|(name, table)| (name, &table.destination));
            let merged = MergedTables::of(destinations);
            source = Arc::new(MergedSource::new(source, merged).with_backfill(settings.plan.follows_ddl()));
        }

        let tables = record
            .copied()
            .filter(|(name, _)| !copy_set.dropped.contains(name))
            .map(|(name, table)| (name.clone(), table.clone()));
        Ok(Self {
            source,
            as_of: Some(as_of.clone()),
            left_out: None,
            has_actions: !copy_set.prefills,
            tables: tables.collect(),
            kept: record.kept.clone(),
        })
    }

    /// Some of the tables, each with the table that gets its rows.
    pub(crate) fn targets(
        &self,
        publishes: bool,
        is_wanted: impl Fn(&DetachedTable) -> bool,
    ) -> Vec<TableNameMapping> {
        self.tables
            .iter()
            .filter(|(_, table)| is_wanted(table))
            .map(|(name, table)| copy_target(name, table, publishes))
            .collect()
    }

    /// Names what a shard must have in common with its coordinator.
    pub(crate) fn fingerprint(&self, settings: &TableSyncSettings) -> String {
        format!(
            "{} {:?} {:?}",
            settings.servers,
            self.as_of.as_ref().map(Position::encode),
            settings.import.existing
        )
    }
}

/// The table that gets the rows of a source table: its shadow table in a rebuild. A queue has no shadow tables.
fn copy_target(name: &TableName, table: &DetachedTable, publishes: bool) -> TableNameMapping {
    let rebuilt = rebuilt_table(name, table, false);
    if table.mode == CopyMode::Rebuild && !publishes {
        TableNameMapping {
            destination: rebuilt.shadow(),
            ..rebuilt.names
        }
    } else {
        rebuilt.names
    }
}

/// The outcome of [`CopySetFill::import`].
pub(crate) struct ImportOutcome {
    pub(crate) report: Result<ImportReport, Failure>,
    pub(crate) unfinished: BTreeSet<TableName>,
    /// See [`Importer::take_claim`].
    pub(crate) claim: Option<Arc<dyn Claim>>,
}

/// The work on the rows of a copy set, within the project's limits. Every step may be repeated after an interruption.
#[derive(Clone)]
pub(crate) struct CopySetFill {
    pub(crate) settings: Arc<TableSyncSettings>,
    pub(crate) context: Context,
    pub(crate) copy_set: CopySetTables,
}

impl CopySetFill {
    pub(crate) fn targets(&self, is_wanted: impl Fn(&DetachedTable) -> bool) -> Vec<TableNameMapping> {
        self.copy_set.targets(self.settings.publishes(), is_wanted)
    }

    /// The same work on some of the tables.
    pub(crate) fn only(&self, is_wanted: impl Fn(&TableName) -> bool) -> Self {
        let mut part = self.clone();
        part.copy_set.tables.retain(|(name, _)| is_wanted(name));
        part
    }

    pub(crate) async fn claim(&self, tables: Arc<Vec<TablePair>>) -> Result<Arc<dyn Claim>, Failure> {
        self.settings.claim(self.context.epoch, tables, 1).await
    }

    pub(crate) async fn pairs_of(
        &self,
        is_wanted: impl Fn(&DetachedTable) -> bool,
    ) -> Result<Arc<Vec<TablePair>>, Failure> {
        load_pairs(
            &*self.copy_set.source,
            &*self.settings.sink,
            &self.targets(is_wanted),
        )
        .await
    }

    /// All tables, with the foreign keys whose actions are reproduced.
    pub(crate) async fn pairs(&self) -> Result<Arc<Vec<TablePair>>, Failure> {
        let pairs = self.pairs_of(|_| true).await?;
        let scope = if self.copy_set.has_actions {
            Some(&self.settings.cascades)
        } else {
            None
        };
        with_reproduced_keys(pairs, &*self.copy_set.source, scope).await
    }

    /// Suspends stall detection, because deleting or comparing a large table shows no progress for a long time.
    pub(crate) fn begin_long_step(&self, detail: String) {
        self.context.progress.update(|p| {
            p.work = None;
            p.detail = detail;
        });
    }

    /// Deletes the rows and chunk checkpoints of the tables that are copied again. Returns the claim that did so.
    pub(crate) async fn empty(&self) -> Result<Arc<dyn Claim>, Failure> {
        let pairs = self
            .pairs_of(|table| table.is_imported() && table.mode != CopyMode::Import)
            .await?;
        let claim = self.claim(pairs.clone()).await?;

        for (number, pair) in (0..).zip(pairs.iter()) {
            self.begin_long_step(format!("emptying {}", pair.destination.name));
            claim
                .clear_table(number)
                .await
                .map_err(|f| f.of_table(&pair.source.name))?;
        }
        Ok(claim)
    }

    /// Copies the rows of those `pairs` that are imported. `log_start` precedes the first read, if changes are captured.
    /// Once the context is cancelled it never returns.
    pub(crate) async fn import(&self, pairs: &[TablePair], log_start: Option<Position>) -> ImportOutcome {
        let context = &self.context;
        let left_out = self.copy_set.left_out.as_deref();
        let importer = self.importer(pairs, log_start);

        let end = tokio::select! {
            end = Box::pin(importer.run(&context.cancel)) => end,
            never = follow(context, &importer, &self.settings.tuning, left_out) => match never {},
        };
        publish(context, &importer, left_out);

        let report = match end {
            Ok(ImportEnd::Cancelled) => std::future::pending().await,
            Ok(ImportEnd::Finished(report)) => Ok(report),
            Err(failure) => Err(failure),
        };
        if let Ok(report) = &report {
            self.warn_of_kept_rows(report);
        }

        let unfinished = importer
            .progress()
            .read()
            .into_iter()
            .filter(|table| table.state != TableState::Finished);
        ImportOutcome {
            report,
            unfinished: unfinished.map(|table| table.table).collect(),
            claim: importer.take_claim(),
        }
    }

    /// Sets up the importer of [`Self::import`].
    fn importer(&self, pairs: &[TablePair], log_start: Option<Position>) -> Importer {
        let Self {
            settings,
            context,
            copy_set,
        } = self;

        let imported: BTreeSet<TableName> = self
            .targets(DetachedTable::is_imported)
            .into_iter()
            .map(|table| table.source)
            .collect();
        let pairs = pairs
            .iter()
            .filter(|pair| imported.contains(&pair.source.name))
            .cloned()
            .collect();

        let config = ImportConfig {
            tuning: settings.tuning.now(),
            optional_snapshots: settings.cascades.accepted,
            ..settings.import.clone()
        };
        let shards = settings.shards.clone().map(|shards| ImportShards {
            access: logged_shards(shards, context.log.clone(), "copies chunks too"),
            fingerprint: copy_set.fingerprint(settings),
            left_out: copy_set.left_out.clone(),
        });
        let log = log_start.map(|start| {
            let fill = self.clone();
            Arc::new(ProjectImportLog { fill, start }) as Arc<dyn ImportLog>
        });

        Importer::new(
            copy_set.source.clone(),
            settings.copy_sink.clone(),
            settings.token(context.epoch),
            Arc::new(pairs),
            config,
        )
        .with_shards(shards)
        .with_resume(Some(settings.resume.clone()))
        .with_log(log)
    }

    /// Logs the tables in which rows were not written because their keys were taken.
    fn warn_of_kept_rows(&self, report: &ImportReport) {
        for table in report.tables.iter().filter(|table| table.conflicts > 0) {
            self.context.log.warn(format!(
                "{}: {} kept as they were at the destination",
                table.table,
                counted(table.conflicts, "row")
            ));
        }
    }
}
