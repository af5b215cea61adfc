//! Runs statements that lock the application's tables, without waiting for one lock while holding another. The server would
//! resolve such a deadlock by aborting the application's transaction.

use std::time::Duration;

use oms_core::{Failure, codes};

use crate::connection::Session;

/// The application's statements queue behind a waiting one. Autovacuum gives way after one second.
const WAIT: &str = "SET LOCAL lock_timeout = '2s'";
const NO_WAIT: &str = "SET LOCAL lock_timeout = '1ms'";
const ROUNDS: u32 = 3;
const ROUND_PAUSE: Duration = Duration::from_secs(3);

/// Commits the steps, in any order, together with `last`. Each step locks one table. Only the first may wait, so each gets its
/// turn as the first.
///
/// # Errors
/// `OMS-SRC-0036` when the locks are not granted.
pub(super) async fn execute_locking(
    session: &Session,
    mut steps: Vec<String>,
    last: &str,
) -> Result<(), Failure> {
    let mut refusal = String::new();
    for round in 0..ROUNDS {
        if round > 0 {
            tokio::time::sleep(ROUND_PAUSE).await;
        }
        for _ in 0..steps.len().max(1) {
            let first = steps.pop().unwrap_or_default();
            let all = format!(
                "SET TRANSACTION READ WRITE; {WAIT}; {first}; {NO_WAIT}; {}; {WAIT}; {last}",
                steps.join("; ")
            );
            match session.execute(&all).await {
                Err(failure) if failure.code() == codes::src::TRANSIENT => {
                    refusal = format!("{first}: {}", failure.detail())
                }
                ended => return ended,
            }
            steps.insert(0, first);
        }
    }
    Err(Failure::new(codes::src::TABLE_BUSY, refusal))
}
