//! The connector of PostgreSQL.

use std::sync::Arc;

use oms_connector::{Connector, ConnectorDescriptor, Credentials, Database, GrantRequest};
use oms_core::{Capabilities, Failure, LoopPrevention, META_DATABASE, codes};
use oms_proto::v1::{self, Connection, DataSourceKind};
use oms_session::pool::SessionPool;
use oms_session::tls::ClientCertificate;

use crate::{
    connection::{Endpoint, TlsMode},
    database::PostgresDatabase,
    grants::grants,
    sql,
};

const DESCRIPTOR: ConnectorDescriptor = ConnectorDescriptor {
    kind: DataSourceKind::Postgres,
    capabilities: Capabilities {
        product: "PostgreSQL",
        column_changes: true,
        converts_values: true,
        logs_truncate: true,
        omits_unchanged: true,
        needs_slot: true,
        seek_by_position: true,
        write_freeze: true,
        loop_prevention: LoopPrevention::LogMarker,
        is_system_database: is_system_schema,
        ..Capabilities::NONE
    },
};

pub(crate) fn is_system_schema(name: &str) -> bool {
    let others = [
        "information_schema",
        "gp_toolkit",
        META_DATABASE,
        crate::capture::key_guard::NAME,
    ];
    name.starts_with("pg_") || others.contains(&name)
}

/// The connector of PostgreSQL and Greenplum.
#[derive(Clone, Copy, Debug)]
pub struct PostgresConnector;

impl Connector for PostgresConnector {
    fn descriptor(&self) -> &ConnectorDescriptor {
        &DESCRIPTOR
    }

    fn open(&self, connection: &Connection, credentials: &Credentials) -> Result<Arc<dyn Database>, Failure> {
        let password = &credentials.password;
        let invalid = |detail: String| Failure::new(codes::api::INVALID_ARGUMENT, detail);
        if connection.database.is_empty() {
            return Err(invalid(
                "PostgreSQL needs a database: end the URL with /DATABASE, or give --database".to_owned(),
            ));
        }
        let mut endpoint = Endpoint {
            host: connection.host.trim().to_owned(),
            port: connection
                .port
                .try_into()
                .map_err(|_| invalid(format!("{} is not a port", connection.port)))?,
            user: connection.user.clone(),
            password: password.clone(),
            database: connection.database.clone(),
            tls: match connection.tls() {
                v1::TlsMode::Unspecified | v1::TlsMode::Disable => TlsMode::Disable,
                v1::TlsMode::Prefer => TlsMode::Prefer,
                v1::TlsMode::Require => TlsMode::Require,
                v1::TlsMode::VerifyCa => TlsMode::VerifyCa,
                v1::TlsMode::Verify => TlsMode::Verify,
            },
            tls_ca_pem: connection.tls_ca_pem.clone(),
            tls_certificate: ClientCertificate::from_pem(&connection.tls_cert_pem, &credentials.tls_key)?,
            tls_pin: credentials.tls_pin.clone(),
            values: Arc::default(),
            pool: SessionPool::default(),
        };
        endpoint.pool = SessionPool::shared(endpoint.pool_key());
        Ok(Arc::new(PostgresDatabase { endpoint }))
    }

    fn grants(&self, request: &GrantRequest) -> Option<Vec<String>> {
        grants(request)
    }

    fn writable_statement(&self, connection: &Connection) -> Option<String> {
        Some(format!(
            "SET default_transaction_read_only = off; ALTER DATABASE {} RESET default_transaction_read_only;",
            sql::identifier(&connection.database)
        ))
    }
}
