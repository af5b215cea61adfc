//! Recognizes a server whose tables other servers write, too.

use oms_core::Failure;

use super::channels::ReplicationChannels;
use crate::connection::{Conn, Side, failure, variables};

/// The kind of cluster, if the server is one of several primaries. Its `read_only` and its list of transactions then cover
/// only its own clients.
///
/// # Errors
/// Those of the connection.
pub async fn multi_primary_cluster(conn: &mut Conn) -> Result<Option<&'static str>, Failure> {
    let names = [
        "wsrep_on",
        "wsrep_provider",
        "group_replication_single_primary_mode",
    ];
    let found = variables(conn, &names)
        .await
        .map_err(|e| failure(e, Side::Source))?;
    Ok(match names.map(|name| found.get(name).map(String::as_str)) {
        // Percona XtraDB Cluster has `wsrep_on` only in sessions.
        [Some("ON") | None, Some(provider), _] if provider != "none" => Some("Galera"),
        [_, _, Some("OFF")] => Some("multi-primary Group Replication"),
        _ => None,
    })
}

/// Whether the server applies the changes of a primary, which `read_only` does not stop.
///
/// # Errors
/// Those of the connection.
pub async fn is_running_replica(conn: &mut Conn) -> Result<bool, Failure> {
    match ReplicationChannels::query(conn).await {
        // MariaDB shows its channels only with SLAVE MONITOR, and their number to all.
        Err(refusal) if !refusal.is_transient() => {
            let running = conn
                .query_first::<(String, u64), _>("SHOW GLOBAL STATUS LIKE 'Slaves_running'")
                .await;
            let (_, count) = running.map_err(|e| failure(e, Side::Source))?.ok_or(refusal)?;
            Ok(count > 0)
        }
        channels => Ok(channels?.is_running()),
    }
}
