//! What a stored data source can do. The state machine cannot ask a connector: replicas of different versions must agree.

use oms_proto::{
    meta::{DataSourceCapabilities, DataSourceRecord},
    v1::DataSourceKind,
};

/// From this feature level on, records of data sources have their capabilities.
pub const RECORDS_CAPABILITIES: u32 = 7;

/// The capabilities of a record. One that has none was written below [`RECORDS_CAPABILITIES`], so is of a kind of that time.
pub fn capabilities_of(record: &DataSourceRecord) -> DataSourceCapabilities {
    if let Some(recorded) = &record.capabilities {
        return recorded.clone();
    }
    let connection = record.public.as_ref().and_then(|p| p.connection.as_ref());
    let (product, feature_level, messages, net_changes) = match connection.map(|c| c.kind()) {
        Some(DataSourceKind::Oceanbase) => ("OceanBase", 1, false, true),
        Some(DataSourceKind::Kafka) => ("Kafka", 4, true, false),
        Some(DataSourceKind::Rocketmq) => ("RocketMQ", 6, true, false),
        Some(DataSourceKind::Mariadb) => ("MariaDB", 1, false, false),
        _ => ("MySQL", 1, false, false),
    };
    DataSourceCapabilities {
        product: product.to_owned(),
        feature_level,
        messages,
        net_changes,
        write_freeze: !messages && !net_changes,
    }
}
