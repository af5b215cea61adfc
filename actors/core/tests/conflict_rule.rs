//! Tests that two concurrently written databases converge under a conflict rule, in any order of delivery.

use std::collections::{BTreeMap, VecDeque};

use oms_core::{ConflictDecision, ConflictRule, RowMatch};
use proptest::prelude::*;

/// A row: the value of the deciding column, and everything else, which is new with each change.
type Row = (u32, u32);

/// One transaction's change to a key.
#[derive(Clone, Copy, Debug)]
struct Change {
    key: u8,
    before: Option<Row>,
    after: Option<Row>,
}

#[derive(Default)]
struct ModelSite {
    rows: BTreeMap<u8, Row>,
    /// Changes of applications that are still on their way to the other end.
    log: VecDeque<Change>,
    /// Of an end without a log: the rows as they were last given, or as the other direction last left them.
    baseline: Option<BTreeMap<u8, Row>>,
}

impl ModelSite {
    fn write(&mut self, key: u8, after: Option<Row>) {
        let before = match after {
            Some(row) => self.rows.insert(key, row),
            None => self.rows.remove(&key),
        };
        if self.baseline.is_none() {
            self.log.push_back(Change { key, before, after });
        }
    }

    /// Gives what differs since the last round.
    fn round(&mut self) {
        let Some(baseline) = &mut self.baseline else {
            return;
        };
        let then = std::mem::replace(baseline, self.rows.clone());
        for key in 0..KEYS {
            let (before, after) = (then.get(&key).copied(), self.rows.get(&key).copied());
            if before != after {
                self.log.push_back(Change { key, before, after });
            }
        }
    }

    /// Applies a change of the other end. `false`: the link has stopped.
    fn receive(&mut self, rule: &ConflictRule, change: Change) -> bool {
        let Change { key, before, after } = change;
        let found = self.rows.get(&key).map(|row| RowMatch {
            as_before: before == Some(*row),
            as_after: after == Some(*row),
            newer: after.map_or(0, |a| a.0).cmp(&row.0),
        });
        match rule.judge(found, before.is_some(), after.is_some()) {
            // What both ends did alike is given all the same: a change that was given before may still cross.
            ConflictDecision::DestinationWins | ConflictDecision::Agreed => return true,
            ConflictDecision::Undecided(_) => return false,
            ConflictDecision::Expected | ConflictDecision::SourceWins => {
                match after {
                    Some(row) => self.rows.insert(key, row),
                    None => self.rows.remove(&key),
                };
            }
        }
        if let Some(baseline) = &mut self.baseline {
            match after {
                Some(row) => baseline.insert(key, row),
                None => baseline.remove(&key),
            };
        }
        true
    }
}

#[derive(Clone, Copy, Debug)]
enum ScheduleStep {
    /// An application changes a row (or inserts it) and raises its column by so much.
    Write(usize, u8, u32),
    /// An application deletes one of the rows that there were from the beginning.
    Delete(usize, u8),
    /// The oldest change on its way from this end arrives.
    Cross(usize),
    /// An end without a log looks for what differs.
    Round(usize),
}

const KEYS: u8 = 6;

/// Whether each end has a log, or gives the net changes of rounds.
type CaptureMode = [bool; 2];

fn steps(deletes: bool) -> impl Strategy<Value = Vec<ScheduleStep>> {
    let write = (0..2usize, 0..KEYS, 1..3u32).prop_map(|(end, key, by)| ScheduleStep::Write(end, key, by));
    let cross = (0..2usize).prop_map(ScheduleStep::Cross);
    let delete = (0..2usize, 0..3u8).prop_map(|(end, key)| ScheduleStep::Delete(end, key));
    let round = (0..2usize).prop_map(ScheduleStep::Round);
    let weight = if deletes { 1 } else { 0 };
    prop::collection::vec(
        prop_oneof![4 => write, 4 => cross, 2 => round, weight => delete],
        0..60,
    )
}

/// Runs the steps, lets everything cross and gives both ends.
fn run(rules: [ConflictRule; 2], logs: CaptureMode, steps: Vec<ScheduleStep>) -> [BTreeMap<u8, Row>; 2] {
    let rows: BTreeMap<u8, Row> = (0..3).map(|key| (key, (1, u32::from(key)))).collect();
    let mut ends = logs.map(|has_log| ModelSite {
        rows: rows.clone(),
        log: VecDeque::new(),
        baseline: (!has_log).then(|| rows.clone()),
    });
    let mut content = 100;
    let cross = |ends: &mut [ModelSite; 2], from: usize| {
        if let Some(change) = ends[from].log.pop_front() {
            assert!(
                ends[1 - from].receive(&rules[from], change),
                "stopped at {change:?}"
            );
        }
    };
    for step in steps {
        match step {
            ScheduleStep::Write(end, key, by) => {
                // A row that was deleted does not come again: that is what the rules need.
                let now = ends[end].rows.get(&key).copied();
                if now.is_some() || key >= 3 {
                    content += 1;
                    ends[end].write(key, Some((now.map_or(0, |r| r.0) + by, content)));
                }
            }
            ScheduleStep::Delete(end, key) if ends[end].rows.contains_key(&key) => ends[end].write(key, None),
            ScheduleStep::Delete(..) => {}
            ScheduleStep::Cross(from) => cross(&mut ends, from),
            ScheduleStep::Round(end) => ends[end].round(),
        }
    }
    loop {
        ends.iter_mut().for_each(ModelSite::round);
        if ends.iter().all(|end| end.log.is_empty()) {
            break;
        }
        cross(&mut ends, 0);
        cross(&mut ends, 1);
    }
    ends.map(|end| end.rows)
}

fn newest(source_wins_ties: bool) -> ConflictRule {
    ConflictRule::Newest {
        column: "at".into(),
        source_wins_ties,
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4_000))]

    #[test]
    fn one_end_wins(logs: CaptureMode, steps in steps(true)) {
        let [a, b] = run([ConflictRule::Source, ConflictRule::Destination], logs, steps);
        prop_assert_eq!(a, b);
    }

    #[test]
    fn the_newest_wins(logs: CaptureMode, steps in steps(false)) {
        let [a, b] = run([newest(true), newest(false)], logs, steps);
        prop_assert_eq!(a, b);
    }
}

/// Shows that the test can fail: two ends that both prefer their own rows differ.
#[test]
fn rules_that_contradict_each_other_do_not_converge() {
    let crossing = vec![ScheduleStep::Write(0, 1, 1), ScheduleStep::Write(1, 1, 1)];
    let rules = [ConflictRule::Destination, ConflictRule::Destination];
    let [a, b] = run(rules, [true, true], crossing);
    assert_ne!(a, b);
}

#[test]
fn what_no_rule_decides_is_said() {
    let other = RowMatch {
        as_before: false,
        as_after: false,
        newer: std::cmp::Ordering::Greater,
    };
    let undecided = |verdict| matches!(verdict, ConflictDecision::Undecided(_));
    assert!(undecided(ConflictRule::Stop.judge(Some(other), true, true)));
    assert!(undecided(newest(true).judge(None, true, true)));
    assert!(undecided(newest(true).judge(Some(other), true, false)));
    assert_eq!(newest(true).judge(None, true, false), ConflictDecision::Agreed);
}
