//! Converts the rows of one merged table to rows of its group.

use oms_core::{Failure, Row, RowBuilder, TableSchema, codes};

/// For a table whose columns are not exactly those of its group.
#[derive(Clone)]
pub(super) struct RowLayout {
    /// The index of each of the group's columns in this layout.
    places: Vec<Option<usize>>,
    /// A row of the group with the values of the columns that it lacks.
    defaults: Row,
}

impl RowLayout {
    /// `None` if the rows need no conversion.
    pub(super) fn for_member(member: &TableSchema, group: &TableSchema, defaults: &Row) -> Option<Self> {
        let places: Vec<Option<usize>> = group
            .columns
            .iter()
            .map(|c| member.column_index(&c.name))
            .collect();
        let is_same = places.iter().copied().eq((0..member.columns.len()).map(Some));
        (!is_same).then(|| Self {
            places,
            defaults: defaults.clone(),
        })
    }

    pub(super) fn convert(&self, row: &mut Row, builder: &mut RowBuilder) -> Result<(), Failure> {
        let too_large = || Failure::new(codes::apply::INTERNAL, "a row of a merged table is too large");
        builder.begin(self.places.len().try_into().map_err(|_| too_large())?);
        for (column, place) in self.places.iter().enumerate() {
            builder.push(match place {
                Some(at) => row.get(*at),
                None => self.defaults.get(column),
            });
        }
        *row = builder.finish().map_err(|_| too_large())?;
        Ok(())
    }
}
