//! One change of a row, with its images.

use crate::decode::Dialect;
use crate::decode::cell::{StoredType, read_cell};
use crate::decode::image::{Cell, read_cells};
use crate::{ColumnValue, RowKey};

/// The values of a row in the order of its storage: the key's columns, and then the others by their ids. `None`: the log lacks the
/// value, or has it in an unknown form.
pub type RowValues = Vec<Option<ColumnValue>>;

/// A change with the row's old and new image.
#[derive(Debug)]
pub struct RowChange {
    /// The row and the operation.
    pub row: RowKey,
    pub(crate) old_image: Vec<u8>,
    pub(crate) new_image: Vec<u8>,
    pub(crate) dialect: Dialect,
}

impl RowChange {
    /// The bytes of its images.
    pub fn size(&self) -> usize {
        self.old_image.len() + self.new_image.len()
    }

    /// The row before an update or delete. `types` are those of the stored columns.
    pub fn old_values(&self, types: &[StoredType]) -> RowValues {
        self.values(&self.old_image, types, |_| None)
    }

    /// The row after an insert or update. Columns that were not assigned have their values in `old`.
    pub fn new_values(&self, types: &[StoredType], old: &[Option<ColumnValue>]) -> RowValues {
        self.values(&self.new_image, types, |place| old.get(place)?.clone())
    }

    fn values(
        &self,
        image: &[u8],
        types: &[StoredType],
        unassigned: impl Fn(usize) -> Option<ColumnValue>,
    ) -> RowValues {
        // An image is shorter if it was written before an ADD COLUMN. A longer one is of another definition.
        let cells = read_cells(image).ok().filter(|cells| cells.len() <= types.len());
        let cells = cells.unwrap_or_default();

        let values = types
            .iter()
            .enumerate()
            .map(|(place, stored)| match cells.get(place)? {
                Cell::Unassigned => unassigned(place),
                Cell::Null => Some(ColumnValue::Null),
                Cell::Bytes(bytes) => read_cell(bytes, *stored, self.dialect),
                Cell::Padded(bytes) => read_cell(bytes, *stored, self.dialect),
            });
        values.collect()
    }
}
