//! HTTPS within the test's process, for stand-ins.

use std::{io, net::SocketAddr, sync::Arc};

use axum::{Router, http::HeaderMap, serve::Listener};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinHandle,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        ServerConfig,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    },
    server::TlsStream,
};

use super::Authority;

/// A server at the loopback device. Dropping it ends it.
#[derive(Debug)]
pub struct HttpsServer {
    port: u16,
    serving: JoinHandle<io::Result<()>>,
}

impl HttpsServer {
    pub(super) async fn start(authority: &Authority, router: Router) -> anyhow::Result<Self> {
        let (certificate, key) = authority.issue("stand-in")?;
        #[expect(deprecated, reason = "it selects ring, which the node uses too")]
        let config = ServerConfig::builder().with_no_client_auth().with_single_cert(
            vec![CertificateDer::from_pem_slice(certificate.as_bytes())?],
            PrivateKeyDer::from_pem_slice(key.as_bytes())?,
        )?;
        let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
        let port = listener.local_addr()?.port();
        let serving = axum::serve(TlsListener(listener, Arc::new(config).into()), router);
        Ok(Self {
            port,
            serving: tokio::spawn(serving.into_future()),
        })
    }

    /// The server's address, without a path.
    pub fn address(&self) -> String {
        format!("https://127.0.0.1:{}", self.port)
    }
}

impl Drop for HttpsServer {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

/// Whether a request has basic authentication as `user:password`.
pub(super) fn logs_in(headers: &HeaderMap, login: &str) -> bool {
    let expected = format!("Basic {}", BASE64_STANDARD.encode(login));
    headers
        .get("authorization")
        .is_some_and(|value| *value == *expected)
}

struct TlsListener(TcpListener, TlsAcceptor);

impl Listener for TlsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, SocketAddr) {
        loop {
            let (stream, peer) = Listener::accept(&mut self.0).await;
            // Clients that do not trust us break the handshake off.
            if let Ok(stream) = self.1.accept(stream).await {
                return (stream, peer);
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}
