//! Opens a connection without the driver and logs in.

use std::{io, time::Duration};

use bytes::Bytes;
use mysql_async::{Error, IoError, ServerError};
use oms_core::{Failure, codes};
use oms_session::silence::set_tcp_keepalive;
use tokio::net::TcpStream;

use super::{auth::AuthMethod, bytes_reader::BytesReader, encryption::Stream, packet::PacketStream};
use crate::connection::{Endpoint, Side, TlsMode, failure};

const LONG_PASSWORD: u32 = 1;
const PROTOCOL_41: u32 = 1 << 9;
const SSL: u32 = 1 << 11;
const TRANSACTIONS: u32 = 1 << 13;
const SECURE_CONNECTION: u32 = 1 << 15;
const PLUGIN_AUTH: u32 = 1 << 19;

const COM_QUIT: u8 = 0x01;

/// utf8mb4_general_ci, which every server since 5.5 has.
const COLLATION: u8 = 45;

/// The capability flags that a connection requests beyond basic queries.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClientCapabilities {
    /// By the protocol's flags.
    pub(crate) flags: u32,
    /// By MariaDB's own, which stand beyond those.
    pub(crate) mariadb: u32,
}

/// What a login has shown.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Login {
    /// The wanted capabilities that the server has, too.
    pub(crate) able: ClientCapabilities,
    /// The id of the handshake.
    pub(crate) connection_id: u32,
    method: AuthMethod,
}

/// The server's initial handshake packet.
struct ServerGreeting {
    connection_id: u32,
    capabilities: u32,
    /// MariaDB's own.
    mariadb: u32,
    nonce: Vec<u8>,
    method: Vec<u8>,
}

impl ServerGreeting {
    fn parse(packet: &[u8]) -> Option<Self> {
        let mut r = BytesReader::new(packet);
        if r.u8().ok()? != 10 {
            return None;
        }
        r.until_zero().ok()?;
        let connection_id = r.u32().ok()?;
        let mut nonce = r.take(8).ok()?.to_vec();
        r.u8().ok()?;
        let low = u32::from(r.u16().ok()?);
        r.take(3).ok()?;
        let capabilities = low | u32::from(r.u16().ok()?) << 16;
        let nonce_length = usize::from(r.u8().ok()?);
        r.take(6).ok()?;
        // MySQL has nothing here, and the flag that MariaDB leaves out to say that it has.
        let mariadb = r.u32().ok()?;
        let mariadb = if capabilities & LONG_PASSWORD == 0 {
            mariadb
        } else {
            0
        };
        if capabilities & SECURE_CONNECTION != 0 {
            let second = r.take(nonce_length.saturating_sub(8).max(13)).ok()?;
            nonce.extend(second.strip_suffix(b"\0").unwrap_or(second));
        }
        let method = match r.until_zero() {
            Ok(name) => name,
            Err(_) => r.rest(),
        };
        Some(Self {
            connection_id,
            capabilities,
            mariadb,
            nonce,
            method: if method.is_empty() {
                b"mysql_native_password".to_vec()
            } else {
                method.to_vec()
            },
        })
    }
}

/// A server's refusal, as a failure of the source.
pub(crate) fn refusal(packet: &[u8]) -> Failure {
    failure(Error::Server(server_error(packet)), Side::Source)
}

/// The content of an error packet.
pub(crate) fn server_error(packet: &[u8]) -> ServerError {
    let mut r = BytesReader::new(packet.get(1..).unwrap_or_default());
    let code = r.u16().unwrap_or_default();
    let mut message = r.rest();
    let mut state = "HY000".to_owned();
    if let Some((b'#', rest)) = message.split_first()
        && let Some((text, rest)) = rest.split_at_checked(5)
    {
        state = String::from_utf8_lossy(text).into_owned();
        message = rest;
    }
    ServerError {
        code,
        state,
        message: String::from_utf8_lossy(message).into_owned(),
    }
}

/// An I/O error, as a failure of the source.
pub(crate) fn broken(error: io::Error) -> Failure {
    failure(Error::Io(IoError::Io(error)), Side::Source)
}

