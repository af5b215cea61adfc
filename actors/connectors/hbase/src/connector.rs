//! The connector of HBase.

use std::sync::Arc;

use oms_connector::{Connector, ConnectorDescriptor, Credentials, Database, server_list};
use oms_core::{Capabilities, Failure, codes};
use oms_proto::v1::{Connection, DataSourceKind};

use crate::{connection::cluster::Endpoint, database::HbaseDatabase};

pub(crate) const PRODUCT: &str = "HBase";

const DESCRIPTOR: ConnectorDescriptor = ConnectorDescriptor {
    kind: DataSourceKind::Hbase,
    capabilities: Capabilities {
        product: PRODUCT,
        cells: true,
        range_changes: true,
        awaits_apply: true,
        is_system_database: |namespace| namespace == "hbase",
        ..Capabilities::NONE
    },
};

/// The connector of HBase.
#[derive(Clone, Copy, Debug)]
pub struct HbaseConnector;

impl Connector for HbaseConnector {
    fn descriptor(&self) -> &ConnectorDescriptor {
        &DESCRIPTOR
    }

    fn open(&self, connection: &Connection, credentials: &Credentials) -> Result<Arc<dyn Database>, Failure> {
        let invalid = |message: &str| Err(Failure::new(codes::api::INVALID_ARGUMENT, message));
        if !credentials.password.expose().is_empty() {
            return invalid("password: hbase is told only the user's name");
        }
        let or = |value: &str, default: &str| if value.is_empty() { default } else { value }.to_owned();
        let parent = or(&connection.zookeeper_path, "/hbase");
        if !parent.starts_with('/') || parent.ends_with('/') || parent.contains([':', ',']) {
            return invalid(
                "zookeeper_path: write it as zookeeper.znode.parent of hbase-site.xml, such as /hbase",
            );
        }
        let quorum = server_list(connection, "a ZooKeeper server")?;
        Ok(Arc::new(HbaseDatabase(Endpoint {
            quorum,
            parent,
            user: or(&connection.user, "omsnode"),
        })))
    }
}
