//! Opens sessions at a source tenant.

use oms_core::{Failure, codes};
use oms_mysql_family::connection::{Conn, Endpoint, Flavor, ServerInfo, Side, connect};

/// Connects, and refuses another kind of server.
pub(crate) async fn open(endpoint: &Endpoint) -> Result<(Conn, ServerInfo), Failure> {
    let mut conn = connect(endpoint, Side::Source).await?;
    let info = ServerInfo::probe(&mut conn, Side::Source).await?;
    if info.flavor == Flavor::OceanBase {
        return Ok((conn, info));
    }
    let message = format!("{} ({}) answers, not OceanBase", info.flavor.name(), info.version);
    Err(Failure::new(codes::src::SERVER_CHANGED, message))
}
