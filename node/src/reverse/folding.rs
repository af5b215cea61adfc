//! Whether a server keeps names as a project writes them.

use oms_core::Failure;
use oms_mysql::connection::{ServerInfo, Side, connect};

use crate::connectors::Connector;

/// Whether the server keeps names of databases and tables in lower case. Its log then has them so, too.
pub(crate) async fn folds_names(server: &Connector) -> Result<bool, Failure> {
    let mut conn = connect(&server.endpoint, Side::Source).await?;
    let info = ServerInfo::probe(&mut conn, Side::Source).await?;
    Ok(info.lower_case_table_names == 1)
}
