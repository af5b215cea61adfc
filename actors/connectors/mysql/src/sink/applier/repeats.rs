//! Merges identical changes to identical rows of a table without a key into one statement. Pure.
//!
//! Executed one by one, each would scan past the index entries of all earlier ones, which remain until the commit.

use std::collections::HashMap;

use oms_core::Row;

use super::batch::BatchStep;
use crate::sink::encoding::plan::TablePlan;

/// The steps, each with the number of rows that it is for.
///
/// A change joins an equal earlier one unless a row like the one it changes was made in between: it may be that row's.
pub(super) fn counted(plan: &TablePlan, steps: Vec<BatchStep>) -> Vec<(BatchStep, u64)> {
    if plan.key.is_some() || plan.other_unique_keys || plan.keeps_order {
        return steps.into_iter().map(|step| (step, 1)).collect();
    }
    let mut all: Vec<(BatchStep, u64)> = Vec::with_capacity(steps.len());
    // By the row before: the row after, and the place of the step.
    let mut open: HashMap<Row, (Option<Row>, usize)> = HashMap::new();
    for step in steps {
        let (before, after) = match &step {
            BatchStep::DeleteIdentical { before, .. } => (before, None),
            BatchStep::Update { before, after, .. } if !after.is_partial() => (before, Some(after.clone())),
            _ => {
                open.clear();
                all.push((step, 1));
                continue;
            }
        };
        let earlier = open.get(before).filter(|(earlier, _)| *earlier == after);
        match earlier.and_then(|(_, place)| all.get_mut(*place)) {
            Some((_, count)) => *count += 1,
            None => {
                open.insert(before.clone(), (after.clone(), all.len()));
                all.push((step, 1));
            }
        }
        if let Some(after) = after {
            open.remove(&after);
        }
    }
    all
}
