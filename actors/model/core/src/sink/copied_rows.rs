//! Reads back the rows that an interrupted import has left at a destination, so that it can resume in a new snapshot.

use async_trait::async_trait;

use crate::{Failure, Row, TablePair};

/// Equal rows that a destination has.
#[derive(Clone, Debug)]
pub struct CopiedRow {
    /// The [`CopiedRows::checksum`] of a source row that equals them.
    pub checksum: u128,
    /// How many there are. Other entries may have the same checksum.
    pub count: u64,
    /// Identifies one of them for [`Claim::delete_rows`](crate::Claim::delete_rows). `None`: the destination gets no deletes.
    pub handle: Option<Row>,
}

/// The rows of one table at a destination.
#[async_trait]
pub trait CopiedRows: Send {
    /// The checksum of a source row. Barring collisions, rows that verification tells apart have different checksums.
    fn checksum(&mut self, row: &Row) -> Result<u128, Failure>;

    /// Returns the next rows in any order, in bounded memory; `None` at the end. The batch may be empty.
    ///
    /// # Errors
    /// One that is not transient if the destination cannot show all of its rows.
    async fn next_batch(&mut self) -> Result<Option<Vec<CopiedRow>>, Failure>;

    /// Ends the read and releases its locks. The next one returns all rows again, and may return those that were written since.
    fn rewind(&mut self);

    /// The most rows that one call of [`Claim::delete_rows`](crate::Claim::delete_rows) should get.
    fn max_deletes(&self) -> usize;
}

/// Opens the tables of one destination for reading back.
pub trait CopyReader: Send + Sync + std::fmt::Debug {
    /// Prepares a table, without I/O.
    ///
    /// # Errors
    /// The reason why its rows cannot be compared with the source's.
    fn open(&self, pair: &TablePair) -> Result<Box<dyn CopiedRows>, Failure>;
}
