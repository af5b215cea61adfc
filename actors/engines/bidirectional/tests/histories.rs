//! Random histories with late links, deadlocks, kills, wrong clocks and a forced removal.

use std::collections::BTreeSet;

use oms_core::{ConflictRule, TableResolution};
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};

use crate::model::{
    Algorithm, BatchEnd, Group,
    database::{COUNTS, FIRST_DEFAULT, INVOICES, ITEMS, NOTES, POSTS, REPLIES, Site, USERS, values},
    oracle::{KEYS, Oracle, Violation},
};

const STEPS: i64 = 120;

/// `MODEL_SEEDS` of them, from `MODEL_FIRST_SEED`.
fn seeds() -> std::ops::Range<u64> {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = number("MODEL_FIRST_SEED", 0);
    first..first + number("MODEL_SEEDS", 90)
}

/// Each seed with whole rows, and by column.
fn cases() -> impl Iterator<Item = (u64, bool)> {
    seeds().flat_map(|seed| [(seed, false), (seed, true)])
}

struct History {
    group: Group,
    random: StdRng,
    rule: ConflictRule,
    late: usize,
    /// The last step has let all links catch up.
    is_settled: bool,
}

impl History {
    async fn new(seed: u64, is_by_column: bool, algorithm: Algorithm) -> Self {
        let newest = ConflictRule::Newest {
            column: "v".into(),
            source_wins_ties: true,
        };
        let rule = [ConflictRule::Source, ConflictRule::LastWriter, newest][seed as usize % 3].clone();
        let resolution = TableResolution {
            is_by_column,
            ..rule.clone().into()
        };
        let group = Group::new(2 + seed as usize / 3 % 3, resolution, algorithm).await;
        Self {
            group,
            random: StdRng::seed_from_u64(seed),
            rule,
            late: 0,
            is_settled: false,
        }
    }

    /// Lets a link or a fault happen, or returns a site to write at, with its time.
    async fn step(&mut self, now: i64) -> Option<(Site, i64)> {
        self.is_settled = false;
        let Self {
            group, random, late, ..
        } = self;
        let (sites, chosen) = (group.sites.len(), random.random_range(0..group.links.len()));
        let link = group.links.values_mut().nth(chosen).unwrap();
        match random.random_range(0..200) {
            0 if sites > 2 => group.remove(sites - 1),
            1..4 => {
                group.settle().await;
                self.is_settled = true;
            }
            4..10 => *late = chosen,
            10..80 => {
                return Some((
                    group.sites[random.random_range(0..sites)].clone(),
                    now + random.random_range(0..20),
                ));
            }
            80..95 => link.read_history(),
            _ if chosen == *late => {}
            other => {
                let end = match other {
                    ..180 => BatchEnd::Commit,
                    180..190 => BatchEnd::Deadlock,
                    _ => BatchEnd::Kill,
                };
                link.step(random.random_range(1..8), end).await;
            }
        }
        None
    }
}

async fn violations(seed: u64, is_by_column: bool, algorithm: Algorithm) -> BTreeSet<Violation> {
    let mut history = History::new(seed, is_by_column, algorithm).await;
    let mut oracle = Oracle::new(&history.group, history.rule.clone(), is_by_column);
    for now in 0..STEPS {
        if let Some((site, time)) = history.step(now).await {
            match (
                history.random.random_range(0..=KEYS),
                history.random.random_range(0..4),
            ) {
                (KEYS, v) => drop(history.group.sites[0].write(time, &[(ITEMS, KEYS, Some([0, v]))])),
                (id, v) if is_by_column => oracle.write_columns(&site, time, id, v),
                (id, v) => oracle.write(&site, time, id, (v > 0).then_some(v)),
            }
        }
        for site in &history.group.sites {
            oracle.check(site, algorithm != Algorithm::DelayedVersions);
        }
    }
    history.group.settle().await;
    oracle.check_settled(&history.group);
    oracle.violations
}

#[tokio::test]
async fn the_four_guarantees_hold() {
    for (seed, is_by_column) in cases() {
        assert_eq!(
            violations(seed, is_by_column, Algorithm::Versions).await,
            BTreeSet::new(),
            "seed {seed}, {is_by_column}"
        );
    }
}

#[tokio::test]
async fn delayed_logs_weaken_only_the_decision() {
    for (seed, is_by_column) in cases() {
        let found = violations(seed, is_by_column, Algorithm::DelayedVersions).await;
        assert!(
            found.iter().all(|violation| *violation == Violation::Decision),
            "seed {seed}, {is_by_column}: {found:?}"
        );
    }
}

#[tokio::test]
async fn deciding_by_before_images_breaks_each_guarantee() {
    let mut found = BTreeSet::new();
    for seed in 0..9 {
        found.extend(violations(seed, false, Algorithm::Values).await);
    }
    assert_eq!(found.len(), 5, "{found:?}");
}

