//! Shares a connection between its owner and the task that sends its keepalives.

use std::{
    io,
    sync::{Arc, Weak},
};

use futures::future::BoxFuture;
use mysql_async::{DriverError, Error, IoError};
use oms_session::{
    activity::Activity,
    silence::{Silence, Subject, Watch, keepalive_interval},
};
use tokio::sync::{Mutex, MutexGuard};
use tokio_util::task::AbortOnDropHandle;

use super::{Endpoint, Side, watch::session_watch};

/// A connection that can be pinged.
pub(crate) trait Ping: Send + 'static {
    /// Sends `COM_PING`, which changes nothing in the session. Does nothing while an answer is unread.
    fn ping_if_idle(&mut self) -> BoxFuture<'_, Result<(), Error>>;
}

#[derive(Debug)]
struct Slot<C> {
    connection: C,
    /// Whether the owner has used it since the last keepalive was due.
    was_used: bool,
    is_broken: bool,
}

/// A connection that follows the rule of [`oms_session::silence`].
#[derive(Debug)]
pub(crate) struct KeptAlive<C> {
    slot: Arc<Mutex<Slot<C>>>,
    /// `None` during a login, which has a deadline, and without a [short idle limit](super::IdleLimit).
    watch: Option<Watch>,
    activity: Activity,
    _keepalives: AbortOnDropHandle<()>,
}

impl<C: Ping> KeptAlive<C> {
    pub(crate) fn new(connection: C, endpoint: &Endpoint) -> Self {
        let slot = Arc::new(Mutex::new(Slot {
            connection,
            was_used: true,
            is_broken: false,
        }));
        let keepalives = tokio::spawn(send_keepalives(Arc::downgrade(&slot)));
        Self {
            slot,
            watch: None,
            activity: Activity::of_connection(&endpoint.place()),
            _keepalives: AbortOnDropHandle::new(keepalives),
        }
    }

    /// Ends later requests when the server with this identity no longer has the session with this id.
    pub(crate) fn watch_session(&mut self, endpoint: &Endpoint, side: Side, server: String, id: u64) {
        let session = Subject::Session { server, id };
        self.watch = Some(session_watch(endpoint, side, session, self.activity.clone()));
    }

    pub(crate) fn activity(&self) -> &Activity {
        &self.activity
    }

    /// Waits for a keepalive that is under way.
    pub(crate) async fn lock(&self) -> Result<LockedConnection<'_, C>, Error> {
        let watch = self.watch.as_ref();
        let mut slot = match self.slot.try_lock() {
            Ok(slot) => slot,
            Err(_) => Box::pin(watched(watch, self.slot.lock())).await?,
        };
        if slot.is_broken {
            return Err(DriverError::ConnectionClosed.into());
        }

        slot.was_used = true;
        Ok(LockedConnection {
            slot,
            watch,
            activity: &self.activity,
        })
    }
}

/// The owner's access to a connection.
pub(crate) struct LockedConnection<'a, C> {
    slot: MutexGuard<'a, Slot<C>>,
    watch: Option<&'a Watch>,
    activity: &'a Activity,
}

impl<C> LockedConnection<'_, C> {
    /// The connection, and the guard for a request on it.
    pub(crate) fn request(&mut self) -> (&mut C, RequestGuard<'_>) {
        let Slot {
            connection,
            is_broken,
            ..
        } = &mut *self.slot;
        let guard = RequestGuard {
            watch: self.watch,
            activity: self.activity,
            is_broken,
        };
        (connection, guard)
    }

    pub(crate) fn connection(&mut self) -> &mut C {
        &mut self.slot.connection
    }
}

/// Awaits one request.
pub(crate) struct RequestGuard<'a> {
    watch: Option<&'a Watch>,
    activity: &'a Activity,
    is_broken: &'a mut bool,
}

impl RequestGuard<'_> {
    /// After silence, this and all later requests fail with an I/O error.
    pub(crate) async fn answer<T>(self, request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let answer = watched(self.watch, self.activity.observe(request)).await;
        *self.is_broken = answer.is_err();
        answer?
    }
}

async fn watched<T>(watch: Option<&Watch>, request: impl Future<Output = T>) -> Result<T, Error> {
    let as_error = |silence: Silence| Error::Io(IoError::Io(io::Error::other(silence)));
    match watch {
        Some(watch) => watch.answer(request).await.map_err(as_error),
        None => Ok(request.await),
    }
}

async fn send_keepalives<C: Ping>(slot: Weak<Mutex<Slot<C>>>) {
    loop {
        tokio::time::sleep(keepalive_interval()).await;
        let Some(slot) = slot.upgrade() else { return };
        let Ok(mut slot) = slot.try_lock() else { continue };
        if std::mem::take(&mut slot.was_used) || slot.is_broken {
            continue;
        }

        // An error may be that of the owner's last statement, so the owner must not continue as if there had been none.
        slot.is_broken = slot.connection.ping_if_idle().await.is_err();
    }
}
