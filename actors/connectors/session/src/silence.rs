//! The rule that ends a silent database connection at both of its ends. See `node/docs/design/connections.md`.
//!
//! The server ends a session that it has not heard from for [`idle_timeout`], and keepalives prevent that while the connection
//! works. So a request may wait for as long as bytes arrive, or the server may still have its session.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::{Arc, LazyLock},
    time::Duration,
};

use futures::{FutureExt as _, future::BoxFuture};
use parking_lot::Mutex;
use tokio::{
    net::TcpStream,
    time::{Instant, sleep, sleep_until, timeout},
};

use crate::{activity::Activity, limit::SilenceLimit};

/// A development build divides its limits on silent sessions by this environment variable, so that tests wait less.
const DIVISOR_VARIABLE: &str = "OMS_TEST_SILENCE_DIVISOR";

static DIVISOR: LazyLock<u32> = LazyLock::new(|| {
    let text = std::env::var(DIVISOR_VARIABLE)
        .ok()
        .filter(|_| cfg!(debug_assertions));
    text.and_then(|text| text.parse().ok()).unwrap_or(1).max(1)
});

/// The server ends a session after this long without a request, which frees its locks and its snapshot.
pub fn idle_timeout() -> Duration {
    Duration::from_secs(30) / *DIVISOR
}

/// The time between the keepalives of a session without requests.
pub fn keepalive_interval() -> Duration {
    idle_timeout() / 6
}

/// The pause after a refusal. Servers may lock an account after failed logins.
const REFUSED_INTERVAL: Duration = Duration::from_secs(15);
/// The time of a check is counted in ticks, so that a stall of this process counts as one.
const TICK: Duration = Duration::from_millis(500);

/// When a waiting request has its server checked.
struct CheckSchedule {
    first: Duration,
    interval: Duration,
    timeout: Duration,
}

static SESSION_CHECKS: LazyLock<CheckSchedule> = LazyLock::new(|| CheckSchedule {
    first: Duration::from_secs(10) / *DIVISOR,
    interval: Duration::from_secs(4) / *DIVISOR,
    timeout: Duration::from_secs(10),
});
const SERVER_CHECKS: CheckSchedule = CheckSchedule {
    first: Duration::from_millis(1_500),
    interval: Duration::from_secs(2),
    timeout: Duration::from_millis(5_500),
};

/// The checks of each key, which all of its waiting requests share.
static CHECKS: Mutex<BTreeMap<String, Arc<SharedChecks>>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct SharedChecks {
    last: tokio::sync::Mutex<Option<(Instant, Arc<CheckResult>)>>,
    /// The sessions that checks look for, each with when its request last asked.
    sought: Mutex<BTreeMap<u64, Instant>>,
}

/// What a new connection finds at an address.
#[derive(Debug)]
pub enum CheckResult {
    /// The server's sessions.
    Listed {
        /// Identifies the server process.
        server: String,
        /// Whether the server is a primary. A replica may answer beside the primary, at the same proxy.
        is_writable: bool,
        /// The server's ids. A sought session that is missing here has certainly ended.
        ids: Vec<u64>,
    },
    /// The server has answered, and was not asked for its sessions.
    Reachable,
    /// The server has answered, but shows no complete list.
    Refused,
    /// The server has not answered.
    Unreachable,
}

/// Connects to a server, and looks for the sessions with these ids.
pub type Check = Arc<dyn Fn(BTreeSet<u64>) -> BoxFuture<'static, CheckResult> + Send + Sync>;

/// Why a connection counts as silent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Silence {
    /// No answer can come any more.
    #[error("the connection is silent, and the server no longer has its session")]
    SessionEnded,
    /// The server has not been reached for this long.
    #[error("the connection is silent, and so are new ones")]
    Unreachable(Duration),
}

/// What a [`Watch`] looks for.
#[derive(Clone, Debug)]
pub enum Subject {
    /// One session. The watch ends a request only when the server has ended the session, or will after its statement.
    Session {
        /// As in [`CheckResult::Listed`].
        server: String,
        /// The server's id of the session.
        id: u64,
    },
    /// The server. The watch ends a request at the first check without an answer, so that a component moves early, unless
    /// that has interrupted long work before.
    Server {
        /// When the work began that would have to be repeated.
        work_began: Instant,
    },
}

/// Watches a request's session or server from other connections.
#[derive(Clone, derive_more::Debug)]
#[debug("Watch({subject:?})")]
pub struct Watch {
    /// Watches with equal keys share their checks, and must have the same kind of subject.
    pub key: String,
    /// What must be there for an answer to come.
    pub subject: Subject,
    /// The activity of the subject. While bytes move, it is alive whatever a check finds.
    pub activity: Activity,
    /// Makes one check.
    pub check: Check,
}

