//! Tracks stale and new tables again, so that they can be verified before the write stop.
//!
//! A table is *stale* if a passing event, such as DDL, has made it untracked. [`ChangeTracker::retrack`] makes it *unverified*: its
//! keys are noted, but it counts as untracked until [`ChangeTracker::mark_verified`].

use std::collections::{HashMap, HashSet};

use oms_core::{Failure, Position, TableName};

use super::{
    ChangeLogs, ChangeTracker, UntrackedReason,
    checkpoint::{Checkpoint, CheckpointEntry, TrackedTable},
    table::rule_of,
    tracker::tracked_table,
};
use crate::{TableVerdict, VerifyPlan};

impl ChangeTracker {
    /// Whether a verification of all rows and its baselines have ended, so that tracked tables differ only in their noted keys.
    pub fn is_prepared(&self) -> bool {
        self.is_prepared
    }

    /// The plan with which the tracker was opened, or last retracked.
    pub fn plan(&self) -> &VerifyPlan {
        &self.plan
    }

    fn is_stale(&self, place: usize) -> bool {
        use UntrackedReason::{Ddl, NotCompared, TooManyChanges};

        self.lost().is_some()
            || matches!(
                self.keys.untracked(place),
                Some(Ddl | NotCompared(_) | TooManyChanges)
            )
    }

    /// Whether a table is stale, or one of the project's tables is unknown to the tracker.
    pub fn needs_retrack(&self, project_tables: &HashSet<TableName>) -> bool {
        let known = self
            .defined
            .iter()
            .filter(|table| project_tables.contains(&table.source));

        known.count() < project_tables.len() || (0..self.defined.len()).any(|place| self.is_stale(place))
    }

    /// Whether a table is unverified, and has not become stale again.
    pub fn awaits_verification(&self) -> bool {
        self.unverified.keys().any(|place| !self.is_stale(*place))
    }

    /// Whether [`Self::unverified_plan`] is worth running, and has the tables with which an earlier owner may have begun it.
    pub fn can_verify(&self) -> bool {
        self.awaits_verification() && self.unverified.keys().all(|place| self.rule(*place).is_some())
    }

    /// Takes the tables and definitions of a new plan. Stale, redefined and new tables become unverified, dropped ones are
    /// forgotten, and all others keep their keys and sums. It changes nothing until the last retrack is saved. Needs feature
    /// level 10.
    pub async fn retrack(&mut self, plan: &VerifyPlan, logs: &ChangeLogs) -> Result<(), Failure> {
        // After the plan was made, so that no row of an earlier definition follows these positions.
        self.read_logs().await?;
        let positions = match self.positions() {
            Some(positions) => positions,
            None => [
                logs.source.start_position().await?,
                logs.destination.start_position().await?,
            ],
        };

        // The next generation overwrites the lists of the one before this, which an unsaved tracker's checkpoint still needs.
        if self
            .store
            .load()
            .await?
            .is_none_or(|(_, saved)| saved.generation != self.generation)
        {
            return self.save().await;
        }

        let generation = self.generation.wrapping_add(1);
        let tables = self.tables_after(plan);
        self.store.begin_generation(generation, &tables).await?;
        let checkpoint = Checkpoint {
            first_run: self.first_run(),
            generation,
            is_prepared: self.is_prepared,
            entries: self.entries_after(plan, &tables, &positions),
            positions: Some(positions),
        };

        // A server allows one connection for each reader.
        for log in &mut self.logs {
            log.disconnect();
        }
        *self = Self::open(plan, logs, self.store.number, tables, checkpoint, None).await?;
        self.unverified.retain(|place, _| self.keys.is_tracked(*place));
        self.save().await
    }

    /// The plan's tables. A known one that cannot be compared at present stays listed, and stale.
    fn tables_after(&self, plan: &VerifyPlan) -> Vec<TrackedTable> {
        let mut tables = Vec::new();
        let mut incomparable: HashSet<&TableName> = plan.unpaired.iter().map(|(name, ..)| name).collect();
        for pair in &plan.tables {
            if let Some(rule) = rule_of(plan, pair) {
                tables.push(tracked_table(&rule));
            } else {
                incomparable.insert(&pair.source.name);
            }
        }

        tables.extend(
            self.defined
                .iter()
                .filter(|table| incomparable.contains(&table.source))
                .cloned(),
        );
        tables
    }

