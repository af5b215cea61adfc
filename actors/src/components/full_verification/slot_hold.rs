//! Keeps the source's replication slot at the checkpoint of a continuous verification, so that its next owner can resume.

use std::time::Duration;

use oms_core::{Failure, Position};
use tokio::time::Instant;

use crate::{Context, ReportedFact};

/// Each report is an entry in the Raft log.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Reports the position beyond which the Store must not advance its slot.
pub(super) struct SlotHold {
    has_slot: bool,
    reported: Option<(Position, Instant)>,
}

impl SlotHold {
    pub(super) fn new(has_slot: bool) -> Self {
        Self {
            has_slot,
            reported: None,
        }
    }

    /// Moves the hold to the position, unless it has moved lately. Cancel safe.
    pub(super) async fn advance(&mut self, context: &Context, position: &Position) -> Result<(), Failure> {
        let is_due = self
            .reported
            .as_ref()
            .is_none_or(|(last, at)| last != position && at.elapsed() >= REPORT_INTERVAL);
        if self.has_slot && is_due {
            context
                .reporter
                .facts(ReportedFact::Tracked(position.clone()))
                .await?;
            self.reported = Some((position.clone(), Instant::now()));
        }
        Ok(())
    }
}
