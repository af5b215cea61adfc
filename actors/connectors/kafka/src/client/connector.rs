//! The connector of Kafka.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use async_trait::async_trait;
use oms_connector::{Connector, ConnectorDescriptor, Credentials, Database, Queue, server_list};
use oms_core::{
    Capabilities, Failure, MessageSection, MessageSink, PrecheckItem, SchemaRegistry, TableNameMapping, codes,
};
use oms_plan::creates_topics;
use oms_proto::v1::{
    Connection, DataSourceKind, KafkaOptions, ProjectSpec, SaslMechanism, ServerFacts, TlsMode,
};

use super::{
    AtLeastOnceSink, KafkaSink,
    connection::{oauth, registry::registry_address},
    precheck,
};
use crate::{ClientCertificate, KafkaSettings, Mechanism, OAuth, OldBrokers, RegistryLogin, Sasl, Tls};

const DESCRIPTOR: ConnectorDescriptor = ConnectorDescriptor {
    kind: DataSourceKind::Kafka,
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
    fn descriptor(&self) -> &ConnectorDescriptor {
        &DESCRIPTOR
    }

    fn open(&self, connection: &Connection, credentials: &Credentials) -> Result<Arc<dyn Database>, Failure> {
        check(connection)?;
        Ok(Arc::new(KafkaDatabase(settings(connection, credentials)?)))
    }
}

struct KafkaDatabase(KafkaSettings);

impl KafkaDatabase {
    fn client(&self) -> KafkaSink {
        KafkaSink::new(self.0.clone())
    }
}

