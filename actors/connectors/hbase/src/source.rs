//! Implements `Source` for an HBase cluster and one project.

use std::sync::Arc;

use async_trait::async_trait;
use oms_connector::SourceOptions;
use oms_core::{
    Capture, CapturedTables, Failure, LogDecoder, LogSlot, PeerPosition, Position, SnapshotReader, Source,
    SourceExtensions, TableMap, TableName, TableSchema, codes,
};
use oms_proto::v1::HbaseOptions;

use crate::{
    capture::{
        PeerCapture,
        peer::{ReplicationPeer, request_barrier},
        record::Decoder,
    },
    connection::cluster::{Cluster, Endpoint},
    family::Family,
    snapshot::CellReader,
};

#[derive(derive_more::Debug)]
#[debug("HbaseSource({:?})", self.cluster.endpoint)]
pub(crate) struct HbaseSource {
    cluster: Arc<Cluster>,
    options: SourceOptions,
}

/// The versions that reads ask for. HBase gives no more than the family keeps.
pub(crate) fn max_versions(options: &HbaseOptions) -> u32 {
    match options.max_versions {
        0 => i32::MAX.unsigned_abs(),
        chosen => chosen,
    }
}

impl HbaseSource {
    pub(crate) fn new(endpoint: &Endpoint, options: SourceOptions) -> Self {
        Self {
            cluster: Cluster::new(endpoint),
            options,
        }
    }

    fn peer(&self) -> Result<ReplicationPeer, Failure> {
        let project = self.options.project.as_ref();
        let project = project
            .ok_or_else(|| Failure::new(codes::api::INTERNAL, "only a project has a replication peer"))?;
        Ok(ReplicationPeer::new(self.cluster.clone(), project))
    }

    fn captured_tables(&self) -> Result<&[TableName], Failure> {
        match &self.options.tables {
            CapturedTables::These(tables) => Ok(tables),
            CapturedTables::Selected { .. } => Err(Failure::new(
                codes::api::INVALID_ARGUMENT,
                "HBase replicates no DDL",
            )),
        }
    }
}

#[async_trait]
impl Source for HbaseSource {
    async fn load_tables(&self, names: &[TableName]) -> Result<Vec<TableSchema>, Failure> {
        Ok(self
            .cluster
            .families(names)
            .await?
            .iter()
            .map(Family::schema)
            .collect())
    }

    async fn current_position(&self) -> Result<Position, Failure> {
        let (cluster, barrier) = (self.cluster.id().await?, request_barrier(&self.cluster).await?);
        Ok(PeerPosition {
            cluster,
            barrier,
            generation: 0,
            record: 0,
        }
        .into())
    }

    async fn start_position(&self) -> Result<Position, Failure> {
        Ok(self.peer()?.start().await?.into())
    }

    async fn check_position(&self, position: &Position) -> Result<(), Failure> {
        match position {
            Position::Peer(at) => self.peer()?.check(at).await,
            other => Err(Failure::new(
                codes::src::SERVER_CHANGED,
                format!("{other} is no position of HBase"),
            )),
        }
    }

    async fn check_continuity(&self, position: &Position) -> Result<(), Failure> {
        match position {
            Position::Peer(at) if self.options.project.is_some() => self.peer()?.check_continuity(at).await,
            _ => Ok(()),
        }
    }

    async fn open_capture(&self, _: &Position) -> Result<Box<dyn Capture>, Failure> {
        // HBase resends the unacknowledged edits, which are all that may not be applied.
        let families = self.cluster.families(self.captured_tables()?).await?;
        Ok(Box::new(
            Box::pin(PeerCapture::open(self.peer()?, families, &self.options.hbase)).await?,
        ))
    }

    fn decoder(&self, tables: Arc<TableMap>, _: &Position) -> Result<Box<dyn LogDecoder>, Failure> {
        Ok(Box::new(Decoder::new(&tables)))
    }

    async fn open_snapshot(&self) -> Result<Box<dyn SnapshotReader>, Failure> {
        Ok(Box::new(CellReader::new(
            self.cluster.clone(),
            max_versions(&self.options.hbase),
        )))
    }

    fn extensions(&self) -> SourceExtensions<'_> {
        SourceExtensions {
            slot: Some(self),
            ..SourceExtensions::default()
        }
    }
}

#[async_trait]
impl LogSlot for HbaseSource {
    async fn prepare(&self) -> Result<(), Failure> {
        self.peer()?.register(self.captured_tables()?).await
    }

    async fn release(&self) -> Result<(), Failure> {
        self.peer()?.remove().await
    }

    fn keeps(&self) -> Option<String> {
        let peer = self.peer().ok()?;
        Some(format!(
            "HBase's replication peer {0}, which holds back its logs (`remove_peer '{0}'`), with the znode {1}",
            peer.id,
            peer.cluster_znode()
        ))
    }

    async fn retained_bytes(&self) -> Result<Option<u64>, Failure> {
        Ok(None)
    }
}
