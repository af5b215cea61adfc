//! Full verification on several nodes: the service of its shards, and their lines in the coordinator's log.

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{Failure, ShardSession, Shards, TableNameMapping, TablePair, codes};
use oms_verify::{Charsets, PairLoader, ReadFingerprint, SourceAndSink, VerifyShard, VerifyShards};

use crate::{
    ComponentLog,
    pairs::load_pairs,
    shards::{ShardService, logged_shards},
};

/// Compares chunks for the verification on another node. Connects to nothing before the first order.
pub(crate) struct VerificationShardService(VerifyShard);

impl VerificationShardService {
    pub(crate) fn new(
        sides: SourceAndSink,
        charsets: Arc<dyn Charsets>,
        fingerprint: ReadFingerprint,
    ) -> Self {
        let loader = Arc::new(ConnectorPairs(sides.clone()));
        Self(VerifyShard::new(Arc::new(sides), loader, charsets, fingerprint))
    }
}

#[async_trait]
impl ShardService for VerificationShardService {
    async fn serve(&self, session: ShardSession) -> Result<(), Failure> {
        self.0.serve(session).await
    }
}

/// Loads pairs through the connectors that also read the rows: a filtered or merged source must have loaded a table to read it.
struct ConnectorPairs(SourceAndSink);

#[async_trait]
impl PairLoader for ConnectorPairs {
    async fn load(&self, table: &TableNameMapping) -> Result<TablePair, Failure> {
        let pairs = load_pairs(&*self.0.source, &*self.0.sink, std::slice::from_ref(table)).await?;
        let missing = || Failure::new(codes::src::TABLE_MISSING, table.source.to_string());
        pairs.first().cloned().ok_or_else(missing)
    }
}

/// A verification's access to its shards.
pub(crate) struct VerificationShardAccess {
    pub(crate) shards: Arc<dyn Shards>,
    pub(crate) fingerprint: ReadFingerprint,
}

impl VerificationShardAccess {
    pub(crate) fn logging_to(&self, log: Arc<ComponentLog>) -> VerifyShards {
        VerifyShards {
            access: logged_shards(self.shards.clone(), log, "compares chunks too"),
            fingerprint: self.fingerprint.clone(),
        }
    }
}
