//! Keeps one connection between short reads.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use mysql_async::{Conn, prelude::Queryable as _};
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};

use super::ServerInfo;

/// Counted from the login, not from the last use: only a new login shows a changed password, privilege or address.
const LIFETIME: Duration = Duration::from_secs(5);

/// A connection that answers later is replaced, and the new one reports what is wrong.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// A connection that an [`IdleSlot`] can check.
#[async_trait]
pub(crate) trait ReusableConnection: Send + 'static {
    /// The single value of a query; `None` after any error.
    async fn value(&mut self, query: &str) -> Option<String>;
}

#[async_trait]
impl ReusableConnection for (Conn, ServerInfo) {
    async fn value(&mut self, query: &str) -> Option<String> {
        let found = self.0.query_first::<Option<String>, _>(query).await;
        found.ok().flatten().flatten()
    }
}

/// A connection in use, with the end of its lifetime.
#[derive(Debug)]
pub(crate) struct ConnectionLease<T> {
    pub(crate) connection: T,
    expires: Instant,
}

impl<T> ConnectionLease<T> {
    /// Begins the lifetime of a connection that has just logged in.
    pub(crate) fn new(connection: T) -> Self {
        Self {
            connection,
            expires: Instant::now() + LIFETIME,
        }
    }
}

#[derive(Debug)]
struct IdleConnection<T> {
    lease: ConnectionLease<T>,
    /// Closes it when its lifetime ends.
    _timer: JoinSet<()>,
}

/// Holds at most one idle connection, and closes it when dropped.
///
/// A connection is taken out while it is used, so an error or a dropped call leaves none behind.
#[derive(Debug)]
pub(crate) struct IdleSlot<T>(Arc<Mutex<Option<IdleConnection<T>>>>);

impl<T: ReusableConnection> IdleSlot<T> {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(None)))
    }

    /// The idle connection, if its server still answers and is writable. A read-only one may be a former primary, whose
    /// address leads to its successor by now.
    pub(crate) async fn take(&self) -> Option<ConnectionLease<T>> {
        let mut lease = replace(&self.0, None)?.lease;
        if lease.expires <= Instant::now() {
            return None;
        }
        let check = lease.connection.value("SELECT @@global.read_only");
        let read_only = timeout(CHECK_TIMEOUT, check).await.ok().flatten()?;
        matches!(read_only.as_str(), "0" | "OFF").then_some(lease)
    }

    /// Keeps a connection that is outside a transaction and has answered everything. Of two, the later login stays.
    pub(crate) fn keep(&self, lease: ConnectionLease<T>) {
        let Ok(runtime) = Handle::try_current() else {
            return;
        };
        let mut idle = self.0.lock();
        if idle
            .as_ref()
            .is_some_and(|other| other.lease.expires > lease.expires)
        {
            return;
        }
        let (slot, expires) = (Arc::downgrade(&self.0), lease.expires);
        let close = async move {
            sleep_until(expires).await;
            if let Some(slot) = slot.upgrade() {
                drop(replace(&slot, None));
            }
        };
        let mut timer = JoinSet::new();
        timer.spawn_on(close, &runtime);
        *idle = Some(IdleConnection { lease, _timer: timer });
    }
}

fn replace<T>(slot: &Mutex<T>, value: T) -> T {
    let mut held = slot.lock();
    std::mem::replace(&mut *held, value)
}

#[cfg(test)]
mod tests {
    use tokio::{sync::oneshot, time::advance};

    use super::*;

    struct FakeConnection {
        /// `None`: it never answers.
        read_only: Option<&'static str>,
        _open: oneshot::Sender<()>,
    }

    #[async_trait]
    impl ReusableConnection for FakeConnection {
        async fn value(&mut self, _: &str) -> Option<String> {
            match self.read_only {
                Some(value) => Some(value.to_owned()),
                None => std::future::pending().await,
            }
        }
    }

    /// The receiver ends when the connection is closed.
    fn slot_with(read_only: Option<&'static str>) -> (IdleSlot<FakeConnection>, oneshot::Receiver<()>) {
        let (slot, (open, closed)) = (IdleSlot::new(), oneshot::channel());
        slot.keep(ConnectionLease::new(FakeConnection {
            read_only,
            _open: open,
        }));
        (slot, closed)
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_connection_to_a_writable_server_is_reused() {
        for (read_only, is_reused) in [
            (Some("0"), true),
            (Some("OFF"), true),
            (Some("1"), false),
            (None, false),
        ] {
            let (slot, _closed) = slot_with(read_only);
            assert_eq!(slot.take().await.is_some(), is_reused, "{read_only:?}");
            assert!(slot.take().await.is_none());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_ends_with_its_lifetime_despite_use_or_with_its_slot() {
        let begun = Instant::now();
        let (slot, closed) = slot_with(Some("0"));
        advance(LIFETIME / 2).await;
        slot.keep(slot.take().await.unwrap());
        closed.await.unwrap_err();
        assert_eq!(begun.elapsed().as_secs(), LIFETIME.as_secs());

        let (slot, mut closed) = slot_with(Some("0"));
        drop(slot);
        assert_eq!(closed.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    }
}
