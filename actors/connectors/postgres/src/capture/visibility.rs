//! Waits until captured transactions are visible to other sessions.

use std::time::Duration;

use oms_core::{Failure, codes};

use crate::connection::Session;

/// How often, and after which pause, a commit is looked for. Together less than the default `wal_sender_timeout`.
const POLL_SCHEDULE: (u32, Duration) = (1_000, Duration::from_millis(20));

/// A commit is logged before it is visible, and long before under a synchronous standby. Its lock is released last.
pub(super) async fn await_commits(session: &Session, transactions: &[u32]) -> Result<(), Failure> {
    let numbers: Vec<String> = transactions.iter().map(u32::to_string).collect();
    let query = format!(
        "SELECT count(*) FROM pg_locks WHERE locktype = 'transactionid' AND mode = 'ExclusiveLock' \
         AND transactionid::text = ANY ('{{{}}}'::text[])",
        numbers.join(",")
    );
    for _ in 0..POLL_SCHEDULE.0 {
        let [locks] = session.texts(&query).await?;
        if locks == "0" {
            return Ok(());
        }
        tokio::time::sleep(POLL_SCHEDULE.1).await;
    }
    let detail = "a captured transaction is not visible yet; it may be waiting for a synchronous standby";
    Err(Failure::new(codes::src::TRANSIENT, detail))
}
