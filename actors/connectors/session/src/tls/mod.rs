//! TLS for database connections. It uses OpenSSL, which accepts the ciphers and certificates that the servers' own clients do.

mod certificates;

use std::collections::BTreeMap;

use oms_core::{ErrorCode, Failure, TlsPin, codes};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio_native_tls::{
    TlsConnector, TlsStream,
    native_tls::{self, Certificate, Identity},
};

pub use self::certificates::ClientCertificate;
use self::certificates::trust_anchors;
use crate::Side;

/// Building a connector parses all of the system's certificates, even if it checks none.
static CONNECTORS: Mutex<BTreeMap<ConnectorKey, TlsConnector>> = Mutex::new(BTreeMap::new());

/// Whether the chain and the host are checked, the CA text, and the client's certificates.
pub type ConnectorKey = (bool, bool, String, String);

/// The reason why a certificate or a key cannot be used.
pub type SetupError = Box<dyn std::error::Error + Send + Sync>;

/// Whether and how a connection is encrypted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TlsMode {
    /// Never.
    #[default]
    Disable,
    /// If the server offers it and the handshake succeeds, and always once a [`TlsPin`] is set; the certificate is not checked.
    Prefer,
    /// Always; the certificate is not checked.
    Require,
    /// Always; the certificate is checked, and its host name is not.
    VerifyCa,
    /// Always; certificate and host name are checked.
    Verify,
}

impl TlsMode {
    /// The mode of the next login of a data source with this pin.
    #[must_use]
    pub fn pinned_by(self, pin: &TlsPin) -> Self {
        match self {
            Self::Prefer if pin.is_set() => Self::Require,
            mode => mode,
        }
    }

    /// Records an encrypted login in this mode.
    pub fn pin(self, pin: &TlsPin) {
        if self == Self::Prefer {
            pin.set(true);
        }
    }

    /// Explains a login that has failed only because of the pin. It is tried again, because the server has had TLS before.
    pub fn explain_pin(self, pin: &TlsPin, failure: Failure, side: Side) -> Failure {
        let lacks_tls = failure.code() == side.choose(codes::src::TLS_REQUIRED, codes::dst::TLS_REQUIRED);
        if !lacks_tls || self.pinned_by(pin) == self {
            return failure;
        }

        let detail = format!(
            "{}. The data source has used TLS, so it does not fall back to plain text. Restore the server's TLS, or allow \
             plain text with `omsnode datasource update NAME --tls prefer`",
            failure.detail()
        );
        let code = side.choose(codes::src::UNREACHABLE, codes::dst::UNREACHABLE);
        Failure::new(code, detail)
    }
}

/// The TLS settings of a connection.
#[derive(Clone, Copy, Debug)]
pub struct TlsSettings<'a> {
    /// Whether and how the connection is encrypted.
    pub mode: TlsMode,
    /// PEM certificates that sign the server's; empty: the system's roots.
    pub ca_pem: &'a str,
    /// What the client shows if the server asks.
    pub certificate: Option<&'a ClientCertificate>,
}

impl TlsSettings<'_> {
    /// Makes the TLS handshake.
    ///
    /// # Errors
    /// The side's code for a refused certificate, a failed handshake or a broken connection.
    pub async fn encrypt(
        self,
        tcp: TcpStream,
        host: &str,
        side: Side,
    ) -> Result<TlsStream<TcpStream>, Failure> {
        let connector = self.connector().map_err(|error| unreadable(&error, side))?;
        let connected = connector.connect(host, tcp).await;
        connected.map_err(|error| handshake_failure(&error.to_string(), side))
    }

    fn connector(self) -> Result<TlsConnector, SetupError> {
        if let Some(known) = CONNECTORS.lock().get(&self.key()) {
            return Ok(known.clone());
        }

        let mut builder = native_tls::TlsConnector::builder();
        builder.danger_accept_invalid_certs(!self.checks_chain());
        builder.danger_accept_invalid_hostnames(!self.checks_host());
        builder.disable_built_in_roots(!self.checked_ca().is_empty());
        for root in self.roots()? {
            builder.add_root_certificate(Certificate::from_der(&root)?);
        }
        if let Some(certificate) = self.certificate {
            builder.identity(Identity::from_pkcs12(&certificate.archive()?, "")?);
        }

        let connector = TlsConnector::from(builder.build()?);
        CONNECTORS.lock().insert(self.key(), connector.clone());
        Ok(connector)
    }

    /// Whether the server's certificate must be signed by a trusted authority.
    pub fn checks_chain(&self) -> bool {
        matches!(self.mode, TlsMode::VerifyCa | TlsMode::Verify)
    }

    /// Whether the server's certificate must name its host.
    pub fn checks_host(&self) -> bool {
        self.mode == TlsMode::Verify
    }

    /// The CA text that is in effect; empty if the system's roots are, or none.
    pub fn checked_ca(&self) -> &str {
        if self.checks_chain() {
            self.ca_pem.trim()
        } else {
            ""
        }
    }

    /// The trust anchors of the CA text, in DER.
    pub fn roots(&self) -> Result<Vec<Vec<u8>>, SetupError> {
        match self.checked_ca() {
            "" => Ok(Vec::new()),
            ca_pem => Ok(trust_anchors(ca_pem)?),
        }
    }

    /// Equal for settings that can share a connector.
    pub fn key(&self) -> ConnectorKey {
        let chain = self.certificate.map_or("", ClientCertificate::chain_pem);
        (
            self.checks_chain(),
            self.checks_host(),
            self.checked_ca().to_owned(),
            chain.to_owned(),
        )
    }
}

/// The failure of a CA text that cannot be parsed.
pub fn unreadable(error: &SetupError, side: Side) -> Failure {
    Failure::new(certificate_refused(side), format!("the CA text: {error}"))
}

/// The kind of an error of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsErrorKind {
    /// The server's certificate is not trusted.
    CertificateRefused,
    /// The ends have no protocol version or cipher in common.
    HandshakeFailed,
    /// The connection has broken.
    Broken,
}

impl TlsErrorKind {
    /// Classifies an error by its text, which is all that the library shows of OpenSSL's reason.
    pub fn of(text: &str) -> Self {
        if text.contains("certificate verify failed") {
            Self::CertificateRefused
        } else if text.contains("SSL routines") && !text.contains("unexpected eof") {
            Self::HandshakeFailed
        } else {
            Self::Broken
        }
    }
}

/// Describes an error of TLS to the user, given the library's text.
pub fn describe_error(text: &str) -> String {
    match TlsErrorKind::of(text) {
        TlsErrorKind::HandshakeFailed => format!(
            "the TLS handshake failed ({text}). Give the server TLS 1.2 or later, or connect unencrypted with `--tls disable`"
        ),
        TlsErrorKind::CertificateRefused | TlsErrorKind::Broken => format!("TLS: {text}"),
    }
}

fn handshake_failure(text: &str, side: Side) -> Failure {
    let code = match TlsErrorKind::of(text) {
        TlsErrorKind::CertificateRefused => certificate_refused(side),
        TlsErrorKind::HandshakeFailed => side.choose(codes::src::TLS_REQUIRED, codes::dst::TLS_REQUIRED),
        TlsErrorKind::Broken => side.choose(codes::src::UNREACHABLE, codes::dst::UNREACHABLE),
    };
    Failure::new(code, describe_error(text))
}

fn certificate_refused(side: Side) -> ErrorCode {
    side.choose(codes::src::CERTIFICATE_REFUSED, codes::dst::CERTIFICATE_REFUSED)
}
