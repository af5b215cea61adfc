//! Raises counters and sequences for applications that move without a switchover, and lists what is left to the user.

use std::collections::BTreeSet;

use oms_core::{Failure, TableName};
use oms_mysql_family::connection::{Flavor, bound, failure};
use oms_plan::{ItemKind, SwitchoverScope, items};
use oms_proto::v1::{Handover, SwitchoverItem};

use super::{SwitchoverServers, counters};
use crate::{schema_drift::dependents::programs, server::ServerSession};

const VIEWS: &str = "SELECT table_name, definer FROM information_schema.views WHERE table_schema = ? AND security_type = 'DEFINER'";

/// As [`oms_connector::ServerObjects::hand_over`].
pub(super) async fn hand_over(ends: &SwitchoverServers) -> Result<Handover, Failure> {
    let (mut source, mut destination) = ends.sessions().await?;
    let mut handover = Handover::default();
    counters::raise(ends, &mut source, &mut handover.failed).await?;

    // Only MariaDB can advance a sequence again, as a later run or a switchover must. Elsewhere none is created.
    if destination.info.flavor == Flavor::MariaDb {
        counters::advance_sequences(ends, &mut source, &mut destination, &mut handover.failed).await?;
        handover.failed.retain(|item| !item.automatic);
    } else {
        handover.tasks = counters::sequence_items(ends, &mut source, &destination).await?;
    }

    handover
        .tasks
        .extend(definer_tasks(&ends.scope, &mut destination).await?);
    Ok(handover)
}

/// An item for each view and stored program in the project's databases at the destination that runs as the session's account.
pub(crate) async fn definer_tasks(
    scope: &SwitchoverScope,
    destination: &mut ServerSession,
) -> Result<Vec<SwitchoverItem>, Failure> {
    let own = destination.current_user().await?;
    if own.starts_with("root@") {
        return Ok(Vec::new());
    }

    let selected = scope
        .record
        .selection
        .iter()
        .filter_map(|object| object.destination.as_ref());
    let databases: BTreeSet<&str> = selected.map(|name| name.database.as_str()).collect();
    let mut tasks = Vec::new();
    for database in databases {
        let mut objects = programs(destination, database).await?;
        objects.extend(views(destination, database).await?);

        for [kind, name, _, _] in objects.into_iter().filter(|[.., definer]| *definer == own) {
            let item = ItemKind::named(&kind).item_in(database, &name).to_string();
            let what = format!(
                "keep the account {own} with its privileges, or create them again with another definer"
            );
            let why = format!("{} runs as that account", TableName::new(database, name));
            tasks.push(items::left(item, what, &[], why));
        }
    }
    Ok(tasks)
}

/// As [`programs`], of views. Those of OceanBase work without their definer.
async fn views(destination: &mut ServerSession, database: &str) -> Result<Vec<[String; 4]>, Failure> {
    if destination.info.flavor == Flavor::OceanBase {
        return Ok(Vec::new());
    }

    let rows: Vec<(String, String)> = destination
        .conn
        .query(bound(VIEWS, &[database]))
        .await
        .map_err(|error| failure(error, destination.side))?;
    let view = |(name, definer)| ["view".to_owned(), name, String::new(), definer];
    Ok(rows.into_iter().map(view).collect())
}
