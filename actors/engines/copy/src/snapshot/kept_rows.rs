//! The rows that an interrupted copy has left at the destination, from which the rows of a new snapshot are subtracted.

use std::{
    io,
    path::{Path, PathBuf},
};

use bytes::{Buf, BufMut, Bytes};
use oms_core::{CopiedRow, CopiedRows, Failure, Row, RowBatch, Spill, codes};

use super::checksum_counts::ChecksumCounts;

/// The most bytes of rows that are deleted together.
const DELETE_BYTES: usize = 8 << 20;

/// A value whose calls block. It is lost if one fails or is dropped.
struct Blocking<T>(Option<T>);

fn file_failure(error: impl std::fmt::Display) -> Failure {
    Failure::new(
        codes::apply::INTERNAL,
        format!("a temporary file of the node: {error}"),
    )
}

impl<T: Send + 'static> Blocking<T> {
    async fn create(create: impl FnOnce() -> io::Result<T> + Send + 'static) -> Result<Self, Failure> {
        let created = tokio::task::spawn_blocking(create).await.map_err(file_failure)?;
        Ok(Self(Some(created.map_err(file_failure)?)))
    }

    async fn call<R: Send + 'static>(
        &mut self,
        call: impl FnOnce(&mut T) -> io::Result<R> + Send + 'static,
    ) -> Result<R, Failure> {
        let mut value = self
            .0
            .take()
            .ok_or_else(|| file_failure("it has failed before"))?;
        let called = tokio::task::spawn_blocking(move || call(&mut value).map(|result| (value, result)));
        let (value, result) = called.await.map_err(file_failure)?.map_err(file_failure)?;
        self.0 = Some(value);
        Ok(result)
    }
}

/// The checksums of a table's copied rows.
pub(super) struct KeptRows {
    copy: Box<dyn CopiedRows>,
    directory: PathBuf,
    /// The rows that no row of the snapshot has matched so far.
    unmatched: Blocking<ChecksumCounts>,
    /// The others, if the snapshot is read twice.
    matched: Option<Blocking<ChecksumCounts>>,
    /// The handles of unmatched rows, each after its length.
    stale: Option<Spill>,
}

async fn new_counts(directory: &Path, expected: u64) -> Result<Blocking<ChecksumCounts>, Failure> {
    let directory = directory.to_owned();
    Blocking::create(move || ChecksumCounts::new(&directory, expected)).await
}

impl KeptRows {
    /// Prepares for about so many rows. [`Self::load_batch`] reads them.
    pub(crate) async fn new(
        copy: Box<dyn CopiedRows>,
        directory: &Path,
        expected: u64,
    ) -> Result<Self, Failure> {
        Ok(Self {
            copy,
            directory: directory.to_owned(),
            unmatched: new_counts(directory, expected).await?,
            matched: None,
            stale: None,
        })
    }

    /// The number of copied rows that are neither matched nor collected.
    pub(super) fn unmatched(&self) -> u64 {
        self.unmatched.0.as_ref().map_or(0, ChecksumCounts::total)
    }

    /// Reads the next copied rows. `false` at their end.
    pub(super) async fn load_batch(&mut self) -> Result<bool, Failure> {
        let Some(rows) = self.copy.next_batch().await? else {
            self.copy.rewind();
            return Ok(false);
        };
        let add = move |counts: &mut ChecksumCounts| {
            rows.iter()
                .try_for_each(|row| counts.add(row.checksum, row.count))
        };
        self.unmatched.call(add).await.map(|()| true)
    }

    /// From now on matched rows are recorded, so that [`Self::match_again`] can restore them.
    pub(super) async fn record_matches(&mut self) -> Result<(), Failure> {
        self.matched = Some(new_counts(&self.directory, self.unmatched()).await?);
        Ok(())
    }

    /// Makes the recorded rows the unmatched ones.
    pub(super) fn match_again(&mut self) {
        if let Some(matched) = self.matched.take() {
            self.unmatched = matched;
        }
    }

