//! The rule that ends a silent database connection at both of its ends. See `node/docs/design/connections.md`.
//!
//! The server ends a session that it has not heard from for [`IDLE_TIMEOUT`], and keepalives prevent that while the connection
//! works. So a request may wait for as long as the server still lists its session.

use std::{collections::BTreeMap, pin::pin, sync::Arc, time::Duration};

use futures::{FutureExt as _, future::BoxFuture};
use parking_lot::Mutex;
use tokio::{
    net::TcpStream,
    time::{Instant, sleep, timeout},
};

/// The server ends a session after this long without a request, which frees its locks and its snapshot.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The time between the keepalives of a session without requests.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// How long a request waits before the server is asked for its session, and the pause between such questions.
const FIRST_CHECK: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_secs(4);
/// The pause after a refusal. Servers may lock an account after failed logins.
const REFUSED_INTERVAL: Duration = Duration::from_secs(15);
/// The deadline of a check, with its login.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// The recent session list of each account and address, so that all waiting requests share one check.
static LISTS: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<RecentList>>>> = Mutex::new(BTreeMap::new());

type RecentList = Option<(Instant, Arc<SessionList>)>;

/// The sessions that a new connection sees.
#[derive(Debug)]
pub enum SessionList {
    /// All sessions of the account.
    Listed {
        /// Identifies the server process.
        server: String,
        /// Whether the server is a primary. A replica may answer beside the primary, at the same proxy.
        is_writable: bool,
        /// The server's ids of the sessions.
        ids: Vec<u64>,
    },
    /// The server has answered, but shows no complete list.
    Refused,
    /// The server has not answered.
    Unreachable,
}

/// Logs in, and lists the server's sessions.
pub type ListSessions = Arc<dyn Fn() -> BoxFuture<'static, SessionList> + Send + Sync>;

/// Why a connection counts as silent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Silence {
    /// No answer can come any more.
    #[error("the connection is silent, and the server no longer has its session")]
    SessionEnded,
    /// The server has ended the session by now, or will when its statement has ended.
    #[error("the connection is silent, and so are new ones")]
    Unreachable,
}

/// Watches one session from other connections.
#[derive(Clone, derive_more::Debug)]
#[debug("SessionWatch({id})")]
pub struct SessionWatch {
    /// The address with the credentials. Watches with equal keys share their checks.
    pub key: String,
    /// As in [`SessionList::Listed`].
    pub server: String,
    /// The server's id of the session.
    pub id: u64,
    /// Lists the sessions at that address.
    pub list: ListSessions,
}

impl SessionWatch {
    /// Awaits a request of the session for as long as an answer can come.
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

    async fn silence(&self) -> Silence {
        sleep(FIRST_CHECK).await;

        let mut last_reached = Instant::now();
        let mut had_ended = false;
        loop {
            let list = self.recent_list().await;
            let has_ended = self.has_ended(&list);
            // The last answer of a session may still be on its way at the first check.
            if has_ended && had_ended {
                return Silence::SessionEnded;
            }
            had_ended = has_ended;

            match *list {
                SessionList::Unreachable if last_reached.elapsed() >= IDLE_TIMEOUT => {
                    return Silence::Unreachable;
                }
                SessionList::Unreachable => sleep(CHECK_INTERVAL).await,
                SessionList::Listed { .. } => {
                    last_reached = Instant::now();
                    sleep(CHECK_INTERVAL).await;
                }
                SessionList::Refused => {
                    sleep(REFUSED_INTERVAL).await;
                    last_reached = Instant::now();
                }
            }
        }
    }

    fn has_ended(&self, list: &SessionList) -> bool {
        match list {
            SessionList::Listed { server, ids, .. } if *server == self.server => !ids.contains(&self.id),
            // The server has restarted, or the address leads to its successor.
            SessionList::Listed { is_writable, .. } => *is_writable,
            SessionList::Refused | SessionList::Unreachable => false,
        }
    }

    async fn recent_list(&self) -> Arc<SessionList> {
        let shared = shared_list(&self.key);
        let mut recent = shared.lock().await;
        if let Some((_, list)) = recent.as_ref().filter(|(at, _)| at.elapsed() < CHECK_INTERVAL) {
            return list.clone();
        }

        let listed = timeout(CHECK_TIMEOUT, (self.list)()).await;
        let list = Arc::new(listed.unwrap_or(SessionList::Unreachable));
        *recent = Some((Instant::now(), list.clone()));
        list
    }
}

fn shared_list(key: &str) -> Arc<tokio::sync::Mutex<RecentList>> {
    let is_recent = |list: &RecentList| list.as_ref().is_some_and(|(at, _)| at.elapsed() < CHECK_INTERVAL);
    let mut lists = LISTS.lock();
    lists.retain(|_, list| Arc::strong_count(list) > 1 || list.try_lock().is_ok_and(|list| is_recent(&list)));
    lists.entry(key.to_owned()).or_default().clone()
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

    fn listed(server: &str, is_writable: bool, ids: &[u64]) -> SessionList {
        SessionList::Listed {
            server: server.to_owned(),
            is_writable,
            ids: ids.to_vec(),
        }
    }

    /// A watch of session 7 at server "a". `None`: the check gets no answer.
    fn watch(
        key: &str,
        list: impl Fn(Duration) -> Option<SessionList> + Send + Sync + 'static,
    ) -> SessionWatch {
        let begun = Instant::now();
        SessionWatch {
            key: key.to_owned(),
            server: "a".to_owned(),
            id: 7,
            list: Arc::new(move || match list(begun.elapsed()) {
                Some(list) => async { list }.boxed(),
                None => pending().boxed(),
            }),
        }
    }

    async fn outcome(watch: &SessionWatch) -> Result<(), Silence> {
        let begun = Instant::now();
        let outcome = watch.answer(sleep(HOUR)).await;
        assert!(outcome.is_ok() || begun.elapsed() < Duration::from_secs(60));
        outcome
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_connection_ends_within_a_minute() {
        let timed_out = watch("timed out", |after| {
            Some(listed("a", true, if after < IDLE_TIMEOUT { &[7] } else { &[8] }))
        });
        assert_eq!(outcome(&timed_out).await, Err(Silence::SessionEnded));

        let moved = watch("moved", |_| Some(listed("b", true, &[7])));
        assert_eq!(outcome(&moved).await, Err(Silence::SessionEnded));

        assert_eq!(outcome(&watch("cut", |_| None)).await, Err(Silence::Unreachable));
    }

    #[tokio::test(start_paused = true)]
    async fn a_session_that_cannot_be_seen_is_not_taken_for_ended() {
        assert_eq!(
            outcome(&watch("full", |_| Some(SessionList::Refused))).await,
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
