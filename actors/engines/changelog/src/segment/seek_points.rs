//! Remembers where recent readers began, so that the next one need not scan its segment from the start.

use std::collections::VecDeque;

use oms_core::Position;
use parking_lot::Mutex;

use crate::LogSeq;

use super::engine::ReadableSegment;

const MAX_POINTS: usize = 256;

/// The place of a record in a segment's file. All before it is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SeekPoint {
    /// The segment's first record.
    pub(crate) segment: LogSeq,
    pub(crate) seq: LogSeq,
    pub(crate) offset: u64,
}

/// The latest seek points. Apply opens a reader after every DDL statement, each a little after the last.
#[derive(Debug, Default)]
pub(crate) struct SeekPoints(Mutex<VecDeque<(SeekPoint, Option<Position>)>>);

impl SeekPoints {
    /// `position` is that of the record, if no earlier one of the segment has this or a later position.
    pub(crate) fn remember(&self, point: SeekPoint, position: Option<Position>) {
        let mut points = self.0.lock();
        if points.len() >= MAX_POINTS {
            points.pop_front();
        }
        points.push_back((point, position));
    }

    /// The point from which to scan for a record.
    pub(crate) fn before_record(&self, segment: &ReadableSegment, wanted: LogSeq) -> SeekPoint {
        self.last(segment, |point, _| point.seq <= wanted)
    }

    /// The point from which to scan for a position.
    pub(crate) fn before_position(&self, segment: &ReadableSegment, wanted: &Position) -> SeekPoint {
        self.last(segment, |_, position| {
            position.is_some_and(|position| position <= wanted)
        })
    }

    fn last(
        &self,
        segment: &ReadableSegment,
        fits: impl Fn(&SeekPoint, Option<&Position>) -> bool,
    ) -> SeekPoint {
        let mut last = SeekPoint {
            segment: segment.first,
            seq: segment.first,
            offset: segment.header_len,
        };
        for (point, position) in self.0.lock().iter().rev() {
            // The segment may have grown since the caller looked.
            let is_inside = point.segment == segment.first && point.offset < segment.len;
            if is_inside && point.seq > last.seq && fits(point, position.as_ref()) {
                last = *point;
            }
        }
        last
    }
}
