//! Checks that the source still has the history that the destination was given.

use oms_changelog::ChangeLog;
use oms_core::{Failure, Position, Source};

use super::store::failure_of;

/// Checks the positions that incremental synchronization notes as applied during one capture.
///
/// The destination may be ahead of the change log, after that was lost or read ahead of the disk. Its reader then waits for a
/// position that a source which went back may never reach.
pub(super) struct AppliedCheck {
    checked: Position,
    /// The log may have been lost, so that the next note is not from this capture.
    starts_at_note: bool,
}

impl AppliedCheck {
    /// For a capture from a position that was checked.
    pub(super) fn new(from: Position, noted: Option<&Position>) -> Self {
        Self {
            starts_at_note: noted == Some(&from),
            checked: from,
        }
    }

    /// # Errors
    /// Those of [`Source::check_continuity`].
    pub(super) async fn check(
        &mut self,
        applied: &Position,
        source: &dyn Source,
        log: &dyn ChangeLog,
    ) -> Result<(), Failure> {
        if *applied > self.checked {
            if std::mem::take(&mut self.starts_at_note)
                || *applied > log.resume_position().map_err(failure_of)?
            {
                source.check_continuity(applied).await?;
            }
            self.checked = applied.clone();
        }
        Ok(())
    }
}
