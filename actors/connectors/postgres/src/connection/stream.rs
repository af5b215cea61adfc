//! The byte stream to a server, with or without TLS.

use std::{io, time::Duration};

use bytes::BytesMut;
use oms_core::{
    Failure,
    codes::{dst, src},
};
use oms_session::{silence::set_tcp_keepalive, tls::TlsSettings};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpStream,
};

use super::{
    Endpoint, Side, TlsMode,
    failure::{code_for_side, unreachable},
};

/// For connecting and logging in.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}

/// Bounds the opening of a connection.
pub(super) async fn in_time<T>(
    endpoint: &Endpoint,
    side: Side,
    opening: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let opened = tokio::time::timeout(CONNECT_TIMEOUT, Box::pin(opening)).await;
    let late = |_| {
        Err(unreachable(
            side,
            format!("no answer within {} s", CONNECT_TIMEOUT.as_secs()),
        ))
    };
    opened
        .unwrap_or_else(late)
        .map_err(|failure| failure.context(endpoint.address()))
}

/// A stream on which the startup message is next.
pub(super) async fn open(endpoint: &Endpoint, side: Side) -> Result<Box<dyn ByteStream>, Failure> {
    let (tls, pin) = (endpoint.tls, &endpoint.tls_pin);
    let opened = open_in_mode(endpoint, tls.pinned_by(pin), side).await;
    opened.map_err(|failure| tls.explain_pin(pin, failure, side))
}

async fn open_in_mode(endpoint: &Endpoint, tls: TlsMode, side: Side) -> Result<Box<dyn ByteStream>, Failure> {
    let broken = |error: io::Error| unreachable(side, error.to_string());
    let mut tcp = TcpStream::connect((endpoint.host.as_str(), endpoint.port))
        .await
        .map_err(broken)?;
    tcp.set_nodelay(true).map_err(broken)?;
    set_tcp_keepalive(&tcp).map_err(broken)?;
    if tls == TlsMode::Disable {
        return Ok(Box::new(tcp));
    }
    let mut request = BytesMut::new();
    postgres_protocol::message::frontend::ssl_request(&mut request);
    tcp.write_all(&request).await.map_err(broken)?;
    let no_tls = code_for_side(side, src::TLS_REQUIRED, dst::TLS_REQUIRED);
    // One byte only: whatever else was sent before the handshake must not count as encrypted.
    match tcp.read_u8().await.map_err(broken)? {
        b'S' => {}
        b'N' if tls == TlsMode::Prefer => return Ok(Box::new(tcp)),
        b'N' => {
            return Err(Failure::new(
                no_tls,
                "the data source asks for TLS, and the server has ssl=off",
            ));
        }
        b'E' => return Err(unreachable(side, "the server accepts no connection now")),
        _ => return Err(not_postgres(side)),
    }
    let settings = TlsSettings {
        mode: tls,
        ca_pem: &endpoint.tls_ca_pem,
        certificate: endpoint.tls_certificate.as_ref(),
    };
    match settings.encrypt(tcp, &endpoint.host, side).await {
        Err(failure) if failure.code() == no_tls && tls == TlsMode::Prefer => {
            tracing::warn!(server = endpoint.address(), %failure, "connecting unencrypted, as `prefer` allows");
            Box::pin(open_in_mode(endpoint, TlsMode::Disable, side)).await
        }
        Err(failure) => Err(failure),
        Ok(encrypted) => {
            tls.pin(&endpoint.tls_pin);
            Ok(Box::new(encrypted))
        }
    }
}

pub(super) fn not_postgres(side: Side) -> Failure {
    Failure::new(
        code_for_side(side, src::NOT_POSTGRES, dst::NOT_POSTGRES),
        "the first answer is no message of PostgreSQL",
    )
}
