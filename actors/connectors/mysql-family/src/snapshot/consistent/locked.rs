//! Reads non-transactional tables under a lock.

use oms_core::{Failure, Position, Source, TableSchema};

use super::run;
use crate::connection::Conn;

/// Locks the tables for reading on the connection, and returns the position that their rows have until it unlocks them.
///
/// A statement that changes such a table is logged before it releases its lock. So when the read lock is granted, every
/// change of the tables is in the log, and no further one can be made.
pub(super) async fn begin(
    conn: &mut Conn,
    source: &dyn Source,
    tables: &[TableSchema],
) -> Result<Position, Failure> {
    // Not READ LOCAL, which lets inserts through.
    let locks: Vec<String> = tables.iter().map(|t| format!("{} READ", t.name)).collect();
    run(conn, &format!("LOCK TABLES {}", locks.join(", "))).await?;
    let position = source.current_position().await;
    if position.is_err() {
        run(conn, "UNLOCK TABLES").await?;
    }
    position
}
