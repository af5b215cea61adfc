//! Recognizes one server, or one tenant of OceanBase, under several addresses.

use futures::future::BoxFuture;
use mysql_async::{Conn, Error, prelude::Queryable as _};
use oms_core::Failure;

use super::{Endpoint, Flavor, Side, failure, open::open_session};

/// The expression that identifies a server process. Containers of one image can agree in all variables, but a UUID ends with a
/// number that is drawn once per process, and with the hardware address.
pub(crate) const PROCESS_IDENTITY: &str =
    "HEX(CONCAT_WS(' ', @@global.server_id, @@hostname, @@port, @@datadir, RIGHT(UUID(), 17)))";

/// All servers of a tenant have its `server_uuid`, and so may other tenants. seekdb has one server and no tenants.
const OCEANBASE_QUERIES: [&str; 2] = [
    "SELECT CONCAT_WS(' ', @@server_uuid, effective_tenant_id())",
    "SELECT CONCAT_WS(' ', @@server_uuid, RIGHT(UUID(), 12))",
];

/// The errors for a function or variable that the server lacks.
const UNKNOWN_NAME: [u16; 4] = [1046, 1193, 1305, 1370];

/// The query for [`PROCESS_IDENTITY`]. FOR UPDATE locks nothing here, and makes a proxy that splits reads ask its primary.
pub(crate) fn process_query() -> String {
    format!("SELECT {PROCESS_IDENTITY} FOR UPDATE")
}

/// Identifies the server of a connection. Needs no privilege.
pub(crate) async fn read_identity(conn: &mut Conn, flavor: Flavor) -> Result<String, Error> {
    if flavor == Flavor::OceanBase {
        for query in OCEANBASE_QUERIES {
            match conn.query_first(query).await {
                Err(Error::Server(error)) if UNKNOWN_NAME.contains(&error.code) => {}
                answer => return Ok(answer?.unwrap_or_default()),
            }
        }
    }
    Ok(conn.query_first(process_query()).await?.unwrap_or_default())
}

/// Identifies the server that an address leads to now.
///
/// # Errors
/// As [`super::connect`].
pub fn identity(endpoint: &Endpoint) -> BoxFuture<'_, Result<String, Failure>> {
    Box::pin(async move {
        let (mut conn, flavor) = open_session(endpoint, Side::Source).await?;
        let identity = read_identity(&mut conn, flavor).await;
        identity.map_err(|e| failure(e, Side::Source))
    })
}
