//! Disaster recovery: creates a new cluster from a backup file or from one surviving node's data directory.
//!
//! Both need a directory that no process uses. The directory is unchanged until the last step; a crash between the last
//! two steps leaves one that refuses to start, and the command can be repeated.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use oms_actors::{Clock as _, SystemClock};
use oms_config::NodeConfig;
use oms_core::{Failure, codes};
use oms_kv::{KvEngine, SledEngine};
use oms_meta::{FEATURE_LEVEL, MetaState};
use oms_proto::meta::NodeRecord;
use oms_raft::{NodeInfo, RaftConfig, RaftError, SalvagedState, StateMachine as _, salvage, seed};

use super::backup;
use crate::{DaemonError, daemon::identity::Identity, metadata::MetaStateMachine, security::secrets::Vault};

/// Directory of the metadata in the data directory.
const META: &str = "meta";

/// The result of a recovery or a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoverySummary {
    /// The new cluster.
    pub cluster_id: String,
    /// The cluster before.
    pub former_cluster_id: String,
    /// This node's id in it.
    pub node_id: u64,
    /// Projects that it knows.
    pub projects: usize,
    /// Data sources that it knows.
    pub data_sources: usize,
    /// Entries of the old log that this node held without knowing whether they were committed; they count now.
    pub uncommitted: u64,
    /// The path at which the previous metadata is kept.
    pub kept: Option<PathBuf>,
    /// Whether the key that opens the passwords is there.
    pub has_key: bool,
}

/// Makes a stopped node the only one of a new cluster that knows all that this node knew, for good.
///
/// For clusters that lost a majority of their voters. The cluster id changes, so that nodes of the old cluster
/// that come back are refused, and every epoch is raised, so that their components cannot write where
/// the new ones have claimed. What only the lost nodes knew is lost.
///
/// # Errors
/// `OMS-CLUSTER-0003` while a process uses the directory, `OMS-CLUSTER-0002` when it does not hold together.
pub fn force_recover(config: &NodeConfig) -> Result<RecoverySummary, DaemonError> {
    Ok(recover_folder(config)?)
}

fn recover_folder(config: &NodeConfig) -> Result<RecoverySummary, Failure> {
    let dir = &config.data_dir;
    let identity = Identity::read(dir)?.filter(Identity::is_member).ok_or_else(|| {
        Failure::new(
            codes::cluster::RECOVERY_IMPOSSIBLE,
            format!(
                "{} is not the directory of a node that was in a cluster",
                dir.display()
            ),
        )
    })?;
    let _lock = lock(dir)?;
    let old = dir.join(META);
    if !old.is_dir() {
        return Err(Failure::new(
            codes::cluster::RECOVERY_IMPOSSIBLE,
            format!("{} does not exist", old.display()),
        ));
    }
    let SalvagedState {
        machine,
        cluster_id: former,
        node_id,
        last_index,
        committed_index,
    } = {
        let engine = open(&old)?;
        salvage(&engine, MetaStateMachine::default()).map_err(consensus)?
    };
    let mut state = MetaState::clone(&machine.view());
    let known = state.node(node_id).cloned().unwrap_or_default();
    // The node replaces this address at its next start.
    let address = if config.advertise.is_empty() {
        known.address
    } else {
        config.advertise.clone()
    };
    let next = new_cluster_identity(&identity, node_id);
    let record = record(config, &next, node_id, &address);
    state.recover(await_next_second(), record);

    let fresh = unused_path(dir, "meta.recovery")?;
    build(&fresh, config, &next, &address, &state)?;
    // A directory whose identity and metadata name different clusters refuses to start.
    next.write(dir)?;
    // Atomic: a directory without metadata would look like a new node.
    rustix::fs::renameat_with(
        rustix::fs::CWD,
        &fresh,
        rustix::fs::CWD,
        &old,
        rustix::fs::RenameFlags::EXCHANGE,
    )
    .map_err(|e| io(&fresh, &e.into()))?;
    sync(dir)?;
    Ok(RecoverySummary {
        former_cluster_id: former,
        uncommitted: last_index.saturating_sub(committed_index),
        kept: Some(fresh),
        has_key: Vault::open(dir, false).is_ok(),
        ..summary(&next, &state)
    })
}

/// Makes an empty data directory that of the first node of a new cluster with the metadata of a backup file.
///
/// `key` is the content of `secret.key` of a node of the old cluster; without it passwords must be set again.
/// Raises every epoch, as [`force_recover`] does.
///
/// # Errors
/// `OMS-CLUSTER-0050` when the file is not a whole backup, `OMS-CLUSTER-0031` when the directory is not empty.
pub fn restore_backup(
    config: &NodeConfig,
    file: &[u8],
    key: Option<&[u8]>,
) -> Result<RecoverySummary, DaemonError> {
    Ok(restore_folder(config, file, key)?)
}

