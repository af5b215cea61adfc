//! One run of anti-entropy: decides which tables to verify, and reports the results.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use oms_bidirectional::SiteState;
use oms_core::{Failure, counted};
use oms_meta::MetaCommand;
use oms_proto::{
    meta::{SetSiteRepair, SiteRepair},
    v1::AntiEntropyProgress,
};
use tokio::time::{Instant, sleep};

use super::{
    AntiEntropyComponent, plan::AntiEntropyPlan, sites::Sites, state::ReportedState,
    verification::TableFinding,
};
use crate::{Context, ProjectDestination, ReportedFact};

const BARRIER_PAUSE: Duration = Duration::from_millis(250);
/// The interval between reads of the conflict records, and between checks for a server restart.
const COUNT_INTERVAL: Duration = Duration::from_secs(5);
/// A table that is not proven equal is verified again after this time, or after [`RETRY_FACTOR`] times what that took.
const RETRY_PAUSE: Duration = Duration::from_secs(60);
const RETRY_FACTOR: u32 = 10;
/// Tables of one routine verification, which begins again if a required one interrupts it.
const ROUTINE_TABLES: usize = 16;
/// Tables that the metadata names.
const LISTED_TABLES: usize = 100;
/// For how long after a repair its alert fires.
pub const DIVERGENCE_ALERT_MS: i64 = 3_600_000;

/// Work that a barrier has found, and without which it is not settled.
enum RequiredWork {
    Repair(SiteRepair),
    /// With the states that have the suspicions.
    Verification(BTreeSet<String>, Vec<SiteState>),
}

/// Tables are named by their labels.
pub(super) struct AntiEntropyRun<'a> {
    component: &'a AntiEntropyComponent,
    context: &'a Context,
    sites: Arc<Sites>,
    state: ReportedState,
    findings: BTreeMap<String, TableFinding>,
    retry_at: Instant,
    /// The tables whose verification nobody waits for, and whether they complete one of all tables.
    routine: BTreeSet<String>,
    is_full: bool,
    /// The sites' serials at the last barrier.
    serials: Vec<u64>,
    count_at: Instant,
}

impl<'a> AntiEntropyRun<'a> {
    /// `None` if the component is not to run now.
    pub(super) async fn open(
        component: &'a AntiEntropyComponent,
        context: &'a Context,
    ) -> Result<Option<Self>, Failure> {
        let store = &*component.metadata;
        let metadata = store.latest().await?;
        let Some(plan) = AntiEntropyPlan::from_metadata(&metadata, context.id.project().as_str()) else {
            return Ok(None);
        };
        // Metadata that was restored from a backup may not know that a direction has ended.
        for record in plan.link_ids().iter().filter_map(|id| metadata.project(id)) {
            let destination = store.data_source(&metadata, &record.destination_id)?;
            ProjectDestination::new(&destination, record)?
                .refuse_ended(record)
                .await?;
        }
        // This also records the sites, before anything is claimed there.
        let mut state = ReportedState::from_metadata(&metadata, context);
        state.check_servers(store, context, &plan).await?;
        let sites = Arc::new(Sites::open(&component.metadata, context, plan).await?);
        // The metadata may list only a part of the findings, and level 8 may have left provisional decisions.
        let (differing, uncompared) = (&state.current.differing_tables, &state.current.uncompared_tables);
        let mut is_full = differing.len().max(uncompared.len()) >= LISTED_TABLES;
        for link in sites.plan.links_from(sites.plan.home) {
            is_full |= sites.plan.has_rule && sites.results(link)?.runs().await?.is_empty();
        }
        let uncompared = uncompared
            .iter()
            .filter(|_| sites.plan.has_rule)
            .map(|table| (table.clone(), TableFinding::Busy));
        let findings = uncompared
            .chain(
                differing
                    .iter()
                    .map(|table| (table.clone(), TableFinding::Different)),
            )
            .collect();
        let (routine, now) = (
            sites
                .labels_at(sites.plan.home)?
                .into_values()
                .filter(|_| is_full)
                .collect(),
            Instant::now(),
        );
        let run = Self {
            component,
            context,
            sites,
            state,
            findings,
            retry_at: now,
            routine,
            is_full,
            serials: Vec::new(),
            count_at: now,
        };
        run.publish(|progress| {
            *progress = AntiEntropyProgress {
                run: rand::random(),
                ..Default::default()
            }
        });
        Ok(Some(run))
    }

    /// Returns when the sites must be opened again.
    pub(super) async fn until_outdated(mut self) -> Result<(), Failure> {
        let sites = self.sites.clone();
        let outdated = async {
            while AntiEntropyPlan::from_metadata(
                &*sites.metadata.state()?,
                sites.context.id.project().as_str(),
            )
            .as_ref()
                == Some(&sites.plan)
            {
                sleep(BARRIER_PAUSE).await;
            }
            Ok(())
        };
        tokio::select! {
            outdated = outdated => outdated,
            failed = Box::pin(self.work()) => failed,
        }
    }

