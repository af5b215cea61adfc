//! Opens a connection: login, TLS and session settings, each within a time limit.

use std::{panic::AssertUnwindSafe, time::Duration};

use futures::FutureExt as _;
use mysql_async::{Conn, Error, OptsBuilder};
use oms_core::Failure;
use tokio::time::Instant;

use super::{
    DriverConnection, Endpoint, Flavor, IdleLimit, Side, TlsMode, TlsSettings,
    facts::LoginFacts,
    failure::{ErrorClass, client_meaning, failure},
    greeting::{ProbeResult, ask},
    session, unless_lost,
};
use crate::wire::{encryption, login};

/// How long opening a connection may take, from name resolution to the end of the login.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the statements that set a session up may take together.
const SETUP_TIMEOUT: Duration = Duration::from_secs(40);

/// The protocol's own limit. The driver otherwise refuses to *read* rows longer than the server's
/// `max_allowed_packet`, which does not limit what a server sends. What may be *sent* is in
/// [`super::ServerInfo::max_allowed_packet`].
const PROTOCOL_PACKET_LIMIT: usize = 1 << 30;

/// Statements that one connection keeps prepared. OceanBase refuses more than 50 (`open_cursors`).
const PREPARED_STATEMENTS: usize = 24;

/// `ER_ACCESS_DENIED_ERROR`.
const ACCESS_DENIED: u16 = 1045;

/// How often a login that the driver spoils is tried; all fail once in 2^48 times.
const MAX_LOGIN_ATTEMPTS: usize = 6;

/// A session that is set up.
pub(super) struct OpenSession {
    pub(super) driver: DriverConnection,
    pub(super) version: String,
    /// The result of `CONNECTION_ID()`. Behind a proxy it differs from the id of the handshake.
    pub(super) id: u64,
    pub(super) idle_limit: IdleLimit,
    pub(super) facts: LoginFacts,
}

/// Logs in and sets the session up.
pub(super) async fn open_session(endpoint: &Endpoint, side: Side) -> Result<OpenSession, Failure> {
    // A login would report an unreadable CA text as a failed handshake.
    encryption::driver_options(endpoint.tls_settings())
        .map_err(|error| oms_session::tls::unreadable(&error, side))?;

    let begun = Instant::now();
    let (tls, pin) = (endpoint.tls, &endpoint.tls_pin);
    let mut driver = match open(endpoint, tls.pinned_by(pin), side).await {
        Ok(conn) => DriverConnection::new(conn, endpoint),
        Err(error) => {
            let failure = explain(endpoint, side, error, begun).await;
            return Err(tls.explain_pin(pin, failure, side).context(endpoint.place()));
        }
    };
    let to_failure = |error| failure(error, side).context(endpoint.place());
    let prepared = async {
        let (version, id, idle_limit) = session::prepare(&mut driver, side).await.map_err(to_failure)?;
        let facts = LoginFacts::read(&mut driver, Flavor::of(&version))
            .await
            .map_err(to_failure)?;
        Ok(OpenSession {
            driver,
            version,
            id,
            idle_limit,
            facts,
        })
    };
    Box::pin(set_up(endpoint, side, prepared)).await
}

/// Waits for the statements that set a session up: long for a server that is slow, briefly for one that is lost.
async fn set_up<T>(
    endpoint: &Endpoint,
    side: Side,
    statements: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let outcome = tokio::time::timeout(SETUP_TIMEOUT, unless_lost(endpoint, side, statements)).await;
    outcome.unwrap_or_else(|_| {
        let seconds = SETUP_TIMEOUT.as_secs();
        let detail = format!(
            "{}: the session was not set up within {seconds} s",
            endpoint.place()
        );
        Err(Failure::new(ErrorClass::Unreachable.code(side), detail))
    })
}

/// `None` instead of an error: the time was up.
async fn open(endpoint: &Endpoint, tls: TlsMode, side: Side) -> Result<Conn, Option<Error>> {
    match tokio::time::timeout(CONNECT_TIMEOUT, log_in(endpoint, tls, side)).await {
        Err(_) => Err(None),
        Ok(Err(error)) if tls == TlsMode::Prefer && client_meaning(&error) == ErrorClass::TlsRequired => {
            if let Error::Io(cause) = error {
                tracing::warn!(server = endpoint.place(), %cause, "the TLS handshake failed; connecting unencrypted, as `prefer` allows");
            }
            let plain = log_in(endpoint, TlsMode::Disable, side);
            match tokio::time::timeout(CONNECT_TIMEOUT, plain).await {
                Err(_) => Err(None),
                Ok(result) => result.map_err(Some),
            }
        }
        Ok(Err(error)) => Err(Some(error)),
        Ok(Ok(conn)) => {
            tls.pin(&endpoint.tls_pin);
            Ok(conn)
        }
    }
}

