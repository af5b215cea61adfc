//! Orders table copies to a queue after the main stream's DDL, because messages cannot be taken back.

use std::time::Duration;

use oms_core::{Failure, Position, Source, codes};

use crate::table_sync::copy::worker::{CopySetMembers, TableWorker};

/// How long a worker waits for a main stream that does not move. The worker's hold on a full change log may be the cause.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

impl TableWorker {
    /// To a queue: returns once the main stream has decided on all DDL in the definitions that were just read. Rows that were decoded
    /// or filtered by a later definition would reach consumers before the copy begins again.
    pub(crate) async fn await_main_stream(&mut self, source: &dyn Source) -> Result<(), Failure> {
        if !self.table_sync.settings.publishes() || self.table_sync.settings.catalog.is_some() {
            return Ok(());
        }

        let read_at = source.current_position().await?;
        self.await_main_position(&read_at).await?;

        let is_replaced = CopySetMembers::from_record(&self.table_sync.states.record())
            != CopySetMembers::from_record(&self.record);
        if is_replaced {
            // DDL has changed the copy set, so the coordinator drops this task.
            std::future::pending::<()>().await;
        }
        Ok(())
    }

    /// Waits until the main stream has reached `target`. Fails if it does not move for [`STALL_TIMEOUT`].
    async fn await_main_position(&mut self, target: &Position) -> Result<(), Failure> {
        loop {
            let at = self.main.borrow().clone();
            if at >= *target {
                return Ok(());
            }

            let has_moved = tokio::time::timeout(STALL_TIMEOUT, self.main.wait_for(|now| *now != at))
                .await
                .is_ok_and(|moved| moved.is_ok());
            if !has_moved {
                let message = format!("the main stream stays at {at}, and the copy waits for it at {target}");
                return Err(Failure::new(codes::apply::POSITION_BEHIND_STORE, message));
            }
        }
    }
}
