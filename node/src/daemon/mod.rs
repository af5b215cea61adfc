//! The lifecycle of a node: starting, joining a cluster and shutting down.

pub(crate) mod data_dir;
pub(crate) mod durable_file;
pub(crate) mod ending;
pub(crate) mod identity;
pub(crate) mod readiness;
pub(crate) mod request_body;
mod server;
mod startup;
mod tasks;
pub(crate) mod wiring;

use std::{net::SocketAddr, path::Path, sync::Arc, time::Duration};

use oms_actors::ComponentHost;
use oms_config::{AddressFile, NodeConfig};
use oms_core::{ErrorCode, Failure, codes};
use oms_raft::{RaftHandle, RaftRole, TcpConnect};
use thiserror::Error;
use tokio::{net::TcpListener, task::JoinHandle};
use tokio_util::sync::CancellationToken;

use self::{ending::FatalErrorSignal, identity::Identity, tasks::TaskSupervisor};
use crate::{
    cluster::{
        heartbeat::ShutdownNotifier,
        join::{self, JoinOptions, JoiningNode},
        leadership::LeadershipTransfer,
        lease::Lease,
        peer::PeerChannels,
    },
    metadata::MetaStateMachine,
    security::{
        secrets::Vault,
        trust::{ClusterAuthority, NodeConnect, NodeTls},
    },
};

/// Directory of the metadata in the data directory.
const METADATA: &str = "meta";
/// How long components may take to stop and to have that recorded.
const STOP_GRACE: Duration = Duration::from_secs(30);
/// The grace period when nothing can be recorded any more: components only close what they hold open.
const DEGRADED_STOP_GRACE: Duration = Duration::from_secs(5);

/// An error that prevents a node from starting.
#[derive(Debug, Error)]
#[error("{code} {message}")]
pub struct DaemonError {
    code: ErrorCode,
    message: String,
}

impl DaemonError {
    fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
        }
    }

    /// The public code.
    pub fn code(&self) -> ErrorCode {
        self.code
    }
}

impl From<Failure> for DaemonError {
    fn from(failure: Failure) -> Self {
        Self::new(failure.code(), failure.detail())
    }
}

/// The reason why a node stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// A stop was requested.
    Asked,
    /// A fatal error occurred.
    Failed {
        /// The public code.
        code: ErrorCode,
        /// The error message.
        message: String,
    },
}

/// A running node.
pub struct Daemon {
    address: SocketAddr,
    cancel: CancellationToken,
    host: Arc<ComponentHost>,
    raft: RaftHandle<MetaStateMachine>,
    server: JoinHandle<Result<(), tonic::transport::Error>>,
    tasks: TaskSupervisor,
    lease: Arc<Lease>,
    ending: FatalErrorSignal,
    shutdown_notifier: ShutdownNotifier,
    leadership_transfer: LeadershipTransfer,
    // Held as long as the node lives: one process per data directory.
    _lock: std::fs::File,
    // Dropped after that lock, so that a client which finds no address can start a node.
    _address_file: AddressFile,
}

/// The locked data directory and the bound listener of a starting node.
struct NodeResources {
    lock: std::fs::File,
    listener: TcpListener,
    address: SocketAddr,
}

impl NodeResources {
    async fn take(config: &NodeConfig) -> Result<Self, DaemonError> {
        let dir = &config.data_dir;
        let io = |e: std::io::Error| io_error(dir, &e);
        data_dir::create_private(dir).map_err(io)?;
        check_room(dir)?;
        let lock = std::fs::File::create(dir.join("lock")).map_err(io)?;
        lock.try_lock().map_err(|_| {
            let message = format!("{} is used by another omsnode process", dir.display());
            DaemonError::new(codes::cluster::DATA_DIR_IN_USE, message)
        })?;
        if let Err(error) = data_dir::make_private(dir) {
            tracing::warn!("other accounts may be able to read {}: {error}", dir.display());
        }
        let listener = TcpListener::bind(&config.listen).await.map_err(|e| {
            DaemonError::new(
                codes::config::ADDRESS_IN_USE,
                format!("cannot listen on {}: {e}", config.listen),
            )
        })?;
        let address = listener.local_addr().map_err(io)?;
        Ok(Self {
            lock,
            listener,
            address,
        })
    }

