//! The sink that writes to an OceanBase tenant.

pub(crate) mod dialect;

use std::sync::Arc;

use oms_mysql_family::{
    connection::Endpoint,
    sink::{MetaTables, MysqlSink},
};

use crate::OceanBaseDialect;

/// The sink for a tenant in MySQL mode; the endpoint's user names it (`user@tenant#cluster`).
pub fn oceanbase_sink(endpoint: Endpoint) -> MysqlSink {
    MysqlSink::with_dialect(
        endpoint,
        Arc::new(OceanBaseDialect::default()),
        MetaTables::default(),
    )
}
