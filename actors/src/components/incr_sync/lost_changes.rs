//! Passes a gap in the source's log by having all tables repaired (`incremental.lost_changes: reconcile`).

use std::sync::Arc;

use oms_apply::{EventFeed, EventSource as _};
use oms_core::{Failure, LogEvent, Position, codes};

use super::IncrSync;
use crate::{
    Context, LiveOption,
    table_sync::{TableStates, repair::table::move_checkpoint},
};

/// Bytes of events that are read at a time.
const BATCH_BYTES: usize = 1 << 20;

/// The next position of the log.
async fn next_position(feed: &mut dyn EventFeed) -> Result<Position, Failure> {
    while let Some(events) = feed.next(BATCH_BYTES).await? {
        for event in events {
            if let LogEvent::Commit { position, .. } | LogEvent::Heartbeat { position, .. } = event {
                return Ok(position);
            }
        }
    }
    Err(Failure::new(codes::apply::INTERNAL, "the change log has ended"))
}

impl IncrSync {
    /// Whether a gap is passed now. What must settle at a position does not go beyond it.
    pub(super) fn reconciles(&self) -> bool {
        self.settings.settle.is_none() && self.recovery.reconciles.as_ref().is_some_and(LiveOption::now)
    }

    /// Makes a failure transient that ends when the Store has begun a new log.
    pub(super) fn awaiting_new_log(&self, failure: Failure) -> Failure {
        // The last: changes from before a table was redefined, which will not be needed.
        let passing = [
            codes::src::LOG_PURGED,
            codes::src::REDEFINED,
            codes::schema::DEFINITION_DIFFERS,
        ];
        match self.reconciles() && passing.contains(&failure.code()) {
            true => Failure::new(codes::src::TRANSIENT, failure.to_string()),
            false => failure,
        }
    }

    /// If the change log lacks what follows the checkpoint: lets all tables wait, and moves the checkpoint to the present.
    pub(super) async fn pass_gap(&self, context: &Context, states: &TableStates) -> Result<(), Failure> {
        let round = self.claim(context, Arc::default()).await?;
        let (log, from) = (self.ddl_log(context), &round.checkpoint.watermark.position);
        match log.open(from).await {
            Err(failure) if failure.code() == codes::apply::POSITION_BEHIND_STORE => {}
            opened => return opened.map(drop),
        }
        let finding = async {
            // The log comes to the present within a cycle. Earlier positions that it has may not be shown any more.
            let now = self.source.current_position().await?;
            next_position(&mut *log.open_at(&now, false).await?).await
        };
        let at =
            finding.await.map_err(
                |failure| match failure.code() == codes::apply::POSITION_BEHIND_STORE {
                    true => Failure::new(codes::src::TRANSIENT, failure.to_string()),
                    false => self.awaiting_new_log(failure),
                },
            )?;
        let has_same_tables =
            matches!((from, &at), (Position::Scn(a), Position::Scn(b)) if a.shape == b.shape);
        if self.schema.follow.is_some() && !has_same_tables {
            let message = format!(
                "tables were created or redefined after {from}, and that DDL is lost with the changes. Apply it at the destination, \
                 then recopy all tables; for a reverse project use `restart-capture`, `verify` and `repair`"
            );
            return Err(Failure::new(codes::apply::POSITION_BEHIND_STORE, message));
        }
        let reason = format!("the source has lost the changes after {from}");
        states.repair(|_| true, &reason).await?;
        context.log.warn(format!(
            "{reason}: all rows are compared with those it has after {at}"
        ));
        move_checkpoint(&*round.claim, &at, 0).await.map(drop)
    }
}
