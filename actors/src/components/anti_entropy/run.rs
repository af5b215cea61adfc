//! One run of anti-entropy: rounds over sites that were opened for one plan.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use oms_converge::{AntiEntropy, Checkpoint, CorrectionCause, RoundReport};
use oms_core::{ClaimToken, Failure, RecordReader, RecordWriter, codes};
use oms_meta::MetaState;
use oms_proto::v1::AntiEntropyProgress;
use tokio::time::{Instant, sleep};

use super::{
    AntiEntropyComponent,
    checkpoint::{CheckpointScope, ComponentCheckpoint},
    conflict_counts::read_conflicts,
    crossed_rows::{CrossedRows, CrossedSites},
    differences::UndecidedDifferences,
    plan::{AntiEntropyPlan, PlannedLink, PlannedTable},
    scans::ScanQueue,
    sites::DatabaseSites,
    state::ReportedState,
};
use crate::{Context, ProjectDestination, ReportedFact, components::plural::counted};

/// The pause after a round: with nothing to do, while keys or scans wait, and with work left.
const IDLE_PAUSE: Duration = Duration::from_millis(500);
const WAITING_PAUSE: Duration = Duration::from_millis(100);
const BUSY_PAUSE: Duration = Duration::from_millis(5);
/// Between two checkpoints, and two questions whether a server has restarted. A restart usually ends the run sooner.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(30);
/// Between two reads of the links' conflict records.
const COUNT_INTERVAL: Duration = Duration::from_secs(5);
/// Tables that the metadata names.
const LISTED_TABLES: usize = 100;
/// Repairs are reported at most this often, unless they are of another table.
const REPAIR_REPORT_MS: i64 = 60_000;

/// For how long after a repair of divergence its alert fires.
pub const DIVERGENCE_ALERT_MS: i64 = 3_600_000;

pub(super) struct AntiEntropyRun<'a> {
    component: &'a AntiEntropyComponent,
    context: &'a Context,
    id: u32,
    /// The metadata with which the plan was last compared.
    metadata: Arc<MetaState>,
    plan: AntiEntropyPlan,
    /// The planned tables that are compared. The engine's table numbers index this list.
    tables: Vec<PlannedTable>,
    scope: CheckpointScope,
    state: ReportedState,
    sites: DatabaseSites,
    writer: Arc<dyn RecordWriter>,
    /// By link.
    link_records: Vec<Option<Arc<dyn RecordReader>>>,
    engine: AntiEntropy,
    /// Without a conflict rule.
    crossed: Option<CrossedRows>,
    /// Scans without which nothing counts as settled.
    required: ScanQueue,
    routine: ScanQueue,
    /// Tables that the sites define differently. They are scanned by the first run that finds them alike.
    left_out: BTreeSet<u32>,
    /// The tables whose scans only report, because they may have old differences.
    unrepaired: BTreeSet<u32>,
    is_full_scan: bool,
    differences: UndecidedDifferences,
    /// When this barrier is settled, the engine has named all tables to scan because the run began or a log went back.
    first_barrier: u64,
    /// All before this barrier is settled, including the scans that it requires.
    settled: u64,
}

