//! Captures changes by receiving WAL edits as a replication peer.
//!
//! An edit only identifies a row or column to read again; the cells that HBase then returns are captured. So HBase
//! itself decides what delete markers, versions and the TTL hide, and edits may arrive twice or in any order. A batch
//! is acknowledged once the destination has the cells that were read for it.

mod batch;
mod parts;
pub(crate) mod peer;
mod read_back;
mod receiver;
pub(crate) mod record;
mod replacement;
mod watch;

use std::sync::Arc;

use async_trait::async_trait;
use oms_core::{Capture, CapturedRecord, Failure, PeerPosition, Position, codes};
use oms_proto::v1::HbaseOptions;
use tokio::sync::{mpsc, watch::Sender, watch::channel};
use tokio_util::task::AbortOnDropHandle;

use self::{
    batch::BatchHandler, peer::ReplicationPeer, read_back::ReadBackWorker, receiver::EditReceiver,
    watch::ReplicationProgress,
};
use crate::{family::Family, source::max_versions};

/// Records, and parts of touched cells, that may wait for their reader.
const CHANNEL_CAPACITY: usize = 4;

pub(crate) struct PeerCapture {
    records: mpsc::Receiver<CapturedRecord>,
    generation: u64,
    /// The last record of this generation that is applied.
    applied: Sender<u64>,
    work: AbortOnDropHandle<Failure>,
}

impl PeerCapture {
    pub(crate) async fn open(
        peer: ReplicationPeer,
        families: Vec<Family>,
        options: &HbaseOptions,
    ) -> Result<Self, Failure> {
        watch::check_replicated(&families)?;
        let cluster = peer.cluster.clone();
        let generation = peer.take_over().await?;
        let number = generation.number;
        let receiver = EditReceiver::announce(&peer, options.receiver_port, number).await?;
        // Nothing later is known to have come, until HBase reports its lag.
        let time_ms = watch::sent_until(&peer).await?.unwrap_or(generation.added_at_ms);
        let (reached, reached_so_far) = channel(ReplicationProgress {
            barrier: generation.barrier,
            time_ms,
        });
        let (applied, applied_so_far) = channel(0);
        let (touched, to_read) = mpsc::channel(CHANNEL_CAPACITY);
        let (read, records) = mpsc::channel(CHANNEL_CAPACITY);
        let names: Vec<_> = families.iter().map(|family| family.name.clone()).collect();
        let batches = Arc::new(BatchHandler::new(
            cluster.clone(),
            families,
            options.drop_cell_tags,
            touched,
        ));
        let read_back = ReadBackWorker {
            position: PeerPosition {
                cluster: cluster.id().await?,
                barrier: generation.barrier,
                generation: number,
                record: 0,
            },
            reached: reached_so_far,
            records: read,
        };
        let versions = max_versions(options);
        let replace =
            move |family, rows, out| replacement::read(cluster.clone(), versions, family, rows, out);
        let work = async move {
            let znode = receiver.znode.clone();
            let Err(failure) = tokio::select! {
                ended = Box::pin(receiver.serve(batches, applied_so_far)) => ended,
                ended = Box::pin(read_back.run(to_read, replace)) => ended,
                ended = Box::pin(watch::barriers(&peer, &names, generation, &reached)) => ended,
                ended = Box::pin(watch::settings(&peer, &names, &znode, &reached)) => ended,
            };
            failure
        };
        Ok(Self {
            records,
            generation: number,
            applied,
            work: AbortOnDropHandle::new(tokio::spawn(work)),
        })
    }
}

#[async_trait]
impl Capture for PeerCapture {
    async fn next(&mut self) -> Result<CapturedRecord, Failure> {
        match self.records.recv().await {
            Some(record) => Ok(record),
            None => Err((&mut self.work)
                .await
                .unwrap_or_else(|e| Failure::new(codes::api::INTERNAL, e.to_string()))),
        }
    }

    async fn acknowledge(&mut self, _: &Position) -> Result<(), Failure> {
        Ok(())
    }

    fn confirm(&mut self, applied: &Position) {
        if let Position::Peer(at) = applied
            && at.generation == self.generation
        {
            self.applied.send_replace(at.record);
        }
    }
}

/// The error for a peer task that has ended. That task reports the cause itself.
fn task_ended<E>(_: E) -> Failure {
    Failure::new(codes::src::TRANSIENT, "the capture has ended")
}