#[async_trait]
impl Database for KafkaDatabase {
    async fn probe(&self) -> Result<ServerFacts, Failure> {
        let client = self.client();
        let facts = client.look().await?;
        if self.0.old_brokers.is_none() {
            facts.require_transactions()?;
        }
        if let Some(login) = &self.0.registry_login {
            client.registry(&login.address)?.check_reachable().await?;
        }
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
impl Queue for KafkaDatabase {
    fn sink(&self, spec: &ProjectSpec) -> Arc<dyn MessageSink> {
        let settings = KafkaSettings {
            compression: spec
                .kafka
                .as_ref()
                .map(KafkaOptions::compression)
                .unwrap_or_default(),
            ..self.0.clone()
        };
        match settings.old_brokers {
            Some(_) => Arc::new(AtLeastOnceSink::new(settings)),
            None => Arc::new(KafkaSink::new(settings)),
        }
    }

    async fn compaction(&self, topics: &BTreeSet<String>) -> Result<BTreeMap<String, bool>, Failure> {
        let (client, mut existing) = (self.client(), BTreeMap::new());
        for topic in topics {
            if client.partitions(topic).await?.is_some() {
                let settings = client.topic_settings(topic).await?;
                let policy = settings.iter().find(|entry| entry.name == "cleanup.policy");
                let policy = policy.and_then(|entry| entry.value.as_deref());
                // A broker that has not learned of a new topic yet shows no settings.
                existing.extend(policy.map(|policy| (topic.clone(), policy.contains("compact"))));
            }
        }
        Ok(existing)
    }

    fn may_forget_checkpoints(&self) -> bool {
        self.0.old_brokers.is_some()
    }

    fn schema_registry(&self, spec: &ProjectSpec) -> Result<Option<Arc<dyn SchemaRegistry>>, Failure> {
        match spec.kafka.as_ref().filter(|options| !options.registry.is_empty()) {
            Some(options) => Ok(Some(Arc::new(self.client().registry(&options.registry)?))),
            None => Ok(None),
        }
    }

    async fn precheck(&self, spec: &ProjectSpec, tables: Vec<TableNameMapping>) -> Vec<PrecheckItem> {
        let options = spec.kafka.clone().unwrap_or_default();
        precheck::items(&self.client(), &options, tables, creates_topics(spec, &options)).await
    }
}

/// Validates the Kafka-specific connection settings.
fn check(connection: &Connection) -> Result<(), Failure> {
    let invalid = |message: String| Err(Failure::new(codes::api::INVALID_ARGUMENT, message));
    if connection.tls() == TlsMode::Prefer {
        return invalid(
            "tls: brokers have ports with and without encryption; say disable, require or verify".to_owned(),
        );
    }
    if connection.user.is_empty() && connection.sasl() != SaslMechanism::Unspecified {
        return invalid("sasl: a mechanism needs a user".to_owned());
    }
    let is_oauth = connection.sasl() == SaslMechanism::Oauthbearer;
    if is_oauth {
        if connection.oauth_token_url.is_empty() {
            return invalid("sasl: oauthbearer needs --oauth-token-url".to_owned());
        }
        oauth::endpoint(&connection.oauth_token_url)?;
    } else if !connection.oauth_token_url.is_empty() || !connection.oauth_scope.is_empty() {
        return invalid("oauth_token_url, oauth_scope: count only with --sasl oauthbearer".to_owned());
    }
    if connection.registry.is_empty() != connection.registry_user.is_empty() {
        return invalid("a login at a schema registry needs both --registry and --registry-user".to_owned());
    }
    if !connection.registry.is_empty() {
        registry_address(&connection.registry)?;
    }
    if !connection.tls_cert_pem.is_empty() && connection.tls() == TlsMode::Prefer {
        return invalid("tls_cert_pem: a client certificate needs --tls verify or require".to_owned());
    }
    match old_brokers(connection)? {
        Some(OldBrokers::V0_9) if !connection.user.is_empty() => invalid(
            "user: the only SASL of Kafka 0.9 is Kerberos, which is not supported; use a client certificate"
                .to_owned(),
        ),
        Some(_) if is_oauth => invalid("sasl: oauthbearer needs Kafka 2.0".to_owned()),
        _ => Ok(()),
    }
}

fn old_brokers(connection: &Connection) -> Result<Option<OldBrokers>, Failure> {
    match connection.broker_version.as_str() {
        "" => Ok(None),
        "0.9" => Ok(Some(OldBrokers::V0_9)),
        "0.10" => Ok(Some(OldBrokers::V0_10)),
        other => Err(Failure::new(
            codes::api::INVALID_ARGUMENT,
            format!("broker_version: {other:?} is not 0.9 or 0.10; leave it out for later versions"),
        )),
    }
}

/// How long a Kafka transaction may take before its brokers give it up: one that does not fit into memory is sent in one.
const TRANSACTION_MS: u32 = 600_000;

/// The settings of a Kafka cluster's connection.
pub(super) fn settings(connection: &Connection, credentials: &Credentials) -> Result<KafkaSettings, Failure> {
    let mut settings = KafkaSettings::new(server_list(connection, "a broker")?.join(","));
    settings.transaction_timeout_ms = TRANSACTION_MS;
    settings.old_brokers = old_brokers(connection)?;
    settings.https_ca_pem = (!connection.tls_ca_pem.is_empty()).then(|| connection.tls_ca_pem.clone());
    settings.tls = match connection.tls() {
        TlsMode::Unspecified | TlsMode::Disable | TlsMode::Prefer => None,
        TlsMode::Require => Some(Tls {
            unchecked: true,
            any_host: true,
            ca_pem: None,
        }),
        mode @ (TlsMode::VerifyCa | TlsMode::Verify) => Some(Tls {
            any_host: mode == TlsMode::VerifyCa,
            ca_pem: settings.https_ca_pem.clone(),
            ..Tls::default()
        }),
    };
    settings.certificate = (!connection.tls_cert_pem.is_empty()).then(|| ClientCertificate {
        chain_pem: connection.tls_cert_pem.clone(),
        key_pem: credentials.tls_key.clone(),
    });
    settings.registry_login = (!connection.registry.is_empty()).then(|| RegistryLogin {
        address: connection.registry.clone(),
        user: connection.registry_user.clone(),
        password: credentials.registry_password.clone(),
    });
    let mechanism = match connection.sasl() {
        SaslMechanism::Plain => Mechanism::Plain,
        SaslMechanism::ScramSha256 => Mechanism::ScramSha256,
        SaslMechanism::ScramSha512 | SaslMechanism::Unspecified => Mechanism::ScramSha512,
        SaslMechanism::Oauthbearer => {
            settings.oauth = Some(OAuth {
                token_url: connection.oauth_token_url.clone(),
                scope: connection.oauth_scope.clone(),
                client_id: connection.user.clone(),
                client_secret: credentials.password.clone(),
            });
            return Ok(settings);
        }
    };
    settings.sasl = (!connection.user.is_empty()).then(|| Sasl {
        mechanism,
        user: connection.user.clone(),
        password: credentials.password.expose().to_owned(),
    });
    Ok(settings)
}
