//! Computes the responses for the authentication plugins that servers request.

use std::io;

use bytes::Bytes;
use mysql_common::{crypto, packets::parse_parsec_salt, scramble};
use oms_core::{Failure, codes};
use tokio::io::{AsyncRead, AsyncWrite};

use super::packet::PacketStream;

/// An authentication plugin of MySQL or MariaDB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AuthMethod {
    NativePassword,
    CachingSha2,
    ClearPassword,
    Ed25519,
    Parsec,
}

impl AuthMethod {
    pub(crate) fn from_plugin_name(name: &[u8]) -> Option<Self> {
        match name {
            b"mysql_native_password" => Some(Self::NativePassword),
            b"caching_sha2_password" => Some(Self::CachingSha2),
            b"mysql_clear_password" => Some(Self::ClearPassword),
            b"client_ed25519" => Some(Self::Ed25519),
            b"parsec" => Some(Self::Parsec),
            _ => None,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::NativePassword => "mysql_native_password",
            Self::CachingSha2 => "caching_sha2_password",
            Self::ClearPassword => "mysql_clear_password",
            Self::Ed25519 => "client_ed25519",
            Self::Parsec => "parsec",
        }
    }

    /// Whether the answer is a signature. The nonce of these methods is random bytes without a terminator.
    pub(crate) fn signs(self) -> bool {
        matches!(self, Self::Ed25519 | Self::Parsec)
    }

    /// The first answer to the server's nonce.
    pub(crate) fn initial_response(
        self,
        nonce: &[u8],
        password: &str,
        encrypted: bool,
    ) -> Result<Vec<u8>, Failure> {
        let secret = password.as_bytes();
        Ok(match self {
            _ if password.is_empty() && self != Self::ClearPassword => Vec::new(),
            Self::NativePassword => scramble::scramble_native(nonce, secret)
                .map(|s| s.to_vec())
                .unwrap_or_default(),
            Self::CachingSha2 => scramble::scramble_sha256(nonce, secret)
                .map(|s| s.to_vec())
                .unwrap_or_default(),
            Self::Ed25519 => scramble::create_response_for_ed25519(secret, nonce).to_vec(),
            // Asks for the salt.
            Self::Parsec => Vec::new(),
            Self::ClearPassword if encrypted => [secret, b"\0"].concat(),
            Self::ClearPassword => {
                return Err(Failure::new(
                    codes::src::TLS_REQUIRED,
                    "the server wants the password in clear, which is only sent over TLS",
                ));
            }
        })
    }

    /// Answers the server's "more data" (after its marker byte), if it wants an answer.
    pub(crate) async fn answer_more_data<S: AsyncRead + AsyncWrite + Unpin>(
        self,
        data: &Bytes,
        nonce: &[u8],
        password: &str,
        encrypted: bool,
        packets: &mut PacketStream<S>,
    ) -> io::Result<()> {
        match (self, data.as_ref()) {
            (Self::CachingSha2, [3]) => Ok(()),
            (Self::CachingSha2, [4]) if encrypted => {
                packets.write(&[password.as_bytes(), b"\0"].concat()).await
            }
            (Self::CachingSha2, [4]) => packets.write(&[2]).await,
            (Self::CachingSha2, key) if key.starts_with(b"-----BEGIN") => {
                let mut clear = [password.as_bytes(), b"\0"].concat();
                for (byte, mask) in clear.iter_mut().zip(nonce.iter().cycle()) {
                    *byte ^= mask;
                }
                check_public_key(key)?;
                packets.write(&crypto::encrypt(&clear, key)).await
            }
            (Self::Parsec, salt) => {
                let (iterations, salt) = parse_parsec_salt(salt).ok_or_else(not_understood)?;
                let nonce = nonce.try_into().map_err(|_| not_understood())?;
                let answer =
                    scramble::create_response_for_parsec(password.as_bytes(), nonce, iterations, salt);
                packets.write(&answer).await
            }
            _ => Err(not_understood()),
        }
    }
}

fn not_understood() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "the server's authentication data is not understood",
    )
}

/// Whether the key is one the encryption can read: a PEM of a sane length with base64 inside.
fn check_public_key(pem: &[u8]) -> io::Result<()> {
    use base64::{Engine, engine::general_purpose::STANDARD};
    let bad = || {
        io::Error::new(
            io::ErrorKind::InvalidData,
            "the server's public key is not readable",
        )
    };
    let text = std::str::from_utf8(pem)
        .map_err(|_| bad())?
        .trim_end_matches('\0');
    let lines: Vec<&str> = text.lines().map(str::trim).filter(|l| !l.is_empty()).collect();
    let [first, inner @ .., last] = lines.as_slice() else {
        return Err(bad());
    };
    if *first != "-----BEGIN PUBLIC KEY-----" || *last != "-----END PUBLIC KEY-----" {
        return Err(bad());
    }
    let der = STANDARD.decode(inner.concat()).map_err(|_| bad())?;
    // SubjectPublicKeyInfo of RSA with 1024 to 16384 bits.
    if der.first() != Some(&0x30) || !(140..=2200).contains(&der.len()) {
        return Err(bad());
    }
    Ok(())
}
