//! The connector of Kafka.

use std::sync::Arc;

use async_trait::async_trait;
use oms_connector::{Connector, Database, Descriptor, Queue, server_list};
use oms_core::{
    Capabilities, Failure, Mapping, MessageSection, MessageSink, PrecheckItem, SchemaRegistry, Secret, codes,
};
use oms_plan::creates_topics;
use oms_proto::v1::{Connection, DataSourceKind, ProjectSpec, SaslMechanism, ServerFacts, TlsMode};

use super::{KafkaSink, precheck};
use crate::{KafkaSettings, Mechanism, Sasl, Tls};

const DESCRIPTOR: Descriptor = Descriptor {
    kind: DataSourceKind::Kafka,
    feature_level: 4,
    capabilities: Capabilities {
        product: "Kafka",
        messages: Some(MessageSection::Kafka),
        ..Capabilities::NONE
    },
};

/// The connector of Kafka.
#[derive(Clone, Copy, Debug)]
pub struct KafkaConnector;

impl Connector for KafkaConnector {
    fn descriptor(&self) -> &Descriptor {
        &DESCRIPTOR
    }

    fn open(&self, connection: &Connection, password: &Secret) -> Result<Arc<dyn Database>, Failure> {
        check(connection)?;
        Ok(Arc::new(Cluster(settings(connection, password)?)))
    }
}

struct Cluster(KafkaSettings);

impl Cluster {
    fn client(&self) -> KafkaSink {
        KafkaSink::new(self.0.clone())
    }
}

#[async_trait]
impl Database for Cluster {
    async fn probe(&self) -> Result<ServerFacts, Failure> {
        let facts = self.client().look().await?;
        Ok(ServerFacts {
            version: format!("{} brokers", facts.brokers),
            flavor: DESCRIPTOR.capabilities.product.to_owned(),
            ..ServerFacts::default()
        })
    }

    fn as_queue(&self) -> Option<&dyn Queue> {
        Some(self)
    }
}

#[async_trait]
impl Queue for Cluster {
    fn sink(&self, _: &ProjectSpec) -> Arc<dyn MessageSink> {
        Arc::new(self.client())
    }

    fn schema_registry(&self, spec: &ProjectSpec) -> Result<Option<Arc<dyn SchemaRegistry>>, Failure> {
        match spec.kafka.as_ref().filter(|options| !options.registry.is_empty()) {
            Some(options) => Ok(Some(Arc::new(self.client().registry(&options.registry)?))),
            None => Ok(None),
        }
    }

    async fn precheck(&self, spec: &ProjectSpec, tables: Vec<Mapping>) -> Vec<PrecheckItem> {
        let options = spec.kafka.clone().unwrap_or_default();
        precheck::items(&self.client(), &options, tables, creates_topics(spec, &options)).await
    }
}

/// What only a Kafka cluster's connection can have wrong.
fn check(connection: &Connection) -> Result<(), Failure> {
    let invalid = |words: String| Err(Failure::new(codes::api::INVALID_ARGUMENT, words));
    if connection.tls() == TlsMode::Prefer {
        return invalid(
            "tls: brokers have ports with and without encryption; say disable, require or verify".to_owned(),
        );
    }
    if connection.user.is_empty() && connection.sasl() != SaslMechanism::Unspecified {
        return invalid("sasl: a mechanism needs a user".to_owned());
    }
    if !connection.database.is_empty() {
        return invalid("database: kafka has none".to_owned());
    }
    Ok(())
}

/// How long a Kafka transaction may take before its brokers give it up: one that does not fit into memory is sent in one.
const TRANSACTION_MS: u32 = 600_000;

/// The settings of a Kafka cluster's connection.
fn settings(connection: &Connection, password: &Secret) -> Result<KafkaSettings, Failure> {
    let mut settings = KafkaSettings::new(server_list(connection, "a broker")?.join(","));
    settings.transaction_timeout_ms = TRANSACTION_MS;
    settings.tls = match connection.tls() {
        TlsMode::Unspecified | TlsMode::Disable | TlsMode::Prefer => None,
        TlsMode::Require => Some(Tls {
            unchecked: true,
            any_host: true,
            ca_pem: None,
        }),
        TlsMode::Verify => Some(Tls {
            ca_pem: (!connection.tls_ca_pem.is_empty()).then(|| connection.tls_ca_pem.clone()),
            ..Tls::default()
        }),
    };
    settings.sasl = (!connection.user.is_empty()).then(|| Sasl {
        mechanism: match connection.sasl() {
            SaslMechanism::Plain => Mechanism::Plain,
            SaslMechanism::ScramSha256 => Mechanism::ScramSha256,
            SaslMechanism::ScramSha512 | SaslMechanism::Unspecified => Mechanism::ScramSha512,
        },
        user: connection.user.clone(),
        password: password.expose().to_owned(),
    });
    Ok(settings)
}