/// Opens a connection and logs in.
///
/// # Errors
/// `OMS-SRC-0001` to `-0004`.
pub(crate) async fn open(
    endpoint: &Endpoint,
    limit: usize,
    within: Duration,
    wanted: ClientCapabilities,
) -> Result<(PacketStream<Stream>, Login), Failure> {
    let place = format!("{}:{}", endpoint.host, endpoint.port);
    match tokio::time::timeout(within, log_in(endpoint, limit, wanted)).await {
        Ok(Ok(opened)) => Ok(opened),
        Ok(Err(failure)) => Err(failure.context(place)),
        Err(_) => Err(Failure::new(
            codes::src::UNREACHABLE,
            format!("{place}: no login within {} s", within.as_secs()),
        )),
    }
}

/// Whether the account logs in, and by a signature.
pub(crate) async fn succeeds_by_signature(endpoint: &Endpoint) -> bool {
    let Ok((mut packets, login)) = log_in(endpoint, 1 << 16, ClientCapabilities::default()).await else {
        return false;
    };
    // The result is known, so a failed COM_QUIT does not matter.
    let _ = packets.command(&[COM_QUIT]).await;
    login.method.signs()
}

/// Logs in and out on a connection whose greeting is still unread. Servers block hosts that abort many handshakes.
pub(crate) async fn log_in_and_out(tcp: TcpStream, endpoint: &Endpoint) -> Result<(), Failure> {
    let (mut packets, ..) = handshake(tcp, endpoint, 1 << 16, ClientCapabilities::default()).await?;
    packets.command(&[COM_QUIT]).await.map_err(broken)
}

async fn log_in(
    endpoint: &Endpoint,
    limit: usize,
    wanted: ClientCapabilities,
) -> Result<(PacketStream<Stream>, Login), Failure> {
    let tcp = TcpStream::connect((endpoint.host.as_str(), endpoint.port))
        .await
        .map_err(broken)?;
    match handshake(tcp, endpoint, limit, wanted).await {
        Err(failure) if endpoint.tls.pinned_by(&endpoint.tls_pin) != TlsMode::Prefer => {
            Err(endpoint.tls.explain_pin(&endpoint.tls_pin, failure, Side::Source))
        }
        Err(failure) if failure.code() == codes::src::TLS_REQUIRED => {
            let plain = Endpoint {
                tls: TlsMode::Disable,
                ..endpoint.clone()
            };
            Box::pin(log_in(&plain, limit, wanted)).await
        }
        outcome => outcome,
    }
}

async fn handshake(
    tcp: TcpStream,
    endpoint: &Endpoint,
    limit: usize,
    wanted: ClientCapabilities,
) -> Result<(PacketStream<Stream>, Login), Failure> {
    tcp.set_nodelay(true).map_err(broken)?;
    set_tcp_keepalive(&tcp).map_err(broken)?;
    let mut packets = PacketStream::new(tcp, limit);
    let first = packets.read().await.map_err(broken)?;
    if first.first() == Some(&0xff) {
        return Err(refusal(&first));
    }
    let Some(greeting) = ServerGreeting::parse(&first) else {
        return Err(Failure::new(
            codes::src::WRONG_PROTOCOL,
            "the first packet is not a MySQL greeting",
        ));
    };
    let able = ClientCapabilities {
        flags: wanted.flags & greeting.capabilities,
        mariadb: wanted.mariadb & greeting.mariadb,
    };
    let mut flags = LONG_PASSWORD | PROTOCOL_41 | TRANSACTIONS | SECURE_CONNECTION | PLUGIN_AUTH | able.flags;
    flags &= greeting.capabilities;
    let offered = greeting.capabilities & SSL != 0;
    let encrypted = match endpoint.tls.pinned_by(&endpoint.tls_pin) {
        TlsMode::Disable => false,
        TlsMode::Prefer => offered,
        TlsMode::Require | TlsMode::VerifyCa | TlsMode::Verify if !offered => {
            return Err(Failure::new(codes::src::TLS_REQUIRED, "the server offers no TLS"));
        }
        TlsMode::Require | TlsMode::VerifyCa | TlsMode::Verify => true,
    };
    let mut head = Vec::with_capacity(128);
    if encrypted {
        flags |= SSL;
    }
    head.extend(flags.to_le_bytes());
    head.extend((1u32 << 30).to_le_bytes());
    head.push(COLLATION);
    head.extend([0; 19]);
    head.extend(able.mariadb.to_le_bytes());
    if encrypted {
        packets.write(&head).await.map_err(broken)?;
    }
    if packets.has_unread() {
        return Err(Failure::new(
            codes::src::WRONG_PROTOCOL,
            "unexpected bytes after the greeting",
        ));
    }
    let (tcp, sequence) = packets.into_inner();
    let stream = match encrypted {
        true => Stream::Right(
            endpoint
                .tls_settings()
                .encrypt(tcp, &endpoint.host, Side::Source)
                .await?,
        ),
        false => Stream::Left(tcp),
    };
    let mut packets = PacketStream::new(stream, limit).with_sequence(sequence);
    // A greeting has no room for the nonce of a signature: the server then asks again.
    let method = AuthMethod::from_plugin_name(&greeting.method).filter(|method| !method.signs());
    let method = method.unwrap_or(AuthMethod::NativePassword);
    let login = Login {
        able,
        connection_id: greeting.connection_id,
        method: authenticate(endpoint, &mut packets, head, greeting, method, encrypted).await?,
    };
    if encrypted {
        endpoint.tls.pin(&endpoint.tls_pin);
    }
    Ok((packets, login))
}

