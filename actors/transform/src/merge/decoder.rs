//! A log decoder that attributes the changes of merged tables to their group's representative table.

use oms_core::{
    CapturedRecord, DecodeProgress, Failure, LogDecoder, LogEvent, Row, RowBuilder, TableSchema, codes,
};

/// How the rows of a table become those of its group.
pub(super) struct MergedMember {
    group: u32,
    /// Its place of each of the group's columns, and a row with the values of those that it lacks. `None` if it has just those.
    layout: Option<(Vec<Option<usize>>, Row)>,
}

impl MergedMember {
    pub(super) fn of(
        member: &TableSchema,
        (group, table): (u32, &TableSchema),
        defaults: Option<&Row>,
    ) -> Self {
        let names = |table: &TableSchema| table.columns.iter().map(|c| c.name.clone()).collect::<Vec<_>>();
        let places = || {
            table
                .columns
                .iter()
                .map(|c| member.column_index(&c.name))
                .collect()
        };
        Self {
            group,
            layout: defaults
                .filter(|_| names(member) != names(table))
                .map(|row| (places(), row.clone())),
        }
    }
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
                let Some((places, defaults)) = &member.layout else {
                    continue;
                };
                for row in [&mut change.before, &mut change.after].into_iter().flatten() {
                    let too_large =
                        || Failure::new(codes::apply::INTERNAL, "a row of a merged table is too large");
                    *row = rearranged(row, places, defaults, &mut self.builder).ok_or_else(too_large)?;
                }
            }
        }
        Ok(())
    }
}

fn rearranged(row: &Row, places: &[Option<usize>], defaults: &Row, builder: &mut RowBuilder) -> Option<Row> {
    builder.begin(places.len().try_into().ok()?);
    for (column, place) in places.iter().enumerate() {
        builder.push(place.map_or_else(|| defaults.get(column), |at| row.get(at)));
    }
    builder.finish().ok()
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
