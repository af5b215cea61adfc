//! A multiplexed connection, with many requests in flight at a time.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicI32, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::{SinkExt, StreamExt};
use oms_core::{ErrorCode, Failure, codes};
use parking_lot::Mutex;
use tokio::{
    net::TcpStream,
    sync::{mpsc, oneshot},
    task::JoinSet,
};
use tokio_util::codec::{Framed, LengthDelimitedCodec};

use super::{Request, Response};
use crate::Account;

/// How long opening one may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// After how long without a sign of the other side the system gives a connection up. What was written is not delivered
/// later than that, when somebody else may own the component already.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(2);
/// An answer of more is no answer.
const MAX_FRAME_BYTES: usize = 64 << 20;
/// Requests that wait to be written.
const MAX_QUEUED_REQUESTS: usize = 64;

/// The callers that await a response, by request number; or why the connection ended.
type PendingResponses = Arc<Mutex<Result<HashMap<i32, oneshot::Sender<Response>>, (ErrorCode, String)>>>;

/// Ends a connection for all who wait, for the first reason that was given.
fn end(pending: &PendingResponses, code: ErrorCode, why: &str) {
    let mut pending = pending.lock();
    if pending.is_ok() {
        *pending = Err((code, why.to_owned()));
    }
}

/// A connection to a name server or broker. Dropping it closes it.
#[derive(Debug)]
pub(super) struct Connection {
    address: String,
    next: AtomicI32,
    pending: PendingResponses,
    out: mpsc::Sender<Bytes>,
    _tasks: JoinSet<()>,
}

impl Connection {
    /// Connects.
    pub(super) async fn open(address: &str) -> Result<Self, Failure> {
        let unreachable = |what: String| Failure::new(codes::dst::UNREACHABLE, what);
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address))
            .await
            .map_err(|_| unreachable(format!("connecting to {address}: no answer in time")))?
            .map_err(|e| unreachable(format!("connecting to {address}")).with_source(e))?;
        let set = || {
            stream.set_nodelay(true)?;
            #[cfg(target_os = "linux")]
            socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(SILENCE_TIMEOUT))?;
            Ok::<_, std::io::Error>(())
        };
        set().map_err(|e| unreachable(format!("setting up the connection to {address}")).with_source(e))?;
        let codec = LengthDelimitedCodec::builder()
            .max_frame_length(MAX_FRAME_BYTES)
            .new_codec();
        let (mut write, mut read) = Framed::new(stream, codec).split();
        let pending: PendingResponses = Arc::new(Mutex::new(Ok(HashMap::new())));
        let (out, mut waiting) = mpsc::channel::<Bytes>(MAX_QUEUED_REQUESTS);
        let mut tasks = JoinSet::new();
        let (answers, ended) = (pending.clone(), pending.clone());
        tasks.spawn(async move {
            while let Some(Ok(frame)) = read.next().await {
                match Response::decode(frame.freeze()) {
                    Ok(None) => {}
                    Ok(Some((opaque, response))) => {
                        let asks = answers.lock().as_mut().ok().and_then(|p| p.remove(&opaque));
                        // Who asked may have gone.
                        let _ = asks.map(|asks| asks.send(response));
                    }
                    Err(what) => return end(&answers, codes::message::BROKER_REFUSED, &what),
                }
            }
            end(&answers, codes::dst::UNREACHABLE, "it was closed");
        });
        // A request is written whole also when who asked has gone: half of one would spoil the connection.
        tasks.spawn(async move {
            while let Some(frame) = waiting.recv().await {
                if write.send(frame).await.is_err() {
                    return end(&ended, codes::dst::UNREACHABLE, "it broke");
                }
            }
        });
        Ok(Self {
            address: address.to_owned(),
            next: AtomicI32::new(1),
            pending,
            out,
            _tasks: tasks,
        })
    }

    /// Whether answers may still come.
    pub(super) fn is_open(&self) -> bool {
        self.pending.lock().is_ok()
    }

    /// Why no answer comes.
    fn broken(&self) -> Failure {
        let (code, why) = match &*self.pending.lock() {
            Err((code, why)) => (*code, why.clone()),
            Ok(_) => (codes::dst::UNREACHABLE, "it is closing".to_owned()),
        };
        Failure::new(code, format!("the connection to {}: {why}", self.address))
    }

    /// Asks, and waits for the answer.
    ///
    /// # Errors
    /// `OMS-DST-0001` when the connection broke, `OMS-DST-0007` when no answer came in time. The request may have had its
    /// effect. `OMS-MESSAGE-0006` when the other side speaks otherwise.
    pub(super) async fn call(
        &self,
        request: Request,
        account: Option<&Account>,
        bound: Duration,
    ) -> Result<Response, Failure> {
        let opaque = self.next.fetch_add(1, Ordering::Relaxed);
        let frame = request
            .encode(opaque, account)
            .map_err(|e| Failure::new(codes::apply::INTERNAL, "writing a request").with_source(e))?;
        let (answer, answered) = oneshot::channel();
        let waits = match &mut *self.pending.lock() {
            Ok(pending) => pending.insert(opaque, answer).is_none(),
            Err(_) => false,
        };
        if !waits {
            return Err(self.broken());
        }
        let exchange = async {
            self.out.send(frame).await.map_err(|_| self.broken())?;
            answered.await.map_err(|_| self.broken())
        };
        tokio::time::timeout(bound, exchange).await.unwrap_or_else(|_| {
            let what = format!("{} did not answer within {bound:?}", self.address);
            // An answer that comes late belongs to nobody.
            end(
                &self.pending,
                codes::dst::TRANSIENT,
                "an answer did not come in time",
            );
            Err(Failure::new(codes::dst::TRANSIENT, what))
        })
    }
}
