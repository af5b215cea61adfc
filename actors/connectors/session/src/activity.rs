//! Notes when bytes move on a connection.
//!
//! Drivers do not show their sockets. But a future that waits only for a socket is woken only when bytes have arrived, or have
//! been acknowledged, so its waker is the signal.

use std::{
    collections::BTreeMap,
    future::poll_fn,
    io,
    pin::{Pin, pin},
    sync::{Arc, Weak},
    task::{Context, Poll, Wake, Waker},
};

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::Instant,
};

/// The activity of each address that has a connection.
static SERVERS: Mutex<BTreeMap<String, Weak<Observer>>> = Mutex::new(BTreeMap::new());

/// When bytes have moved on a connection, or on any connection to a server.
#[derive(Clone, Debug, Default)]
pub struct Activity(Arc<Observer>);

#[derive(Debug, Default)]
struct Observer {
    times: Mutex<ActivityTimes>,
    task: Arc<TaskWaker>,
    server: Option<Activity>,
}

#[derive(Debug, Default)]
struct ActivityTimes {
    first: Option<Instant>,
    last: Option<Instant>,
}

/// Wakes the task that awaits the request.
#[derive(Debug, Default)]
struct TaskWaker(AtomicWaker);

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.0.wake();
    }
}

impl Wake for Observer {
    fn wake(self: Arc<Self>) {
        self.note();
        self.task.0.wake();
    }
}

impl Observer {
    fn note(&self) {
        let now = Instant::now();
        let mut times = self.times.lock();
        times.first.get_or_insert(now);
        times.last = Some(now);
        drop(times);

        if let Some(server) = &self.server {
            server.0.note();
        }
    }
}

impl Activity {
    /// The activity of all connections that were made by [`Self::of_connection`] with this address.
    pub fn of_server(address: &str) -> Self {
        let mut servers = SERVERS.lock();
        if let Some(known) = servers.get(address).and_then(Weak::upgrade) {
            return Self(known);
        }

        let server = Self::default();
        servers.retain(|_, known| known.strong_count() > 0);
        servers.insert(address.to_owned(), Arc::downgrade(&server.0));
        server
    }

    /// The activity of a new connection, which also counts as its server's.
    pub fn of_connection(address: &str) -> Self {
        Self(Arc::new(Observer {
            server: Some(Self::of_server(address)),
            ..Observer::default()
        }))
    }

    /// Awaits a request that waits for nothing but its socket. Only one may be under way.
    pub async fn observe<T>(&self, request: impl Future<Output = T>) -> T {
        let mut request = pin!(request);
        let waker = Waker::from(self.0.clone());
        poll_fn(|context| {
            self.0.task.0.register(context.waker());
            request.as_mut().poll(&mut Context::from_waker(&waker))
        })
        .await
    }

    /// The waker for whatever else an observed request waits for. It notes no activity.
    pub fn unobserved_waker(&self) -> Waker {
        Waker::from(self.0.task.clone())
    }

    /// When bytes have moved last.
    pub fn last(&self) -> Option<Instant> {
        self.0.times.lock().last
    }

    /// When bytes have moved first since the last call.
    pub fn take_first(&self) -> Option<Instant> {
        self.0.times.lock().first.take()
    }
}

/// A stream that notes arriving bytes, for drivers that take a stream.
#[derive(Debug)]
pub struct ObservedStream<S> {
    stream: S,
    activity: Activity,
}

impl<S> ObservedStream<S> {
    /// Notes the reads from `stream` in `activity`.
    pub fn new(stream: S, activity: Activity) -> Self {
        Self { stream, activity }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ObservedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        if read.is_ready() {
            self.activity.0.note();
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ObservedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