impl Watch {
    /// Awaits a request for as long as an answer can come.
    ///
    /// # Errors
    /// The connection is silent. It is in the middle of a request, and must be closed.
    pub async fn answer<T>(&self, request: impl Future<Output = T>) -> Result<T, Silence> {
        let mut request = pin!(request);
        // Most rows have arrived already, and need no timer.
        if let Some(answer) = request.as_mut().now_or_never() {
            return Ok(answer);
        }

        tokio::select! {
            biased;
            answer = request => Ok(answer),
            silence = self.silence() => Err(silence),
        }
    }

    /// Returns when no answer to a request that begins now can come any more. Cancel safe.
    pub async fn silence(&self) -> Silence {
        let schedule = self.schedule();
        let began = Instant::now();
        self.note_work();
        sleep(schedule.first).await;

        let shared = shared_checks(&self.key);
        let mut last_reached = began;
        let mut had_ended = false;
        loop {
            self.note_work();
            let result = Box::pin(self.recent_result(&shared, began)).await;

            // The first result may be of a shared check that has not looked for this session.
            let has_ended = self.has_ended(&result);
            if has_ended && had_ended && self.stays_quiet().await {
                return Silence::SessionEnded;
            }
            had_ended = has_ended;

            match *result {
                CheckResult::Unreachable => {
                    last_reached = self
                        .activity
                        .last()
                        .map_or(last_reached, |last| last.max(last_reached));
                    if last_reached.elapsed() >= self.outage_limit() && self.stays_quiet().await {
                        self.note_outage(last_reached);
                        return Silence::Unreachable(last_reached.elapsed());
                    }
                    sleep(schedule.interval).await;
                }
                CheckResult::Listed { .. } | CheckResult::Reachable => {
                    last_reached = Instant::now();
                    sleep(schedule.interval).await;
                }
                CheckResult::Refused => {
                    sleep(REFUSED_INTERVAL).await;
                    last_reached = Instant::now();
                }
            }
        }
    }

    fn schedule(&self) -> &'static CheckSchedule {
        match self.subject {
            Subject::Session { .. } => &SESSION_CHECKS,
            Subject::Server { .. } => &SERVER_CHECKS,
        }
    }

    fn has_ended(&self, result: &CheckResult) -> bool {
        let Subject::Session { server: own, id } = &self.subject else {
            return false;
        };
        match result {
            CheckResult::Listed { server, ids, .. } if server == own => !ids.contains(id),
            // The server has restarted, or the address leads to its successor.
            CheckResult::Listed { is_writable, .. } => *is_writable,
            CheckResult::Reachable | CheckResult::Refused | CheckResult::Unreachable => false,
        }
    }

    /// Waits until no bytes have moved for the time of a check, and fails if some do. Buffers on the way may deliver an answer
    /// long after its session has ended.
    async fn stays_quiet(&self) -> bool {
        let Some(last) = self.activity.last() else {
            return true;
        };
        sleep_until(last + self.schedule().timeout).await;
        self.activity.last() == Some(last)
    }

    /// How long the server may be unreachable.
    fn outage_limit(&self) -> Duration {
        match self.subject {
            Subject::Session { .. } => idle_timeout(),
            Subject::Server { .. } => self.server_limit().raised().unwrap_or_default(),
        }
    }

    /// Keeps a raised limit for as long as the work lasts.
    fn note_work(&self) {
        if let Subject::Server { work_began } = self.subject {
            self.server_limit().note_work(work_began.elapsed());
        }
    }

    fn note_outage(&self, last_reached: Instant) {
        if let Subject::Server { work_began } = self.subject {
            let worked = last_reached.saturating_duration_since(work_began);
            self.server_limit().note_interrupted(worked);
        }
    }

    fn server_limit(&self) -> SilenceLimit {
        SilenceLimit::of_client(self.key.clone(), SERVER_CHECKS.first + SERVER_CHECKS.timeout)
    }

    /// The result of a check that has ended within the last interval, and after the request began.
    async fn recent_result(&self, shared: &SharedChecks, began: Instant) -> Arc<CheckResult> {
        let schedule = self.schedule();
        if let Subject::Session { id, .. } = self.subject {
            shared.sought.lock().insert(id, Instant::now());
        }

        let mut last = shared.last.lock().await;
        let is_recent = |at: Instant| at >= began && at.elapsed() < schedule.interval;
        if let Some((_, result)) = last.as_ref().filter(|(at, _)| is_recent(*at)) {
            return result.clone();
        }

        // A request that still waits has asked again by now.
        let sought = {
            let mut sought = shared.sought.lock();
            sought.retain(|_, asked| asked.elapsed() < idle_timeout());
            sought.keys().copied().collect()
        };
        let result = Arc::new(within(schedule.timeout, (self.check)(sought)).await);
        *last = Some((Instant::now(), result.clone()));
        result
    }
}

