//! Waiting for what OceanBase goes on defining for a client that is gone.

use std::{collections::BTreeSet, time::Duration};

use mysql_async::{Error, prelude::Queryable as _};
use oms_actors::Context;
use oms_core::{Failure, TableName};
use oms_mysql::{
    catalog::TABLES_UNDER_TASKS,
    connection::{Flavor, ServerInfo, Side, connect, failure},
};

use super::SchemaPlanning;

const PAUSE: Duration = Duration::from_millis(200);

/// Returns when no task of the destination is about a table of the project, so that the keys and constraints that it shows are
/// those that it keeps; or when the component is cancelled.
///
/// Where tasks cannot be seen the log says so, and nothing is waited for.
pub(super) async fn settle(planning: &SchemaPlanning, context: &Context) -> Result<(), Failure> {
    let mut conn = connect(&planning.destination.endpoint, Side::Destination).await?;
    if ServerInfo::probe(&mut conn, Side::Destination).await?.flavor != Flavor::OceanBase {
        return Ok(());
    }
    let name = |database: &str, table: &str| TableName::new(database.to_lowercase(), table.to_lowercase());
    let destinations = planning.selection.iter().filter_map(|o| o.destination.as_ref());
    let own: BTreeSet<TableName> = destinations.map(|d| name(&d.database, &d.table)).collect();
    let mut said = false;
    while !context.cancel.is_cancelled() {
        let under_tasks: Vec<(String, String)> = match conn.query(TABLES_UNDER_TASKS).await {
            Ok(rows) => rows,
            // Not for this account, or not in this version.
            Err(Error::Server(e)) if matches!(e.code, 1044 | 1142 | 1146) => {
                context.log.warn(format!(
                    "the destination's tasks cannot be seen ({}): if this step was interrupted, compare the keys and \
                     constraints of both sides; GRANT SELECT ON oceanbase.* spares that",
                    e.message
                ));
                break;
            }
            Err(e) => return Err(failure(e, Side::Destination).context("tasks that define")),
        };
        let mut names = under_tasks.iter().map(|(database, table)| name(database, table));
        let Some(table) = names.find(|table| own.contains(table)) else {
            break;
        };
        if !std::mem::replace(&mut said, true) {
            let words = format!("waiting for the destination to end its work on {table}");
            context.log.info(words.clone());
            context.progress.update(|p| p.detail = words);
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}