impl<'a> AntiEntropyRun<'a> {
    /// `None` if the component is not to run now.
    pub(super) async fn open(
        component: &'a AntiEntropyComponent,
        context: &'a Context,
    ) -> Result<Option<Box<Self>>, Failure> {
        let store = &*component.metadata;
        let metadata = store.latest().await?;
        let Some(plan) = AntiEntropyPlan::from_metadata(&metadata, context.id.project().as_str()) else {
            return Ok(None);
        };
        // Metadata that was restored from a backup may not know that a direction has ended.
        for link in &plan.links {
            if let Some(record) = metadata.project(link.project.as_str()) {
                let destination = store.data_source(&metadata, &record.destination_id)?;
                ProjectDestination::new(&destination, record)?
                    .refuse_ended(record)
                    .await?;
            }
        }
        // This also records the sites, before anything is claimed there.
        let mut state = ReportedState::from_metadata(&metadata, context);
        state.check_servers(store, context, &plan).await?;
        // Without a rule, a distrusted site loses nothing.
        if plan.has_rule {
            state.note_skipped_writes(&plan);
        }

        let connections = plan.connections(store, &metadata, &context.id)?;
        let may_lack_key = plan.compares_keyless(&connections);
        let tables = match may_lack_key {
            true => plan.tables.clone(),
            false => plan.keyed_tables(&connections).await?,
        };
        let mut link_records = Vec::new();
        for link in &plan.links {
            let destination = connections.get(link.destination);
            link_records.push(destination.and_then(|site| site.sink.records(&link.incr_sync())));
        }
        let records = connections
            .first()
            .and_then(|site| site.sink.records(&context.id));
        let mut saved = match records {
            Some(records) => ComponentCheckpoint::load(&*records).await?,
            None => ComponentCheckpoint::default(),
        };
        let scope = CheckpointScope::from_plan(&plan, &tables, state.current.restarts);
        let from = saved.adapt(scope.clone());
        let token = ClaimToken {
            component: context.id.clone(),
            epoch: context.epoch,
        };
        let shared = tables
            .iter()
            .map(|table| table.topology_table(may_lack_key))
            .collect();
        let links = plan.links.iter().map(PlannedLink::checkpoint).collect();
        let mut sites = Box::pin(DatabaseSites::open(
            connections,
            shared,
            links,
            token,
            from.as_deref(),
        ))
        .await?;
        // A server that restarts from now on breaks the connections of the run.
        if state.check_servers(store, context, &plan).await? {
            return Ok(None);
        }

        let rules = tables.iter().map(|table| table.rule).collect();
        let is_new = saved.engine == Checkpoint::default();
        if is_new {
            saved.engine = Checkpoint::at(Some(sites.positions()?));
        }
        let mut engine = AntiEntropy::restore(rules, plan.sites.len(), saved.engine);
        for table in sites.keyless_tables() {
            engine.set_keyless(table);
        }
        let mut unrepaired = BTreeSet::new();
        for table in (0..).take(tables.len()) {
            if plan.keeps_old_differences && !saved.equal_tables.contains(&table) {
                unrepaired.insert(table);
                engine.set_repaired(table, false);
            }
        }
        if !plan.has_rule {
            sites.ignore_children();
        }
        let left_out = sites.left_out();
        state.current.uncompared_tables = describe(context, &plan, &tables, &left_out);
        let left_out: BTreeSet<u32> = left_out.into_iter().map(|(table, _)| table).collect();
        let mut required = ScanQueue::new(sites.scanner(), plan.rows_per_second, left_out.clone());
        required.add(saved.required_scans);
        let mut routine = ScanQueue::new(sites.scanner(), plan.rows_per_second, left_out.clone());
        routine.add(saved.routine_scans);
        let (mut differences, now) = (UndecidedDifferences::default(), Instant::now());
        for (number, table) in (0..).zip(&tables) {
            if state.current.differing_tables.contains(&table.label()) {
                differences.note(number, now);
            }
        }
        for (link, next) in saved.conflict_cursors {
            component.counts.lock().cursors.entry(link).or_insert(next);
        }
        let mut run = Box::new(Self {
            component,
            context,
            id: rand::random(),
            writer: sites.record_writer()?,
            link_records,
            crossed: (!plan.has_rule).then(|| CrossedRows::new(engine.barriers(), plan.sites.len())),
            required,
            routine,
            left_out,
            unrepaired,
            is_full_scan: saved.is_full_scan,
            differences,
            first_barrier: engine.barriers() + 1,
            settled: 0,
            metadata,
            plan,
            tables,
            scope,
            state,
            sites,
            engine,
        });
        run.apply_trust();
        // Otherwise the next run would begin at the links' later checkpoints, without the writes that choose winners.
        if is_new {
            run.save().await?;
        }
        Ok(Some(run))
    }