    /// Removes the rows that are already copied from a batch of the snapshot. Each copied row matches once.
    pub(super) async fn subtract(&mut self, batch: &mut RowBatch) -> Result<(), Failure> {
        if self.unmatched() == 0 {
            return Ok(());
        }
        let checksums = batch.rows.iter().map(|row| self.copy.checksum(row));
        let checksums = checksums.collect::<Result<Vec<u128>, Failure>>()?;
        let take = move |counts: &mut ChecksumCounts| {
            let taken = checksums
                .into_iter()
                .map(|checksum| Ok((checksum, counts.take(checksum, 1)? > 0)));
            taken.collect::<io::Result<Vec<(u128, bool)>>>()
        };
        let found = self.unmatched.call(take).await?;
        let mut matches = found.iter().map(|(_, is_match)| *is_match);
        batch.rows.retain(|_| matches.next() != Some(true));
        batch.bytes = batch.rows.iter().map(|row| row.size() as u64).sum();
        let Some(matched) = &mut self.matched else {
            return Ok(());
        };
        let add = move |counts: &mut ChecksumCounts| {
            let mut matches = found.iter().filter(|(_, is_match)| *is_match);
            matches.try_for_each(|(checksum, _)| counts.add(*checksum, 1))
        };
        matched.call(add).await
    }

    /// Reads the next copied rows again, and collects the handles of the unmatched ones. Call it until none are left.
    ///
    /// Stale rows are deleted only after the read, which may hold locks that a delete or its index would wait for.
    pub(super) async fn collect_stale_batch(&mut self) -> Result<(), Failure> {
        let vanished = || {
            Failure::new(
                codes::apply::ROW_MISSING,
                "another writer has changed its copied rows",
            )
        };
        let rows = self.copy.next_batch().await?.ok_or_else(vanished)?;
        let take = move |counts: &mut ChecksumCounts| {
            let taken = |row: CopiedRow| Ok((counts.take(row.checksum, row.count)?, row.handle));
            rows.into_iter()
                .map(taken)
                .collect::<io::Result<Vec<(u64, Option<Row>)>>>()
        };
        let taken = self.unmatched.call(take).await?;
        let create = || Spill::new(self.directory.clone(), DELETE_BYTES, codes::apply::INTERNAL);
        let stale = self.stale.get_or_insert_with(create);
        for (count, handle) in taken {
            for handle in std::iter::repeat_n(handle, count as usize).flatten() {
                let encode = |out: &mut Vec<u8>| {
                    out.put_u64(handle.as_bytes().len() as u64);
                    out.put_slice(handle.as_bytes());
                };
                stale.push(0, encode).await?;
            }
        }
        Ok(())
    }

    /// Ends the read, and returns the collected handles.
    pub(super) fn take_stale(&mut self) -> Option<StaleHandles> {
        self.copy.rewind();
        Some(StaleHandles {
            spill: self.stale.take()?,
            cursor: 0,
            block: Bytes::new(),
            max_rows: self.copy.max_deletes(),
        })
    }
}

/// The handles of the copied rows that the snapshot lacks.
pub(super) struct StaleHandles {
    spill: Spill,
    cursor: usize,
    block: Bytes,
    max_rows: usize,
}

impl StaleHandles {
    /// The handles of one call that deletes; none at the end.
    pub(super) async fn next_batch(&mut self) -> Result<Vec<Row>, Failure> {
        if self.block.is_empty() {
            self.block = self
                .spill
                .next_block(0, &mut self.cursor)
                .await?
                .unwrap_or_default();
        }
        let mut handles = Vec::new();
        while handles.len() < self.max_rows
            && let Ok(length) = self.block.try_get_u64()
        {
            let handle = self.block.split_to(self.block.len().min(length as usize));
            handles.push(Row::from_bytes(handle).map_err(|_| self.spill.damaged())?);
        }
        Ok(handles)
    }
}
