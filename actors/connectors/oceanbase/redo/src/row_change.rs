//! One change of a row, with its images.

use std::borrow::Cow;

use crate::decode::Dialect;
use crate::decode::cell::{StoredType, read_cell, read_large};
use crate::decode::image::{Cell, read_cells};
use crate::decode::locator::Locator;
use crate::{ColumnValue, RowKey, RowOperation};

/// What the log tells of one column in one version of a row.
#[derive(Debug, Clone, PartialEq)]
pub enum LoggedValue<'c> {
    /// A value other than [`Self::Bytes`]. It may be `NULL`.
    Known(ColumnValue),
    /// A string or geometry, as in [`ColumnValue::Bytes`]. It is borrowed from the change where possible.
    Bytes(Cow<'c, [u8]>),
    /// A large value outside its row that the whole transaction leaves as it is. The snapshots before and at the commit both show it.
    Unchanged,
    /// The log lacks the value for another reason: a minimal image, a partial update, or a column that is younger than the image.
    Missing,
}

impl LoggedValue<'_> {
    fn into_owned(self) -> LoggedValue<'static> {
        match self {
            Self::Known(value) => LoggedValue::Known(value),
            Self::Bytes(bytes) => LoggedValue::Bytes(bytes.into_owned().into()),
            Self::Unchanged => LoggedValue::Unchanged,
            Self::Missing => LoggedValue::Missing,
        }
    }
}

/// The versions of a row around one change, in the order of its storage: the key's columns, and then the others by their ids.
#[derive(Debug, Clone, PartialEq)]
pub struct RowImages<'c> {
    /// `None` for an insert.
    pub old: Option<Vec<LoggedValue<'c>>>,
    /// `None` for a delete.
    pub new: Option<Vec<LoggedValue<'c>>>,
    /// The stored length of the row's [unchanged](LoggedValue::Unchanged) values, each counted once.
    pub unchanged_bytes: u64,
    /// The stored columns that the table had when the change was made. `None` if the log has no image.
    pub columns: Option<usize>,
}

/// The log has a row's values, but in a form that cannot be decoded. The text never holds a value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct UnknownImage {
    /// The column's index among the stored ones, if only one is concerned.
    pub column: Option<usize>,
    reason: String,
}

/// One of the two images of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    Old,
    New,
}

/// A value outside its row, of which the transaction changes pieces.
#[derive(Debug)]
pub(crate) struct LargeValue {
    pub(crate) version: Version,
    pub(crate) column: usize,
    /// `None` if the log lacks some of the pieces.
    pub(crate) content: Option<Vec<u8>>,
}

/// A change with the row's old and new image.
#[derive(Debug)]
pub struct RowChange {
    /// The row and the operation.
    pub row: RowKey,
    pub(crate) old_image: Vec<u8>,
    pub(crate) new_image: Vec<u8>,
    pub(crate) large_values: Vec<LargeValue>,
    pub(crate) dialect: Dialect,
}

impl RowChange {
    /// The bytes of its images, and of the large values that the log has for them.
    pub fn size(&self) -> usize {
        let contents = self
            .large_values
            .iter()
            .filter_map(|value| value.content.as_ref());
        self.old_image.len() + self.new_image.len() + contents.map(Vec::len).sum::<usize>()
    }

    /// The row before and after the change, each with a value for every one of `types`, which are those of the stored columns.
    ///
    /// # Errors
    /// [`UnknownImage`] for an unknown row format or form of a value, and for an image with more columns than `types`.
    pub fn images(&self, types: &[StoredType]) -> Result<RowImages<'_>, UnknownImage> {
        let old_cells = self.cells(Version::Old, types.len())?;
        let new_cells = self.cells(Version::New, types.len())?;
        let values_unless =
            |operation| (self.row.operation != operation).then(|| Vec::with_capacity(types.len()));
        let mut images = RowImages {
            old: values_unless(RowOperation::Insert),
            new: values_unless(RowOperation::Delete),
            unchanged_bytes: 0,
            columns: Some(old_cells.len().max(new_cells.len())).filter(|columns| *columns > 0),
        };

