//! The fence rows of chunk writers on other nodes, which the owner of a claim can revoke one by one.

use oms_core::{Failure, WriterSlot};

use super::{
    fence::{ClaimHolder, FIRST_DELEGATED, REVOKED},
    locker,
};
use crate::sink::{
    claim::{LOCK_WAIT_SECONDS, MAX_LOCK_WAITS, is_lock_wait},
    session::Session,
};

/// The lane of a slot's row.
pub(crate) fn lane(slot: WriterSlot) -> i64 {
    FIRST_DELEGATED + i64::from(slot.0)
}

/// Removes the claim from a slot's row. Waits for the writer's transaction as a claim does, and then kills its session.
pub(crate) async fn revoke(
    session: &mut Session,
    holder: &ClaimHolder,
    slot: WriterSlot,
) -> Result<(), Failure> {
    let lane = lane(slot);
    let table = session.meta().fence().to_owned();
    let row = holder.row_condition(lane);
    let update = format!("UPDATE {table} SET claim={REVOKED} WHERE {row}");
    let writers = format!("SELECT connection FROM {table} WHERE {row}");

    let set_lock_wait = session.dialect().lock_wait_statement(LOCK_WAIT_SECONDS);
    session.run(set_lock_wait.as_bytes()).await?;
    let mut attempt = 1;
    while let Err(error) = session.run(update.as_bytes()).await {
        if !is_lock_wait(&error) || attempt >= MAX_LOCK_WAITS {
            return Err(error
                .failure
                .context(format!("{}: fencing a shard", holder.component)));
        }
        attempt += 1;
        locker::kill_sessions(session, &writers).await?;
    }

    // The row may show a commit that the writer did not report.
    let turn = holder.read_turn(session, lane).await?;
    holder.note_turn(lane, turn);
    Ok(())
}
