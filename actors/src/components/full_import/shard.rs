//! Full import on several nodes: the service of its shards, and their lines in the coordinator's log.

use std::sync::Arc;

use async_trait::async_trait;
use oms_copy::{ImportShard, ImportShardSettings, ImportShards};
use oms_core::{Failure, ShardSession, Shards, TableNameMapping};
use oms_transform::FilterCounters;
use tokio::sync::Mutex;

use crate::{
    ComponentLog,
    pairs::load_pairs_each,
    shards::{ShardService, logged_shards},
};

/// Copies chunks for the import on another node. Connects to nothing before the first session.
pub(crate) struct ImportShardService {
    settings: ImportShardSettings,
    tables: Vec<TableNameMapping>,
    loaded: Mutex<Option<Arc<ImportShard>>>,
}

impl ImportShardService {
    pub(crate) fn new(settings: ImportShardSettings, tables: Vec<TableNameMapping>) -> Self {
        Self {
            settings,
            tables,
            loaded: Mutex::default(),
        }
    }

    async fn load(&self) -> Result<Arc<ImportShard>, Failure> {
        let mut loaded = self.loaded.lock().await;
        if let Some(shard) = loaded.as_ref() {
            return Ok(shard.clone());
        }
        let ImportShardSettings { source, sink, .. } = &self.settings;
        let pairs = load_pairs_each(&**source, &**sink, &self.tables).await?;
        // An order for a table that cannot be paired is refused.
        let pairs = pairs.into_iter().filter_map(|(_, pair)| pair.ok()).collect();
        let shard = Arc::new(ImportShard::new(self.settings.clone(), pairs));
        *loaded = Some(shard.clone());
        Ok(shard)
    }
}

#[async_trait]
impl ShardService for ImportShardService {
    async fn serve(&self, mut session: ShardSession) -> Result<(), Failure> {
        let shard = self.load().await;
        let served = match shard {
            Ok(shard) => Box::pin(shard.serve(&mut session)).await,
            Err(failure) => Err(failure),
        };
        if let Err(failure) = &served {
            // The definitions may be older than the coordinator's.
            if let Ok(mut loaded) = self.loaded.try_lock() {
                *loaded = None;
            }
            ImportShard::refuse(&session, failure).await;
        }
        served
    }
}

/// An import's access to its shards.
pub(crate) struct ShardAccess {
    pub(crate) shards: Arc<dyn Shards>,
    /// Names the servers and the state of the source that is read. A shard works only if its own is equal.
    pub(crate) fingerprint: String,
}

impl ShardAccess {
    pub(crate) fn logging_to(
        &self,
        log: Arc<ComponentLog>,
        left_out: Option<Arc<FilterCounters>>,
    ) -> ImportShards {
        ImportShards {
            access: logged_shards(self.shards.clone(), log, "copies"),
            fingerprint: self.fingerprint.clone(),
            left_out,
        }
    }
}