    /// The address at which other nodes reach this one.
    fn advertised(&self, config: &NodeConfig) -> String {
        match config.advertise.is_empty() {
            true => self.address.to_string(),
            false => config.advertise.clone(),
        }
    }
}

impl Daemon {
    /// Starts a node on its data directory; a new directory becomes a cluster of one.
    ///
    /// Returns when the API answers. A node that has a majority by itself leads by then, and the components
    /// that were running when it stopped are started again shortly afterwards. Any other node does so when it
    /// finds a leader; until then its API answers with `OMS-API-0009`.
    ///
    /// # Errors
    /// Among others `OMS-CLUSTER-0017` for a node that was removed.
    pub async fn start(config: &NodeConfig) -> Result<Self, DaemonError> {
        let place = NodeResources::take(config).await?;
        let dir = &config.data_dir;
        let identity = match Identity::read(dir)? {
            Some(identity) if identity.is_member() => identity,
            Some(_) => {
                let message = format!(
                    "a join was begun with {} and not finished; repeat `omsnode join`",
                    dir.display()
                );
                return Err(DaemonError::new(codes::cluster::WRONG_NODE, message));
            }
            None if dir.join(METADATA).exists() => {
                let message = format!("{} holds metadata, but does not say of which node", dir.display());
                return Err(DaemonError::new(codes::cluster::METADATA_CORRUPT, message));
            }
            None => Identity::founder(),
        };
        identity.write(dir)?;
        Box::pin(startup::run(config, place, identity)).await
    }

    /// Starts a node as part of an existing cluster. With an empty data directory it asks the seeds to be let
    /// in first; repeating a join that was interrupted resumes it. A directory that belongs to the cluster
    /// already is just started, and needs neither a token nor a seed that answers.
    ///
    /// Returns when the API answers; the leader takes the node in within a second of that.
    ///
    /// # Errors
    /// The cluster's refusal: `OMS-CLUSTER-0013` to `-0017` and `-0030`; `OMS-CLUSTER-0004` when the
    /// directory has founded another cluster than that of the seeds, `-0031` when something else lies in it, `-0032` when
    /// no seed answers.
    pub async fn join(config: &NodeConfig, options: JoinOptions) -> Result<Self, DaemonError> {
        let place = NodeResources::take(config).await?;
        let dir = &config.data_dir;
        let identity = match Identity::read(dir)? {
            Some(identity) if identity.is_member() => {
                let tls = own_tls(&identity, &Vault::open(dir, false)?)?;
                let peers = PeerChannels::new(Arc::new(NodeConnect::new(tls.client)));
                join::check_cluster(&options.seeds, &identity, &peers).await?;
                identity
            }
            begun => {
                // The latest options win, even over those of an interrupted join.
                let mut identity = begun.unwrap_or_else(|| Identity::newcomer(options.witness));
                identity.witness = options.witness;
                // The join handshake authenticates and encrypts its own messages.
                let peers = PeerChannels::new(Arc::new(TcpConnect));
                Box::pin(admit(config, &options, &place, identity, &peers)).await?
            }
        };
        Box::pin(startup::run(config, place, identity)).await
    }

    /// The node's id in its cluster.
    pub fn node_id(&self) -> u64 {
        self.raft.node_id()
    }

    /// The address on which the API answers.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Waits until the node ends by itself, which is an error: its server or a critical task failed, its metadata cannot be
    /// written any more, or it is no part of its cluster any more. A node without metadata must not keep running,
    /// because its actions could not be recorded.
    /// Cancel safe.
    pub async fn ended(&mut self) -> StopReason {
        let failed = |code, message| StopReason::Failed { code, message };
        let mut status = self.raft.watch();
        tokio::select! {
            // Tasks end when consensus does, which is then the cause.
            biased;
            _ = status.wait_for(|s| s.role == RaftRole::Stopped) => {
                let cause = self.raft.metrics().stopped_because;
                let cause = cause.unwrap_or_else(|| "it was shut down".to_owned());
                failed(codes::cluster::NODE_STOPPED, format!("consensus has stopped on this node: {cause}"))
            }
            (code, message) = self.ending.reason() => failed(code, message),
            ended = &mut self.server => match ended {
                Ok(Ok(())) => StopReason::Asked,
                Ok(Err(error)) => failed(codes::api::INTERNAL, error.to_string()),
                Err(error) => failed(codes::api::INTERNAL, error.to_string()),
            },
        }
    }