    async fn work(&mut self) -> Result<(), Failure> {
        let sites = self.sites.clone();
        loop {
            let (tables, began): (BTreeSet<String>, _) = (
                self.routine.iter().take(ROUTINE_TABLES).cloned().collect(),
                Instant::now(),
            );
            tokio::select! {
                found = Box::pin(sites.verify(&tables)), if !tables.is_empty() => self.note(&tables, found?, began),
                work = Box::pin(self.pass_barriers()) => match work? {
                    Some(RequiredWork::Repair(repair)) => Box::pin(self.repair(repair)).await?,
                    Some(RequiredWork::Verification(tables, states)) => Box::pin(self.verify(&tables, &states)).await?,
                    None => {}
                },
            }
        }
    }

    /// Settles barriers until one requires work. `None`: a routine verification has become due.
    async fn pass_barriers(&mut self) -> Result<Option<RequiredWork>, Failure> {
        let store = &*self.component.metadata;
        loop {
            self.state.report(store, self.context).await?;
            self.publish(|progress| {
                (progress.barrier, progress.pending_scans) = (progress.barrier + 1, self.routine.len() as u64)
            });
            if let Some(repair) = store
                .state()?
                .project(self.context.id.project().as_str())
                .and_then(|host| host.site_repair.clone())
            {
                return Ok(Some(RequiredWork::Repair(repair)));
            }
            let states = self.sites.await_corrections().await?;
            if Instant::now() >= self.count_at {
                self.state
                    .check_servers(store, self.context, &self.sites.plan)
                    .await?;
                let conflicts = self.component.counts.lock().await.update(&self.sites).await?;
                self.publish(|progress| progress.conflicts = conflicts);
                self.count_at = Instant::now() + COUNT_INTERVAL;
            }
            if let Some(tables) = self.required_tables(&states)? {
                return Ok(Some(RequiredWork::Verification(tables, states)));
            }
            self.publish(|progress| progress.settled_barrier = progress.barrier);
            sleep(BARRIER_PAUSE).await;
            if self.routine.is_empty() && self.plan_routine()? {
                return Ok(None);
            }
        }
    }

    fn all_tables(&self) -> Result<BTreeSet<String>, Failure> {
        Ok(self
            .sites
            .labels_at(self.sites.plan.home)?
            .into_values()
            .collect())
    }

    /// `None` if there is nothing to verify or to record.
    fn required_tables(&mut self, states: &[SiteState]) -> Result<Option<BTreeSet<String>>, Failure> {
        let (plan, reported) = (&self.sites.plan, &self.state.current);
        let links = plan.link_ids();
        let has_new_site = links.iter().any(|link| !reported.scanned_links.contains(link));
        if reported.sites.iter().any(|site| site.distrusted) || plan.has_rule && has_new_site {
            self.is_full = true;
            return self.all_tables().map(Some);
        }
        let serials: Vec<u64> = states.iter().map(|state| state.serial).collect();
        let is_quiet = std::mem::replace(&mut self.serials, serials) == self.serials;
        let busy = self
            .findings
            .iter()
            .filter(|(_, finding)| is_quiet && **finding == TableFinding::Busy);
        let mut tables: BTreeSet<String> = busy.map(|(table, _)| table.clone()).collect();
        let mut is_due = !tables.is_empty() || links != reported.scanned_links;
        for (site, state) in states
            .iter()
            .enumerate()
            .filter(|(_, state)| !state.suspects.is_empty())
        {
            is_due = true;
            let suspected = self.sites.labels_at(site)?.into_iter().filter(|(name, _)| {
                plan.has_rule && state.suspects.iter().any(|suspect| suspect.covers(name))
            });
            // Links meet the rows of a known difference again and again.
            tables.extend(
                suspected
                    .map(|(_, table)| table)
                    .filter(|table| self.findings.get(table) != Some(&TableFinding::Different)),
            );
        }
        Ok(is_due.then_some(tables))
    }

    /// Returns whether tables have become due.
    fn plan_routine(&mut self) -> Result<bool, Failure> {
        let age_ms = self
            .context
            .clock
            .now_ms()
            .saturating_sub(self.state.current.scanned_at_ms);
        if self
            .sites
            .plan
            .interval_ms
            .is_some_and(|interval| age_ms >= interval)
        {
            (self.routine, self.is_full) = (self.all_tables()?, true);
        } else if Instant::now() >= self.retry_at {
            self.routine = self.findings.keys().cloned().collect();
        }
        Ok(!self.routine.is_empty())
    }

