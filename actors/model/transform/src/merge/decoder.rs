//! A log decoder that attributes the changes of merged tables to their group's representative table.

use oms_core::{CapturedRecord, DecodeProgress, Failure, LogDecoder, LogEvent, RowBuilder};

use super::layout::RowLayout;

/// The mapping of a table's rows to those of its group.
pub(super) struct MergedMember {
    pub(super) group: u32,
    pub(super) layout: Option<RowLayout>,
}

/// Gives changes the number and the columns of their group's representative table.
pub(super) struct MergedDecoder {
    inner: Box<dyn LogDecoder>,
    /// By the inner decoder's numbers.
    members: Vec<MergedMember>,
    builder: RowBuilder,
}

impl MergedDecoder {
    pub(super) fn new(inner: Box<dyn LogDecoder>, members: Vec<MergedMember>) -> Self {
        Self {
            inner,
            members,
            builder: RowBuilder::new(),
        }
    }

    fn renumber(&mut self, events: &mut [LogEvent]) -> Result<(), Failure> {
        for event in events {
            if let LogEvent::Row(change) = event
                && let Some(member) = self.members.get(change.table as usize)
            {
                change.table = member.group;
                let Some(layout) = &member.layout else {
                    continue;
                };
                for row in [&mut change.before, &mut change.after].into_iter().flatten() {
                    layout.convert(row, &mut self.builder)?;
                }
            }
        }
        Ok(())
    }
}

impl LogDecoder for MergedDecoder {
    fn decode(&mut self, record: &CapturedRecord, out: &mut Vec<LogEvent>) -> Result<(), Failure> {
        let known = out.len();
        self.inner.decode(record, out)?;
        self.renumber(out.get_mut(known..).unwrap_or_default())
    }

    fn decode_part(
        &mut self,
        record: &CapturedRecord,
        out: &mut Vec<LogEvent>,
        max_bytes: usize,
    ) -> Result<DecodeProgress, Failure> {
        let known = out.len();
        let progress = self.inner.decode_part(record, out, max_bytes)?;
        self.renumber(out.get_mut(known..).unwrap_or_default())?;
        Ok(progress)
    }
}
