//! Checks that a server syncs each commit to its disk.

use mysql_async::Error;
use oms_core::{PrecheckItem, PrecheckSide};

use super::ledger::PrecheckCollector;
use crate::connection::{Conn, Flavor, ServerInfo, variables};

const REDO: &str = "innodb_flush_log_at_trx_commit";
const BINLOG: &str = "sync_binlog";

pub(super) async fn check(
    conn: &mut Conn,
    info: &ServerInfo,
    side: PrecheckSide,
    ledger: &mut PrecheckCollector,
) -> Result<(), Error> {
    // These commit by consensus, and show MySQL's variables without using them.
    if matches!(info.flavor, Flavor::OceanBase | Flavor::TiDb) {
        return Ok(());
    }
    let found = variables(conn, &[REDO, BINLOG, "log_bin"]).await?;
    let logs = found
        .get("log_bin")
        .is_some_and(|value| value == "ON" || value == "1");
    let unsafe_settings = found.iter().filter(|(name, value)| match name.as_str() {
        // MariaDB's 3 syncs more often than 1.
        REDO => *value != "1" && *value != "3",
        // Crash recovery rolls back what the binary log lacks, so it counts at a destination, too.
        BINLOG => logs && *value != "1",
        _ => false,
    });
    let settings: Vec<_> = unsafe_settings
        .map(|(name, value)| (name.as_str(), value.as_str(), "1"))
        .collect();
    ledger.push(PrecheckItem::durability(side, &settings));
    Ok(())
}
