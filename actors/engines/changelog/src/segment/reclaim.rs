//! Removes applied segments early when the disk runs short.

use std::collections::BTreeMap;
use std::io;

use oms_core::Position;

use crate::{ChangeLogError, LogSeq, Result, RetentionOutcome};

use super::engine::{DurableState, SegmentEngine};
use super::retain::remove_oldest;

/// Room above the reserve that applied records leave to new ones; at most half the disk.
const HEADROOM: u64 = 2 << 30;
/// A last segment of this size is worth finishing early.
const SEAL_BYTES: u64 = 1 << 20;

/// See [`crate::ChangeLog::reclaim`]. Blocking; the caller keeps house alone.
pub(crate) fn reclaim(
    engine: &SegmentEngine,
    applied: &BTreeMap<String, Position>,
) -> Result<RetentionOutcome> {
    let lacking = shortfall(engine).map_err(|error| ChangeLogError::io(engine.disk.dir(), error))?;
    if lacking == 0 {
        return Ok(RetentionOutcome::default());
    }
    let needed = raise_watermarks(&mut engine.state(), applied)?;
    let removed = remove_oldest(engine, |state| removable(state, needed, lacking))?;
    if removed.bytes < lacking {
        // The last segment is never removed, and those of many logs can fill a disk.
        engine.tail().seal(engine, SEAL_BYTES)?;
    }
    Ok(removed)
}

fn shortfall(engine: &SegmentEngine) -> io::Result<u64> {
    let headroom = HEADROOM.min(engine.disk.capacity()? / 2);
    let wanted = engine.config.reserve_bytes.saturating_add(headroom);
    Ok(wanted.saturating_sub(engine.disk.free()?))
}

/// Returns the first record that the positions need. Watermarks alone would not do: they stand still while a full disk keeps
/// the log closed.
fn raise_watermarks(state: &mut DurableState, applied: &BTreeMap<String, Position>) -> Result<LogSeq> {
    let oldest = state.oldest();
    if applied.is_empty() || !state.pins.consumers.keys().all(|name| applied.contains_key(name)) {
        return Ok(oldest);
    }
    let mut needed = state.chain.last.next();
    for (name, position) in applied {
        let mut reached = oldest;
        for segment in state
            .segments
            .iter()
            .filter(|s| s.header.start.open_txn.is_none())
        {
            let start = segment.header.start.resume.decode()?;
            if start <= *position {
                reached = segment.first();
            }
        }
        needed = needed.min(reached);
        if let Some(mark) = state.pins.consumers.get_mut(name) {
            *mark = reached.max(*mark);
        }
    }
    Ok(needed)
}

/// The fewest segments that free so many bytes and end at a transaction border, or as many as may go.
fn removable(state: &DurableState, needed: LogSeq, bytes: u64) -> usize {
    let needed = state.pins.lowest().map_or(needed, |pinned| pinned.min(needed));
    let following = state
        .segments
        .iter()
        .skip(1)
        .take_while(|next| next.first() <= needed);
    let (mut count, mut freed) = (0, 0);
    for (index, (segment, next)) in state.segments.iter().zip(following).enumerate() {
        freed += segment.len;
        if next.header.start.open_txn.is_none() {
            count = index + 1;
            if freed >= bytes {
                break;
            }
        }
    }
    count
}
