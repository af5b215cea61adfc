//! Connection settings of a Kafka cluster.

use oms_core::Secret;
use oms_proto::v1::MessageCompression;

/// Connection settings of a Kafka cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaSettings {
    /// `host:port` of some brokers, separated by commas.
    pub bootstrap: String,
    /// Encryption; `None`: none.
    pub tls: Option<Tls>,
    /// SASL credentials; `None`: no SASL login.
    pub sasl: Option<Sasl>,
    /// OAuth credentials, instead of `sasl`.
    pub oauth: Option<OAuth>,
    /// The client certificate; needs `tls`.
    pub certificate: Option<ClientCertificate>,
    /// Certificates of authorities, as PEM, that are trusted beside the system's at token endpoints and schema registries.
    pub https_ca_pem: Option<String>,
    /// Credentials for a schema registry.
    pub registry_login: Option<RegistryLogin>,
    /// How producers compress.
    pub compression: MessageCompression,
    /// `None`: the brokers have transactions.
    pub old_brokers: Option<OldBrokers>,
    /// After how many milliseconds a transaction that nobody ends is ended by the brokers.
    pub transaction_timeout_ms: u32,
}

/// TLS settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    /// Certificates of the authorities to trust, as PEM; `None`: the system's.
    pub ca_pem: Option<String>,
    /// Whether the broker's name need not be in its certificate.
    pub any_host: bool,
    /// Whether anybody's certificate will do: encryption only.
    pub unchecked: bool,
}

/// A client of an OAuth 2.0 token endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OAuth {
    /// The endpoint.
    pub token_url: String,
    /// The requested scope; empty: the client's default.
    pub scope: String,
    /// The client.
    pub client_id: String,
    /// The client's secret.
    pub client_secret: Secret,
}

/// Our side of mutual TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    /// The certificate and its intermediate ones, as PEM.
    pub chain_pem: String,
    /// The certificate's private key, as PEM.
    pub key_pem: Secret,
}

/// Basic authentication at one schema registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryLogin {
    /// The only address to which it is sent.
    pub address: String,
    /// The account.
    pub user: String,
    /// The user's password.
    pub password: Secret,
}

/// Brokers without transactions and headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldBrokers {
    /// These brokers cannot be asked what they can do, nor to create or delete a topic.
    V0_9,
    /// These brokers cannot be asked for settings.
    V0_10,
}

/// SASL credentials.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
// Without the password.
#[debug("Sasl({:?}, {})", self.mechanism, self.user)]
pub struct Sasl {
    /// The SASL mechanism.
    pub mechanism: Mechanism,
    /// The account.
    pub user: String,
    /// The user's password.
    pub password: String,
}

/// The SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// The password in plain text.
    Plain,
    /// By a challenge. Needs the feature `tls`, whose library computes it.
    ScramSha256,
    /// By a challenge. Needs the feature `tls`, whose library computes it.
    ScramSha512,
}

impl KafkaSettings {
    /// Brokers that ask nothing.
    pub fn new(bootstrap: impl Into<String>) -> Self {
        Self {
            bootstrap: bootstrap.into(),
            tls: None,
            sasl: None,
            oauth: None,
            certificate: None,
            https_ca_pem: None,
            registry_login: None,
            compression: MessageCompression::None,
            old_brokers: None,
            transaction_timeout_ms: 60_000,
        }
    }
}
