//! Plans the chunks of a table that remain to be copied.

use std::collections::VecDeque;

use oms_apply::ApplyError;
use oms_core::{ChunkRange, ChunkReceipt, Row};

use super::cascade::markers::FIRST_MARKER;

/// The chunks of a table with a key, planned on demand. Pure.
///
/// Chunks are numbered in key order. Keys are only tested for equality, never ordered: a chunk starts where the
/// previous one ends.
#[derive(Debug, PartialEq, Eq)]
pub struct ChunkPlan {
    /// The numbers and key ranges of chunks that an earlier pass began and did not finish.
    gaps: VecDeque<(u64, ChunkRange)>,
    /// `None` once the last chunk is planned.
    frontier: Option<Frontier>,
}

/// The first chunk that has no upper bound yet.
#[derive(Debug, PartialEq, Eq)]
struct Frontier {
    number: u64,
    /// The chunk's lower bound; `None` at the beginning of the table.
    after: Option<Row>,
}

impl Frontier {
    /// The frontier after the chunk with this number and upper bound; `None` after the last chunk, which has no bound.
    fn following(number: u64, through: Option<Row>) -> Option<Self> {
        let end = through?;
        Some(Self {
            number: number + 1,
            after: Some(end),
        })
    }
}

impl ChunkPlan {
    /// Plans the chunks that remain after these receipts, which may come in any order.
    ///
    /// # Errors
    /// [`ApplyError::Protocol`] when they do not fit together.
    pub fn after(mut receipts: Vec<ChunkReceipt>) -> Result<Self, ApplyError> {
        receipts.retain(|receipt| receipt.number < FIRST_MARKER);
        receipts.sort_by_key(|receipt| receipt.number);

        let mut gaps = VecDeque::new();
        let mut frontier = Some(Frontier {
            number: 0,
            after: None,
        });
        for receipt in receipts {
            // No chunk can follow the last one.
            let Some(expected) = frontier else {
                return Err(inconsistent(&receipt));
            };
            if receipt.number < expected.number {
                return Err(inconsistent(&receipt));
            }

            if receipt.range.after != expected.after {
                // A gap comes from unfinished chunks, so it needs an unused number and an upper bound.
                if receipt.number == expected.number || receipt.range.after.is_none() {
                    return Err(inconsistent(&receipt));
                }
                let range = ChunkRange {
                    after: expected.after,
                    through: receipt.range.after,
                };
                gaps.push_back((expected.number, range));
            }

            frontier = Frontier::following(receipt.number, receipt.range.through);
        }
        Ok(Self { gaps, frontier })
    }

    /// Takes a chunk that an earlier pass left unfinished, if there is one. Both of its bounds are known.
    pub fn take_gap(&mut self) -> Option<(u64, ChunkRange)> {
        self.gaps.pop_front()
    }

    /// The next chunk's lower bound: `None` if every chunk has an end, `Some(None)` for the
    /// beginning of the table.
    pub fn frontier(&self) -> Option<Option<&Row>> {
        self.frontier.as_ref().map(|frontier| frontier.after.as_ref())
    }

    /// Ends the next chunk at a key (`None`: it is the last one) and takes it.
    pub fn advance(&mut self, through: Option<Row>) -> Option<(u64, ChunkRange)> {
        let Frontier { number, after } = self.frontier.take()?;
        self.frontier = Frontier::following(number, through.clone());
        Some((number, ChunkRange { after, through }))
    }

    /// Whether nothing is left to take.
    pub fn is_empty(&self) -> bool {
        self.gaps.is_empty() && self.frontier.is_none()
    }
}

fn inconsistent(receipt: &ChunkReceipt) -> ApplyError {
    ApplyError::Protocol(format!(
        "the receipt of chunk {} of {} does not fit to those before it",
        receipt.number, receipt.table
    ))
}

#[cfg(test)]
mod tests {
    use oms_core::{RowBuilder, TableName, Value};
    use proptest::prelude::*;

    use super::*;
    use crate::merged_receipts::add_page;

    fn key(v: i64) -> Row {
        RowBuilder::build([Value::Int(v)].into_iter()).unwrap()
    }

    fn value(row: &Option<Row>) -> Option<i64> {
        row.as_ref().map(|r| match r.get(0) {
            Value::Int(v) => v,
            _ => unreachable!(),
        })
    }

    fn receipt(number: u64, range: ChunkRange) -> ChunkReceipt {
        ChunkReceipt {
            table: TableName::new("d", "t"),
            number,
            range,
            rows: 1,
            bytes: 1,
            snapshot: None,
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4000))]

        /// Over any number of passes that each finish some of the chunks they took, every key ends
        /// up in exactly one chunk.
        #[test]
        fn passes_cover_every_key_once(passes in prop::collection::vec(prop::collection::vec((1i64..8, any::<bool>()), 0..12), 0..6)) {
            const END: i64 = 40;
            let mut receipts: Vec<ChunkReceipt> = Vec::new();
            let mut run = |steps: &mut dyn Iterator<Item = (i64, bool)>| -> Result<(), TestCaseError> {
                let mut plan = ChunkPlan::after(receipts.clone()).unwrap();
                let mut stored = receipts.clone();
                let mut merged = Vec::new();
                stored.sort_by_key(|r| r.number);
                add_page(&mut merged, stored);
                prop_assert!(ChunkPlan::after(merged).unwrap() == plan);
                for (size, finished) in steps {
                    let taken = plan.take_gap().or_else(|| {
                        let after = plan.frontier()?.map(|r| value(&Some(r.clone())).unwrap()).unwrap_or(0);
                        let through = (after + size < END).then(|| key(after + size));
                        plan.advance(through)
                    });
                    match taken {
                        Some((number, range)) if finished => receipts.push(receipt(number, range)),
                        Some(_) => {}
                        None => break,
                    }
                }
                Ok(())
            };
            for pass in &passes {
                run(&mut pass.iter().copied())?;
            }
            run(&mut std::iter::repeat((5, true)))?;
            prop_assert!(ChunkPlan::after(receipts.clone()).unwrap().is_empty());
            for k in 1..60 {
                let holders = receipts.iter().filter(|r| {
                    value(&r.range.after).is_none_or(|a| k > a) && value(&r.range.through).is_none_or(|t| k <= t)
                });
                prop_assert_eq!(holders.count(), 1, "{}", k);
            }
        }
    }

    #[test]
    fn receipts_that_contradict_each_other_are_refused() {
        let range = |a: Option<i64>, b: Option<i64>| ChunkRange {
            after: a.map(key),
            through: b.map(key),
        };
        let overlap = vec![
            receipt(0, range(None, Some(5))),
            receipt(1, range(Some(4), Some(9))),
        ];
        assert!(ChunkPlan::after(overlap).is_err());
        let after_the_end = vec![receipt(0, range(None, None)), receipt(1, range(Some(4), Some(9)))];
        assert!(ChunkPlan::after(after_the_end).is_err());
    }
}
