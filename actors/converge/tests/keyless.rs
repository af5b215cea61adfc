//! A table without a key, against a model of its own: sites hold multisets, and links leave out a change that finds no row.

use std::collections::BTreeSet;

use async_trait::async_trait;
use futures::FutureExt;
use oms_converge::{
    AntiEntropy, Correction, CorrectionOutcome, KeylessWrite, LogRead, RowKey, RowVersion, SiteId, Sites,
    TableRule,
};
use oms_core::Failure;

/// A row is one byte, which is also its value of the rule's column.
fn key(row: u8) -> RowKey {
    RowKey {
        table: 0,
        identity: vec![row],
        values: Vec::new(),
    }
}

#[derive(Default)]
struct MultisetSites {
    /// By site.
    rows: Vec<Vec<u8>>,
    /// The writes of all sites; the index is the commit time.
    log: Vec<(SiteId, Option<u8>, Option<u8>)>,
    /// Each link's source, destination and position in the log.
    links: Vec<(SiteId, SiteId, usize)>,
    read: usize,
    /// The rows at the last read.
    seen: Vec<Vec<u8>>,
    reads: usize,
    corrections: usize,
    removed: Vec<u8>,
}

fn copies(rows: &[u8], row: u8) -> u64 {
    rows.iter().map(|other| u64::from(*other == row)).sum()
}

/// Returns whether the old row was there.
fn change(rows: &mut Vec<u8>, before: Option<u8>, after: Option<u8>) -> bool {
    if let Some(before) = before {
        let Some(at) = rows.iter().position(|row| *row == before) else {
            return false;
        };
        rows.remove(at);
    }
    rows.extend(after);
    rows.sort_unstable();
    true
}

#[async_trait]
impl Sites for MultisetSites {
    async fn read_logs(&mut self) -> Result<LogRead, Failure> {
        let mut read = LogRead::default();
        for (time, (site, before, after)) in self.log.iter().copied().enumerate().skip(self.read) {
            read.keyless_writes.push(KeylessWrite {
                site,
                commit_time_us: i64::try_from(time).unwrap(),
                before: before.map(key),
                after: after.map(key),
                precedence: Vec::from_iter(after),
                is_constrained: false,
            });
        }
        self.read = self.log.len();
        read.barrier = Some(self.read.to_be_bytes().to_vec());
        Ok(read)
    }

    async fn is_applied(&mut self, barrier: &[u8]) -> Result<bool, Failure> {
        let end = usize::from_be_bytes(barrier.try_into().unwrap());
        Ok(self.links.iter().all(|link| link.2 >= end))
    }

    async fn read_rows(&mut self, keys: &[RowKey]) -> Result<Vec<Vec<Option<RowVersion>>>, Failure> {
        self.seen.clone_from(&self.rows);
        self.reads += 1;
        let mut versions = Vec::new();
        for key in keys {
            let by_site = self.rows.iter().map(|rows| copies(rows, key.identity[0]));
            versions.push(by_site.map(RowVersion::of_copies).collect());
        }
        Ok(versions)
    }

    async fn missing_parents(&mut self, _: SiteId, _: &[RowKey]) -> Result<Vec<(RowKey, RowKey)>, Failure> {
        Ok(Vec::new())
    }

    async fn correct(
        &mut self,
        site: SiteId,
        corrections: &[Correction],
    ) -> Result<CorrectionOutcome, Failure> {
        for correction in corrections {
            let row = correction.key.identity[0];
            let wanted = copies(&self.seen[correction.content_from.unwrap()], row);
            // One copy at a time, as the contract allows.
            if wanted > copies(&self.seen[site], row) {
                change(&mut self.rows[site], None, Some(row));
            } else if change(&mut self.rows[site], Some(row), None) {
                self.removed.push(row);
            }
            self.corrections += 1;
        }
        Ok(CorrectionOutcome::Committed)
    }
}

struct KeylessGroup {
    sites: MultisetSites,
    engine: AntiEntropy,
}

