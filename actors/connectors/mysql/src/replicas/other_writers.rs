//! Recognizes a server whose tables other servers write, too.

use mysql_async::Conn;
use oms_core::Failure;

use crate::connection::{Side, failure, variables};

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
