//! Compares the images of the redo log with snapshots: each column's first value, and after that a sample every second.
//!
//! The snapshot before a commit shows a row as it was before the transaction's first change of it, and the snapshot at the commit
//! as it is after the last. No snapshot shows the versions between them.

use std::{collections::HashSet, slice, time::Duration};

use oms_core::{Failure, Row, Value, codes};
use tokio::time::Instant;

use super::{
    CaptureTables, TransactionError,
    decoded_change::{DecodedChange, ImageSide, outermost_images},
    images::{Columns, ImageDecoders},
    refusal_reason,
    snapshot_rows::{agrees, rows_by_key},
};
use crate::capture::redo::ScanReason;

/// The time between two comparisons of trusted images with a snapshot.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between attempts to read a table's expired snapshots.
const EXPIRED_PAUSE: Duration = Duration::from_secs(1);

/// How far the images of one scope are trusted.
#[derive(Debug)]
pub(super) struct ImageTrust {
    /// The columns of which no value has been compared yet, each with the step that compares it. Virtual ones wait until they are
    /// computed, and fetched values prove nothing about stored ones.
    unverified: Vec<(usize, Columns)>,
    is_lost: bool,
    /// When a snapshot was last refused, because it has expired.
    expired_at: Option<Instant>,
}

impl ImageTrust {
    /// `places` has each column's index in an image, if it is stored.
    pub(super) fn new(places: &[Option<usize>]) -> Self {
        let step = |place: &Option<usize>| place.map_or(Columns::All, |_| Columns::Stored);
        Self {
            unverified: places.iter().map(step).enumerate().collect(),
            is_lost: false,
            expired_at: None,
        }
    }

    /// Whether an image has differed from its snapshot, so that all are read by key.
    pub(super) fn is_lost(&self) -> bool {
        self.is_lost
    }

    fn has_first_value(&self, image: &Row, columns: Columns) -> bool {
        let mut unverified = self.unverified.iter();
        unverified.any(|&(column, step)| step == columns && has_value(image, column))
    }

    fn note_agreement(&mut self, image: &Row, columns: Columns) {
        self.unverified
            .retain(|&(column, step)| step != columns || !has_value(image, column));
    }

    /// An image that no snapshot can show any more is taken as it is.
    fn can_compare(&self, change: &DecodedChange) -> bool {
        let is_expired = self.expired_at.is_some_and(|time| time.elapsed() < EXPIRED_PAUSE);
        !self.is_lost && !is_expired && change.scope.is_readable
    }
}

fn has_value(image: &Row, column: usize) -> bool {
    !matches!(image.get(column), Value::Null | Value::Absent)
}

/// What a comparison says of an image.
enum Verdict {
    Agrees,
    Differs,
    Expired,
    /// The table's other images are not worth a query now.
    Inconclusive,
    /// The transaction cannot be emitted.
    Obstacle(String),
}

impl Verdict {
    /// `is_optional`: the image is trusted already.
    fn of(rows: Result<Vec<Row>, Failure>, change: &DecodedChange, image: &Row, is_optional: bool) -> Self {
        match rows {
            Ok(rows) if rows.iter().any(|row| agrees(image, row)) => Self::Agrees,
            // Another part of a large transaction may change the row too.
            Ok(_) if !change.is_whole => Self::Inconclusive,
            Ok(_) => Self::Differs,
            Err(refusal) if [codes::src::LOG_PURGED, codes::src::REDEFINED].contains(&refusal.code()) => {
                Self::Expired
            }
            Err(_) if is_optional => Self::Inconclusive,
            Err(refusal) => Self::Obstacle(refusal_reason(&refusal)),
        }
    }
}

/// Decides which images are due for a comparison, and compares them.
#[derive(Debug)]
pub(super) struct ImageCheck {
    next_sample: Instant,
}

impl ImageCheck {
    pub(super) fn new() -> Self {
        Self {
            next_sample: Instant::now(),
        }
    }

    /// Compares the first values of the stored columns, or else those of the virtual ones and a sample. If a first value differs, the
    /// changes of its scope lose all their values.
    ///
    /// # Errors
    /// [`TransactionError::Unavailable`] if images that were trusted differ.
    pub(super) async fn run(
        &mut self,
        changes: &mut [DecodedChange],
        columns: Columns,
        decoders: &mut ImageDecoders,
        tables: &mut CaptureTables<'_>,
    ) -> Result<(), TransactionError> {
        let mut is_sample_due = columns == Columns::All && Instant::now() >= self.next_sample;
        let mut outermost = None;
        let mut inconclusive = HashSet::new();

        for place in 0..2 * changes.len() {
            let number = place / 2;
            let side = match place % 2 {
                0 => ImageSide::Before,
                _ => ImageSide::After,
            };
            let Some(change) = changes.get(number) else {
                continue;
            };
            let Some(image) = change.image(side) else {
                continue;
            };

            let index = change.scope.index;
            let Some(decoder) = decoders.get_mut(&index) else {
                continue;
            };
            let Some(polled) = tables.scopes.get(index) else {
                continue;
            };

            let is_trusted = !decoder.trust.has_first_value(image, columns);
            if is_trusted && !is_sample_due
                || !decoder.trust.can_compare(change)
                || inconclusive.contains(&index)
            {
                continue;
            }
            let visible = outermost.get_or_insert_with(|| outermost_images(changes));
            if !visible.contains(&(number, side)) {
                continue;
            }

            let scn = change.commit_scn - u64::from(side == ImageSide::Before);
            let key = slice::from_ref(&change.row.key);
            let rows = match rows_by_key(tables.conn, &polled.scope, &decoder.key_columns, key, scn).await {
                Err(failure) if failure.is_transient() => return Err(failure.into()),
                found => found.map(|rows| rows.into_values().flatten().collect()),
            };
            if std::mem::take(&mut is_sample_due) {
                self.next_sample = Instant::now() + SAMPLE_INTERVAL;
            }

            let name = &polled.scope.table.name;
            match Verdict::of(rows, change, image, is_trusted) {
                Verdict::Agrees => decoder.trust.note_agreement(image, columns),
                Verdict::Expired => decoder.trust.expired_at = Some(Instant::now()),
                Verdict::Inconclusive => {
                    inconclusive.insert(index);
                }
                Verdict::Differs if is_trusted => {
                    return Err(TransactionError::Unavailable(ScanReason::ImagesDiffer(
                        name.clone(),
                    )));
                }
                Verdict::Differs => {
                    tracing::warn!(table = %name, "an image in the redo log differs from its row; its rows are read by key");
                    decoder.trust.is_lost = true;
                    for other in changes.iter_mut().filter(|other| other.scope.index == index) {
                        decoder.discard_values(other);
                    }
                }
                // Nothing after this change will be emitted.
                Verdict::Obstacle(reason) => {
                    if let Some(change) = changes.get_mut(number) {
                        change.obstacle = Some(reason);
                    }
                    break;
                }
            }
        }
        Ok(())
    }
}
