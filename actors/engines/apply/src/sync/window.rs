//! Decides from a transaction's position whether it is skipped, applied in safe mode, or past the stop position.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
};

use oms_core::{ApplyMode, Position, TablePair};

use super::SyncPlan;
use crate::ApplyError;

/// The plan's skip, safe-mode and stop positions that the log has not passed yet.
#[derive(Debug)]
pub(super) struct PositionBounds {
    keyless: Vec<bool>,
    always_safe: BTreeSet<u32>,
    skip: BTreeMap<u32, Position>,
    safe: Option<Position>,
    stop: Option<Position>,
}

/// Which tables of one transaction are skipped, and whether it is applied in safe mode.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct TransactionTreatment {
    skipped: Vec<u32>,
    safe: bool,
}

/// The order of a position relative to the stop position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StopOrdering {
    /// Before the stop position, or there is none.
    Before,
    /// At it.
    At,
    /// After it.
    After,
}

fn compare(reached: &Position, what: &'static str, bound: &Position) -> Result<Ordering, ApplyError> {
    reached
        .partial_cmp(bound)
        .ok_or_else(|| ApplyError::PositionsNotComparable {
            reached: Box::new(reached.clone()),
            what,
            bound: Box::new(bound.clone()),
        })
}

const SAFE_MODE_BOUND: &str = "the end of full import";
const SNAPSHOT_BOUND: &str = "the snapshot of a table";
const STOP_BOUND: &str = "the stop position";

impl PositionBounds {
    pub(super) fn new(plan: &SyncPlan) -> Self {
        Self {
            keyless: plan
                .tables
                .iter()
                .map(|pair: &TablePair| pair.key.is_none())
                .collect(),
            always_safe: plan.always_safe.clone(),
            skip: plan.skip_until.clone(),
            safe: plan.safe_until.clone(),
            stop: plan.stop_at.clone(),
        }
    }

    pub(super) fn stop(&self, reached: &Position) -> Result<StopOrdering, ApplyError> {
        let Some(bound) = &self.stop else {
            return Ok(StopOrdering::Before);
        };
        Ok(match compare(reached, STOP_BOUND, bound)? {
            Ordering::Less => StopOrdering::Before,
            Ordering::Equal => StopOrdering::At,
            Ordering::Greater => StopOrdering::After,
        })
    }

    /// How the rows of a transaction are treated that ends at the position. Positions come in log
    /// order; bounds that were passed are forgotten and never compared again.
    pub(super) fn treatment(&mut self, end: &Position) -> Result<TransactionTreatment, ApplyError> {
        let mut treatment = TransactionTreatment::default();
        if let Some(bound) = &self.safe {
            if compare(end, SAFE_MODE_BOUND, bound)? == Ordering::Greater {
                self.safe = None;
            } else {
                treatment.safe = true;
            }
        }
        if !self.skip.is_empty() {
            let mut passed = Vec::new();
            for (table, bound) in &self.skip {
                if compare(end, SNAPSHOT_BOUND, bound)? == Ordering::Greater {
                    passed.push(*table);
                } else {
                    treatment.skipped.push(*table);
                }
            }
            for table in passed {
                self.skip.remove(&table);
            }
        }
        Ok(treatment)
    }

    /// How the rows of a transaction are treated whose end is not known yet and that begins at the
    /// position. `None`: its end must be known first.
    pub(super) fn treatment_before_end(
        &mut self,
        begin: &Position,
    ) -> Result<Option<TransactionTreatment>, ApplyError> {
        if let Some(bound) = &self.stop
            && compare(begin, STOP_BOUND, bound)? == Ordering::Less
        {
            return Ok(None);
        }
        for bound in self.skip.values() {
            if compare(begin, SNAPSHOT_BOUND, bound)? == Ordering::Less {
                return Ok(None);
            }
        }
        // A transaction that begins before the bound may always be applied in safe mode.
        let safe = match &self.safe {
            Some(bound) => compare(begin, SAFE_MODE_BOUND, bound)? == Ordering::Less,
            None => false,
        };
        Ok(Some(TransactionTreatment {
            skipped: Vec::new(),
            safe,
        }))
    }

    /// The mode for a row of a table under a treatment; `None`: it is skipped.
    pub(super) fn mode(&self, treatment: &TransactionTreatment, table: u32) -> Option<ApplyMode> {
        if treatment.skipped.contains(&table) {
            return None;
        }
        let keyless = self.keyless.get(table as usize).copied().unwrap_or(true);
        Some(
            if (treatment.safe || self.always_safe.contains(&table)) && !keyless {
                ApplyMode::Safe
            } else {
                ApplyMode::Strict
            },
        )
    }
}
