//! The connector of OceanBase.

use std::sync::Arc;

use oms_codec::DbType;
use oms_connector::{
    Connector, Credentials, Database, Descriptor, GrantRequest, SinkSettings, SourceOptions,
};
use oms_core::{Capabilities, Failure, LoopPrevention, Sink, Source};
use oms_mysql::connection::{Endpoint, Flavor};
use oms_mysql_control::{FamilyMember, grants, is_system_database, open};
use oms_plan::MessageOrigin;
use oms_proto::v1::{Connection, DataSourceKind};

use crate::{OceanBaseSink, OceanBaseSource};

const DESCRIPTOR: Descriptor = Descriptor {
    kind: DataSourceKind::Oceanbase,
    feature_level: 1,
    capabilities: Capabilities {
        product: "OceanBase",
        net_changes: true,
        as_of_reads: true,
        ddl_replication: true,
        loop_prevention: LoopPrevention::Journal,
        is_system_database,
        ..Capabilities::NONE
    },
};

/// The connector of OceanBase in MySQL mode, seekdb included.
#[derive(Clone, Copy, Debug)]
pub struct OceanBaseConnector;

impl Connector for OceanBaseConnector {
    fn descriptor(&self) -> &Descriptor {
        &DESCRIPTOR
    }

    fn open(&self, connection: &Connection, credentials: &Credentials) -> Result<Arc<dyn Database>, Failure> {
        open(Arc::new(Self), connection, &credentials.password)
    }

    fn grants(&self, request: &GrantRequest) -> Option<Vec<String>> {
        Some(grants(Flavor::OceanBase, request))
    }
}

impl FamilyMember for OceanBaseConnector {
    fn flavor(&self) -> Flavor {
        Flavor::OceanBase
    }

    fn source(
        &self,
        endpoint: Endpoint,
        _: Option<Endpoint>,
        options: SourceOptions,
    ) -> Result<Arc<dyn Source>, Failure> {
        let mut source = OceanBaseSource::new(endpoint, options.tables);
        if let Some(position) = &options.as_of {
            source = source.reading_as_of(position)?;
        }
        if let Some(filter) = &options.loop_filter {
            source = source.leaving_out(filter.project());
        }
        Ok(Arc::new(source))
    }

    fn sink(&self, endpoint: Endpoint, settings: SinkSettings) -> Arc<dyn Sink> {
        let sink = OceanBaseSink::new(endpoint).with_lookup_indexes(settings.lookup_indexes);
        Arc::new(if settings.bidirectional {
            sink.journaling()
        } else {
            sink
        })
    }

    fn message_origin(&self, endpoint: &Endpoint) -> MessageOrigin {
        MessageOrigin {
            db_type: DbType::ObMysql,
            mariadb: false,
            tenant: tenant(&endpoint.user),
        }
    }
}

/// The tenant of OceanBase that the account belongs to: `user@tenant#cluster`, or `cluster:tenant:user`.
fn tenant(user: &str) -> Option<String> {
    let tenant = match user.split_once('@') {
        Some((_, rest)) => rest.split('#').next(),
        None => user.split(':').nth(1),
    };
    tenant
        .filter(|t| !t.is_empty() && !t.contains('.'))
        .map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_name_the_tenant_that_they_come_from() {
        for user in ["oms@trade#east", "oms@trade", "east:trade:oms"] {
            assert_eq!(tenant(user).as_deref(), Some("trade"), "{user}");
        }
        assert_eq!(tenant("root"), None);
    }
}
