//! Gives components and the API access to the metadata and to data sources with decrypted credentials.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use oms_actors::MetadataStore;
use oms_connector::{ConnectorDescriptor, DataSource, DataSourceLogin};
use oms_core::{Failure, codes};
use oms_meta::{MetaCommand, MetaState};
use oms_proto::{meta::DataSourceCapabilities, v1::Connection};

use crate::{
    CONNECTORS,
    metadata::Metadata,
    security::{secrets::Vault, tls_pins::TlsPins},
};

/// The metadata, with the key that decrypts the passwords in it.
pub(crate) struct NodeMetadataStore {
    pub(crate) metadata: Metadata,
    pub(crate) vault: Arc<Vault>,
    pub(crate) tls_pins: TlsPins,
    pub(crate) location: String,
}

#[async_trait]
impl MetadataStore for NodeMetadataStore {
    fn state(&self) -> Result<Arc<MetaState>, Failure> {
        self.metadata.state()
    }

    async fn latest(&self) -> Result<Arc<MetaState>, Failure> {
        self.metadata.latest().await
    }

    async fn propose(&self, command: MetaCommand) -> Result<(), Failure> {
        self.metadata.propose(command).await.map(drop)
    }

    fn next_change(&self) -> BoxFuture<'static, bool> {
        let mut changes = self.metadata.watch();
        changes.mark_unchanged();
        Box::pin(async move { changes.changed().await.is_ok() })
    }

    fn data_source(&self, state: &MetaState, id: &str) -> Result<DataSource, Failure> {
        let missing = || {
            Failure::new(
                codes::api::NOT_FOUND,
                format!("data source {id:?} does not exist"),
            )
        };
        let record = state.data_source(id).ok_or_else(missing)?;
        let public = record.public.clone().ok_or_else(missing)?;
        let mut credentials = self.vault.unseal_credentials(&public.id, record)?;
        credentials.tls_pin = self.tls_pins.of(&public);
        if let Some(connection) = &public.connection {
            credentials.changefeed = changefeed_login(state, &self.vault, connection)?;
        }
        CONNECTORS.open(public, credentials)
    }

    fn location(&self) -> String {
        self.location.clone()
    }

    fn now_ms(&self) -> i64 {
        self.metadata.now_ms()
    }
}

/// The login of the data source that a connection names for its changefeed, if it names one.
///
/// # Errors
/// `OMS-API-0002` when the state has no data source of that name.
pub(crate) fn changefeed_login(
    state: &MetaState,
    vault: &Vault,
    connection: &Connection,
) -> Result<Option<Box<DataSourceLogin>>, Failure> {
    let name = &connection.changefeed_kafka;
    if name.is_empty() {
        return Ok(None);
    }
    let found = state.data_source(name);
    let Some((record, public)) = found.and_then(|record| Some((record, record.public.as_ref()?))) else {
        let message = format!("changefeed_kafka: data source {name:?} does not exist");
        return Err(Failure::new(codes::api::NOT_FOUND, message));
    };
    Ok(Some(Box::new(DataSourceLogin {
        connection: public.connection.clone().unwrap_or_default(),
        credentials: vault.unseal_credentials(&public.id, record)?,
    })))
}

/// The capabilities of a kind of data source, as the metadata stores them.
pub(crate) fn stored_capabilities(descriptor: &ConnectorDescriptor) -> DataSourceCapabilities {
    let capabilities = &descriptor.capabilities;
    DataSourceCapabilities {
        product: capabilities.product.to_owned(),
        messages: capabilities.messages.is_some(),
        net_changes: capabilities.net_changes,
        write_freeze: capabilities.write_freeze,
        ..Default::default()
    }
}
