//! Runs openraft's storage conformance suite on both engines, and tests the order of snapshot and purge, which it
//! omits.

use std::io::Cursor;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use oms_kv::{KvEngine, MemoryEngine, SledEngine};
use openraft::CommittedLeaderId;
use openraft::storage::{RaftLogStorage as _, RaftStateMachine as _};
use openraft::testing::{StoreBuilder, Suite};

use super::{LogStore, SnapshotStore, StateMachineAdapter, check_folder};
use crate::config::{NodeInfo, RaftConfig};
use crate::state_machine::{RestoreError, StateMachine};
use crate::types::{LogId, SnapshotMeta, StorageError, StorageIOError, TypeConfig};

/// A state machine that counts commands.
struct Counter(u64);

impl StateMachine for Counter {
    type View = u64;
    fn apply(&mut self, _index: u64, _command: &[u8]) -> Vec<u8> {
        self.0 += 1;
        Vec::new()
    }
    fn snapshot(&self) -> Vec<u8> {
        self.0.to_be_bytes().to_vec()
    }
    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        let bytes = snapshot
            .try_into()
            .map_err(|_| RestoreError("not a number".to_owned()))?;
        self.0 = u64::from_be_bytes(bytes);
        Ok(())
    }
    fn view(&self) -> u64 {
        self.0
    }
}

fn stores(engine: Arc<dyn KvEngine>) -> (LogStore, StateMachineAdapter<Counter>) {
    let machine = StateMachineAdapter::open(Counter(0), SnapshotStore::new(Arc::clone(&engine))).unwrap();
    // The suite purges without taking snapshots.
    let (_, covered) = tokio::sync::watch::channel(Some(u64::MAX));
    (LogStore::new(engine, covered), machine)
}

struct OnMemory;

impl StoreBuilder<TypeConfig, LogStore, StateMachineAdapter<Counter>> for OnMemory {
    async fn build(&self) -> Result<((), LogStore, StateMachineAdapter<Counter>), StorageError> {
        let (log, machine) = stores(Arc::new(MemoryEngine::new()));
        Ok(((), log, machine))
    }
}

struct OnSled;

impl StoreBuilder<TypeConfig, LogStore, StateMachineAdapter<Counter>, tempfile::TempDir> for OnSled {
    async fn build(
        &self,
    ) -> Result<(tempfile::TempDir, LogStore, StateMachineAdapter<Counter>), StorageError> {
        let folder = tempfile::tempdir().unwrap();
        let engine = SledEngine::open(folder.path()).map_err(|error| StorageIOError::read(&error))?;
        let (log, machine) = stores(Arc::new(engine));
        Ok((folder, log, machine))
    }
}

#[test]
fn storage_on_the_memory_engine_conforms() {
    Suite::test_all(OnMemory).unwrap();
}

#[test]
fn storage_on_the_sled_engine_conforms() {
    Suite::test_all(OnSled).unwrap();
}

#[tokio::test]
async fn a_purge_waits_until_the_installed_snapshot_is_stored() {
    let config = RaftConfig::new("c", 1, NodeInfo::default());
    let end = LogId::new(CommittedLeaderId::new(1, 1), 40);
    let meta = SnapshotMeta {
        last_log_id: Some(end),
        ..SnapshotMeta::default()
    };
    for (bytes, restores) in [(vec![0; 8], true), (vec![0; 3], false)] {
        let engine = MemoryEngine::new();
        let opens_after_a_crash = || {
            engine.sync().unwrap();
            check_folder(&engine.after_power_loss(0).unwrap(), &config).unwrap();
        };
        let snapshots = SnapshotStore::new(Arc::new(engine.clone()));
        let mut log = LogStore::new(Arc::new(engine.clone()), snapshots.covered());
        let mut machine = StateMachineAdapter::open(Counter(0), snapshots).unwrap();
        let mut purging = log.clone();
        let mut purge = pin!(purging.purge(end));
        let early = tokio::time::timeout(Duration::from_millis(200), &mut purge).await;
        opens_after_a_crash();
        assert!(early.is_err());

        let installed = machine
            .install_snapshot(&meta, Box::new(Cursor::new(bytes)))
            .await;
        assert_eq!(installed.is_ok(), restores);
        // As openraft's worker does after an error.
        drop(machine);
        assert_eq!(purge.await.is_ok(), restores);
        let purged = log.get_log_state().await.unwrap().last_purged_log_id;
        assert_eq!(purged, restores.then_some(end));
        opens_after_a_crash();
    }
}