/// The driver cuts a zero byte off the end of the random nonce of MariaDB's ed25519 and parsec, so one such login in 256 fails:
/// with ed25519 as if the password were wrong, with parsec by a panic. These are tried again. Our own client shows whether the
/// password is right, so that a wrong one is sent only once more.
async fn log_in(endpoint: &Endpoint, tls: TlsMode, side: Side) -> Result<Conn, Error> {
    for _ in 0..MAX_LOGIN_ATTEMPTS {
        let login = Conn::new(options(endpoint, tls, side)?);
        match AssertUnwindSafe(login).catch_unwind().await {
            Ok(Err(Error::Server(refusal))) if refusal.code == ACCESS_DENIED => {
                let same = Endpoint {
                    tls,
                    ..endpoint.clone()
                };
                if !Box::pin(login::succeeds_by_signature(&same)).await {
                    return Err(Error::Server(refusal));
                }
            }
            Ok(result) => return result,
            Err(_) => {}
        }
    }
    let message = "the driver cannot log in to this account; with ed25519 or parsec it needs a password that is not empty";
    Err(Error::Other(message.into()))
}

fn options(endpoint: &Endpoint, tls: TlsMode, side: Side) -> Result<OptsBuilder, Error> {
    let settings = TlsSettings {
        mode: tls,
        ..endpoint.tls_settings()
    };
    let options = encryption::driver_options(settings)
        .map_err(Error::Other)?
        .ip_or_hostname(endpoint.host.clone())
        .tcp_port(endpoint.port)
        .user(Some(endpoint.user.clone()))
        .pass(Some(endpoint.password.expose().to_owned()))
        .prefer_socket(false)
        .tcp_nodelay(true)
        .tcp_keepalive(Some(Duration::from_secs(30)))
        .max_allowed_packet(Some(PROTOCOL_PACKET_LIMIT))
        .wait_timeout(Some(86_400))
        .stmt_cache_size(PREPARED_STATEMENTS)
        .client_found_rows(side == Side::Destination);
    Ok(options)
}

/// Finds the cause of a failed connection.
async fn explain(endpoint: &Endpoint, side: Side, error: Option<Error>, begun: Instant) -> Failure {
    let of = |meaning: ErrorClass, detail: String| Failure::new(meaning.code(side), detail);
    let Some(error) = error else {
        let seconds = CONNECT_TIMEOUT.as_secs();
        return match ask(&endpoint.host, endpoint.port).await {
            ProbeResult::Other(name) => of(ErrorClass::WrongProtocol, format!("{name} answers here")),
            // Either not a database, or one that hangs. A hanging server comes back by itself, so
            // this must not stop a component for good.
            ProbeResult::Silent => of(
                ErrorClass::Unreachable,
                format!(
                    "the port accepts connections but nothing greeted within {seconds} s: it is not a \
                     MySQL port, or the server hangs"
                ),
            )
            .lasting_for(begun.elapsed()),
            ProbeResult::Nothing => of(ErrorClass::Unreachable, format!("no answer within {seconds} s"))
                .lasting_for(begun.elapsed()),
            ProbeResult::Mysql => of(ErrorClass::Unreachable, format!("no answer within {seconds} s")),
        };
    };
    if let Error::Server(server) = &error {
        // Accounts with REQUIRE SSL are refused with the same number as a wrong password.
        if server.code == ACCESS_DENIED
            && endpoint.tls == TlsMode::Disable
            && open(endpoint, TlsMode::Require, side).await.is_ok()
        {
            return of(
                ErrorClass::TlsRequired,
                "the account must use an encrypted connection".into(),
            );
        }
        return failure(error, side);
    }
    let reported = failure(error, side);
    let unclear = [
        ErrorClass::Unreachable.code(side),
        ErrorClass::WrongProtocol.code(side),
        ErrorClass::StatementFailed.code(side),
        ErrorClass::TlsRequired.code(side),
    ];
    if !unclear.contains(&reported.code()) {
        return reported;
    }
    match ask(&endpoint.host, endpoint.port).await {
        ProbeResult::Other(name) => of(ErrorClass::WrongProtocol, format!("{name} answers here")),
        ProbeResult::Nothing => of(ErrorClass::Unreachable, reported.detail().to_owned()),
        // The server speaks MySQL, so what failed is the connection.
        ProbeResult::Mysql if reported.code() == ErrorClass::WrongProtocol.code(side) => {
            of(ErrorClass::Unreachable, reported.detail().to_owned())
        }
        ProbeResult::Mysql | ProbeResult::Silent => reported,
    }
}
