//! Recognizes one server under several addresses.

use futures::future::BoxFuture;
use mysql_async::{Error, prelude::Queryable as _};
use oms_core::Failure;

use super::{Endpoint, Flavor, Side, connect, failure, variables};

/// Identifies the server process and, of OceanBase, the tenant. Needs no privilege.
///
/// # Errors
/// As [`connect`].
pub fn identity(endpoint: &Endpoint, flavor: Flavor) -> BoxFuture<'_, Result<String, Failure>> {
    Box::pin(async move {
        let mut conn = connect(endpoint, Side::Source).await?;
        let names = ["server_uuid", "server_id", "hostname", "port", "datadir"];
        let found = variables(&mut conn, &names).await;
        let mut parts: Vec<String> = found
            .map_err(|e| failure(e, Side::Source))?
            .into_values()
            .collect();
        // Containers of one image can agree in all of these. A UUID ends with a number that is drawn once per process, which
        // OceanBase changes under load, and with the hardware address.
        let expressions: &[&str] = match flavor {
            Flavor::OceanBase => &["RIGHT(UUID(), 12)", "effective_tenant_id()"],
            _ => &["RIGHT(UUID(), 17)"],
        };
        for expression in expressions {
            match conn
                .query_first::<Option<String>, _>(format!("SELECT {expression}"))
                .await
            {
                Ok(value) => parts.extend(value.flatten()),
                Err(Error::Server(error)) => parts.push(error.code.to_string()),
                Err(error) => return Err(failure(error, Side::Source)),
            }
        }
        let _ = conn.disconnect().await;
        Ok(parts.join(" "))
    })
}