async fn constrained_tables_converge(algorithm: Algorithm) {
    let mut failed = Vec::new();
    for (seed, is_by_column) in cases() {
        let mut history = History::new(seed, is_by_column, algorithm).await;
        let mut sum = 0;
        for now in 0..STEPS {
            let Some((site, time)) = history.step(now).await else {
                continue;
            };
            let [table, id, n, v] = [3, 3, 3, 4].map(|end| history.random.random_range(0..end));
            let [_, count, text] = site.get(COUNTS, id).unwrap_or_default();
            let write = match table {
                // This counter is never deleted, and no site that adds to it is removed.
                0 if id == 0 => {
                    let added = if site.id < 2 { n } else { 0 };
                    sum += added;
                    (COUNTS, id, Some([count + added, v]))
                }
                0 => (
                    COUNTS,
                    id,
                    (v > 0).then_some([count + n, if v > 2 { now } else { text }]),
                ),
                _ => (
                    if table == 1 { USERS } else { POSTS },
                    id,
                    (v > 0).then_some([n, v]),
                ),
            };
            site.write(time, &[write]);
        }
        history.group.settle().await;
        let rows = history.group.sites[0].lock().rows.clone();
        let is_equal = history.group.sites.iter().all(|site| site.lock().rows == rows);
        let has_parents = rows.of(POSTS).all(|post| rows.0.contains_key(&(USERS, post[1])));
        if !is_equal || !has_parents || rows.0.get(&(COUNTS, 0)).map_or(0, |row| row[1]) != sum {
            let all: Vec<_> = history
                .group
                .sites
                .iter()
                .map(|site| site.lock().rows.clone())
                .collect();
            failed.push(format!(
                "seed {seed}, {is_by_column}: equal {is_equal}, parents {has_parents}, sum {sum}: {all:?}"
            ));
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

#[tokio::test]
async fn unique_values_children_and_counters_converge() {
    constrained_tables_converge(Algorithm::Versions).await;
}

#[tokio::test]
async fn they_converge_with_delayed_logs() {
    constrained_tables_converge(Algorithm::DelayedVersions).await;
}

/// Describes what breaks the fifth guarantee in a history of deletes, references and unique values.
async fn lost_older_rows(seed: u64, is_by_column: bool, algorithm: Algorithm) -> Option<String> {
    let mut history = History::new(seed, is_by_column, algorithm).await;
    for id in 0..3 {
        let rows = [USERS, POSTS, INVOICES].map(|table| (table, id, Some([id, 0])));
        history.group.sites[0].write(0, &rows[..3 - id as usize]);
    }
    history.group.settle().await;

    // The rows that all sites have had, and that no application has deleted since. The schema cascades to posts.
    let present = |site: &Site| -> BTreeSet<(u32, i64)> {
        let rows = site.lock().rows.0.clone();
        rows.into_keys().filter(|(table, _)| *table != POSTS).collect()
    };
    let mut older = present(&history.group.sites[0]);
    for now in 0..=STEPS {
        if now == STEPS {
            history.group.settle().await;
        } else if let Some((site, time)) = history.step(now).await {
            let [table, id, n, v] = [5, 4, 4, 4].map(|end| history.random.random_range(0..end));
            let table = [USERS, USERS, POSTS, INVOICES, REPLIES][table as usize];
            let n = site.get(table, id).filter(|_| v == 1).map_or(n, |row| row[1]);
            if site.write(time, &[(table, id, (v > 0).then_some([n, now]))]) && v == 0 {
                older.remove(&(table, id));
            }
        } else if history.is_settled {
            older.append(&mut present(&history.group.sites[0]));
        }

        for site in &history.group.sites {
            if let Some(lost) = older.difference(&present(site)).next() {
                return Some(format!("site {} lacks {lost:?} at step {now}", site.id));
            }
        }
    }

    let all: Vec<_> = history
        .group
        .sites
        .iter()
        .map(|site| site.lock().rows.clone())
        .collect();
    if all.iter().any(|rows| *rows != all[0]) {
        return Some(format!("the sites differ: {all:?}"));
    }

    let sites = history.group.sites.iter().chain(&history.group.removed);
    let conflicts: Vec<_> = sites.flat_map(|site| site.lock().conflicts.clone()).collect();
    let kept = conflicts.iter().filter(|conflict| conflict.is_kept_orphan());
    let recorded: BTreeSet<(u32, i64)> = kept
        .map(|conflict| (conflict.table, values(&conflict.key)[0]))
        .collect();
    let orphans = all[0].orphans();
    let unrecorded = orphans.difference(&recorded).next();
    unrecorded.map(|orphan| format!("the orphan {orphan:?} is not recorded"))
}

#[tokio::test]
async fn no_older_row_is_the_price_of_a_constraint() {
    let mut failed = Vec::new();
    for (seed, is_by_column) in cases() {
        for algorithm in [Algorithm::Versions, Algorithm::DelayedVersions] {
            let fault = lost_older_rows(seed, is_by_column, algorithm).await;
            failed.extend(fault.map(|fault| format!("seed {seed}, {is_by_column}, {algorithm:?}: {fault}")));
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

/// Rows 0 to 2 are written at all sites, and the others are inserted once.
#[tokio::test]
async fn older_rows_get_the_first_default_of_an_added_column() {
    for (seed, is_by_column) in cases() {
        let mut history = History::new(seed, is_by_column, Algorithm::Versions).await;
        let altered_at = history.random.random_range(10..STEPS / 2);
        let mut older = Vec::new();
        for now in 0..STEPS {
            if now == altered_at {
                history.group.sites[0].lock().alter();
            }
            let Some((site, time)) = history.step(now).await else {
                continue;
            };

            let is_altered = site.lock().is_altered();
            let [id, n] = [5, 4].map(|end| history.random.random_range(0..end));
            let id = if id < 3 { id } else { now + 3 };
            let kept = site.get(NOTES, id).map_or(0, |row| row[2]);
            let v = if is_altered && n > 1 { now + 100 } else { kept };
            site.write(time, &[(NOTES, id, (n > 0).then_some([n, v]))]);
            older.extend((!is_altered && id >= 3).then_some(id));
        }
        history.group.settle().await;

        let first = history.group.sites[0].clone();
        let rows = first.lock().rows.clone();
        for site in &history.group.sites {
            assert_eq!(site.lock().rows, rows, "seed {seed}, {is_by_column}");
        }
        let mut older = older.into_iter().filter_map(|id| first.get(NOTES, id));
        assert!(
            older.all(|row| row[2] == FIRST_DEFAULT),
            "seed {seed}, {is_by_column}"
        );
    }
}