async fn within(limit: Duration, mut check: BoxFuture<'static, CheckResult>) -> CheckResult {
    for _ in 0..limit.as_millis() / TICK.as_millis() {
        if let Ok(result) = timeout(TICK, &mut check).await {
            return result;
        }
    }
    CheckResult::Unreachable
}

fn shared_checks(key: &str) -> Arc<SharedChecks> {
    let mut checks = CHECKS.lock();
    checks.retain(|_, shared| Arc::strong_count(shared) > 1);
    checks.entry(key.to_owned()).or_default().clone()
}

/// Makes the kernel close a connection on which it waits in vain for 45 seconds. It covers log streams, which send no requests.
///
/// # Errors
/// The operating system's.
pub fn set_tcp_keepalive(tcp: &TcpStream) -> std::io::Result<()> {
    let keepalive = socket2::TcpKeepalive::new()
        .with_time(Duration::from_secs(9))
        .with_interval(Duration::from_secs(4));
    socket2::SockRef::from(tcp).set_tcp_keepalive(&keepalive)
}

#[cfg(test)]
mod tests {
    use std::{
        future::pending,
        sync::atomic::{AtomicUsize, Ordering},
    };

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    fn listed(server: &str, is_writable: bool, ids: &[u64]) -> CheckResult {
        CheckResult::Listed {
            server: server.to_owned(),
            is_writable,
            ids: ids.to_vec(),
        }
    }

    /// A watch of session 7 at server "a". `None`: the check gets no answer.
    fn watch(key: &str, list: impl Fn(Duration) -> Option<CheckResult> + Send + Sync + 'static) -> Watch {
        let begun = Instant::now();
        Watch {
            key: key.to_owned(),
            subject: Subject::Session {
                server: "a".to_owned(),
                id: 7,
            },
            activity: Activity::default(),
            check: Arc::new(move |_| match list(begun.elapsed()) {
                Some(list) => async { list }.boxed(),
                None => pending().boxed(),
            }),
        }
    }

    async fn outcome(watch: &Watch) -> Result<(), Silence> {
        let begun = Instant::now();
        let outcome = watch.answer(sleep(HOUR)).await;
        assert!(outcome.is_ok() || begun.elapsed() < Duration::from_secs(60));
        outcome
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_connection_ends_within_a_minute() {
        let timed_out = watch("timed out", |after| {
            Some(listed(
                "a",
                true,
                if after < idle_timeout() { &[7] } else { &[8] },
            ))
        });
        assert_eq!(outcome(&timed_out).await, Err(Silence::SessionEnded));

        let moved = watch("moved", |_| Some(listed("b", true, &[7])));
        assert_eq!(outcome(&moved).await, Err(Silence::SessionEnded));

        assert!(matches!(
            outcome(&watch("cut", |_| None)).await,
            Err(Silence::Unreachable(_))
        ));
    }

    #[tokio::test(start_paused = true)]
    async fn a_session_that_cannot_be_seen_is_not_taken_for_ended() {
        assert_eq!(
            outcome(&watch("full", |_| Some(CheckResult::Refused))).await,
            Ok(())
        );
        assert_eq!(
            outcome(&watch("replica", |_| Some(listed("b", false, &[])))).await,
            Ok(())
        );

        let flapping = watch("flapping", |after| {
            (after.as_secs() % 60 >= 10).then(|| listed("a", true, &[7]))
        });
        assert_eq!(outcome(&flapping).await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn arriving_bytes_are_a_sign_of_life() {
        for watch in [
            watch("ended", |_| Some(listed("a", true, &[]))),
            watch("blocked", |_| None),
        ] {
            let began = Instant::now();
            let trickle = async {
                while began.elapsed() < HOUR {
                    sleep(Duration::from_secs(8)).await;
                }
                pending::<()>().await;
            };

            assert!(watch.answer(watch.activity.observe(trickle)).await.is_err());
            assert!((HOUR..HOUR + Duration::from_secs(60)).contains(&began.elapsed()));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn outages_end_long_work_only_once() {
        let attempt = async || {
            let flapping = watch("outages", |after| {
                (after.as_secs() % 60 < 45).then_some(CheckResult::Reachable)
            });
            let subject = Subject::Server {
                work_began: Instant::now(),
            };
            outcome(&Watch { subject, ..flapping }).await
        };

        assert!(matches!(attempt().await, Err(Silence::Unreachable(_))));
        assert_eq!(attempt().await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn long_statements_share_their_checks() {
        let checks = Arc::new(AtomicUsize::new(0));
        let counted = checks.clone();
        let watch = watch("busy", move |_| {
            counted.fetch_add(1, Ordering::Relaxed);
            Some(listed("a", true, &[7]))
        });

        let outcomes = futures::future::join_all((0..64).map(|_| outcome(&watch))).await;
        assert!(outcomes.iter().all(Result::is_ok));
        assert!(checks.load(Ordering::Relaxed) <= 900);
    }
}
