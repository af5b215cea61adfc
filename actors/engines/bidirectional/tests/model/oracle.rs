//! Knows the true causal order: each write of `items` also inserts its number into `marks`, so a site's marks are the writes that
//! it has. A row's `n` is the number of its write.

use std::{cmp::Reverse, collections::BTreeSet};

use oms_core::ConflictRule;

use super::{
    Group,
    database::{ITEMS, MARKS, Site, Values, values},
};

pub(crate) const KEYS: i64 = 3;

/// By the number of the guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Violation {
    LatestWriteLost = 1,
    CausalOrder = 2,
    Decision = 3,
    UnexplainedRowChanged = 4,
    SitesDiffer,
}

struct Write {
    number: i64,
    site: usize,
    time: i64,
    id: i64,
    row: Option<Values>,
    seen: BTreeSet<i64>,
}

pub(crate) struct Oracle {
    rule: ConflictRule,
    writes: Vec<Write>,
    pub(crate) violations: BTreeSet<Violation>,
}

fn marks(site: &Site) -> BTreeSet<i64> {
    site.lock().rows.of(MARKS).map(|row| row[0]).collect()
}

fn is_latest(write: &Write, all: &[&Write]) -> bool {
    !all.iter().any(|other| other.seen.contains(&write.number))
}

impl Oracle {
    /// Gives the row after the [`KEYS`] another `n` at each site, without logging it.
    pub(crate) fn new(group: &Group, rule: ConflictRule) -> Self {
        for site in &group.sites {
            site.lock()
                .rows
                .0
                .insert((ITEMS, KEYS), [KEYS, site.id as i64, 0]);
        }
        Self {
            rule,
            writes: Vec::new(),
            violations: BTreeSet::new(),
        }
    }

    pub(crate) fn write(&mut self, site: &Site, time: i64, id: i64, v: Option<i64>) {
        let (number, seen) = (self.writes.len() as i64, marks(site));
        if site.write(
            time,
            &[(ITEMS, id, v.map(|v| [number, v])), (MARKS, number, Some([0, 0]))],
        ) {
            self.writes.push(Write {
                number,
                site: site.id,
                time,
                id,
                row: site.get(ITEMS, id),
                seen,
            });
        }
    }

    fn expect(&mut self, holds: bool, violation: Violation) {
        self.violations.extend((!holds).then_some(violation));
    }

    fn winner(&self, mut writes: Vec<&Write>) -> Option<Values> {
        let by_rule = |write: &Write| match self.rule {
            ConflictRule::LastWriter => Some(write.time),
            ConflictRule::Newest { .. } => write.row.map(|row| row[2]),
            _ => None,
        };
        let mut row = None;
        while let Some(best) = writes
            .iter()
            .copied()
            .max_by_key(|w| (by_rule(w), Reverse(w.site), w.time, w.number))
        {
            row = best.row;
            writes.retain(|write| write.seen.contains(&best.number));
        }
        row
    }

    fn writes_of(&self, id: i64, arrived: &BTreeSet<i64>) -> Vec<&Write> {
        self.writes
            .iter()
            .filter(|write| write.id == id && arrived.contains(&write.number))
            .collect()
    }

    /// Checks the invariants that hold at any moment. `is_final`: so does the decision.
    pub(crate) fn check(&mut self, site: &Site, is_final: bool) {
        let arrived = marks(site);
        self.expect(
            arrived
                .iter()
                .all(|number| self.writes[*number as usize].seen.is_subset(&arrived)),
            Violation::CausalOrder,
        );
        self.expect(
            site.get(ITEMS, KEYS).is_some_and(|row| row[1] == site.id as i64),
            Violation::UnexplainedRowChanged,
        );
        for id in 0..KEYS {
            let (writes, row) = (self.writes_of(id, &arrived), site.get(ITEMS, id));
            let latest: Vec<_> = writes.iter().filter(|write| is_latest(write, &writes)).collect();
            let has_latest = !matches!(latest[..], [unopposed] if unopposed.row != row);
            self.expect(!is_final || row == self.winner(writes), Violation::Decision);
            self.expect(has_latest, Violation::LatestWriteLost);
        }
    }

    /// Checks the invariants that hold when the links are idle.
    pub(crate) fn check_settled(&mut self, group: &Group) {
        let (first, arrived) = (&group.sites[0], marks(&group.sites[0]));
        for site in &group.sites {
            self.check(site, false);
            self.expect(marks(site) == arrived, Violation::CausalOrder);
            self.expect(
                (0..KEYS).all(|id| site.get(ITEMS, id) == first.get(ITEMS, id)),
                Violation::SitesDiffer,
            );
        }
        let lost: Vec<Values> = group
            .conflicts()
            .iter()
            .filter_map(|conflict| conflict.lost.as_ref().map(values))
            .collect();
        let is_listed_rightly = |write: &Write| {
            let (all, count) = (
                self.writes_of(write.id, &arrived),
                lost.iter().filter(|row| Some(**row) == write.row).count(),
            );
            let crosses = |other: &&Write| {
                other.site != write.site
                    && !other.seen.contains(&write.number)
                    && !write.seen.contains(&other.number)
            };
            match write.row {
                row if row.is_none() || row == first.get(ITEMS, write.id) || !all.iter().any(crosses) => {
                    count == 0
                }
                _ if is_latest(write, &all) && group.sites.iter().any(|site| site.id == write.site) => {
                    count == 1
                }
                _ => count <= 1,
            }
        };
        self.expect(self.writes.iter().all(is_listed_rightly), Violation::Decision);
    }
}
