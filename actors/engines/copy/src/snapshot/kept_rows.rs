//! The rows that an interrupted copy has left at the destination, from which the rows of a new snapshot are subtracted.

use std::{
    fs::File,
    io::{self, BufReader, BufWriter, Read as _, Seek as _, Write as _},
    path::{Path, PathBuf},
};

use bytes::Bytes;
use oms_core::{CopiedRow, CopiedRows, Failure, Row, RowBatch, codes};

use super::checksum_counts::{ChecksumCounts, temporary_file};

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
    stale: Option<Blocking<BufWriter<File>>>,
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
    /// They are deleted only after the read, which may hold locks that a delete or its index would wait for.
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
        let directory = self.directory.clone();
        let file = match self.stale.take() {
            Some(file) => file,
            None => Blocking::create(move || temporary_file(&directory).map(BufWriter::new)).await?,
        };
        let write = move |file: &mut BufWriter<File>| {
            for (count, handle) in taken
                .iter()
                .filter_map(|(count, handle)| Some((*count, handle.as_ref()?)))
            {
                for _ in 0..count {
                    file.write_all(&(handle.as_bytes().len() as u64).to_le_bytes())?;
                    file.write_all(handle.as_bytes())?;
                }
            }
            file.flush()
        };
        self.stale.insert(file).call(write).await
    }

    /// Ends the read, and returns the collected handles.
    pub(super) async fn take_stale(&mut self) -> Result<Option<StaleHandles>, Failure> {
        self.copy.rewind();
        let Some(mut file) = self.stale.take() else {
            return Ok(None);
        };
        let reopen = |file: &mut BufWriter<File>| {
            file.rewind()?;
            file.get_ref().try_clone().map(BufReader::new)
        };
        Ok(Some(StaleHandles {
            file: Blocking(Some(file.call(reopen).await?)),
            max_rows: self.copy.max_deletes(),
        }))
    }
}

/// The handles of the copied rows that the snapshot lacks.
pub(super) struct StaleHandles {
    file: Blocking<BufReader<File>>,
    max_rows: usize,
}

impl StaleHandles {
    /// The handles of one call that deletes, of at most about so many bytes; none at the end.
    pub(crate) async fn next_batch(&mut self, max_bytes: usize) -> Result<Vec<Row>, Failure> {
        let max_rows = self.max_rows;
        let read = move |file: &mut BufReader<File>| {
            let (mut handles, mut bytes) = (Vec::new(), 0);
            while handles.len() < max_rows && bytes < max_bytes && !io::BufRead::fill_buf(file)?.is_empty() {
                let mut length = [0; 8];
                file.read_exact(&mut length)?;
                let mut handle =
                    vec![0; usize::try_from(u64::from_le_bytes(length)).map_err(io::Error::other)?];
                file.read_exact(&mut handle)?;
                bytes += handle.len();
                handles.push(Row::from_bytes(Bytes::from(handle)).map_err(io::Error::other)?);
            }
            Ok(handles)
        };
        self.file.call(read).await
    }
}
