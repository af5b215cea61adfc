//! Sites, their applications, and the links between them.

use std::collections::{BTreeMap, BTreeSet};

use oms_converge::{SiteId, TableRule};

use super::database::{Change, Database, content};
use super::{Key, Operation, Random, Row, Table};

/// The most sites of a model.
const MAX_SITES: usize = 3;

#[derive(Clone, Debug)]
pub(crate) struct Transaction {
    pub(crate) commit_time_us: i64,
    pub(crate) checks_keys: bool,
    pub(crate) changes: Vec<Change>,
}

/// All that a site's disk holds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Site {
    pub(crate) database: Database,
    /// Applications' transactions.
    pub(crate) log: Vec<Transaction>,
    /// By source, the transactions that its link has applied here.
    pub(crate) applied: [usize; MAX_SITES],
}

/// The background activity of applications and links.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Workload {
    /// The transactions that are still to be tried.
    pub(crate) transactions: usize,
    /// The number of ids in each table, and of unique values.
    pub(crate) ids: usize,
    /// The most events between two calls of anti-entropy.
    pub(crate) pace: usize,
    pub(crate) deletes: bool,
    pub(crate) unique_values: bool,
    /// Each site has ids and unique values of its own.
    pub(crate) is_disjoint: bool,
}

/// The record of events against which the tests check the outcome.
#[derive(Debug, Default)]
pub(crate) struct EventLedger {
    /// The sum of all inserted counters and increments.
    pub(crate) counters: BTreeMap<Key, i64>,
    /// Keys whose row was deleted at some site, by anyone.
    pub(crate) deleted: BTreeSet<Key>,
    /// Keys whose insert a link left out for a unique value.
    pub(crate) blocked_inserts: BTreeSet<Key>,
    /// By key, the sites that inserted it.
    pub(crate) inserters: BTreeMap<Key, BTreeSet<SiteId>>,
    pub(crate) has_lost_commits: bool,
    /// The tags that applications wrote.
    pub(crate) written: BTreeSet<(Key, u32)>,
    /// The tags that applications overwrote or deleted.
    pub(crate) replaced: BTreeSet<(Key, u32)>,
    /// By tag, how often a link's cascade deleted the row.
    pub(crate) cascaded: BTreeMap<(Key, u32), usize>,
    /// The sites that every write reaches and that keep it.
    pub(crate) copies: usize,
    /// The losers in conflict records. `None`: a delete.
    pub(crate) listed: BTreeSet<(Key, Option<u32>)>,
}

#[derive(Debug)]
pub(crate) struct TopologyModel {
    pub(crate) random: Random,
    pub(crate) tables: Vec<Table>,
    pub(crate) sites: Vec<Site>,
    pub(crate) clock_skew_us: [i64; MAX_SITES],
    /// By source and destination.
    pub(crate) is_cut: [[bool; MAX_SITES]; MAX_SITES],
    pub(crate) workload: Workload,
    pub(crate) ledger: EventLedger,
    now_us: i64,
    last_tag: u32,
}

impl TopologyModel {
    pub(crate) fn new(seed: u64, sites: usize, tables: Vec<Table>) -> Self {
        Self {
            random: Random(seed),
            tables,
            sites: vec![Site::default(); sites],
            clock_skew_us: [0; MAX_SITES],
            is_cut: Default::default(),
            workload: Workload::default(),
            ledger: EventLedger {
                copies: sites,
                ..EventLedger::default()
            },
            now_us: 1_000_000,
            last_tag: 0,
        }
    }

    /// Puts a row at all sites, without a write.
    pub(crate) fn load(&mut self, key: Key, row: Row) {
        self.sites
            .iter_mut()
            .for_each(|site| site.database.set(key, Some(row)));
        self.ledger.counters.insert(key, row.counter);
    }

