//! The connector of RocketMQ.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use oms_connector::{Connector, ConnectorDescriptor, Credentials, Database, Queue, server_list};
use oms_core::{Capabilities, Failure, MessageSection, MessageSink, PrecheckItem, Secret, TableNameMapping};
use oms_plan::{as_kafka_options, creates_topics, resolved_rocketmq};
use oms_proto::v1::{Connection, DataSourceKind, ProjectSpec, RocketmqOptions, ServerFacts};

use crate::{Account, RocketmqSettings, RocketmqSink, precheck};

/// OMS appends this to a tag.
const TAG_SUFFIX: &str = "_tag";

const DESCRIPTOR: ConnectorDescriptor = ConnectorDescriptor {
    kind: DataSourceKind::Rocketmq,
    capabilities: Capabilities {
        product: "RocketMQ",
        messages: Some(MessageSection::Rocketmq),
        ..Capabilities::NONE
    },
};

/// The connector of RocketMQ.
#[derive(Clone, Copy, Debug)]
pub struct RocketmqConnector;

impl Connector for RocketmqConnector {
    fn descriptor(&self) -> &ConnectorDescriptor {
        &DESCRIPTOR
    }

    fn open(&self, connection: &Connection, credentials: &Credentials) -> Result<Arc<dyn Database>, Failure> {
        let password = &credentials.password;
        Ok(Arc::new(RocketmqDatabase(settings(connection, password)?)))
    }
}

struct RocketmqDatabase(RocketmqSettings);

impl RocketmqDatabase {
    fn client(&self, options: &RocketmqOptions) -> RocketmqSink {
        let options = resolved_rocketmq(options);
        let mut settings = self.0.clone();
        if !options.tag.is_empty() {
            settings.tag = format!("{}{TAG_SUFFIX}", options.tag);
        }
        settings.producer_group = options.producer_group;
        settings.send_timeout = Duration::from_millis(options.send_timeout_ms.into());
        RocketmqSink::new(&settings)
    }
}

#[async_trait]
impl Database for RocketmqDatabase {
    async fn probe(&self) -> Result<ServerFacts, Failure> {
        let facts = RocketmqSink::new(&self.0).look().await?;
        Ok(ServerFacts {
            version: match facts.version {
                Some(version) => format!("{version}, {} brokers", facts.brokers),
                None => format!("{} brokers", facts.brokers),
            },
            flavor: DESCRIPTOR.capabilities.product.to_owned(),
            ..ServerFacts::default()
        })
    }

    fn as_queue(&self) -> Option<&dyn Queue> {
        Some(self)
    }
}

#[async_trait]
impl Queue for RocketmqDatabase {
    fn sink(&self, spec: &ProjectSpec) -> Arc<dyn MessageSink> {
        Arc::new(self.client(&spec.rocketmq.clone().unwrap_or_default()))
    }

    fn may_forget_checkpoints(&self) -> bool {
        true
    }

    async fn precheck(&self, spec: &ProjectSpec, tables: Vec<TableNameMapping>) -> Vec<PrecheckItem> {
        let options = spec.rocketmq.clone().unwrap_or_default();
        let creates = creates_topics(spec, &as_kafka_options(&options));
        precheck::items(&self.client(&options), &options, tables, creates).await
    }
}

/// The settings of a RocketMQ cluster's connection.
fn settings(connection: &Connection, password: &Secret) -> Result<RocketmqSettings, Failure> {
    let mut settings = RocketmqSettings::new(server_list(connection, "a name server")?);
    settings.account = (!connection.user.is_empty()).then(|| Account {
        access_key: connection.user.clone(),
        secret_key: password.expose().to_owned(),
    });
    Ok(settings)
}