async fn authenticate(
    endpoint: &Endpoint,
    packets: &mut PacketStream<Stream>,
    mut response: Vec<u8>,
    greeting: ServerGreeting,
    mut method: AuthMethod,
    encrypted: bool,
) -> Result<AuthMethod, Failure> {
    let password = endpoint.password.expose();
    let mut nonce = greeting.nonce;
    let answer = method.initial_response(&nonce, password, encrypted)?;
    response.extend(endpoint.user.as_bytes());
    response.push(0);
    response.push(u8::try_from(answer.len()).unwrap_or_default());
    response.extend(&answer);
    response.extend(method.name().as_bytes());
    response.push(0);
    packets.write(&response).await.map_err(broken)?;
    // A server asks at most for another method, then for more data twice.
    for _ in 0..6 {
        let packet = packets.read().await.map_err(broken)?;
        match packet.first() {
            Some(0x00) => return Ok(method),
            Some(0xff) => return Err(refusal(&packet)),
            Some(0xfe) => {
                let mut r = BytesReader::new(packet.get(1..).unwrap_or_default());
                let name = r.until_zero().unwrap_or(b"mysql_old_password");
                method = AuthMethod::from_plugin_name(name).ok_or_else(|| {
                    Failure::new(
                        codes::src::ACCESS_DENIED,
                        format!(
                            "the account uses the authentication method {}, which is not supported for \
                             reading the binary log; give it mysql_native_password or \
                             caching_sha2_password",
                            String::from_utf8_lossy(name)
                        ),
                    )
                })?;
                let unterminated = r.rest().strip_suffix(b"\0").filter(|_| !method.signs());
                nonce = unterminated.unwrap_or(r.rest()).to_vec();
                let answer = method.initial_response(&nonce, password, encrypted)?;
                packets.write(&answer).await.map_err(broken)?;
            }
            // The first servers with parsec send its salt without the marker.
            Some(&first) if first == 0x01 || method == AuthMethod::Parsec => {
                let data: Bytes = packet.slice(usize::from(first == 0x01)..);
                method
                    .answer_more_data(&data, &nonce, password, encrypted, packets)
                    .await
                    .map_err(broken)?;
            }
            _ => break,
        }
    }
    Err(Failure::new(
        codes::src::WRONG_PROTOCOL,
        "the login ended in an unexpected packet",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection::Secret;

    #[tokio::test]
    async fn other_greetings_and_silence_are_told_apart() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let endpoint = Endpoint {
            host: "127.0.0.1".into(),
            port,
            user: "u".into(),
            password: Secret::default(),
            tls: TlsMode::Disable,
            tls_ca_pem: String::new(),
            tls_certificate: None,
            tls_pin: Default::default(),
            identity_check: None,
            pool: Default::default(),
        };
        let silent = open(
            &endpoint,
            100,
            Duration::from_millis(50),
            ClientCapabilities::default(),
        )
        .await
        .unwrap_err();
        assert_eq!(silent.code(), codes::src::UNREACHABLE);
        drop(listener);
        let nobody = open(
            &endpoint,
            100,
            Duration::from_secs(5),
            ClientCapabilities::default(),
        )
        .await
        .unwrap_err();
        assert_eq!(nobody.code(), codes::src::UNREACHABLE);
        assert!(ServerGreeting::parse(&[9, 0]).is_none());
        assert!(ServerGreeting::parse(b"\x0a5.6\0\x01\0\0\0abc").is_none());
    }

    #[tokio::test]
    async fn a_server_that_dies_in_the_tls_handshake_is_unreachable() {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Endpoint {
            host: "127.0.0.1".into(),
            port: listener.local_addr().unwrap().port(),
            user: "u".into(),
            password: Secret::default(),
            tls: TlsMode::Prefer,
            tls_ca_pem: String::new(),
            tls_certificate: None,
            tls_pin: Default::default(),
            identity_check: None,
            pool: Default::default(),
        };
        let server = async {
            let (mut client, _) = listener.accept().await.unwrap();
            let greeting = [&b"\x0a8.4\0"[..], &[0; 13], &[0xff; 7], &[0; 24]].concat();
            client
                .write_all(&[&[greeting.len() as u8, 0, 0, 0], &greeting[..]].concat())
                .await
                .unwrap();
            // The request for TLS, and the first byte of the handshake.
            client.read_exact(&mut [0; 37]).await.unwrap();
        };
        let login = Box::pin(open(
            &endpoint,
            1_000,
            Duration::from_secs(20),
            ClientCapabilities::default(),
        ));
        let failure = tokio::join!(login, server).0.unwrap_err();
        assert!(failure.detail().contains("TLS"), "{failure}");
        assert_eq!(failure.code(), codes::src::UNREACHABLE);
    }

    #[cfg(feature = "system-tests")]
    mod servers {
        use oms_testbed::{Server, ServerKind, ServerOptions};

        use super::*;

        fn endpoint(server: &Server, user: &str, password: &str, tls: TlsMode) -> Endpoint {
            Endpoint {
                host: server.host().into(),
                port: server.port(),
                user: user.into(),
                password: Secret::new(password),
                tls,
                tls_ca_pem: String::new(),
                tls_certificate: None,
                tls_pin: Default::default(),
                identity_check: None,
                pool: Default::default(),
            }
        }

        async fn log_in_as(endpoint: &Endpoint) -> Result<(), Failure> {
            open(
                endpoint,
                1 << 20,
                Duration::from_secs(20),
                ClientCapabilities::default(),
            )
            .await
            .map(drop)
        }

        /// A server that does not remember the password asks for all of it: encrypted with its key, or
        /// in clear under TLS.
        #[tokio::test]
        async fn a_server_that_has_forgotten_the_password_is_given_it() {
            let server = Server::start(ServerKind::Mysql97, ServerOptions::source())
                .await
                .unwrap();
            let mut client = server.client().await.unwrap();
            let create = "CREATE USER u@'%' IDENTIFIED WITH caching_sha2_password BY 'a long secret, longer than a scramble'";
            client.query_drop(create).await.unwrap();
            let secret = "a long secret, longer than a scramble";
            for tls in [TlsMode::Disable, TlsMode::Require] {
                client.query_drop("FLUSH PRIVILEGES").await.unwrap();
                let wrong = log_in_as(&endpoint(&server, "u", "wrong", tls))
                    .await
                    .unwrap_err();
                assert_eq!(wrong.code(), codes::src::ACCESS_DENIED, "{tls:?}");
                let right = endpoint(&server, "u", secret, tls);
                log_in_as(&right).await.unwrap();
                log_in_as(&right).await.unwrap();
            }
            client
                .query_drop("CREATE USER e@'%' IDENTIFIED BY ''")
                .await
                .unwrap();
            log_in_as(&endpoint(&server, "e", "", TlsMode::Disable))
                .await
                .unwrap();
            let unverified = log_in_as(&endpoint(&server, "u", secret, TlsMode::Verify))
                .await
                .unwrap_err();
            assert_eq!(unverified.code(), codes::src::CERTIFICATE_REFUSED, "{unverified}");
            let ca = std::fs::read_to_string(server.data_folder().join("ca.pem")).unwrap();
            let mut known = endpoint(&server, "u", secret, TlsMode::Verify);
            known.tls_ca_pem = ca;
            // The server's own certificate names no host.
            assert_eq!(
                log_in_as(&known).await.unwrap_err().code(),
                codes::src::CERTIFICATE_REFUSED
            );
        }
    }
}