    /// Runs an application's transaction. Returns whether it committed.
    pub(crate) fn commit(
        &mut self,
        site: SiteId,
        statements: &[(Key, Operation)],
        checks_keys: bool,
    ) -> bool {
        let mut database = self.sites[site].database.clone();
        let (mut changes, mut cascaded) = (Vec::new(), Vec::new());
        for statement in statements {
            match database.execute(&self.tables, *statement, checks_keys, &mut cascaded) {
                Some(more) => changes.extend(more),
                None => return false,
            }
        }
        let ledger = &mut self.ledger;
        for &Change {
            key, before, after, ..
        } in &changes
        {
            match after {
                Some(row) => {
                    *ledger.counters.entry(key).or_default() +=
                        row.counter - before.map_or(0, |row| row.counter)
                }
                None => drop(ledger.deleted.insert(key)),
            }
            if before.is_none() {
                ledger.inserters.entry(key).or_default().insert(site);
            }
            if before.map(|row| row.tag) != after.map(|row| row.tag) {
                ledger.replaced.extend(before.map(|row| (key, row.tag)));
                ledger.written.extend(after.map(|row| (key, row.tag)));
            }
        }
        for (key, row) in cascaded {
            ledger.deleted.insert(key);
            ledger.replaced.insert((key, row.tag));
        }
        self.now_us += 10;
        let commit_time_us = self.now_us + self.clock_skew_us[site];
        self.sites[site].database = database;
        self.sites[site].log.push(Transaction {
            commit_time_us,
            checks_keys,
            changes,
        });
        true
    }

    /// Runs a statement that must succeed.
    pub(crate) fn write(&mut self, site: SiteId, key: Key, operation: Operation) {
        assert!(
            self.commit(site, &[(key, operation)], true),
            "{operation:?} of {key:?} at {site}"
        );
    }

    /// Lets a link apply its next transaction. Returns whether there was one.
    pub(crate) fn deliver(&mut self, source: SiteId, destination: SiteId) -> bool {
        let next = self.sites[source]
            .log
            .get(self.sites[destination].applied[source]);
        let Some(transaction) = next.filter(|_| source != destination).cloned() else {
            return false;
        };
        self.sites[destination].applied[source] += 1;
        for change in transaction.changes {
            self.apply(source, destination, change, transaction.checks_keys);
        }
        true
    }

    pub(crate) fn drain(&mut self, source: SiteId, destination: SiteId) {
        while self.deliver(source, destination) {}
    }

    /// A link's provisional decision.
    fn apply(&mut self, source: SiteId, destination: SiteId, change: Change, checks_keys: bool) {
        let Change {
            key,
            before,
            after,
            new_id,
        } = change;
        let (table, database) = (self.tables[key.0], &mut self.sites[destination].database);
        let local = database.get(key);
        let is_expected = content(local) == content(before);
        let is_agreed = content(local) == content(after);
        let is_counter_only = content(before) == content(after);
        let wins = match (table.rule, local, after) {
            (_, None, _) if table.has_counter => false,
            _ if is_counter_only => false,
            (TableRule::Priority, ..) => source < destination,
            (TableRule::Newest, Some(local), Some(after)) => {
                (after.stamp, destination) > (local.stamp, source)
            }
            _ => false,
        };
        let is_blocked = database.collision(key, after).is_some();
        let is_written = (is_expected || wins) && !is_blocked;
        if is_blocked && local.is_none() && before.is_none() {
            self.ledger.blocked_inserts.insert(key);
        }
        if !is_written && !is_agreed {
            self.ledger.listed.insert((key, after.map(|row| row.tag)));
        } else if !is_expected && !is_agreed {
            self.ledger.listed.insert((key, local.map(|row| row.tag)));
        }
        let counter = |row: Option<Row>| row.map_or(0, |row| row.counter);
        let counter = match (local, after) {
            (Some(local), Some(after)) => local.counter + after.counter - counter(before),
            _ => counter(local.or(after)),
        };
        let row = if is_written { after } else { local };
        database.set(key, row.map(|row| Row { counter, ..row }));
        if local.is_some() && row.is_none() && checks_keys {
            let mut cascaded = Vec::new();
            database.cascade(&self.tables, key, new_id, &mut cascaded);
            for (key, row) in cascaded {
                self.ledger.deleted.insert(key);
                *self.ledger.cascaded.entry((key, row.tag)).or_default() += 1;
            }
        }
    }