    async fn verify(&mut self, tables: &BTreeSet<String>, states: &[SiteState]) -> Result<(), Failure> {
        self.verify_now(tables).await?;
        let reported = &mut self.state.current;
        if !self.sites.plan.has_rule && reported.sites.iter().any(|site| site.distrusted) {
            let reason = "a server has restarted, and may have lost commits".to_owned();
            self.context
                .reporter
                .facts(ReportedFact::VerificationExpired(reason))
                .await?;
        }
        reported.sites.iter_mut().for_each(|site| site.distrusted = false);

        // A new reverse project has missed the earlier writes at its source, so the routine verification is due at once.
        let links = self.sites.plan.link_ids();
        if !self.sites.plan.has_rule && links != reported.scanned_links {
            reported.scanned_at_ms = 0;
        }
        reported.scanned_links = links;

        self.state.report(&*self.component.metadata, self.context).await?;
        for (site, state) in self
            .sites
            .all
            .iter()
            .zip(states)
            .filter(|(_, state)| !state.suspects.is_empty())
        {
            site.clear_suspects(&state.suspects).await?;
        }
        self.publish(|progress| progress.settled_barrier = progress.barrier);
        sleep(BARRIER_PAUSE).await;
        Ok(())
    }

    async fn verify_now(&mut self, tables: &BTreeSet<String>) -> Result<(), Failure> {
        if let Some(first) = tables.first() {
            self.context.log.info(format!(
                "verifying {}, beginning with {first}",
                counted(tables.len(), "table")
            ));
            self.publish(|progress| progress.pending_scans = self.routine.union(tables).count() as u64);
            let began = Instant::now();
            let found = Box::pin(self.sites.verify(tables)).await?;
            self.note(tables, found, began);
        }
        Ok(())
    }

    async fn repair(&mut self, request: SiteRepair) -> Result<(), Failure> {
        let tables = if request.tables.is_empty() {
            self.all_tables()?
        } else {
            request.tables.into_iter().collect()
        };
        let repaired = match self
            .sites
            .plan
            .sites
            .iter()
            .position(|site| *site == request.from)
        {
            Some(from) => Box::pin(self.sites.repair(from, &tables)).await,
            None => Ok(BTreeSet::new()),
        };
        match repaired {
            Err(failure) if failure.is_transient() || failure.is_fenced() => return Err(failure),
            // The verification reports what is left.
            Err(failure) => self.context.log.warn(format!("the repair has failed: {failure}")),
            Ok(repaired) if repaired.is_empty() => {}
            Ok(repaired) => {
                self.state.current.repaired_tables = repaired.into_iter().take(LISTED_TABLES).collect();
                self.state.current.repaired_at_ms = self.context.clock.now_ms();
            }
        }
        self.verify_now(&tables).await?;
        self.state.report(&*self.component.metadata, self.context).await?;
        let end = SetSiteRepair {
            project: self.context.id.project().to_string(),
            repair: None,
        };
        self.component
            .metadata
            .propose(MetaCommand::SetSiteRepair(end))
            .await
            .map(drop)
    }

    fn note(
        &mut self,
        verified: &BTreeSet<String>,
        mut found: BTreeMap<String, TableFinding>,
        began: Instant,
    ) {
        if !found.is_empty() {
            self.retry_at = Instant::now() + RETRY_PAUSE.max(began.elapsed() * RETRY_FACTOR);
        }
        for table in verified {
            self.routine.remove(table);
            let (before, Some(finding)) = (self.findings.remove(table), found.remove(table)) else {
                continue;
            };
            // A difference stands until the table is proven equal.
            let finding = before
                .clone()
                .filter(|before| *before == TableFinding::Different)
                .unwrap_or(finding);
            match &finding {
                _ if before.as_ref() == Some(&finding) => {}
                TableFinding::Different => self.context.log.warn(format!("the sites differ in {table}")),
                TableFinding::Failed(error) => {
                    self.context.log.warn(format!("{table} is not compared: {error}"))
                }
                TableFinding::Busy => self
                    .context
                    .log
                    .info(format!("rows of {table} change too often to be compared now")),
            }
            self.findings.insert(table.clone(), finding);
        }
        let listed = |differs: bool| {
            let tables = self
                .findings
                .iter()
                .filter(|(_, finding)| (**finding == TableFinding::Different) == differs);
            tables
                .take(LISTED_TABLES)
                .map(|(table, _)| table.clone())
                .collect()
        };
        let (state, now_ms) = (&mut self.state.current, self.context.clock.now_ms());
        (state.differing_tables, state.uncompared_tables) = (listed(true), listed(false));
        if state.differing_tables.is_empty() {
            state.differing_since_ms = 0;
        } else if state.differing_since_ms == 0 {
            state.differing_since_ms = now_ms;
        }
        if self.routine.is_empty() && std::mem::take(&mut self.is_full) {
            state.scanned_at_ms = now_ms;
        }
    }

    fn publish(&self, change: impl FnOnce(&mut AntiEntropyProgress)) {
        self.context.progress.advance();
        self.context.progress.update(|p| {
            let progress = p.anti_entropy.get_or_insert_default();
            change(progress);
            p.position = format!("barrier {}", progress.barrier);
            p.detail = format!("{} to verify", counted(progress.pending_scans, "table"));
        });
    }
}
