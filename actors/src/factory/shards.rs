//! Builds the shards of components, and a coordinator's access to them.

use std::sync::Arc;

use oms_core::{ComponentId, ComponentKind, Epoch, Failure, Shards, codes};
use oms_proto::meta::{ComponentRecord, ProjectRecord};

use super::{AssignedComponent, ComponentFactory};
use crate::{
    Behavior,
    shards::{ComponentShards, ShardBehavior, ShardService},
    table_sync::copy::shard::CopySetShardService,
};

impl ComponentFactory {
    /// The work of a component's shard on this node. Connects to nothing.
    ///
    /// # Errors
    /// Those of [`ComponentFactory::build`], and for a kind of component that has no shards.
    pub fn build_shard(
        &self,
        id: &ComponentId,
        project: &ProjectRecord,
        component: &ComponentRecord,
    ) -> Result<Arc<dyn Behavior>, Failure> {
        let assignment = self.assignment(id, project, component)?;
        let service = match id.kind() {
            ComponentKind::FullImport | ComponentKind::IncrSync => assignment.copy_set_shard()?,
            ComponentKind::FullVerification => assignment.verification_shard()?,
            _ => return Err(Failure::new(codes::api::INTERNAL, format!("{id} has no shards"))),
        };
        Ok(Arc::new(ShardBehavior {
            registry: self.shards.clone(),
            service,
        }))
    }
}

impl AssignedComponent<'_> {
    fn copy_set_shard(&self) -> Result<Arc<dyn ShardService>, Failure> {
        let (import, settings) = match self.id.kind() {
            ComponentKind::FullImport => {
                let import = self.full_import(self.guard()?)?;
                (Some(import.copy_set(self.project)), import.settings)
            }
            _ => (None, Arc::new(self.table_sync_settings()?)),
        };
        Ok(Arc::new(CopySetShardService {
            settings,
            epoch: Epoch(self.component.epoch),
            import,
            loaded: tokio::sync::Mutex::default(),
        }))
    }

    /// The component's shards on other nodes.
    pub(super) fn node_shards(&self) -> Arc<dyn Shards> {
        Arc::new(ComponentShards {
            metadata: self.metadata(),
            registry: self.factory.shards.clone(),
            id: self.id.clone(),
            epoch: Epoch(self.component.epoch),
        })
    }
}