    /// Returns when the sites must be opened again.
    pub(super) async fn until_outdated(mut self: Box<Self>) -> Result<(), Failure> {
        let (store, context) = (&*self.component.metadata, self.context);
        let (mut checkpoint_at, mut count_at) = (Instant::now() + CHECKPOINT_INTERVAL, Instant::now());
        let mut stage = (false, false);
        while self.is_plan_current()? {
            let round = Box::pin(self.round()).await;
            // Before a checkpoint can pass the place where a log went back.
            if self.distrust_rewound() {
                self.state.report(store, context).await?;
            }
            let report = match round {
                Err(failure) if failure.code() == codes::verify::SITES_DIFFER => return self.save().await,
                round => round?,
            };
            self.note_results(&report);
            if self.sites.is_outdated() || self.required.is_outdated || self.routine.is_outdated {
                self.state.report(store, context).await?;
                return self.save().await;
            }
            self.advance_scans(&report).await?;
            // The first position and the end of the first scans are saved at once: the next run would repeat those scans.
            let reached = (report.settled >= self.first_barrier, self.settled > 0);
            if std::mem::replace(&mut stage, reached) != reached || Instant::now() >= checkpoint_at {
                self.save().await?;
                if self.state.check_servers(store, context, &self.plan).await? {
                    return Ok(());
                }
                checkpoint_at = Instant::now() + CHECKPOINT_INTERVAL;
            }
            if Instant::now() >= count_at {
                self.count_link_conflicts().await?;
                count_at = Instant::now() + COUNT_INTERVAL;
            }
            self.state.report(store, context).await?;
            self.publish(&report);
            let is_waiting = report.pending > 0 || !self.required.is_empty();
            sleep(match (report.is_idle, is_waiting) {
                (false, _) => BUSY_PAUSE,
                (true, true) => WAITING_PAUSE,
                (true, false) => IDLE_PAUSE,
            })
            .await;
        }
        Ok(())
    }

    fn is_plan_current(&mut self) -> Result<bool, Failure> {
        let state = self.component.metadata.state()?;
        if Arc::ptr_eq(&state, &self.metadata) {
            return Ok(true);
        }
        let plan = AntiEntropyPlan::from_metadata(&state, self.context.id.project().as_str());
        self.metadata = state;
        Ok(plan.as_ref() == Some(&self.plan))
    }

    async fn round(&mut self) -> Result<RoundReport, Failure> {
        let Some(rows) = &mut self.crossed else {
            return self.engine.round(&mut self.sites).await;
        };
        let mut sites = CrossedSites {
            sites: &mut self.sites,
            rows,
        };
        let report = self.engine.round(&mut sites).await?;
        sites.rows.settle(report.settled);
        Ok(report)
    }

    fn apply_trust(&mut self) {
        for (index, site) in self.plan.sites.iter().enumerate() {
            let is_trusted = !site.is_joining && !self.state.is_distrusted(&site.data_source);
            self.engine.set_trusted(index, is_trusted);
            if let Some(crossed) = &mut self.crossed {
                // Rows that were never replicated must not be taken for lost commits.
                crossed.set_trusted(index, is_trusted || self.plan.has_existing_rows);
            }
        }
    }

    /// Distrusts the sites whose logs went back or were replaced, and returns whether there are any. The same read has marked all
    /// tables for a scan.
    fn distrust_rewound(&mut self) -> bool {
        let rewound = self.sites.take_rewound();
        if rewound.is_empty() {
            return false;
        }
        for site in rewound.iter().filter_map(|index| self.plan.sites.get(*index)) {
            let message = format!(
                "the log of {} went back or was replaced; all tables are scanned",
                site.name
            );
            self.context.log.warn(message);
            self.state.set_distrusted(&site.data_source, true);
        }
        self.first_barrier = self.engine.barriers() + 1;
        self.apply_trust();
        true
    }

    async fn save(&mut self) -> Result<(), Failure> {
        let mut required_scans = self.required.outstanding();
        if self.plan.has_rule {
            required_scans.extend(&self.left_out);
        }
        let mut equal_tables = BTreeSet::new();
        if self.plan.keeps_old_differences {
            equal_tables.extend(
                (0..)
                    .take(self.tables.len())
                    .filter(|table: &u32| !self.unrepaired.contains(table)),
            );
        }
        let checkpoint = ComponentCheckpoint {
            equal_tables,
            scope: self.scope.clone(),
            engine: self.engine.checkpoint(),
            required_scans,
            routine_scans: self.routine.outstanding(),
            is_full_scan: self.is_full_scan,
            conflict_cursors: self.component.counts.lock().cursors.clone(),
        };
        checkpoint.save(&*self.writer).await
    }

