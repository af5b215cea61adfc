//! Decodes changes in batches, and completes and checks them with a few queries for each batch.

use std::collections::{BTreeMap, hash_map::Entry};

use oms_core::{Failure, Row};
use oms_redo::Changes;

use super::{
    CaptureTables, TransactionError,
    decoded_change::DecodedChange,
    image_check::ImageCheck,
    images::{Columns, Destination, ImageDecoder, ImageDecoders},
    missing_values,
    unique_keys::UniqueKeys,
};

/// The changes that are completed together, and their bytes with the values that the log lacks.
pub(super) const BATCH_ROWS: usize = 10_000;
pub(super) const BATCH_BYTES: usize = 8 << 20;

/// Makes the rows that a destination needs from the images of the log.
#[derive(Debug)]
pub(super) struct RowCompletion {
    destination: Destination,
    decoders: ImageDecoders,
    check: ImageCheck,
}

impl RowCompletion {
    pub(super) fn new(destination: Destination) -> Self {
        Self {
            destination,
            decoders: ImageDecoders::default(),
            check: ImageCheck::new(),
        }
    }

    pub(super) fn forget_tables(&mut self) {
        self.decoders.clear();
    }

    /// Decodes the next changes of a transaction, up to the size of a batch. `is_start`: none of them was taken before.
    pub(super) async fn decode(
        &mut self,
        changes: &mut Changes,
        commit_scn: u64,
        is_start: bool,
        tables: &mut CaptureTables<'_>,
    ) -> Result<Vec<DecodedChange>, TransactionError> {
        let mut decoded = Vec::with_capacity(changes.len().min(BATCH_ROWS));
        let mut bytes = 0;

        while decoded.len() < BATCH_ROWS
            && bytes < BATCH_BYTES
            && let Some(change) = changes.next().transpose()?
        {
            let scope = tables.tablets.get(&change.row.tablet).copied();
            let Some((scope, polled)) =
                scope.and_then(|scope| Some((scope, tables.scopes.get(scope.index)?)))
            else {
                continue;
            };
            let decoder = match self.decoders.entry(scope.index) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(unknown) => {
                    let read = ImageDecoder::read(tables.conn, polled, scope, commit_scn, &self.destination);
                    unknown.insert(Box::pin(read).await?)
                }
            };

            let change = decoder.decode(scope, &change, commit_scn)?;
            bytes += change.bytes;
            decoded.push(change);
        }

        let is_whole = is_start && changes.len() == 0;
        for change in &mut decoded {
            change.is_whole = is_whole;
        }
        Ok(decoded)
    }

    /// Whether one of these changes lacks a value that the destination needs.
    pub(super) fn needs_queries(&self, changes: &[DecodedChange]) -> bool {
        changes.iter().any(|change| {
            let decoder = self.decoders.get(&change.scope.index);
            decoder.is_some_and(|decoder| decoder.is_incomplete(change, Columns::All))
        })
    }

    /// Completes and checks the changes of consecutive commits. Those that stay incomplete fail in [`Self::accept`].
    ///
    /// # Errors
    /// Never [`TransactionError::Undecodable`].
    pub(super) async fn complete(
        &mut self,
        changes: &mut [DecodedChange],
        tables: &mut CaptureTables<'_>,
    ) -> Result<(), TransactionError> {
        for columns in [Columns::Stored, Columns::All] {
            if columns == Columns::All && self.needs_queries(changes) {
                Box::pin(self.compute_virtual(changes, tables)).await?;
            }
            self.check
                .run(changes, columns, &mut self.decoders, tables)
                .await?;
            if self.needs_queries(changes) {
                Box::pin(missing_values::fetch(
                    changes,
                    columns,
                    &mut self.decoders,
                    tables,
                ))
                .await?;
            }
        }
        Ok(())
    }

    /// # Errors
    /// Transient ones. What the source refuses to compute is left to snapshots.
    async fn compute_virtual(
        &self,
        changes: &mut [DecodedChange],
        tables: &mut CaptureTables<'_>,
    ) -> Result<(), Failure> {
        let virtual_columns = |index: usize| {
            let decoder = self.decoders.get(&index)?;
            decoder
                .virtual_columns
                .as_ref()
                .filter(|_| !decoder.trust.is_lost())
        };

        let mut by_scope: BTreeMap<usize, Vec<&mut Row>> = BTreeMap::new();
        for change in changes {
            let index = change.scope.index;
            if virtual_columns(index).is_some() {
                by_scope.entry(index).or_default().extend(change.images_mut());
            }
        }

        for (index, images) in by_scope {
            let Some(columns) = virtual_columns(index) else {
                continue;
            };
            match columns.compute(tables.conn, images).await {
                Err(failure) if failure.is_transient() => return Err(failure),
                // The server's text may quote a value.
                Err(failure) => tracing::debug!(code = %failure.code(), "virtual columns are not computed"),
                Ok(()) => {}
            }
        }
        Ok(())
    }

    /// Fails unless a change can be emitted. Returns the keys by which it must be ordered.
    pub(super) fn accept(&self, change: &DecodedChange) -> Result<&UniqueKeys, TransactionError> {
        let Some(decoder) = self.decoders.get(&change.scope.index) else {
            return Err(TransactionError::Undecodable(
                "its tables have changed".to_owned(),
            ));
        };

        let reason = match &change.obstacle {
            Some(obstacle) => obstacle.as_str(),
            None if !decoder.is_incomplete(change, Columns::All) => return Ok(&decoder.unique_keys),
            None if !change.scope.is_readable => {
                "the log lacks values, and the table has been redefined since"
            }
            None => return Err(explain_incomplete(decoder, change)),
        };
        Err(decoder.undecodable(reason))
    }

    /// The error for rows of a scope that cannot be ordered for its unique keys.
    pub(super) fn explain_exchange(&self, index: usize) -> TransactionError {
        let reason = "too many rows may exchange unique values (smaller transactions prevent that in future)";
        match self.decoders.get(&index) {
            Some(decoder) => decoder.undecodable(reason),
            None => TransactionError::Undecodable(reason.to_owned()),
        }
    }
}

/// Names why values of a change are unknown, and what prevents that.
fn explain_incomplete(decoder: &ImageDecoder, change: &DecodedChange) -> TransactionError {
    let versions = match change.is_whole {
        true => "a row between two of its changes",
        false => "the rows within a large transaction",
    };

    let reason = if decoder.trust.is_lost() {
        format!("an image in the log has differed from its row, and no snapshot shows {versions}")
    } else if decoder.is_incomplete(change, Columns::Stored) {
        format!(
            "the log lacks values, and no snapshot shows {versions} \
             (`binlog_row_image = FULL` and an empty `log_row_value_options` in all sessions prevent that in future)"
        )
    } else {
        format!(
            "its virtual columns cannot be computed, and no snapshot shows {versions} (stored columns prevent that in future)"
        )
    };
    decoder.undecodable(&reason)
}
