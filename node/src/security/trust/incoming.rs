//! Accepts TLS and plain-text connections on the node's port and identifies the caller.

use std::{
    convert::Infallible,
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use rustls::{ServerConfig, server::Acceptor};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream},
    sync::{Semaphore, mpsc},
};
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::either::Either;
use tonic::transport::server::Connected;

use super::{Caller, authority::NODE, socket_owner};

/// First byte of a TLS connection: a record of the handshake. Plain HTTP/2 begins with a `P`.
const TLS_HANDSHAKE_BYTE: u8 = 22;
/// How long a caller may take to identify itself.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Callers that may be asked at the same time; more wait in the queue of the system.
const MAX_PENDING_HANDSHAKES: usize = 256;
/// The pause in accepting when the system has no resources for another connection.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// An accepted connection whose caller has been identified as far as possible.
pub(crate) struct AcceptedConnection {
    stream: Either<TcpStream, TlsStream<TcpStream>>,
    caller: Caller,
    certificate: Option<[u8; 32]>,
}

/// The caller, addresses and TLS details of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionOrigin {
    pub(super) by: Caller,
    pub(crate) from: Option<SocketAddr>,
    /// SHA-256 of the certificate whose key it has proven to have.
    pub(crate) certificate: Option<[u8; 32]>,
    pub(crate) is_encrypted: bool,
    local: Option<SocketAddr>,
    /// The caller is a process of the node's own account, or of root.
    is_own_account: bool,
}

impl ConnectionOrigin {
    /// Whether the caller is a node of this cluster.
    pub(crate) fn is_node(&self) -> bool {
        self.by == Caller::Node
    }

    /// Whether the caller needs a login also while the cluster has no users.
    pub(crate) fn needs_login(&self) -> bool {
        self.by == Caller::Web
    }

    /// Whether the caller could read the data directory, or has credentials that were made from it.
    pub(crate) fn is_operator(&self) -> bool {
        self.is_own_account || self.by == Caller::Client
    }

    /// Whether the caller is on this machine, whatever it has shown.
    pub(crate) fn is_local(&self) -> bool {
        Caller::uncertified(self.local, self.from) == Caller::Local
    }
}

/// Accepts TLS and plain-text connections on one port.
pub(crate) struct ConnectionAcceptor {
    pub(crate) tls: Arc<ServerConfig>,
    /// For callers that ask for another name than a node's.
    pub(crate) console_tls: Option<Arc<ServerConfig>>,
}

impl ConnectionAcceptor {
    /// The connections, until the stream is dropped; the port is free then.
    pub(crate) fn accept(
        self,
        listener: TcpListener,
    ) -> ReceiverStream<Result<AcceptedConnection, Infallible>> {
        let (found, connections) = mpsc::channel(MAX_PENDING_HANDSHAKES);
        let this = Arc::new(self);
        tokio::spawn(async move {
            let room = Arc::new(Semaphore::new(MAX_PENDING_HANDSHAKES));
            loop {
                let next = async {
                    let permit = room.clone().acquire_owned().await;
                    (permit, listener.accept().await)
                };
                let (permit, accepted) = tokio::select! {
                    () = found.closed() => return,
                    next = next => next,
                };
                let stream = match accepted {
                    Ok((stream, _)) => stream,
                    Err(error) => {
                        tracing::warn!("a connection was not accepted: {error}");
                        tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                        continue;
                    }
                };
                let (this, found) = (this.clone(), found.clone());
                tokio::spawn(async move {
                    let _permit = permit;
                    match tokio::time::timeout(HANDSHAKE_TIMEOUT, this.identify(stream)).await {
                        // The server may have stopped meanwhile.
                        Ok(Ok(connection)) => drop(found.send(Ok(connection)).await),
                        Ok(Err(error)) => tracing::debug!("a caller was not understood: {error}"),
                        Err(_) => tracing::debug!("a caller said nothing"),
                    }
                });
            }
        });
        ReceiverStream::new(connections)
    }

    async fn identify(&self, stream: TcpStream) -> io::Result<AcceptedConnection> {
        stream.set_nodelay(true)?;
        let uncertified = Caller::uncertified(stream.local_addr().ok(), stream.peer_addr().ok());
        let mut first = [0];
        if stream.peek(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if first != [TLS_HANDSHAKE_BYTE] {
            return Ok(AcceptedConnection {
                stream: Either::Left(stream),
                caller: uncertified,
                certificate: None,
            });
        }
        let handshake = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let (config, uncertified) = match &self.console_tls {
            Some(console) if handshake.client_hello().server_name() != Some(NODE) => (
                console,
                if uncertified == Caller::Local {
                    uncertified
                } else {
                    Caller::Web
                },
            ),
            _ => (&self.tls, uncertified),
        };
        let stream = handshake.into_stream(config.clone()).await?;
        let shown = stream.get_ref().1.peer_certificates().and_then(|c| c.first());
        Ok(AcceptedConnection {
            caller: shown.and_then(Caller::certified).unwrap_or(uncertified),
            certificate: shown.and_then(|shown| crate::security::access::digest(shown).try_into().ok()),
            stream: Either::Right(stream),
        })
    }
}

impl Connected for AcceptedConnection {
    type ConnectInfo = ConnectionOrigin;

    fn connect_info(&self) -> ConnectionOrigin {
        let stream = match &self.stream {
            Either::Left(stream) => stream,
            Either::Right(stream) => stream.get_ref().0,
        };
        let from = stream.peer_addr().ok();
        let local = stream.local_addr().ok();
        let is_own_account = from
            .zip(local)
            .is_some_and(|(client, server)| socket_owner::is_own_or_root(client, server));

        ConnectionOrigin {
            by: self.caller,
            from,
            certificate: self.certificate,
            is_encrypted: matches!(self.stream, Either::Right(_)),
            local,
            is_own_account,
        }
    }
}

impl AsyncRead for AcceptedConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for AcceptedConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
