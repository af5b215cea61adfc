//! The checks by which [`oms_session::silence`] watches the sessions and servers of the MySQL family.

use std::{collections::BTreeSet, io, sync::Arc, time::Duration};

use futures::FutureExt as _;
use mysql_async::{Error, IoError};
use oms_core::Failure;
use oms_session::{
    activity::Activity,
    silence::{CheckResult, Silence, Subject, Watch},
};
use tokio::{
    net::TcpStream,
    time::{Instant, sleep, timeout},
};

use super::{
    CONNECT_TIMEOUT, DriverConnection, Endpoint, ErrorClass, Flavor, Process, Side, failure,
    open::open_session,
};
use crate::wire::login;

const ER_NO_SUCH_THREAD: u16 = 1094;
/// The pause before a refused connection is tried once more.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The watch of a session at the server with this identity.
pub(super) fn session_watch(endpoint: &Endpoint, side: Side, session: Subject, activity: Activity) -> Watch {
    let endpoint = endpoint.unpooled();
    Watch {
        key: endpoint.pool_key(),
        subject: session,
        activity,
        check: Arc::new(move |sought| check_sessions(endpoint.clone(), side, sought).boxed()),
    }
}

async fn check_sessions(endpoint: Endpoint, side: Side, sought: BTreeSet<u64>) -> CheckResult {
    match Box::pin(list_sessions(&endpoint, side, sought)).await {
        Ok(list) => list,
        Err(failure) if failure.code() == ErrorClass::Unreachable.code(side) => CheckResult::Unreachable,
        Err(_) => CheckResult::Refused,
    }
}

async fn list_sessions(
    endpoint: &Endpoint,
    side: Side,
    sought: BTreeSet<u64>,
) -> Result<CheckResult, Failure> {
    let mut session = open_session(endpoint, side).await?;
    let flavor = Flavor::of(&session.version);
    let listed = session.driver.query::<Process, _>(Process::query(flavor)).await;
    let processes = listed.map_err(|error| failure(error, side))?;
    let mut ids: Vec<u64> = processes.iter().map(|process| process.id).collect();

    // A proxy may number sessions in its own way.
    if !ids.contains(&session.id) {
        return Ok(CheckResult::Refused);
    }

    for id in sought {
        if !ids.contains(&id) && may_be_hidden(&mut session.driver, flavor, id).await {
            ids.push(id);
        }
    }

    Ok(CheckResult::Listed {
        // Another server of a TiDB cluster is no successor.
        is_writable: flavor != Flavor::TiDb && !session.facts.is_read_only(),
        server: session.facts.identity,
        ids,
    })
}

/// Whether a session may exist although it is not listed.
///
/// Inside a trigger, a session counts as the definer's, and only PROCESS shows it. Any account may ask for its plan, and is
/// refused with another error than for an unknown id.
async fn may_be_hidden(driver: &mut DriverConnection, flavor: Flavor, id: u64) -> bool {
    let query = match flavor {
        Flavor::MariaDb => format!("SHOW EXPLAIN FOR {id}"),
        Flavor::Mysql if driver.server_version() >= (5, 7, 0) => format!("EXPLAIN FOR CONNECTION {id}"),
        _ => return false,
    };
    let answer = driver.query_drop(query).await;
    !matches!(answer, Err(Error::Server(refusal)) if refusal.code == ER_NO_SUCH_THREAD)
}

/// Returns when the server cannot be reached: a new connection is refused twice or gets not a single byte, which is known
/// within 7.5 seconds unless that has ended long work before. A server that answers at all may take as long as it needs.
/// Cancel safe.
///
/// A connection whose packets are dropped on the way breaks by itself only after many minutes, and TCP's limit for that cannot
/// be set through the driver.
pub(crate) async fn lost(endpoint: &Endpoint, side: Side, work_began: Instant) -> Failure {
    let checked = endpoint.clone();
    let watch = Watch {
        key: endpoint.place(),
        subject: Subject::Server { work_began },
        activity: Activity::of_server(&endpoint.place()),
        check: Arc::new(move |_| check_greeting(checked.clone()).boxed()),
    };
    let lasted = match watch.silence().await {
        Silence::Unreachable(lasted) => lasted,
        Silence::SessionEnded => Duration::ZERO,
    };

    let error = io::Error::new(io::ErrorKind::TimedOut, "no answer, also not to a login");
    failure(Error::Io(IoError::Io(error)), side).lasting_for(lasted)
}

