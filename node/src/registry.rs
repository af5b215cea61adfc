//! The registry of connectors linked into this binary. No other file of the node names their crates.

use oms_connector::ConnectorRegistry;

/// The connectors of this binary.
pub const CONNECTORS: ConnectorRegistry = ConnectorRegistry(&[
    &oms_mysql_family_control::MYSQL,
    &oms_mysql_family_control::MARIADB,
    &oms_oceanbase::OceanBaseConnector,
    &oms_postgres::PostgresConnector,
    &oms_tidb::TidbConnector,
    &oms_hbase::HbaseConnector,
    &oms_kafka::KafkaConnector,
    &oms_rocketmq::RocketmqConnector,
]);

#[cfg(test)]
mod tests {
    use oms_connector::Credentials;
    use oms_meta::capabilities_of;
    use oms_proto::{
        meta::DataSourceRecord,
        v1::{Connection, DataSource, DataSourceKind},
    };

    use super::*;
    use crate::daemon::wiring::stored_capabilities;

    #[test]
    fn every_kind_has_a_connector_whose_roles_are_its_capabilities() {
        assert_eq!(CONNECTORS.0.len(), DataSourceKind::NAMES.len());
        for name in DataSourceKind::NAMES {
            let kind = DataSourceKind::from_name(name).unwrap();
            let record = DataSource {
                connection: Some(Connection {
                    kind: kind as i32,
                    database: kind
                        .conventions()
                        .schema
                        .map(|_| "shop".to_owned())
                        .unwrap_or_default(),
                    host: "h".into(),
                    port: 1,
                    ..Default::default()
                }),
                ..Default::default()
            };
            let opened = CONNECTORS.open(record.clone(), Credentials::default()).unwrap();
            let (descriptor, capabilities) = (opened.descriptor(), opened.capabilities());
            assert_eq!(
                opened.as_queue().is_ok(),
                capabilities.messages.is_some(),
                "{name}"
            );
            assert_eq!(opened.write_freeze().is_ok(), capabilities.write_freeze, "{name}");
            // Records of release 0.1.0 have no capabilities.
            if ["mysql", "mariadb", "oceanbase", "kafka", "rocketmq"].contains(name) {
                let old = DataSourceRecord {
                    public: Some(record),
                    ..Default::default()
                };
                assert_eq!(capabilities_of(&old), stored_capabilities(descriptor), "{name}");
            }
        }
    }
}
