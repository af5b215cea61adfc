//! Keeps the batches of a group's links to one site from deadlocking each other.
//!
//! A batch locks the rows of many transactions in no fixed order, so two links with backlogs of the same rows deadlock in almost
//! every batch. Each batch therefore first locks one row of the group: shared, or exclusively while the link meets contention.

use std::time::{Duration, Instant};

use oms_core::Failure;

use super::{fence::ClaimHolder, session::Session};

/// How long a new worker locks exclusively. It follows a start or a deadlock, so there is a backlog.
const EXCLUSIVE_PERIOD: Duration = Duration::from_secs(30);

/// The lock of one apply worker. It is held until the transaction ends.
#[derive(Debug)]
pub(super) struct BatchLock {
    /// The group's id, which has only letters, digits and `_`.
    family: String,
    started: Instant,
}

impl BatchLock {
    pub(super) fn new(holder: &ClaimHolder) -> Self {
        Self {
            family: holder.component.project().family().to_owned(),
            started: Instant::now(),
        }
    }

    /// Must precede the transaction's row locks.
    pub(super) async fn take(&self, session: &mut Session, is_contended: bool) -> Result<(), Failure> {
        let (table, family) = (session.meta().record(), &self.family);
        if is_contended || self.started.elapsed() < EXCLUSIVE_PERIOD {
            let sql = format!(
                "INSERT INTO {table} (component, list_name, item, epoch, content) \
                 VALUES ('{family}','batch_lock',0,0,'') ON DUPLICATE KEY UPDATE epoch=0"
            );
            session.run(sql.as_bytes()).await?;
        } else if session.dialect().has_shared_locks() {
            let sql = format!(
                "SELECT item FROM {table} WHERE component='{family}' AND list_name='batch_lock' AND item=0 \
                 LOCK IN SHARE MODE"
            );
            session.rows::<(u64,)>(sql).await?;
        }
        Ok(())
    }
}
