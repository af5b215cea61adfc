//! The connector of TiDB.

use std::sync::Arc;

use oms_connector::{
    AccountRole, Connector, ConnectorDescriptor, ConnectorRegistry, Credentials, Database, GrantRequest,
    SinkSettings, SourceOptions,
};
use oms_core::{Capabilities, Failure, Sink, Source};
use oms_mysql_family::{
    connection::{Endpoint, Flavor},
    precheck::account_name,
    sink::{MetaTables, MysqlSink},
};
use oms_mysql_family_control::{MysqlFamilyMember, is_system_database};
use oms_plan::MessageOrigin;
use oms_proto::v1::{self, Connection, DataSourceKind};
use oms_sql::quote_identifier;

use crate::{capture::changefeed::Changefeed, database::TidbDatabase, sink::TidbDialect, source::TidbSource};

const DESCRIPTOR: ConnectorDescriptor = ConnectorDescriptor {
    kind: DataSourceKind::Tidb,
    capabilities: Capabilities {
        product: "TiDB",
        as_of_reads: true,
        upserts: true,
        seek_by_position: true,
        ddl_replication: true,
        is_system_database: |name| is_system_database(name) || name.eq_ignore_ascii_case("inspection_schema"),
        ..Capabilities::NONE
    },
};

/// The connector of TiDB.
#[derive(Clone, Copy, Debug)]
pub struct TidbConnector;

impl Connector for TidbConnector {
    fn protocol(&self) -> DataSourceKind {
        DataSourceKind::Mysql
    }

    fn descriptor(&self) -> &ConnectorDescriptor {
        &DESCRIPTOR
    }

    fn open(&self, connection: &Connection, credentials: &Credentials) -> Result<Arc<dyn Database>, Failure> {
        let record = v1::DataSource {
            connection: Some(connection.clone()),
            ..Default::default()
        };
        let family = ConnectorRegistry(&[&SqlLayer]).open(record, credentials.clone())?;
        let (sql, changefeed) = (
            SqlLayer.open(connection, credentials)?,
            Changefeed::from_connection(connection, credentials)?,
        );
        Ok(Arc::new(TidbDatabase::new(family, sql, changefeed)?))
    }

    fn grants(&self, request: &GrantRequest) -> Option<Vec<String>> {
        let settings = "SELECT ON `mysql`.`tidb`";
        let checkpoints = "SELECT, INSERT, UPDATE, DELETE, CREATE ON `omsnode_meta`.*";
        let (privileges, others) = match request.role {
            // Switching back raises AUTO_INCREMENT counters by ALTER.
            _ if request.switches_over => (
                "SELECT, INSERT, UPDATE, DELETE, ALTER, SHOW VIEW",
                vec![settings, checkpoints, "PROCESS ON *.*"],
            ),
            AccountRole::Source => ("SELECT, SHOW VIEW", vec![settings]),
            AccountRole::Destination => ("SELECT, INSERT, UPDATE, DELETE", vec![checkpoints]),
            AccountRole::Site => return None,
        };
        let databases = request.databases.iter();
        let own = databases.map(|database| format!("{privileges} ON {}.*", quote_identifier(database)));
        let account = account_name(&request.account);
        let all = own.chain(others.into_iter().map(str::to_owned));
        Some(all.map(|what| format!("GRANT {what} TO {account};")).collect())
    }
}

/// TiDB without its changefeed: a member of the MySQL family.
#[derive(Clone, Copy, Debug)]
struct SqlLayer;

impl Connector for SqlLayer {
    fn descriptor(&self) -> &ConnectorDescriptor {
        &DESCRIPTOR
    }

    fn open(&self, connection: &Connection, credentials: &Credentials) -> Result<Arc<dyn Database>, Failure> {
        oms_mysql_family_control::open(Arc::new(Self), connection, credentials)
    }
}

impl MysqlFamilyMember for SqlLayer {
    fn descriptor(&self) -> &ConnectorDescriptor {
        &DESCRIPTOR
    }

    fn flavor(&self) -> Flavor {
        Flavor::TiDb
    }

    fn source(
        &self,
        endpoint: Endpoint,
        _: Option<Endpoint>,
        options: SourceOptions,
    ) -> Result<Arc<dyn Source>, Failure> {
        Ok(Arc::new(TidbSource::new(endpoint, None, options)?))
    }

    fn sink(&self, endpoint: Endpoint, settings: SinkSettings) -> Arc<dyn Sink> {
        Arc::new(
            MysqlSink::with_dialect(endpoint, Arc::new(TidbDialect), MetaTables::default())
                .with_collator(settings.collator),
        )
    }

    fn ddl_translator(&self) -> fn(String) -> String {
        |shown| crate::schema::translate(&shown, "table").text
    }

    fn message_origin(&self, _: &Endpoint) -> MessageOrigin {
        MessageOrigin::default()
    }
}