    /// Stops the node. A leader hands over first. Components stop where they are and continue elsewhere, or here
    /// at the next start, under a new epoch.
    pub async fn stop(self) {
        self.leadership_transfer.resign().await;
        self.shutdown_notifier.notify().await;
        // The loops end first, so that stopping components is not taken for something to fix.
        self.cancel.cancel();
        // A component's last report may have nowhere to go. It is as safe as a crash to leave then.
        let writable = self.raft.watch().borrow().role != RaftRole::Stopped;
        let is_degraded = !(writable && self.lease.held(tokio::time::Instant::now()));
        let grace = if is_degraded {
            DEGRADED_STOP_GRACE
        } else {
            STOP_GRACE
        };
        let components = async {
            self.tasks.join().await;
            self.host.shutdown().await;
        };
        if tokio::time::timeout(grace, components).await.is_err() {
            tracing::warn!("components did not stop within {} s", grace.as_secs());
        }
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!("consensus did not end cleanly: {error}");
        }
        self.server.abort();
    }
}

/// Lets the cluster give this directory its identity, and makes that durable: the key first, so that a member
/// always has it.
async fn admit(
    config: &NodeConfig,
    options: &JoinOptions,
    place: &NodeResources,
    identity: Identity,
    peers: &PeerChannels,
) -> Result<Identity, DaemonError> {
    let dir = &config.data_dir;
    identity::check_empty(dir)?;
    if config.advertise.is_empty() && place.address.ip().is_unspecified() {
        let message = format!(
            "nobody can reach this node at {}; set `advertise` to its address",
            place.address
        );
        return Err(DaemonError::new(codes::config::INVALID, message));
    }
    // The directory's own id is durable before anybody hears it: a repeated join is the same node.
    identity.write(dir)?;
    let newcomer = JoiningNode {
        identity: &identity,
        address: &place.advertised(config),
        region: &config.region,
        zone: &config.zone,
    };
    let admission = join::ask(options, &newcomer, peers).await?;
    Vault::store(dir, &admission.key)?;
    let identity = identity.admitted(&admission.cluster, admission.node);
    identity.write(dir)?;
    tracing::info!(cluster = %identity.cluster, node = identity.node, "this node was let in");
    Ok(identity)
}

/// This node's TLS server and client configurations.
fn own_tls(identity: &Identity, vault: &Vault) -> Result<NodeTls, Failure> {
    ClusterAuthority::new(&identity.cluster, vault.expose())?.node()
}

/// Refuses a full disk. The metadata may have room left in its own files, and would end the node some writes later.
fn check_room(dir: &Path) -> Result<(), DaemonError> {
    const MIN_FREE_BYTES: u64 = 1 << 20;
    // File systems without a size report 0 for all numbers.
    let disk = rustix::fs::statvfs(dir).ok().filter(|disk| disk.f_blocks > 0);
    match disk.map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize)) {
        Some(free) if free < MIN_FREE_BYTES => {
            let message = format!(
                "{}: {free} bytes are free; a node needs 1 MiB to start",
                dir.display()
            );
            Err(DaemonError::new(codes::cluster::DISK_FULL, message))
        }
        _ => Ok(()),
    }
}

fn io_error(dir: &Path, e: &std::io::Error) -> DaemonError {
    let code = match e.kind() {
        std::io::ErrorKind::StorageFull => codes::cluster::DISK_FULL,
        _ => codes::cluster::METADATA_IO,
    };
    DaemonError::new(code, format!("{}: {e}", dir.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_node_ends_when_a_critical_task_panics() {
        let dir = tempfile::tempdir().unwrap();
        let config = NodeConfig {
            data_dir: dir.path().to_owned(),
            listen: "127.0.0.1:0".to_owned(),
            ..NodeConfig::default()
        };
        let mut daemon = Daemon::start(&config).await.unwrap();
        let healthy = tokio::time::timeout(Duration::from_secs(1), daemon.ended()).await;
        assert!(healthy.is_err(), "{healthy:?}");
        daemon.tasks.critical("faulty", |_| async { panic!("injected") });
        let StopReason::Failed { code, message } = daemon.ended().await else {
            panic!("the node has ended without an error");
        };
        assert_eq!(code, codes::cluster::TASK_FAILED);
        assert!(
            message.contains("faulty") && message.contains("injected"),
            "{message}"
        );
        Box::pin(daemon.stop()).await;
    }
}
