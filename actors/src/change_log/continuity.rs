//! Checks that the source's log still contains the history that was applied to the destination.

use std::time::Duration;

use oms_changelog::ChangeLog;
use oms_core::{Failure, Position, Source, codes};

use super::failure_of;

/// The first and the longest pause between two checks of a position that stands still.
const CHECK_PAUSE_RANGE: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(60));

/// `OMS-SRC-0035` if `at` is a position of a binary log that was reset since. Only that kind of log goes back without
/// closing the capture's connection. Other errors are left to the capture.
pub(crate) async fn find_reset(source: &dyn Source, at: &Position) -> Option<Failure> {
    if !matches!(at, Position::Binlog(_)) {
        return None;
    }
    let failure = source.check_continuity(at).await.err()?;
    (failure.code() == codes::src::LOG_DIVERGED).then_some(failure)
}

/// Returns when a binary log was reset under the capture: MariaDB's dump then stays in the deleted file, and sends heartbeats.
pub(crate) async fn until_reset(source: &dyn Source, log: &dyn ChangeLog) -> Failure {
    let (mut before, mut pause) = (log.resume_position().ok(), CHECK_PAUSE_RANGE.0);
    let mut waited = Duration::ZERO;
    let resets = source.reset_count().await.ok().flatten();
    loop {
        tokio::time::sleep(CHECK_PAUSE_RANGE.0).await;
        waited += CHECK_PAUSE_RANGE.0;
        let now = log.resume_position().ok();
        if now != before {
            (before, pause, waited) = (now, CHECK_PAUSE_RANGE.0, Duration::ZERO);
        } else if let Some(at) = now.filter(|_| waited >= pause) {
            // The full check reads the log over a new login.
            let is_unchanged = resets.is_some()
                && source.reset_count().await.is_ok_and(|now| now == resets)
                && source
                    .log_end()
                    .await
                    .is_ok_and(|end| end.partial_cmp(&at) == Some(std::cmp::Ordering::Equal));
            if !is_unchanged && let Some(reset) = find_reset(source, &at).await {
                return reset;
            }
            (pause, waited) = ((pause * 2).min(CHECK_PAUSE_RANGE.1), Duration::ZERO);
        }
    }
}

/// Checks the positions that incremental synchronization records as applied during one capture.
///
/// The destination may be ahead of the change log, if the log was lost or was read before it was durable. Its reader
/// then waits for a position that a source restored to an earlier state may never reach.
pub(crate) struct AppliedCheck {
    checked: Position,
    /// The log may have been lost, so that the next note is not from this capture.
    starts_at_note: bool,
}

impl AppliedCheck {
    /// For a capture from a position that was checked.
    pub(crate) fn new(from: Position, noted: Option<&Position>) -> Self {
        Self {
            starts_at_note: noted == Some(&from),
            checked: from,
        }
    }

    /// # Errors
    /// Those of [`Source::check_continuity`].
    pub(crate) async fn check(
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