impl KeylessGroup {
    fn new(rule: TableRule, count: usize, rows: &[u8]) -> Self {
        let mut sites = MultisetSites {
            rows: vec![rows.to_vec(); count],
            ..MultisetSites::default()
        };
        for from in 0..count {
            let others = (0..count).filter(|to| *to != from);
            sites.links.extend(others.map(|to| (from, to, 0)));
        }
        let mut engine = AntiEntropy::new(vec![rule], count);
        engine.set_keyless(0);
        Self { sites, engine }
    }

    fn write(&mut self, site: SiteId, before: Option<u8>, after: Option<u8>) {
        if change(&mut self.sites.rows[site], before, after) {
            self.sites.log.push((site, before, after));
        }
    }

    /// Lets a link pass some entries of the log.
    fn apply(&mut self, link: usize, entries: usize) {
        let (from, to, position) = self.sites.links[link];
        for (site, before, after) in self.sites.log.iter().copied().skip(position).take(entries) {
            if site == from {
                change(&mut self.sites.rows[to], before, after);
            }
            self.sites.links[link].2 += 1;
        }
    }

    fn scan(&mut self) {
        let rows = &self.sites.rows;
        let mut found: BTreeSet<u8> = rows.iter().flatten().copied().collect();
        found.retain(|row| rows.iter().any(|own| copies(own, *row) != copies(&rows[0], *row)));
        self.engine.suspect(found.into_iter().map(key).collect());
    }

    /// Returns the number of tracked keys.
    fn round(&mut self) -> usize {
        let report = self.engine.round(&mut self.sites).now_or_never();
        report.unwrap().unwrap().pending
    }

    fn settle(&mut self) {
        for link in 0..self.sites.links.len() {
            self.apply(link, usize::MAX);
        }
        assert!((0..2_000).any(|_| self.round() == 0), "keys stay tracked");
    }

    /// The rows that all sites have in the end.
    fn result(&mut self) -> Vec<u8> {
        self.settle();
        let rows = &self.sites.rows;
        assert!(rows.iter().all(|own| *own == rows[0]), "{rows:?}");
        rows[0].clone()
    }
}

#[test]
fn the_rule_keeps_one_of_two_crossing_changes() {
    // Each site changes row 1, site 1 later.
    let cases = [
        (TableRule::Priority, [Some(2), Some(3)], Some(2)),
        (TableRule::LastWriter, [Some(2), Some(3)], Some(3)),
        (TableRule::Newest, [Some(2), Some(3)], Some(3)),
        (TableRule::Newest, [Some(3), Some(2)], Some(3)),
        (TableRule::Priority, [None, Some(3)], None),
        (TableRule::LastWriter, [None, Some(3)], Some(3)),
        (TableRule::Newest, [Some(2), None], Some(2)),
    ];
    for (rule, changes, kept) in cases {
        let mut group = KeylessGroup::new(rule, 3, &[1]);
        group.write(0, Some(1), changes[0]);
        group.write(1, Some(1), changes[1]);
        assert_eq!(group.result(), Vec::from_iter(kept), "{rule:?} {changes:?}");
        let mut losers = changes.into_iter().filter(|row| *row != kept).flatten();
        assert!(losers.all(|row| group.sites.removed.contains(&row)));
    }
}

#[test]
fn a_chain_of_updates_loses_as_a_whole() {
    let mut group = KeylessGroup::new(TableRule::Priority, 2, &[1, 9]);
    group.write(1, Some(1), Some(3));
    group.write(1, Some(3), Some(4));
    group.write(1, None, Some(9));
    group.write(0, Some(1), Some(2));
    assert_eq!(group.result(), [2, 9, 9]);
}