/// Awaits a request, unless its server becomes unreachable meanwhile: see [`lost`].
pub(crate) async fn unless_lost<T>(
    endpoint: &Endpoint,
    side: Side,
    request: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::select! {
        biased;
        answer = request => answer,
        failure = lost(endpoint, side, Instant::now()) => Err(failure.context(endpoint.place())),
    }
}

async fn check_greeting(endpoint: Endpoint) -> CheckResult {
    let mut greeted = greeted_connection(&endpoint).await;
    if greeted.is_none() {
        sleep(RETRY_PAUSE).await;
        greeted = greeted_connection(&endpoint).await;
    }
    let Some(tcp) = greeted else {
        return CheckResult::Unreachable;
    };

    // Servers block hosts that abort handshakes, so this one is completed even if no request waits any more.
    tokio::spawn(async move { timeout(CONNECT_TIMEOUT, login::log_in_and_out(tcp, &endpoint)).await });
    CheckResult::Reachable
}

/// A new connection on which the server has sent something, be it that there are too many connections.
async fn greeted_connection(endpoint: &Endpoint) -> Option<TcpStream> {
    let address = (endpoint.host.as_str(), endpoint.port);
    let tcp = TcpStream::connect(address).await.ok()?;
    let received = tcp.peek(&mut [0]).await.ok()?;
    (received > 0).then_some(tcp)
}

#[cfg(test)]
mod tests {
    use futures::future::select_all;
    use oms_core::{Secret, codes};
    use tokio::{io::AsyncWriteExt as _, net::TcpListener};

    use super::*;
    use crate::connection::TlsMode;

    const CHECK_INTERVAL: Duration = Duration::from_secs(2);

    async fn listen() -> (TcpListener, Endpoint) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Endpoint {
            host: "127.0.0.1".to_owned(),
            port: listener.local_addr().unwrap().port(),
            user: "u".to_owned(),
            password: Secret::new("p"),
            tls: TlsMode::Disable,
            tls_ca_pem: String::new(),
            tls_certificate: None,
            tls_pin: Default::default(),
            identity_check: None,
            pool: Default::default(),
        };
        (listener, endpoint)
    }

    /// Answers three probes with these bytes and no more, while 16 requests wait; returns how long that took.
    async fn answer_probes(delay: Duration, answer: &[u8]) -> Duration {
        let (listener, endpoint) = listen().await;
        let begun = Instant::now();
        let server = async {
            let mut open = Vec::new();
            for _ in 0..3 {
                let (mut tcp, _) = listener.accept().await.unwrap();
                sleep(if open.is_empty() { delay } else { Duration::ZERO }).await;
                tcp.write_all(answer).await.unwrap();
                open.push(tcp);
            }
        };
        let waiters = select_all((0..16).map(|_| Box::pin(lost(&endpoint, Side::Destination, begun))));
        tokio::select! {
            () = server => begun.elapsed(),
            (failure, ..) = waiters => panic!("{failure}"),
        }
    }

    #[tokio::test]
    async fn a_server_that_refuses_is_there() {
        let too_many_connections = [3, 0, 0, 0, 0xff, 0x10, 0x04];
        assert!(answer_probes(Duration::ZERO, &too_many_connections).await >= CHECK_INTERVAL * 2);
    }

    #[tokio::test]
    async fn a_slow_server_is_there_and_gets_one_probe_for_all_requests() {
        let delay = Duration::from_secs(3);
        assert!(answer_probes(delay, &[74]).await >= delay + CHECK_INTERVAL * 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_server_is_lost() {
        let (_listener, endpoint) = listen().await;
        let begun = Instant::now();
        let (source, destination) = tokio::join!(
            lost(&endpoint, Side::Source, begun),
            lost(&endpoint, Side::Destination, begun)
        );
        assert_eq!(source.code(), codes::src::UNREACHABLE);
        assert_eq!(destination.code(), codes::dst::UNREACHABLE);
        assert_eq!(begun.elapsed().as_secs(), 7);
    }
}
