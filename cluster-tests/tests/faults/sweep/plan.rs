//! Chooses the statements that one life of the sweep hits.

use std::{
    collections::BTreeSet,
    hash::{DefaultHasher, Hash, Hasher},
    sync::Mutex,
};

use oms_testbed::StatementFault;

/// Statements that agree in so many characters of their shape count as one.
const SHAPE_LENGTH: usize = 140;

/// Hits each distinct statement of one shard once, when it is first sent.
#[derive(Debug)]
pub(super) struct FaultPlan {
    /// `None`: a sample, in which the faults take turns.
    fault: Option<StatementFault>,
    seed: u64,
    shard: u64,
    shards: u64,
    state: Mutex<PlanState>,
}

#[derive(Debug, Default)]
struct PlanState {
    is_armed: bool,
    seen: BTreeSet<String>,
    hits: Vec<String>,
}

impl FaultPlan {
    pub(super) fn new(fault: Option<StatementFault>, seed: u64, shard: u64, shards: u64) -> Self {
        Self {
            fault,
            seed,
            shard,
            shards,
            state: Mutex::default(),
        }
    }

    /// How much shorter the node's limits and the slow faults are. Only a sample shortens them.
    pub(super) fn time_divisor(&self) -> u32 {
        if self.fault.is_some() { 1 } else { 3 }
    }

    pub(super) fn arm(&self) {
        self.state.lock().unwrap().is_armed = true;
    }

    pub(super) fn choose(&self, end: &str, statement: &str) -> Option<StatementFault> {
        let shape = format!("{end}: {}", shape(statement));
        let mut state = self.state.lock().unwrap();
        if !state.is_armed || !state.seen.insert(shape.clone()) {
            return None;
        }

        let mut hasher = DefaultHasher::new();
        (self.seed, &shape).hash(&mut hasher);
        let hash = hasher.finish();
        if hash % self.shards != self.shard {
            return None;
        }

        // The seed 1 begins with the slow faults, which are the last.
        let turn = (self.seed as usize)
            .wrapping_sub(1)
            .wrapping_add(state.hits.len());
        let in_turn = StatementFault::ALL
            .iter()
            .rev()
            .nth(turn % StatementFault::ALL.len());
        let fault = self.fault.or(in_turn.copied())?;
        state.hits.push(format!("{fault:?} at the {shape}"));
        Some(fault)
    }

    /// The faults so far, in their order.
    pub(super) fn hits(&self) -> Vec<String> {
        self.state.lock().unwrap().hits.clone()
    }

    /// The shapes so far that have this part.
    pub(super) fn seen_with(&self, part: &str) -> Vec<String> {
        let state = self.state.lock().unwrap();
        state
            .seen
            .iter()
            .filter(|shape| shape.contains(part))
            .cloned()
            .collect()
    }
}

/// A statement without its strings, and without the words that hold a digit: numbers and generated names.
fn shape(statement: &str) -> String {
    let without_strings: Vec<&str> = statement.split('\'').step_by(2).collect();
    let text = without_strings.join("?");

    let mut shape = String::new();
    for part in text.split_inclusive(|c: char| !c.is_ascii_alphanumeric()) {
        let word = part.trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
        let is_generated = word.contains(|c: char| c.is_ascii_digit())
            || word.len() >= 4 && word.chars().all(|c| matches!(c, 'a'..='f'));
        shape.push_str(if is_generated { "#" } else { word });
        shape.push_str(&part[word.len()..].replace('\n', " "));
    }
    shape.chars().take(SHAPE_LENGTH).collect()
}
