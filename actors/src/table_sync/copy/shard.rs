//! Copies chunks of a batch for its coordinator on another node.

use std::sync::Arc;

use async_trait::async_trait;
use oms_copy::{ImportShard, ImportShardSettings};
use oms_core::{ComponentId, ComponentKind, Epoch, Failure, ShardSession, codes};
use tokio::sync::Mutex;

use super::fill::BatchTables;
use crate::{
    pairs::load_pairs_each,
    shards::ShardService,
    table_sync::{
        settings::TableSyncSettings,
        state::{record::TableStateRecord, transitions::DetachedTable},
    },
};

/// A shard of full import or of incremental synchronization. Connects to nothing before the first session.
pub(crate) struct BatchShardService {
    pub(crate) settings: Arc<TableSyncSettings>,
    pub(crate) epoch: Epoch,
    /// The batch of full import. Those of incremental synchronization are read from the destination.
    pub(crate) import: Option<BatchTables>,
    /// The shard, with the number of its batch.
    pub(crate) loaded: Mutex<Option<(u64, Arc<ImportShard>)>>,
}

impl BatchShardService {
    /// The present batch, with its number.
    async fn batch(&self) -> Result<(u64, BatchTables), Failure> {
        if let Some(batch) = &self.import {
            return Ok((0, batch.clone()));
        }

        let owner = ComponentId::new(self.settings.project.clone(), ComponentKind::IncrSync);
        let records = self.settings.sink.records(&owner).ok_or_else(batch_ended)?;
        let record = TableStateRecord::load(&*records).await?.ok_or_else(batch_ended)?;
        let batch = record.batch.as_ref().ok_or_else(batch_ended)?;

        let tables = BatchTables::from_record(&self.settings, &record, batch, &batch.from)?;
        Ok((batch.number, tables))
    }

    /// The shard of the present batch, which is built on its first use.
    async fn load(&self) -> Result<Arc<ImportShard>, Failure> {
        let settings = &self.settings;
        let mut loaded = self.loaded.lock().await;

        let (number, batch) = self.batch().await?;
        if let Some((loaded_number, shard)) = loaded.as_ref()
            && *loaded_number == number
        {
            return Ok(shard.clone());
        }

        let pairs = load_pairs_each(
            &*batch.source,
            &*settings.sink,
            &batch.targets(settings.publishes(), DetachedTable::is_imported),
        )
        .await?;
        // A table that cannot be paired is left out, so the shard refuses its chunks.
        let pairs = pairs.into_iter().filter_map(|(_, pair)| pair.ok()).collect();

        let shard_settings = ImportShardSettings {
            fingerprint: batch.fingerprint(settings),
            source: batch.source,
            sink: settings.copy_sink.clone(),
            token: settings.token(self.epoch),
            config: settings.import.clone(),
            left_out: batch.left_out,
        };
        let shard = Arc::new(ImportShard::new(shard_settings, pairs));
        *loaded = Some((number, shard.clone()));
        Ok(shard)
    }
}

fn batch_ended() -> Failure {
    Failure::new(codes::cluster::SHARD_UNAVAILABLE, "the batch has ended")
}

#[async_trait]
impl ShardService for BatchShardService {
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
