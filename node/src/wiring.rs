//! The metadata and the connectors, as components and the API use them.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use oms_actors::MetadataStore;
use oms_connector::{DataSource, Descriptor};
use oms_core::{Failure, codes};
use oms_meta::{MetaCommand, MetaState};
use oms_proto::meta::DataSourceCapabilities;

use crate::{CONNECTORS, metadata::Metadata, secrets::Vault};

/// The metadata, with the key that opens the passwords in it.
pub(crate) struct Wiring {
    pub(crate) metadata: Metadata,
    pub(crate) vault: Arc<Vault>,
}

#[async_trait]
impl MetadataStore for Wiring {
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
        let credentials = self.vault.unseal_credentials(&public.id, record)?;
        CONNECTORS.open(public, credentials)
    }

    fn now_ms(&self) -> i64 {
        self.metadata.now_ms()
    }
}

/// What the state machine is told of a kind of data source.
pub(crate) fn stored_capabilities(descriptor: &Descriptor) -> DataSourceCapabilities {
    let capabilities = &descriptor.capabilities;
    DataSourceCapabilities {
        product: capabilities.product.to_owned(),
        feature_level: descriptor.feature_level,
        messages: capabilities.messages.is_some(),
        net_changes: capabilities.net_changes,
        write_freeze: capabilities.write_freeze,
    }
}