    fn note_results(&mut self, report: &RoundReport) {
        let (log, now_ms) = (&self.context.log, self.context.clock.now_ms());
        // The copy to a joining site leaves differences behind.
        let is_joining = self.plan.sites.iter().any(|site| site.is_joining);
        let state = &mut self.state.current;
        for (number, cause, rows) in &report.corrected {
            let Some(table) = self.tables.get(*number as usize) else {
                continue;
            };
            self.component.counts.lock().add("", table.name.clone(), *rows);
            if *cause != CorrectionCause::Divergence || is_joining {
                continue;
            }
            let age_ms = now_ms.saturating_sub(state.repaired_at_ms);
            if age_ms > DIVERGENCE_ALERT_MS {
                state.repaired_tables.clear();
            }
            let label = table.label();
            let is_new =
                state.repaired_tables.len() < LISTED_TABLES && !state.repaired_tables.contains(&label);
            if is_new || age_ms > REPAIR_REPORT_MS {
                log.warn(format!(
                    "the sites had diverged in {label}; it is repaired by the rule"
                ));
                state.repaired_at_ms = now_ms;
                state.repaired_tables.extend(is_new.then_some(label));
            }
        }
        for (number, _) in &report.undecided {
            if self.differences.note(*number, Instant::now())
                && let Some(table) = self.tables.get(*number as usize)
            {
                let reason = match self.unrepaired.contains(number) {
                    true => "old differences are repaired only with `verify.again_after_seconds`",
                    false => "no rule decides",
                };
                log.warn(format!("the sites differ in {}, and {reason}", table.label()));
            }
        }
    }

    async fn advance_scans(&mut self, report: &RoundReport) -> Result<(), Failure> {
        let (now, now_ms) = (Instant::now(), self.context.clock.now_ms());
        let mut sites = self.plan.sites.iter();
        let has_restarted = sites.any(|site| self.state.is_distrusted(&site.data_source));
        // Before any scan counts as settled: it may have found more than the engine has room for.
        let untracked = self.engine.take_untracked();
        // Without a rule, a scan can correct nothing but what a restarted site lacks.
        if has_restarted {
            self.required.add(untracked);
        } else if self.plan.has_rule {
            // Nobody waits for a scan that only reports.
            let (reported, repaired): (Vec<u32>, Vec<u32>) = untracked
                .into_iter()
                .partition(|table| self.unrepaired.contains(table));
            self.routine.add(reported);
            self.required.add(repaired);
        }
        let mut settled = self.required.take_settled(report.settled);
        settled.extend(self.routine.take_settled(report.settled));
        for scan in settled {
            self.differences.scanned(scan.table, scan.began, now);
            if !self.differences.contains(scan.table) && self.unrepaired.remove(&scan.table) {
                self.engine.set_repaired(scan.table, true);
            }
            self.context.progress.update(|p| p.rows += scan.rows);
        }
        if report.settled >= self.first_barrier && self.required.is_empty() {
            self.settled = report.settled;
            self.note_scanned(has_restarted, now_ms).await?;
        }
        self.routine.add(self.differences.take_due(now));
        let age_ms = now_ms.saturating_sub(self.state.current.scanned_at_ms);
        if !self.is_full_scan
            && self
                .plan
                .scan_interval_ms
                .is_some_and(|interval| age_ms >= interval)
        {
            self.routine.add((0..).take(self.tables.len()));
            self.is_full_scan = true;
        }
        self.required.advance(&mut self.engine).await?;
        self.routine.advance(&mut self.engine).await?;

        let differing = self.differences.tables().take(LISTED_TABLES);
        let differing = differing.filter_map(|number| self.tables.get(number as usize));
        let state = &mut self.state.current;
        state.differing_tables = differing.map(PlannedTable::label).collect();
        if state.differing_tables.is_empty() {
            state.differing_since_ms = 0;
        } else if state.differing_since_ms == 0 {
            state.differing_since_ms = now_ms;
        }
        Ok(())
    }

