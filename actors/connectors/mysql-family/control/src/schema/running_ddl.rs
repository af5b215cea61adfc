//! Waits for DDL that OceanBase is still running for a disconnected client.

use std::{collections::BTreeSet, time::Duration};

use mysql_async::Error;
use oms_connector::DdlWait;
use oms_core::{Failure, TableName};
use oms_mysql_family::{
    catalog::TABLES_UNDER_TASKS,
    connection::{Endpoint, Flavor, ServerInfo, Side, connect, failure},
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns when no task of the destination is about one of the tables. Where tasks cannot be seen, nothing is waited for.
pub(crate) async fn wait_for_ddl(
    destination: &Endpoint,
    tables: &[TableName],
    tell: &(dyn Fn(DdlWait) + Sync),
) -> Result<(), Failure> {
    let mut conn = connect(destination, Side::Destination).await?;
    if ServerInfo::probe(&mut conn, Side::Destination).await?.flavor != Flavor::OceanBase {
        return Ok(());
    }
    let name = |database: &str, table: &str| TableName::new(database.to_lowercase(), table.to_lowercase());
    let own: BTreeSet<TableName> = tables.iter().map(|d| name(&d.database, &d.table)).collect();
    let mut is_logged = false;
    loop {
        let under_tasks: Vec<(String, String)> = match conn.query(TABLES_UNDER_TASKS).await {
            Ok(rows) => rows,
            // The account lacks the privilege, or the version lacks the table.
            Err(Error::Server(e)) if matches!(e.code, 1044 | 1142 | 1146) => {
                tell(DdlWait::Hidden(format!(
                    "the destination's tasks cannot be seen ({}): if this step was interrupted, compare the keys and \
                     constraints of both sides; GRANT SELECT ON oceanbase.* spares that",
                    e.message
                )));
                break;
            }
            Err(e) => return Err(failure(e, Side::Destination).context("DDL tasks")),
        };
        let mut names = under_tasks.iter().map(|(database, table)| name(database, table));
        let Some(table) = names.find(|table| own.contains(table)) else {
            break;
        };
        if !std::mem::replace(&mut is_logged, true) {
            tell(DdlWait::Running(table));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
