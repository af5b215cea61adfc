//! Applies the rule of [`oms_session::silence`] to PostgreSQL.

use std::sync::Arc;

use futures::FutureExt as _;
use oms_core::{
    Failure,
    codes::{dst, src},
};
use oms_session::{
    activity::Activity,
    pool::SessionPool,
    silence::{CheckResult, Silence, Subject, Watch, keepalive_interval},
};
use tokio::time::sleep;
use tokio_postgres::Client;

use super::{Endpoint, Side, failure::code_for_side, session::Connection};

/// The columns that identify a server process and a session in it.
pub(super) const SESSION_IDENTITY: &str =
    "EXTRACT(epoch FROM pg_catalog.pg_postmaster_start_time()), pg_catalog.pg_backend_pid()";

/// The watch of the session whose [`SESSION_IDENTITY`] this is.
pub(super) fn session_watch(
    endpoint: &Endpoint,
    side: Side,
    server: String,
    id: u64,
    activity: Activity,
) -> Watch {
    let endpoint = Endpoint {
        pool: SessionPool::default(),
        ..endpoint.clone()
    };
    Watch {
        key: endpoint.pool_key(),
        subject: Subject::Session { server, id },
        activity,
        check: Arc::new(move |_| list_sessions(endpoint.clone(), side).boxed()),
    }
}

async fn list_sessions(endpoint: Endpoint, side: Side) -> CheckResult {
    let unreachable = code_for_side(side, src::UNREACHABLE, dst::UNREACHABLE);
    match Box::pin(try_list_sessions(&endpoint, side)).await {
        Ok(list) => list,
        Err(failure) if failure.code() == unreachable && failure.fields().server_code.is_empty() => {
            CheckResult::Unreachable
        }
        Err(_) => CheckResult::Refused,
    }
}

async fn try_list_sessions(endpoint: &Endpoint, side: Side) -> Result<CheckResult, Failure> {
    let connection = Connection::log_in(endpoint, side).await?;
    let is_standby = connection.since(90_000, "pg_is_in_recovery()", "false");
    let query = format!(
        "SELECT {SESSION_IDENTITY}, {is_standby}, \
         array_to_string(ARRAY(SELECT pg_stat_get_backend_pid(i) FROM pg_stat_get_backend_idset() i), ' ')"
    );
    let [server, own, is_standby, ids] = connection.texts(&query).await?;

    if !ids.split(' ').any(|id| id == own) {
        return Ok(CheckResult::Refused);
    }
    Ok(CheckResult::Listed {
        server,
        is_writable: is_standby == "f",
        ids: ids.split(' ').filter_map(|id| id.parse().ok()).collect(),
    })
}

/// Sends keepalives until the connection is closed or silent.
///
/// The driver queues a keepalive after the owner's requests, so one that is unanswered stands for them all.
pub(super) async fn keep_alive(client: &Client, watch: &Watch) -> Result<(), Silence> {
    loop {
        sleep(keepalive_interval()).await;
        tokio::select! {
            answer = watch.answer(client.check_connection()) => {
                if answer?.is_err() {
                    return Ok(());
                }
            }
            () = send_unawaited(client) => {}
        }
    }
}

/// Keeps a session alive that has sent all rows, while its owner is still reading them.
async fn send_unawaited(client: &Client) {
    loop {
        // Each stays queued for as long as a statement runs, so they are rarer.
        sleep(keepalive_interval() * 3).await;
        let _ = client.check_connection().now_or_never();
    }
}