    /// No required scan is left, so restarted sites are trusted again.
    async fn note_scanned(&mut self, has_restarted: bool, now_ms: i64) -> Result<(), Failure> {
        if has_restarted {
            // Without a rule, the updates and deletes that the server has lost were left as they are.
            if !self.plan.has_rule {
                let reason = "a server has restarted, and may have lost commits".to_owned();
                self.context
                    .reporter
                    .facts(ReportedFact::VerificationExpired(reason))
                    .await?;
            }
            for site in &self.plan.sites {
                self.state.set_distrusted(&site.data_source, false);
            }
            self.apply_trust();
            self.context.log.info("all tables are scanned after the restart");
        }
        let state = &mut self.state.current;
        state.scanned_links = self
            .plan
            .links
            .iter()
            .map(|link| link.project.to_string())
            .collect();
        if self.is_full_scan && self.routine.is_empty() {
            self.is_full_scan = false;
            state.scanned_at_ms = now_ms;
        }
        Ok(())
    }

    async fn count_link_conflicts(&mut self) -> Result<(), Failure> {
        if !self.plan.has_rule {
            return Ok(());
        }
        for (link, records) in self.plan.links.iter().zip(&self.link_records) {
            let Some(records) = records else { continue };
            let id = link.project.to_string();
            let from = self.component.counts.lock().cursors.get(&id).copied();
            let now_ms = self.context.clock.now_ms();
            let (tables, next) = read_conflicts(&**records, from.unwrap_or_default(), now_ms).await?;
            let mut counts = self.component.counts.lock();
            counts.cursors.insert(id, next);
            for table in tables {
                counts.add(&link.name, table, 1);
            }
        }
        Ok(())
    }

    fn publish(&self, report: &RoundReport) {
        let scans = self
            .required
            .outstanding()
            .union(&self.routine.outstanding())
            .count();
        let progress = AntiEntropyProgress {
            run: self.id,
            barrier: self.engine.barriers(),
            settled_barrier: self.settled,
            pending_keys: report.pending as u64,
            pending_scans: scans as u64,
            conflicts: self.component.counts.lock().listed(),
        };
        self.context.progress.advance();
        self.context.progress.update(|p| {
            p.position = format!("barrier {}", progress.barrier);
            p.detail = format!(
                "{} pending, {} to scan",
                counted(report.pending, "key"),
                counted(scans, "table")
            );
            p.anti_entropy = Some(Box::new(progress));
        });
    }
}

/// Logs what the run compares and what it leaves out. Returns the first of the latter tables.
fn describe(
    context: &Context,
    plan: &AntiEntropyPlan,
    keyed: &[PlannedTable],
    left_out: &[(u32, String)],
) -> Vec<String> {
    let sites: Vec<&str> = plan.sites.iter().map(|site| site.name.as_str()).collect();
    let tables = counted(keyed.len().saturating_sub(left_out.len()), "table");
    context
        .log
        .info(format!("comparing {tables} at {}", sites.join(", ")));
    let mut uncompared = Vec::new();
    for table in &plan.tables {
        // Both lists are sorted by name.
        if keyed
            .binary_search_by(|other| other.name.cmp(&table.name))
            .is_err()
        {
            uncompared.push((table.label(), "it has no key"));
        }
    }
    for name in &plan.reshaped {
        uncompared.push((
            format!("{}.{}", name.database, name.table),
            "its columns are renamed or added",
        ));
    }
    for (number, reason) in left_out {
        uncompared.extend(
            keyed
                .get(*number as usize)
                .map(|table| (table.label(), reason.as_str())),
        );
    }
    uncompared.truncate(LISTED_TABLES);
    for (table, reason) in &uncompared {
        context.log.warn(format!("{table} is not compared: {reason}"));
    }
    uncompared.into_iter().map(|(table, _)| table).collect()
}
