//! Distinguishes a server that is running a long statement from one that is unreachable.

use std::{collections::BTreeMap, io, pin::pin, time::Duration};

use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared, WeakShared},
};
use mysql_async::{Error, IoError};
use oms_core::Failure;
use parking_lot::Mutex;
use tokio::{
    net::TcpStream,
    time::{Instant, sleep, timeout},
};

use super::{CONNECT_TIMEOUT, Endpoint, Side, failure};
use crate::wire::login;

/// How long a request may be unanswered before the server is probed.
const FIRST_PROBE: Duration = Duration::from_millis(1_500);
/// Pause after a probe that was answered.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// Silence is counted in ticks, so that a stall of this process counts as one.
const TICK: Duration = Duration::from_millis(500);
/// Ticks after which a probe gives up.
const SILENT_TICKS: u32 = 11;

/// Ends when its server is lost, with the time of the last answer.
type LivenessProbe = BoxFuture<'static, Option<Instant>>;

/// The running probes by host and port. Each is driven by its waiters, and ends with the last of them.
static PROBES: Mutex<BTreeMap<String, WeakShared<LivenessProbe>>> = Mutex::new(BTreeMap::new());

/// Returns when the server cannot be reached: a new connection is refused twice or gets not a single byte, which is known
/// within 7.5 seconds. A server that answers at all may take as long as it needs. Cancel safe.
///
/// A connection whose packets are dropped on the way breaks by itself only after many minutes: what is not
/// acknowledged is sent again and again, and TCP's own limit for that cannot be set through the driver.
pub(crate) async fn lost(endpoint: &Endpoint, side: Side) -> Failure {
    let begun = Instant::now();
    sleep(FIRST_PROBE).await;
    let answered = shared_probe(endpoint).await.map_or(begun, |at| at.max(begun));
    let error = io::Error::new(io::ErrorKind::TimedOut, "no answer, also not to a login");
    failure(Error::Io(IoError::Io(error)), side).lasting_for(answered.elapsed())
}

fn shared_probe(endpoint: &Endpoint) -> Shared<LivenessProbe> {
    let mut probes = PROBES.lock();
    probes.retain(|_, probe| probe.upgrade().is_some_and(|probe| probe.peek().is_none()));
    if let Some(running) = probes.get(&endpoint.place()).and_then(WeakShared::upgrade) {
        return running;
    }
    let started = probe(endpoint.clone()).boxed().shared();
    probes.extend(started.downgrade().map(|weak| (endpoint.place(), weak)));
    started
}

async fn probe(endpoint: Endpoint) -> Option<Instant> {
    let mut answered = None;
    while let Some(tcp) = greeted(&endpoint).await {
        answered = Some(Instant::now());
        // In a task, so that the handshake is completed even if the last waiter leaves. Its outcome changes nothing.
        let endpoint = endpoint.clone();
        tokio::spawn(async move { timeout(CONNECT_TIMEOUT, login::log_in_and_out(tcp, &endpoint)).await });
        sleep(PROBE_INTERVAL).await;
    }
    answered
}

/// A new connection on which the server has sent something, be it that there are too many connections.
async fn greeted(endpoint: &Endpoint) -> Option<TcpStream> {
    let attempt = || async {
        let tcp = TcpStream::connect((endpoint.host.as_str(), endpoint.port))
            .await
            .ok()?;
        let received = tcp.peek(&mut [0]).await.ok()?;
        (received > 0).then_some(tcp)
    };
    let mut attempts = pin!(async {
        if let Some(tcp) = attempt().await {
            return Some(tcp);
        }
        sleep(TICK).await;
        attempt().await
    });
    for _ in 0..SILENT_TICKS {
        if let Ok(outcome) = timeout(TICK, &mut attempts).await {
            return outcome;
        }
    }
    None
}

/// Awaits a request, unless its server becomes unreachable meanwhile: see [`lost`].
pub(crate) async fn unless_lost<T>(
    endpoint: &Endpoint,
    side: Side,
    asked: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::select! {
        biased;
        answer = asked => answer,
        failure = lost(endpoint, side) => {
            Err(failure.context(format!("{}:{}", endpoint.host, endpoint.port)))
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::select_all;
    use oms_core::{Secret, codes};
    use tokio::{io::AsyncWriteExt as _, net::TcpListener};

    use super::*;
    use crate::connection::TlsMode;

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
        let waiters = select_all((0..16).map(|_| Box::pin(lost(&endpoint, Side::Destination))));
        tokio::select! {
            () = server => begun.elapsed(),
            (failure, ..) = waiters => panic!("{failure}"),
        }
    }

    #[tokio::test]
    async fn a_server_that_refuses_is_there() {
        let too_many_connections = [3, 0, 0, 0, 0xff, 0x10, 0x04];
        assert!(answer_probes(Duration::ZERO, &too_many_connections).await >= PROBE_INTERVAL * 2);
    }

    #[tokio::test]
    async fn a_slow_server_is_there_and_gets_one_probe_for_all_requests() {
        let delay = Duration::from_secs(3);
        assert!(answer_probes(delay, &[74]).await >= delay + PROBE_INTERVAL * 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_server_is_lost() {
        let (_listener, endpoint) = listen().await;
        let begun = Instant::now();
        let (source, destination) =
            tokio::join!(lost(&endpoint, Side::Source), lost(&endpoint, Side::Destination));
        assert_eq!(source.code(), codes::src::UNREACHABLE);
        assert_eq!(destination.code(), codes::dst::UNREACHABLE);
        assert_eq!(begun.elapsed().as_secs(), 7);
    }
}
