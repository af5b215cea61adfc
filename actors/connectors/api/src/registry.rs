//! The registry of the connectors compiled into a binary: validates data source settings and opens data sources.

use oms_core::{Failure, codes};
use oms_proto::v1::{self, Connection, DataSourceKind};

use crate::{Connector, ConnectorDescriptor, Credentials, DataSource, GrantRequest};

/// The connectors of a binary, one for each kind.
#[derive(Clone, Copy)]
pub struct ConnectorRegistry(pub &'static [&'static dyn Connector]);

impl ConnectorRegistry {
    fn connector(self, kind: DataSourceKind) -> Result<&'static dyn Connector, Failure> {
        let found = self.0.iter().find(|c| c.descriptor().kind == kind);
        found.copied().ok_or_else(|| {
            let known: Vec<&str> = self.0.iter().map(|c| c.descriptor().kind.name()).collect();
            invalid(format!(
                "the kind is missing or not known here: one of {}",
                known.join(", ")
            ))
        })
    }

    /// Returns the descriptor of a kind.
    ///
    /// # Errors
    /// `OMS-API-0001` for a kind without a connector.
    pub fn descriptor(self, kind: DataSourceKind) -> Result<&'static ConnectorDescriptor, Failure> {
        self.connector(kind).map(Connector::descriptor)
    }

    /// Returns the descriptor of a data source.
    ///
    /// # Errors
    /// `OMS-API-0001` for a kind without a connector, and for a way to capture that the kind does not have.
    pub fn descriptor_of(self, connection: &Connection) -> Result<&'static ConnectorDescriptor, Failure> {
        let connector = self.connector(connection.kind())?;
        let capture = connection.capture.try_into().ok();
        capture
            .and_then(|capture| connector.descriptor_with(capture))
            .ok_or_else(|| {
                let kind = connection.kind().name();
                invalid(format!(
                    "capture: {kind} has no such way to capture; leave it out"
                ))
            })
    }

    /// The kind of the tenants that OCP lists; unspecified without its connector.
    pub fn kind_listed_by_ocp(self) -> DataSourceKind {
        let found = self.0.iter().find(|connector| connector.is_listed_by_ocp());
        found
            .map(|connector| connector.descriptor().kind)
            .unwrap_or_default()
    }

    /// The statements that give an account of this kind what it needs.
    ///
    /// # Errors
    /// `OMS-API-0001` for a kind without a connector, or without such statements.
    pub fn grants(self, kind: DataSourceKind, request: &GrantRequest) -> Result<Vec<String>, Failure> {
        let statements = self.connector(kind)?.grants(request);
        statements.ok_or_else(|| invalid(format!("{} has no GRANT statements", kind.name())))
    }

    /// As [`Connector::protocol`]. A kind without a connector has its own.
    pub fn protocol(self, kind: DataSourceKind) -> DataSourceKind {
        self.connector(kind).map_or(kind, Connector::protocol)
    }

    /// As [`Connector::writable_statement`].
    pub fn writable_statement(self, connection: &Connection) -> Option<String> {
        self.connector(connection.kind())
            .ok()?
            .writable_statement(connection)
    }

    /// Checks the settings of a data source and opens it. Connects to nothing.
    ///
    /// # Errors
    /// `OMS-API-0001` for a kind without a connector, and for settings that the kind cannot have.
    pub fn open(self, record: v1::DataSource, credentials: Credentials) -> Result<DataSource, Failure> {
        let connection = record.connection.clone().unwrap_or_default();
        if connection.host.trim().is_empty() {
            return Err(invalid("the host is empty".to_owned()));
        }
        if !(1..=u32::from(u16::MAX)).contains(&connection.port) {
            return Err(invalid(format!("{} is not a port: 1 to 65535", connection.port)));
        }
        let connector = self.connector(connection.kind())?;
        let descriptor = *self.descriptor_of(&connection)?;
        connection.check_settings().map_err(invalid)?;
        if connection.tls_cert_pem.is_empty() != credentials.tls_key.expose().is_empty() {
            return Err(invalid(
                "a client certificate and its key come together: give both --tls-cert and --tls-key"
                    .to_owned(),
            ));
        }
        if !connection.tls_cert_pem.is_empty() {
            check_certificate(&connection, credentials.tls_key.expose())
                .map_err(|why| invalid(why.to_owned()))?;
        }
        if connection.registry_user.is_empty() && !credentials.registry_password.expose().is_empty() {
            return Err(invalid("registry_password: needs a registry_user".to_owned()));
        }
        Ok(DataSource {
            database: connector.open(&connection, &credentials)?,
            record,
            credentials,
            descriptor,
        })
    }
}

fn check_certificate(connection: &v1::Connection, key: &str) -> Result<(), &'static str> {
    if matches!(connection.tls(), v1::TlsMode::Unspecified | v1::TlsMode::Disable) {
        Err("tls_cert_pem: a client certificate needs --tls verify or require")
    } else if connection.tls_cert_pem.contains("PRIVATE KEY") {
        // Certificates are shown to whoever may see the data source.
        Err(
            "tls_cert_pem: holds a private key; give certificates with --tls-cert and the key with --tls-key, each in a file of its own",
        )
    } else if !connection.tls_cert_pem.contains("-----BEGIN CERTIFICATE-----") {
        Err("tls_cert_pem: holds no PEM certificate")
    } else if key.contains("BEGIN ENCRYPTED") || key.contains("4,ENCRYPTED") {
        Err("tls_key_pem: is encrypted; decrypt it with `openssl pkey -in FILE`")
    } else if !key.contains("PRIVATE KEY-----") {
        Err("tls_key_pem: holds no PEM private key")
    } else {
        Ok(())
    }
}

fn invalid(detail: String) -> Failure {
    Failure::new(codes::api::INVALID_ARGUMENT, detail)
}
