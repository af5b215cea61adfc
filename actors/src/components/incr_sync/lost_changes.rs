//! Passes a gap in the source's log by having all tables repaired (`incremental.lost_changes: reconcile`).

use std::sync::Arc;

use oms_apply::{EventFeed, EventSource as _};
use oms_core::{Failure, LogEvent, Position, codes};

use super::IncrSync;
use crate::{
    Context, LiveOption,
    change_log::log_feed::LogEventSource,
    table_sync::{TableSync, repair::table::move_checkpoint},
};

/// Bytes of events that are read at a time.
const READ_BYTES: usize = 1 << 20;

/// The next position of the log.
async fn next_position(feed: &mut dyn EventFeed) -> Result<Position, Failure> {
    while let Some(events) = feed.next(READ_BYTES).await? {
        for event in events {
            if let LogEvent::Commit { position, .. } | LogEvent::Heartbeat { position, .. } = event {
                return Ok(position);
            }
        }
    }
    Err(Failure::new(codes::apply::INTERNAL, "the change log has ended"))
}

fn as_transient(failure: &Failure) -> Failure {
    Failure::new(codes::src::TRANSIENT, failure.to_string())
}

impl IncrSync {
    /// Whether a gap is passed now. A project that must settle passes none, as that could take it beyond its target.
    pub(super) fn reconciles(&self) -> bool {
        self.settings.settle.is_none() && self.recovery.reconciles.as_ref().is_some_and(LiveOption::now)
    }

    /// Makes a failure transient if it ends once the Store has begun a new log.
    pub(super) fn awaiting_new_log(&self, failure: Failure) -> Failure {
        let ends_with_new_log = [
            codes::src::LOG_PURGED,
            codes::src::REDEFINED,
            // Changes from before a table was redefined, which will not be needed.
            codes::schema::DEFINITION_DIFFERS,
        ];
        if self.reconciles() && ends_with_new_log.contains(&failure.code()) {
            as_transient(&failure)
        } else {
            failure
        }
    }

    /// If the change log lacks what follows the checkpoint: marks all tables for repair, and moves the checkpoint to the present.
    pub(super) async fn pass_gap(&self, context: &Context, table_sync: &TableSync) -> Result<(), Failure> {
        let input = self.claim(context, Arc::default()).await?;
        let from = &input.checkpoint.watermark.position;

        let log = self.ddl_log(context);
        match log.open(from).await {
            Ok(_) => return Ok(()),
            Err(failure) if failure.code() == codes::apply::POSITION_BEHIND_STORE => {}
            Err(failure) => return Err(failure),
        }

        let at = match self.present_in_log(&log).await {
            Ok(at) => at,
            Err(failure) if failure.code() == codes::apply::POSITION_BEHIND_STORE => {
                return Err(as_transient(&failure));
            }
            Err(failure) => return Err(self.awaiting_new_log(failure)),
        };
        self.check_no_ddl_lost(from, &at)?;

        let reason = format!("the source has lost the changes after {from}");
        table_sync.policy.repair(|_| true, &reason).await?;
        context.log.warn(format!(
            "{reason}: all rows are compared with those it has after {at}"
        ));
        move_checkpoint(&*input.claim, &at, 0).await?;
        Ok(())
    }

    /// The change log's first position from the source's present on. The log gets there within a polling cycle, and the source
    /// may no longer show its rows as of the log's earlier positions.
    async fn present_in_log(&self, log: &LogEventSource) -> Result<Position, Failure> {
        let now = self.source.current_position().await?;
        let mut feed = log.open_at(&now, false).await?;
        next_position(&mut *feed).await
    }

    /// Fails if the project replicates DDL, unless the tables are known to be the same at both ends of the gap.
    fn check_no_ddl_lost(&self, from: &Position, to: &Position) -> Result<(), Failure> {
        let has_same_tables =
            matches!((from, to), (Position::Scn(a), Position::Scn(b)) if a.shape == b.shape);
        if self.schema.replication.is_none() || has_same_tables {
            return Ok(());
        }

        let message = format!(
            "tables were created or redefined after {from}, and that DDL is lost with the changes. Apply it at the destination, \
             then recopy all tables; for a reverse project use `restart-capture`, `verify` and `repair`"
        );
        Err(Failure::new(codes::apply::POSITION_BEHIND_STORE, message))
    }
}
