//! Copies chunks of a copy set for its coordinator on another node.

use std::sync::Arc;

use async_trait::async_trait;
use oms_copy::{ImportShard, ImportShardSettings};
use oms_core::{ComponentId, ComponentKind, Epoch, Failure, ShardSession, codes};
use tokio::sync::Mutex;

use super::fill::CopySetTables;
use crate::{
    pairs::load_pairs_each,
    shards::ShardService,
    table_sync::{
        settings::TableSyncSettings,
        state::{record::TableStateRecord, transitions::DetachedTable},
    },
};

/// A shard of full import or of incremental synchronization. Connects to nothing before the first session.
pub(crate) struct CopySetShardService {
    pub(crate) settings: Arc<TableSyncSettings>,
    pub(crate) epoch: Epoch,
    /// The copy set of full import. Those of incremental synchronization are read from the destination.
    pub(crate) import: Option<CopySetTables>,
    /// The shard, with the number of its copy set.
    pub(crate) loaded: Mutex<Option<(u64, Arc<ImportShard>)>>,
}

impl CopySetShardService {
    /// The present copy set, with its number.
    async fn copy_set(&self) -> Result<(u64, CopySetTables), Failure> {
        if let Some(copy_set) = &self.import {
            return Ok((0, copy_set.clone()));
        }

        let owner = ComponentId::new(self.settings.project.clone(), ComponentKind::IncrSync);
        let records = self.settings.sink.records(&owner).ok_or_else(copy_set_ended)?;
        let record = TableStateRecord::load(&*records)
            .await?
            .ok_or_else(copy_set_ended)?;
        let copy_set = record.copy_set.as_ref().ok_or_else(copy_set_ended)?;

        let tables = CopySetTables::from_record(&self.settings, &record, copy_set, &copy_set.from)?;
        Ok((copy_set.number, tables))
    }

    /// The shard of the present copy set, which is built on its first use.
    async fn load(&self) -> Result<Arc<ImportShard>, Failure> {
        let settings = &self.settings;
        let mut loaded = self.loaded.lock().await;

        let (number, copy_set) = self.copy_set().await?;
        if let Some((loaded_number, shard)) = loaded.as_ref()
            && *loaded_number == number
        {
            return Ok(shard.clone());
        }

        let pairs = load_pairs_each(
            &*copy_set.source,
            &*settings.sink,
            &copy_set.targets(settings.publishes(), DetachedTable::is_imported),
        )
        .await?;
        // A table that cannot be paired is left out, so the shard refuses its chunks.
        let pairs = pairs.into_iter().filter_map(|(_, pair)| pair.ok()).collect();

        let shard_settings = ImportShardSettings {
            fingerprint: copy_set.fingerprint(settings),
            source: copy_set.source,
            sink: settings.copy_sink.clone(),
            token: settings.token(self.epoch),
            config: settings.import.clone(),
            left_out: copy_set.left_out,
        };
        let shard = Arc::new(ImportShard::new(shard_settings, pairs));
        *loaded = Some((number, shard.clone()));
        Ok(shard)
    }
}

fn copy_set_ended() -> Failure {
    Failure::new(codes::cluster::SHARD_UNAVAILABLE, "the copy set has ended")
}

#[async_trait]
impl ShardService for CopySetShardService {
    async fn serve(&self, mut session: ShardSession) -> Result<(), Failure> {
        let shard = self.load().await;
        let served = match shard {
            Ok(shard) => Box::pin(shard.serve(&mut session)).await,
            Err(failure) => Err(failure),
        };

        if let Err(failure) = &served {
            // The shard's definitions may be older than the coordinator's, so the next session reads them again.
            if let Ok(mut loaded) = self.loaded.try_lock() {
                *loaded = None;
            }
            ImportShard::refuse(&session, failure).await;
        }
        served
    }
}