fn restore_folder(config: &NodeConfig, file: &[u8], key: Option<&[u8]>) -> Result<RecoverySummary, Failure> {
    let dir = &config.data_dir;
    let (backup, mut state) = backup::decode(file)?;
    std::fs::create_dir_all(dir).map_err(|e| io(dir, &e))?;
    crate::daemon::identity::check_empty(dir)?;
    let _lock = lock(dir)?;
    if let Some(key) = key {
        let key: &[u8; 32] = key.try_into().map_err(|_| {
            Failure::new(
                codes::cluster::BACKUP_INVALID,
                format!("a key has 32 bytes, this one {}", key.len()),
            )
        })?;
        Vault::store(dir, key)?;
    } else {
        Vault::open(dir, true)?;
    }
    let address = config.advertised().to_owned();
    let draft = Identity::founder();
    let node_id = state.recover(await_next_second(), record(config, &draft, 0, &address));
    let next = new_cluster_identity(&draft, node_id);
    let fresh = unused_path(dir, "meta.recovery")?;
    build(&fresh, config, &next, &address, &state)?;
    let meta = dir.join(META);
    std::fs::rename(&fresh, &meta).map_err(|e| io(&meta, &e))?;
    sync(dir)?;
    // Last: a directory with metadata and no identity refuses to start.
    next.write(dir)?;
    Ok(RecoverySummary {
        former_cluster_id: backup.cluster_id,
        has_key: key.is_some(),
        ..summary(&next, &state)
    })
}

/// The identity of this directory as a node of a new cluster.
fn new_cluster_identity(identity: &Identity, node_id: u64) -> Identity {
    let mut next = identity.admitted(&uuid::Uuid::new_v4().to_string(), node_id);
    // Like one that joined: if its metadata were lost, it must not found an empty cluster in its place.
    next.joined = true;
    next
}

fn summary(identity: &Identity, state: &MetaState) -> RecoverySummary {
    RecoverySummary {
        cluster_id: identity.cluster.clone(),
        former_cluster_id: String::new(),
        node_id: identity.node,
        projects: state.projects().count(),
        data_sources: state.data_sources().count(),
        uncommitted: 0,
        kept: None,
        has_key: false,
    }
}

fn record(config: &NodeConfig, identity: &Identity, id: u64, address: &str) -> NodeRecord {
    NodeRecord {
        id,
        address: address.to_owned(),
        region: config.region.clone(),
        zone: config.zone.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        feature_level: FEATURE_LEVEL,
        folder_id: identity.folder.clone(),
        witness: identity.witness,
        ..NodeRecord::default()
    }
}

/// Writes the metadata of a cluster of one into an empty directory.
fn build(
    folder: &Path,
    config: &NodeConfig,
    identity: &Identity,
    address: &str,
    state: &MetaState,
) -> Result<(), Failure> {
    let node = NodeInfo {
        address: address.to_owned(),
        region: config.region.clone(),
        zone: config.zone.clone(),
    };
    let raft = RaftConfig::new(&identity.cluster, identity.node, node);
    let engine = open(folder)?;
    seed(&engine, &raft, &state.snapshot()).map_err(consensus)?;
    engine.sync().map_err(|e| Failure::new(e.code(), e.to_string()))
}

fn open(folder: &Path) -> Result<Arc<dyn KvEngine>, Failure> {
    let engine = SledEngine::open(folder).map_err(|e| Failure::new(e.code(), e.to_string()))?;
    Ok(Arc::new(engine))
}

/// A name that nothing has yet: what an interrupted attempt left may be the only copy of something.
fn unused_path(dir: &Path, name: &str) -> Result<PathBuf, Failure> {
    (1..1_000)
        .map(|n| dir.join(format!("{name}-{n}")))
        .find(|path| !path.exists())
        .ok_or_else(|| {
            Failure::new(
                codes::cluster::RECOVERY_IMPOSSIBLE,
                format!("{} holds too many {name}-… of earlier attempts", dir.display()),
            )
        })
}

fn lock(dir: &Path) -> Result<std::fs::File, Failure> {
    let file = std::fs::File::create(dir.join("lock")).map_err(|e| io(dir, &e))?;
    file.try_lock().map_err(|_| {
        Failure::new(
            codes::cluster::DATA_DIR_IN_USE,
            format!("{} is used by another omsnode process", dir.display()),
        )
    })?;
    Ok(file)
}

fn sync(dir: &Path) -> Result<(), Failure> {
    std::fs::File::open(dir)
        .and_then(|d| d.sync_all())
        .map_err(|e| io(dir, &e))
}

fn io(path: &Path, e: &std::io::Error) -> Failure {
    Failure::new(codes::cluster::METADATA_IO, format!("{}: {e}", path.display()))
}

fn consensus(e: RaftError) -> Failure {
    Failure::new(e.code(), e.to_string())
}

/// Blocks until a new second begins, and gives the time. Epochs order restores by their seconds, so no two may share one.
fn await_next_second() -> i64 {
    let now_ms = SystemClock.now_ms();
    let rest_ms = 1_000 - now_ms.rem_euclid(1_000);
    std::thread::sleep(std::time::Duration::from_millis(rest_ms.unsigned_abs()));
    now_ms + rest_ms
}
