//! The secrets of a data source.

use oms_core::{Secret, TlsPin};
use oms_proto::v1::Connection;

/// The secrets of a data source. Those that it does not have are empty.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// The account's password; with OAuth the client secret.
    pub password: Secret,
    /// The private key of the client certificate, as PEM.
    pub tls_key: Secret,
    /// The password at the schema registry.
    pub registry_password: Secret,
    /// The login of the data source that `changefeed_kafka` names. It is stored with that one.
    pub changefeed: Option<Box<DataSourceLogin>>,
    /// Whether these secrets may be sent only under TLS, although the mode is `prefer`.
    pub tls_pin: TlsPin,
}

/// The connection settings and credentials of another data source.
#[derive(Clone, Debug)]
pub struct DataSourceLogin {
    /// The connection settings.
    pub connection: Connection,
    /// The data source's secrets.
    pub credentials: Credentials,
}

impl From<Secret> for Credentials {
    /// Only a password.
    fn from(password: Secret) -> Self {
        Self {
            password,
            ..Self::default()
        }
    }
}
