//! The RPC server to which region servers send their WAL edits.

use std::{sync::Arc, time::Duration};

use oms_core::{Failure, codes};
use tokio::{
    io::AsyncWriteExt as _,
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::{mpsc, watch},
    task::JoinSet,
};
use zookeeper_client::CreateMode;

use super::{
    batch::{BatchError, BatchHandler},
    peer::ReplicationPeer,
    task_ended,
};
use crate::connection::wire::{
    FrameReader, frame, malformed,
    messages::{ConnectionHeader, RequestHeader, ResponseHeader},
};

/// Most connections; a region server has one.
const MAX_CONNECTIONS: usize = 2_048;
/// Calls of a connection that may wait for their answers. A region server that waits calls again about once a minute.
const MAX_PENDING_CALLS: usize = 1_024;
/// After a connection could not be accepted, as for want of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Accepts replication calls from region servers.
pub(super) struct EditReceiver {
    listener: TcpListener,
    /// Announces the receiver to region servers as long as the ZooKeeper session lasts.
    pub(super) znode: String,
}

/// A call, and the record that must be applied before it is answered.
type PendingCall = (u32, u64);

impl EditReceiver {
    /// Listens at the address from which this machine reaches HBase, in place of all earlier receivers.
    pub(super) async fn announce(
        peer: &ReplicationPeer,
        port: u32,
        generation: u64,
    ) -> Result<Self, Failure> {
        let ip = peer.cluster.local_ip().await?;
        let refused =
            |e: std::io::Error| Failure::new(codes::hbase::RECEIVER, format!("{ip}, port {port}: {e}"));
        let listener = TcpListener::bind((ip, u16::try_from(port).unwrap_or_default()))
            .await
            .map_err(refused)?;
        let port = listener.local_addr().map_err(refused)?.port();
        let (zookeeper, servers) = (
            peer.cluster.zookeeper().await?,
            format!("{}/rs", peer.cluster_znode()),
        );
        for earlier in zookeeper.children(&servers).await? {
            zookeeper.delete(&format!("{servers}/{earlier}")).await?;
        }
        let znode = format!("{servers}/{ip},{port},{generation}");
        zookeeper.create(&znode, &[], CreateMode::Ephemeral).await?;
        tracing::info!(
            peer = peer.id,
            "region servers send their edits to {ip}, port {port}"
        );
        Ok(Self { listener, znode })
    }

    pub(super) async fn serve(
        self,
        batches: Arc<BatchHandler>,
        applied: watch::Receiver<u64>,
    ) -> Result<!, Failure> {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                accepted = self.listener.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                    Ok((stream, _)) => drop(connections.spawn(connection(stream, batches.clone(), applied.clone()))),
                    Err(error) => {
                        tracing::warn!("a region server's connection was not accepted: {error}");
                        tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                    }
                },
                Some(done) = connections.join_next() => match done.map_err(task_ended)? {
                    Err(BatchError::Capture(failure)) => return Err(failure),
                    // The connection's unanswered calls are sent again.
                    Err(BatchError::Connection(failure)) if failure.is_transient() => tracing::debug!("{failure}"),
                    Err(BatchError::Connection(failure)) => tracing::warn!("a connection to the receiver is closed: {failure}"),
                    Ok(()) => {}
                },
            }
        }
    }
}

async fn connection(
    stream: TcpStream,
    batches: Arc<BatchHandler>,
    applied: watch::Receiver<u64>,
) -> Result<(), BatchError> {
    let (reader, writer) = stream.into_split();
    let (calls, waiting) = mpsc::channel(MAX_PENDING_CALLS);
    // A batch that was begun is read to its end even if nobody can be answered: it may come again, and is then known.
    let (read, ()) = tokio::join!(
        read_calls(FrameReader::new(reader), &batches, calls),
        write_responses(writer, waiting, applied)
    );
    read
}

async fn read_calls(
    mut reader: FrameReader<OwnedReadHalf>,
    batches: &BatchHandler,
    calls: mpsc::Sender<PendingCall>,
) -> Result<(), BatchError> {
    if !reader.has_preamble().await? {
        return Err(malformed("the caller is no HBase with simple authentication").into());
    }
    reader.begin().await?;
    let header: ConnectionHeader = reader.last_message().await?;
    let codec = header.codec.unwrap_or_default();
    if header.compressor.is_some() || !codec.contains(".KeyValueCodec") {
        let message = "region servers must send plain cells: unset hbase.replication.rpc.codec and hbase.client.rpc.compressor";
        return Err(BatchError::Capture(Failure::new(codes::hbase::REFUSED, message)));
    }
    loop {
        reader.begin().await?;
        let header: RequestHeader = reader.message().await?;
        if header.method != "ReplicateWALEntry" {
            return Err(malformed("the call is not ReplicateWALEntry").into());
        }
        let record = batches.take(&mut reader).await?;
        if calls.send((header.call_id, record)).await.is_err() {
            return Ok(());
        }
    }
}

/// Ends when the connection does.
async fn write_responses(
    mut writer: OwnedWriteHalf,
    mut calls: mpsc::Receiver<PendingCall>,
    mut applied: watch::Receiver<u64>,
) {
    while let Some((call_id, record)) = calls.recv().await {
        while *applied.borrow_and_update() < record {
            let changed = tokio::time::timeout(Duration::from_secs(1), applied.changed()).await;
            if calls.is_closed() || matches!(changed, Ok(Err(_))) {
                return;
            }
        }
        let header = ResponseHeader {
            call_id,
            exception: None,
        };
        if writer.write_all(&frame(&header, &())).await.is_err() {
            return;
        }
    }
}
