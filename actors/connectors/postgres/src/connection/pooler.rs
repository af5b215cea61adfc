//! Refuses a connection pooler that shares sessions, before any setting can reach its other clients.

use std::time::Duration;

use oms_core::{
    Failure,
    codes::{dst, src},
};

use super::{Endpoint, Side, failure::code_for_side, session::Connection};

/// A startup option that marks a direct connection: poolers refuse or drop it.
pub(super) const STARTUP_OPTION: &str = "-c statement_timeout=0";
/// Whether the server has received [`STARTUP_OPTION`].
pub(super) const IS_DIRECT: &str =
    "EXISTS (SELECT 1 FROM pg_catalog.pg_settings WHERE name = 'statement_timeout' AND source = 'client')";

/// A busy pool may return the same server process by chance.
const PROBES: usize = 5;
/// How long the second client waits for a session.
const SECOND_CLIENT_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether a login has failed because of [`STARTUP_OPTION`]: as a protocol violation, or as not supported.
pub(super) fn has_refused_option(failure: &Failure) -> bool {
    failure.is_server_error("08P01") || failure.is_server_error("0A000")
}

/// Checks that a connection keeps its server process, and that a second client does not get it.
///
/// # Errors
/// `OMS-SRC-0044` or `OMS-DST-0016` if the session is shared.
pub(super) async fn ensure_own_session(
    connection: &Connection,
    endpoint: &Endpoint,
    side: Side,
) -> Result<(), Failure> {
    let own = process_id(connection).await?;
    let second_client = async {
        let second = Connection::open(endpoint, side, None).await?;
        has_sample(&second, |process| process == own).await
    };
    // A second client that waits while this one is served shows that this one has a session of its own.
    let is_lent = tokio::time::timeout(SECOND_CLIENT_TIMEOUT, Box::pin(second_client))
        .await
        .unwrap_or(Ok(false))?;

    if is_lent || has_sample(connection, |process| process != own).await? {
        let code = code_for_side(side, src::SHARED_SESSION, dst::SHARED_SESSION);
        return Err(Failure::new(code, "its server process also serves other clients"));
    }
    Ok(())
}

/// Whether one of several queries is answered by such a process.
async fn has_sample(connection: &Connection, matches: impl Fn(&str) -> bool) -> Result<bool, Failure> {
    for _ in 0..PROBES {
        if matches(&process_id(connection).await?) {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn process_id(connection: &Connection) -> Result<String, Failure> {
    let [id] = connection.texts("SELECT pg_catalog.pg_backend_pid()").await?;
    Ok(id)
}
