//! Recognizes one server, or one tenant of OceanBase, under several addresses.

use futures::future::BoxFuture;
use mysql_async::{Error, Row};
use oms_core::Failure;

use super::{Endpoint, Flavor, Side, conn::connect};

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
fn process_query() -> String {
    format!("SELECT {PROCESS_IDENTITY} FOR UPDATE")
}

/// The queries that identify a server, the best one last: a refused query ends its packet. They need no privilege.
pub(super) fn queries(flavor: Flavor) -> Vec<String> {
    match flavor {
        Flavor::OceanBase => std::iter::once(process_query())
            .chain(OCEANBASE_QUERIES.into_iter().rev().map(str::to_owned))
            .collect(),
        _ => vec![process_query()],
    }
}

/// The identity in the results of [`queries`].
pub(super) fn from_results(
    results: impl DoubleEndedIterator<Item = Result<Vec<Row>, Error>>,
) -> Result<String, Error> {
    let is_unknown = |result: &Result<_, _>| matches!(result, Err(Error::Server(error)) if UNKNOWN_NAME.contains(&error.code));
    let rows = results
        .rev()
        .reduce(|best, next| if is_unknown(&best) { next } else { best })
        .transpose()?;
    Ok(rows
        .and_then(|rows| rows.first()?.get_opt(0)?.ok())
        .unwrap_or_default())
}

/// Identifies the server that the sessions of an address reach.
///
/// # Errors
/// As [`super::connect`].
pub fn identity(endpoint: &Endpoint) -> BoxFuture<'_, Result<String, Failure>> {
    Box::pin(async move { Ok(connect(endpoint, Side::Source).await?.facts().identity.clone()) })
}
