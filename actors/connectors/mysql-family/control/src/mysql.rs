//! The connectors of MySQL and MariaDB.

use std::sync::Arc;

use oms_connector::{
    Connector, ConnectorDescriptor, Credentials, Database, GrantRequest, SinkSettings, SourceOptions,
};
use oms_core::{Capabilities, Failure, LoopPrevention, Sink, Source};
use oms_mysql_family::{
    MysqlSource,
    capture::{CaptureOptions, OwnWrites},
    connection::{Endpoint, Flavor},
    sink::MysqlSink,
};
use oms_plan::MessageOrigin;
use oms_proto::v1::{Connection, DataSourceKind};

use crate::{MysqlFamilyMember, grants, is_system_database, open};

/// The connector of MySQL.
pub const MYSQL: MysqlConnector = MysqlConnector::new(DataSourceKind::Mysql, Flavor::Mysql, "MySQL");

/// The connector of MariaDB.
pub const MARIADB: MysqlConnector = MysqlConnector::new(DataSourceKind::Mariadb, Flavor::MariaDb, "MariaDB");

/// The connector of a server with a binary log.
#[derive(Clone, Copy, Debug)]
pub struct MysqlConnector {
    descriptor: ConnectorDescriptor,
    flavor: Flavor,
}

impl MysqlConnector {
    const fn new(kind: DataSourceKind, flavor: Flavor, product: &'static str) -> Self {
        let descriptor = ConnectorDescriptor {
            kind,
            capabilities: Capabilities {
                product,
                seek_by_time: true,
                seek_by_position: true,
                shared_log: true,
                ddl_replication: true,
                executes_ddl: true,
                logs_ddl_comments: true,
                loop_prevention: LoopPrevention::LogMarker,
                replica_lag: true,
                write_freeze: true,
                is_system_database,
                ..Capabilities::NONE
            },
        };
        Self { descriptor, flavor }
    }
}

impl Connector for MysqlConnector {
    fn protocol(&self) -> DataSourceKind {
        DataSourceKind::Mysql
    }

    fn descriptor(&self) -> &ConnectorDescriptor {
        &self.descriptor
    }

    fn open(&self, connection: &Connection, credentials: &Credentials) -> Result<Arc<dyn Database>, Failure> {
        open(Arc::new(*self), connection, credentials)
    }

    fn grants(&self, request: &GrantRequest) -> Option<Vec<String>> {
        Some(grants(self.flavor, request))
    }

    fn writable_statement(&self, _connection: &Connection) -> Option<String> {
        // This also switches `super_read_only` off.
        Some("SET GLOBAL read_only = OFF;".to_owned())
    }
}

impl MysqlFamilyMember for MysqlConnector {
    fn descriptor(&self) -> &ConnectorDescriptor {
        &self.descriptor
    }

    fn flavor(&self) -> Flavor {
        self.flavor
    }

    fn source(
        &self,
        endpoint: Endpoint,
        standby: Option<Endpoint>,
        options: SourceOptions,
    ) -> Result<Arc<dyn Source>, Failure> {
        let capture = CaptureOptions {
            server_id: options.reader_id,
            refuse_partial_rows: !options.partial_rows,
            coordinates: options.coordinates,
            own_writes: options.loop_filter.map(OwnWrites),
            ..CaptureOptions::default()
        };
        let mut source = MysqlSource::new(endpoint, capture)
            .captured_from(options.as_of)
            .with_log_scope(options.log_scope)
            .capturing(&options.tables.databases());
        if let Some(standby) = standby {
            source = source.reading_standby(standby);
        }
        Ok(Arc::new(if options.lock_tables {
            source.locking_tables()
        } else {
            source
        }))
    }

    fn sink(&self, endpoint: Endpoint, settings: SinkSettings) -> Arc<dyn Sink> {
        Arc::new(
            MysqlSink::new(endpoint)
                .with_lookup_indexes(settings.lookup_indexes)
                .protecting_other_rows(settings.protects_other_rows, settings.with_kept_rows)
                .with_collator(settings.collator),
        )
    }

    fn message_origin(&self, _: &Endpoint) -> MessageOrigin {
        MessageOrigin {
            mariadb: self.flavor == Flavor::MariaDb,
            ..MessageOrigin::default()
        }
    }
}
