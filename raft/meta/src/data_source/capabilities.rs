//! The capabilities of a stored data source. The state machine cannot ask a connector for them, because replicas of
//! different versions must agree.

use oms_proto::{
    meta::{DataSourceCapabilities, DataSourceRecord},
    v1::DataSourceKind,
};

/// The capabilities of a record. One that has none was written before feature level 7, so is of a kind of that time.
pub fn capabilities_of(record: &DataSourceRecord) -> DataSourceCapabilities {
    if let Some(recorded) = &record.capabilities {
        return recorded.clone();
    }
    let connection = record
        .public
        .as_ref()
        .and_then(|public| public.connection.as_ref());
    let (product, messages, net_changes) = match connection.map(|connection| connection.kind()) {
        Some(DataSourceKind::Oceanbase) => ("OceanBase", false, true),
        Some(DataSourceKind::Kafka) => ("Kafka", true, false),
        Some(DataSourceKind::Rocketmq) => ("RocketMQ", true, false),
        Some(DataSourceKind::Mariadb) => ("MariaDB", false, false),
        _ => ("MySQL", false, false),
    };
    DataSourceCapabilities {
        product: product.to_owned(),
        messages,
        net_changes,
        write_freeze: !messages && !net_changes,
        ..Default::default()
    }
}

/// Whether anti-entropy can correct its rows. Records do not store this, so it is derived from the kind.
pub(crate) fn takes_corrections(record: &DataSourceRecord) -> bool {
    let connection = record
        .public
        .as_ref()
        .and_then(|public| public.connection.as_ref());
    matches!(
        connection.map(|connection| connection.kind()),
        None | Some(DataSourceKind::Mysql | DataSourceKind::Mariadb | DataSourceKind::Oceanbase)
    )
}
