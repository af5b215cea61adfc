//! Finds the record that follows a source position.

use std::cmp::Ordering;
use std::fs::File;

use oms_core::Position;

use crate::{ChangeLogError, EncodedPosition, LogSeq, Result};

use super::engine::{ReadableSegment, SegmentEngine};
use super::scan::{FrameScanner, ScanError};
use super::seek_points::SeekPoint;

/// Whether a lookup requires a record with exactly the given position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PositionMatch {
    /// Only those that a record carries.
    Exact,
    /// Also those between two that records carry.
    Between,
}

/// Finds the record to read after a position. Blocking; the caller holds a pin on the log's start.
pub(crate) fn find(engine: &SegmentEngine, wanted: &Position, matching: PositionMatch) -> Result<LogSeq> {
    let (seq, border) = find_boundary(engine, wanted, matching)?;
    if wanted.contradicts(&border) {
        return Err(ChangeLogError::PositionDiverged {
            position: Box::new(wanted.clone()),
        });
    }
    Ok(seq)
}

/// The number of the record after a transaction border, and the border's position.
type TransactionBoundary = (LogSeq, Position);

fn find_boundary(
    engine: &SegmentEngine,
    wanted: &Position,
    matching: PositionMatch,
) -> Result<TransactionBoundary> {
    let (segments, newest, newest_seq) = {
        let state = engine.state();
        let segments: Vec<_> = state
            .segments
            .iter()
            .map(|segment| {
                let start = &segment.header.start;
                (engine.describe(segment), start.resume.clone(), start.resume_seq)
            })
            .collect();
        (segments, state.chain.resume.clone(), state.chain.resume_seq)
    };
    let Some((first, oldest, _)) = segments.first() else {
        return Err(ChangeLogError::Closed);
    };
    let (first, oldest, newest) = (first.first, oldest.decode()?, newest.decode()?);
    // The log begins at a transaction border: what follows its start position is its first record.
    match wanted.partial_cmp(&oldest) {
        Some(Ordering::Equal) => return Ok((first, oldest)),
        Some(Ordering::Less) => {
            return Err(ChangeLogError::PositionPurged {
                oldest: Box::new(oldest),
            });
        }
        _ => {}
    }
    match wanted.partial_cmp(&newest) {
        Some(Ordering::Equal) => return Ok((newest_seq.next(), newest)),
        Some(Ordering::Greater) => {
            return Err(ChangeLogError::PositionAhead {
                newest: Box::new(newest),
            });
        }
        _ => {}
    }
    for (index, (segment, start, start_seq)) in segments.iter().enumerate() {
        let start = start.decode()?;
        let at_start = wanted.partial_cmp(&start);
        match at_start {
            Some(Ordering::Equal) => return Ok((start_seq.next(), start)),
            // A position before this segment's start is not in it. Where positions do not compare, the
            // segment must be scanned.
            Some(Ordering::Less) => continue,
            _ => {}
        }
        if let Some((_, end, end_seq)) = segments.get(index + 1) {
            let end = end.decode()?;
            match wanted.partial_cmp(&end) {
                Some(Ordering::Equal) => return Ok((end_seq.next(), end)),
                Some(Ordering::Greater) => continue,
                _ => {}
            }
        }
        // Where positions do not compare, the boundary at the start is not known to precede the position.
        let preceding = (at_start == Some(Ordering::Greater)).then(|| (start_seq.next().max(first), start));
        if let Some(border) = find_in_segment(engine, segment, preceding, wanted, matching)? {
            return Ok(border);
        }
    }
    Err(ChangeLogError::PositionUnknown {
        oldest: Box::new(oldest),
        newest: Box::new(newest),
    })
}

/// Scans one segment. `preceding` is the last boundary before the segment, if it precedes the position.
fn find_in_segment(
    engine: &SegmentEngine,
    segment: &ReadableSegment,
    mut preceding: Option<TransactionBoundary>,
    wanted: &Position,
    matching: PositionMatch,
) -> Result<Option<TransactionBoundary>> {
    let io = |error| ChangeLogError::io(&segment.path, error);
    let file = File::open(&segment.path).map_err(io)?;
    let start = engine.seek_points.before_position(segment, wanted);
    let mut scanner = FrameScanner::new(&file, engine.seed, start.offset, segment.len).map_err(io)?;
    let mut expected = start.seq;
    loop {
        let damaged = |offset, reason| ChangeLogError::Corrupt {
            file: segment.path.clone(),
            offset,
            seq: expected,
            reason,
        };
        let before = scanner.offset();
        let frame = match scanner.next() {
            Ok(Some(frame)) => frame,
            Ok(None) => return Ok(None),
            Err(ScanError::Bad(reason)) => return Err(damaged(before, reason)),
            Err(ScanError::Io(error)) => return Err(io(error)),
        };
        if frame.head.seq != expected {
            return Err(damaged(before, "another record is in its place"));
        }
        expected = expected.next();
        let Some(found) = frame.position.as_ref().map(EncodedPosition::decode).transpose()? else {
            continue;
        };
        if *wanted <= found {
            let point = SeekPoint {
                seq: frame.head.seq,
                offset: before,
                ..start
            };
            engine.seek_points.remember(point, Some(found.clone()));
        }
        match wanted.partial_cmp(&found) {
            Some(Ordering::Equal) => return Ok(Some((expected, found))),
            Some(Ordering::Less) => return Ok(preceding.filter(|_| matching == PositionMatch::Between)),
            Some(Ordering::Greater) => preceding = Some((expected, found)),
            // The log has taken another way than the position's: a promoted replica lacks some of its transactions.
            None => preceding = None,
        }
    }
}
