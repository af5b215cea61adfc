//! Checks that a MariaDB server's log continues that of another server.

use oms_core::{Failure, MariaDbGtidPosition};

use super::{GtidHistory, channels::ReplicationChannels, multi_primary_cluster};
use crate::{
    capture::global_variable,
    connection::{Conn, Flavor},
};

/// Why the server's log does not hold exactly what follows a position of another server; `None`: it does.
///
/// The server's own check is not enough: it passes over a domain of which it knows nothing.
pub(crate) async fn check_mariadb_successor(
    conn: &mut Conn,
    position: &MariaDbGtidPosition,
) -> Result<Option<String>, Failure> {
    if let Some(cluster) = multi_primary_cluster(conn).await? {
        return Ok(Some(format!(
            "each node of a {cluster} cluster numbers transactions itself, so only the first node can continue there"
        )));
    }
    let history = GtidHistory::query(conn, Flavor::MariaDb).await?;
    if let Some(lacking) = history.describe_unlogged(position) {
        return Ok(Some(format!("its log lacks the transactions up to {lacking}")));
    }
    if global_variable(conn, "log_slave_updates").await? != "0" {
        return Ok(None);
    }
    if let Some(later) = history.replicated_after(position) {
        return Ok(Some(format!(
            "it has replicated the transactions up to {later} without logging them: log_slave_updates is OFF"
        )));
    }
    let is_replica = !ReplicationChannels::query(conn).await?.is_empty();
    Ok(is_replica.then(|| "it is a replica with log_slave_updates=OFF".to_owned()))
}