        for (column, &stored) in types.iter().enumerate() {
            let old_cell = old_cells.get(column).unwrap_or(&Cell::Unassigned);
            let new_cell = new_cells.get(column).unwrap_or(&Cell::Unassigned);

            let (old, new) = match self.unchanged_locator(column, stored, old_cell, new_cell) {
                Some(locator) => {
                    images.unchanged_bytes = images.unchanged_bytes.saturating_add(locator.length);
                    (LoggedValue::Unchanged, LoggedValue::Unchanged)
                }
                None => {
                    let old = self.value(Version::Old, column, stored, old_cell)?;
                    let new = match new_cell {
                        Cell::Unassigned if images.new.is_some() => old.clone(),
                        _ => self.value(Version::New, column, stored, new_cell)?,
                    };
                    (old, new)
                }
            };

            for (values, value) in [(&mut images.old, old), (&mut images.new, new)] {
                if let Some(values) = values {
                    values.push(value);
                }
            }
        }
        Ok(images)
    }

    pub(crate) fn image(&self, version: Version) -> &[u8] {
        match version {
            Version::Old => &self.old_image,
            Version::New => &self.new_image,
        }
    }

    /// An image is shorter than its table if it was written before an `ADD COLUMN`. A longer one is of another definition.
    fn cells(&self, version: Version, columns: usize) -> Result<Vec<Cell<'_>>, UnknownImage> {
        let unknown = |reason| UnknownImage { column: None, reason };

        let cells = match (version, self.row.operation, self.image(version)) {
            // Besides an insert, CE logs no old image under `binlog_row_image = MINIMAL`.
            (Version::Old, _, []) | (Version::New, RowOperation::Delete, _) => Vec::new(),
            (_, _, image) => read_cells(image).map_err(|error| unknown(error.0))?,
        };
        if cells.len() > columns {
            return Err(unknown("a row image has more columns than its table".to_owned()));
        }
        Ok(cells)
    }

    /// The locator of a value that this update does not assign, and of which the transaction changes no piece.
    fn unchanged_locator(
        &self,
        column: usize,
        stored: StoredType,
        old: &Cell<'_>,
        new: &Cell<'_>,
    ) -> Option<Locator> {
        let has_pieces = || self.large_values.iter().any(|value| value.column == column);
        if self.row.operation != RowOperation::Update || !stored.is_large(self.dialect) || has_pieces() {
            return None;
        }

        match new {
            Cell::Unassigned => Locator::read(old.bytes()?),
            _ => Locator::read(new.bytes()?).filter(|locator| locator.is_untouched),
        }
    }

    fn value<'c>(
        &'c self,
        version: Version,
        column: usize,
        stored: StoredType,
        cell: &Cell<'c>,
    ) -> Result<LoggedValue<'c>, UnknownImage> {
        let value = match *cell {
            _ if stored == StoredType::UNUSED => return Ok(LoggedValue::Missing),
            Cell::Unassigned => return Ok(LoggedValue::Missing),
            Cell::Null => return Ok(LoggedValue::Known(ColumnValue::Null)),
            Cell::Bytes(bytes) if stored.is_large(self.dialect) && Locator::read(bytes).is_some() => {
                let Some(content) = self.large_content(version, column) else {
                    return Ok(LoggedValue::Missing);
                };
                read_large(content, stored, self.dialect)
            }
            Cell::Bytes(bytes) => read_cell(bytes, stored, self.dialect),
            Cell::Padded(bytes) => read_cell(&bytes, stored, self.dialect).map(LoggedValue::into_owned),
        };

        value.ok_or_else(|| UnknownImage {
            column: Some(column),
            reason: format!("a value of type {} has an unknown form", stored.number),
        })
    }

    fn large_content(&self, version: Version, column: usize) -> Option<&[u8]> {
        let mut values = self.large_values.iter();
        let value = values.find(|value| value.version == version && value.column == column)?;
        value.content.as_deref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TabletId;

    fn delete(old_image: Vec<u8>) -> RowChange {
        let row = RowKey {
            tablet: TabletId(1),
            operation: RowOperation::Delete,
            key: Vec::new(),
        };
        RowChange {
            row,
            old_image,
            new_image: Vec::new(),
            large_values: Vec::new(),
            dialect: Dialect::Ce,
        }
    }

    #[test]
    fn an_unknown_format_is_told_from_an_image_that_the_log_lacks() {
        let types = [StoredType { number: 4, scale: 0 }];

        let minimal = delete(Vec::new());
        assert_eq!(
            minimal.images(&types).unwrap().old,
            Some(vec![LoggedValue::Missing])
        );

        let unknown = delete(vec![9; 32]).images(&types).unwrap_err();
        assert_eq!(unknown.to_string(), "a row image has the unknown format 9");
    }

    #[test]
    fn a_string_is_borrowed_unless_its_cell_was_shortened() {
        let change = delete(Vec::new());
        let varchar = StoredType { number: 22, scale: 0 };

        let whole = change.value(Version::Old, 0, varchar, &Cell::Bytes(b"text"));
        assert!(matches!(whole, Ok(LoggedValue::Bytes(Cow::Borrowed(bytes))) if bytes == b"text"));

        let padded = [7, 0, 0, 0, 0, 0, 0, 0];
        let shortened = change.value(Version::Old, 0, varchar, &Cell::Padded(padded));
        assert_eq!(shortened, Ok(LoggedValue::Bytes(Cow::Borrowed(&padded[..]))));
    }
}