    /// The present state as the entries of a checkpoint of these tables.
    fn entries_after(
        &self,
        plan: &VerifyPlan,
        tables: &[TrackedTable],
        positions: &[Position; 2],
    ) -> Vec<CheckpointEntry> {
        let old_places: HashMap<&TableName, usize> =
            self.defined.iter().map(|table| &table.source).zip(0..).collect();
        let outdated = self.outdated(plan, &old_places);

        let mut entries = Vec::new();
        let mut new_places = HashMap::new();
        for (place, table) in tables.iter().enumerate() {
            match old_places.get(&table.source) {
                Some(old) if !outdated.contains(old) && self.defined.get(*old) == Some(table) => {
                    new_places.insert(*old, place);
                }
                old => {
                    let why = old.and_then(|old| self.keys.untracked(*old).or(self.unverified.get(old)));
                    entries.push(CheckpointEntry::Unverified(
                        place,
                        why.cloned().unwrap_or(UntrackedReason::Ddl),
                    ));
                }
            }
        }

        for mut entry in self.entries(u64::MAX, Some(&self.sums.at(positions))) {
            let place = entry.place_mut();
            if let Some(new) = new_places.get(place) {
                *place = *new;
                entries.push(entry);
            }
        }
        entries
    }

    /// The places of the stale and unverified tables, and of those that are untracked as their descendants by foreign keys.
    fn outdated(&self, plan: &VerifyPlan, places: &HashMap<&TableName, usize>) -> HashSet<usize> {
        let at_destination: HashMap<&TableName, usize> = self
            .defined
            .iter()
            .map(|table| &table.destination)
            .zip(0..)
            .collect();
        let mut children: HashMap<usize, Vec<usize>> = HashMap::new();
        // The former plan knows a renamed parent by the name under which it was tracked.
        for pair in self.plan.tables.iter().chain(&plan.tables) {
            let Some(&child) = places.get(&pair.source.name) else {
                continue;
            };
            if self.keys.untracked(child) != Some(&UntrackedReason::Cascade) {
                continue;
            }

            let of_source = pair
                .source
                .cascades
                .iter()
                .filter_map(|key| places.get(&key.parent));
            let of_destination = pair
                .destination
                .cascades
                .iter()
                .filter_map(|key| at_destination.get(&key.parent));
            for parent in of_source.chain(of_destination) {
                children.entry(*parent).or_default().push(child);
            }
        }

        let mut open: Vec<usize> = (0..self.defined.len())
            .filter(|place| self.is_stale(*place))
            .collect();
        open.extend(self.unverified.keys());
        let mut outdated = HashSet::new();
        while let Some(place) = open.pop() {
            outdated.insert(place);
            open.extend(children.remove(&place).into_iter().flatten());
        }
        outdated
    }

    /// The run over the unverified tables. The next owner gets the same one, and continues it.
    pub fn unverified_plan(&self) -> VerifyPlan {
        let mut plan = self
            .plan
            .clone()
            .within(&self.store.results_group(self.generation));
        let rules = self.unverified.keys().filter_map(|place| self.rule(*place));

        plan.run = 1;
        plan.tables = rules.map(|rule| rule.pair.clone()).collect();
        plan.unpaired.clear();
        plan.misdefined.clear();
        plan
    }

    /// Notes the differences of the completed [`Self::unverified_plan`] as changed keys, and gives up the tables that it could not finish.
    pub async fn note_results(&mut self, plan: &VerifyPlan) -> Result<(), Failure> {
        let run = plan.results.run(plan.run).await?;

        for table in run.tables().await? {
            let why = match table.verdict {
                TableVerdict::Consistent => continue,
                TableVerdict::Different => {
                    let found = run.differences(&table.source).await?.take(usize::MAX).await?;
                    self.suspect(&table.source, found.into_iter().map(|d| d.key).collect());
                    continue;
                }
                _ if table.differences() > 0 => UntrackedReason::TooManyDifferences,
                _ => UntrackedReason::NotCompared(
                    table
                        .error
                        .unwrap_or_else(|| "its verification has not ended".to_owned()),
                ),
            };
            if let Some(place) = self.defined.iter().position(|t| t.source == table.source) {
                self.keys.untrack(place, &why);
            }
        }
        self.untrack_children();
        Ok(())
    }

    /// Records that all tracked tables are verified. Their differences must be noted, their baselines finished, and the tracker
    /// must have caught up since, so that the checkpoint has both.
    pub async fn mark_verified(&mut self) -> Result<(), Failure> {
        self.is_prepared = true;
        self.unverified.clear();
        self.save().await
    }
}