    /// Runs applications and links for a few steps.
    pub(crate) fn advance(&mut self) {
        for _ in 0..self.random.below(self.workload.pace + 1) {
            let (source, destination) = (
                self.random.below(self.sites.len()),
                self.random.below(self.sites.len()),
            );
            if self.workload.transactions > 0 && self.random.one_in(3) {
                self.workload.transactions -= 1;
                let statements: Vec<_> = (0..self.random.pick(&[1, 1, 1, 2, 3]))
                    .map(|_| self.statement(source))
                    .collect();
                self.commit(source, &statements, true);
            } else if self.workload.transactions > 0 && self.random.one_in(25) {
                self.is_cut[source][destination] = self.random.one_in(3);
            } else if !self.is_cut[source][destination] {
                for _ in 0..=self.random.below(4) {
                    self.deliver(source, destination);
                }
            }
        }
    }

    fn id(&mut self, site: SiteId) -> u16 {
        let first = if self.workload.is_disjoint {
            site * self.workload.ids
        } else {
            0
        };
        (first + self.random.below(self.workload.ids)) as u16
    }

    fn statement(&mut self, site: SiteId) -> (Key, Operation) {
        let key = (self.random.below(self.tables.len()), self.id(site));
        let (has_counter, local) = (self.tables[key.0].has_counter, self.sites[site].database.get(key));
        let operation = match self.random.below(10) {
            0 | 1 if local.is_some() => Operation::Toggle,
            2..=4 if local.is_some() && has_counter => Operation::Add(self.random.pick(&[-1, 1, 1, 5])),
            5 | 6 if local.is_some() && self.workload.deletes => Operation::Delete,
            7 if local.is_some() && self.workload.deletes => Operation::ChangeKey(self.id(site)),
            _ => {
                self.last_tag += 1;
                let mut row = Row {
                    tag: self.last_tag,
                    stamp: self.random.below(4) as u8,
                    ..local.unwrap_or_default()
                };
                if self.workload.unique_values && self.random.one_in(2) {
                    row.unique = Some(self.id(site)).filter(|_| !self.random.one_in(4));
                }
                if key.0 > 0 && (local.is_none() || self.random.one_in(3)) {
                    row.parent = Some(self.id(site));
                }
                row.counter = if has_counter {
                    self.random.below(3) as i64
                } else {
                    0
                };
                Operation::Put(row)
            }
        };
        (key, operation)
    }

    /// Adds a site with a copy of the first, which is taken row by row under writes. The links replay those writes over it.
    pub(crate) fn join(&mut self) {
        let mut site = Site::default();
        for (applied, source) in site.applied.iter_mut().zip(&self.sites) {
            *applied = source.log.len();
        }
        for key in self.keys() {
            self.advance();
            let row = self.sites[0].database.get(key);
            if site.database.collision(key, row).is_none() {
                site.database.set(key, row);
            }
        }
        self.sites.push(site);
    }

    /// Takes a site back to an earlier state, after the others have received its commits.
    pub(crate) fn lose_commits(&mut self, site: SiteId, earlier: Site) {
        self.ledger.has_lost_commits = true;
        self.ledger.copies -= 1;
        for other in 0..self.sites.len() {
            self.drain(site, other);
            self.sites[other].applied[site] = earlier.log.len();
        }
        self.sites[site] = earlier;
    }

    /// The keys that any site has.
    pub(crate) fn keys(&self) -> BTreeSet<Key> {
        self.sites
            .iter()
            .flat_map(|site| site.database.rows.keys().copied())
            .collect()
    }

    pub(crate) fn rows(&self, key: Key) -> Vec<Option<Row>> {
        self.sites.iter().map(|site| site.database.get(key)).collect()
    }

    pub(crate) fn differs(&self, key: Key) -> bool {
        self.rows(key).windows(2).any(|pair| pair[0] != pair[1])
    }
}
