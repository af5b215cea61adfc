//! Remembers where groups begin. A server serves log only from such a place, and otherwise just the starts of blocks are known.

use std::collections::BTreeMap;

use crate::StreamId;
use crate::decode::group::BLOCK_BYTES;

const SPACING_BYTES: u64 = 128 << 10;
const MAX_GROUPS: usize = 1024;

/// Places in the log that let a later reader start without a search. It is a hint: a reader checks what it takes from it.
#[derive(Debug, Clone, Default)]
pub struct ResumePoint {
    pub(crate) streams: BTreeMap<StreamId, GroupIndex>,
}

/// The SCNs of some groups of a stream, by LSN.
#[derive(Debug, Clone, Default)]
pub(crate) struct GroupIndex(BTreeMap<u64, u64>);

impl GroupIndex {
    pub(crate) fn note(&mut self, lsn: u64, scn: u64) {
        if self
            .0
            .range(lsn.saturating_sub(SPACING_BYTES)..=lsn)
            .next()
            .is_some()
        {
            return;
        }
        self.0.insert(lsn, scn);

        // Keep the groups near the place that is being read.
        if self.0.len() > MAX_GROUPS {
            if self.0.range(..lsn).count() > MAX_GROUPS / 2 {
                self.0.pop_first();
            } else {
                self.0.pop_last();
            }
        }
    }

    /// The LSN of the last known group with an SCN up to `scn`.
    pub(crate) fn last_up_to_scn(&self, scn: u64) -> Option<u64> {
        self.0
            .iter()
            .rev()
            .find(|(_, group_scn)| **group_scn <= scn)
            .map(|(lsn, _)| *lsn)
    }

    /// The last place up to `lsn` where a group is known to begin.
    pub(crate) fn last_up_to_lsn(&self, lsn: u64) -> u64 {
        let block_start = lsn - lsn % BLOCK_BYTES;
        self.0
            .range(block_start..=lsn)
            .next_back()
            .map_or(block_start, |(lsn, _)| *lsn)
    }
}