#[test]
fn a_row_that_keeps_changing_at_the_losing_site_is_not_doubled() {
    for rounds_between in 1..12 {
        let mut group = KeylessGroup::new(TableRule::Priority, 2, &[1]);
        group.write(0, Some(1), Some(100));
        for _ in 0..30 {
            for row in group.sites.rows[1].clone() {
                group.write(1, Some(row), Some(row + 1));
            }
            for _ in 0..rounds_between {
                group.apply(0, usize::MAX);
                group.apply(1, usize::MAX);
                group.round();
                assert_eq!(group.sites.rows[1].len(), 1, "{rounds_between}");
            }
        }
        assert_eq!(group.result().len(), 1, "{rounds_between}");
    }
}

#[test]
fn a_lineage_that_keeps_changing_holds_no_barrier_back() {
    let mut group = KeylessGroup::new(TableRule::Priority, 2, &[1]);
    group.write(0, Some(1), Some(100));
    let mut settled = 0;
    for row in 1..40 {
        group.write(1, Some(row), Some(row + 1));
        group.apply(0, usize::MAX);
        group.apply(1, usize::MAX);
        let report = group.engine.round(&mut group.sites).now_or_never();
        settled = report.unwrap().unwrap().settled;
    }
    assert!(settled > 30, "{settled}");
}

#[test]
fn an_updated_row_that_a_cascade_took_at_one_site_is_restored() {
    let mut group = KeylessGroup::new(TableRule::Priority, 2, &[1]);
    group.write(0, Some(1), Some(2));
    group.sites.rows[0].clear();
    assert_eq!(group.result(), [2]);
}

#[test]
fn stop_corrects_nothing() {
    let mut group = KeylessGroup::new(TableRule::Stop, 2, &[1]);
    group.write(0, Some(1), Some(2));
    group.write(1, Some(1), Some(3));
    group.settle();
    assert_eq!(group.sites.corrections, 0);
}

#[test]
fn without_a_known_change_the_most_copies_at_a_trusted_site_win() {
    for (is_trusted, expected) in [(true, vec![1, 1, 2, 3]), (false, vec![1, 1, 2])] {
        let mut group = KeylessGroup::new(TableRule::Priority, 2, &[1, 1, 2]);
        group.sites.rows[0] = vec![1, 3];
        group.engine.set_trusted(0, is_trusted);
        group.scan();
        assert_eq!(group.result(), expected);
    }
}

#[test]
fn inserts_cause_no_reads() {
    let mut group = KeylessGroup::new(TableRule::Priority, 2, &[]);
    group.write(0, None, Some(1));
    group.write(1, None, Some(1));
    assert_eq!(group.result(), [1, 1]);
    assert_eq!(group.sites.reads, 0);
}

/// Writes, links, scans and rounds in a seeded order.
fn history(seed: usize, only_inserts: bool) -> KeylessGroup {
    let mut state = u64::try_from(seed).unwrap();
    let mut below = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(state >> 33).unwrap() % bound
    };
    let rule = [TableRule::Priority, TableRule::LastWriter, TableRule::Newest][seed % 3];
    let count = 2 + seed % 2;
    let mut group = KeylessGroup::new(rule, count, &[]);
    let values: [u8; 8] = [0, 1, 2, 3, 4, 5, 6, 7];
    for _ in 0..300 {
        let (site, old, new) = (below(count), values[below(8)], values[below(8)]);
        match below(12) {
            0 if !only_inserts => group.write(site, Some(old), None),
            1 | 2 if !only_inserts => group.write(site, Some(old), Some(new)),
            0..=3 => group.write(site, None, Some(new)),
            4..=7 => group.apply(below(count * (count - 1)), below(12)),
            8 if only_inserts => group.scan(),
            _ => {
                group.round();
            }
        }
    }
    group
}

#[test]
fn inserts_in_transit_are_never_corrected() {
    for seed in 0..100 {
        let mut group = history(seed, true);
        assert_eq!(group.result().len(), group.sites.log.len(), "seed {seed}");
        assert_eq!(group.sites.corrections, 0, "seed {seed}");
    }
}

#[test]
fn every_history_converges_without_a_scan() {
    let mut corrections = 0;
    for seed in 0..100 {
        let mut group = history(seed, false);
        group.result();
        corrections += group.sites.corrections;
    }
    assert!(corrections > 0);
}
