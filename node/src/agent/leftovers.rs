//! Deletes orphaned files: change logs of Stores that moved to another node, and the logs and history of deleted
//! projects and removed nodes.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use oms_actors::{ComponentHost, Store};
use oms_core::{ComponentId, ComponentKind};
use oms_meta::MetaState;
use oms_proto::v1::{ComponentState, NodeState};
use oms_types::ProjectId;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{daemon::data_dir::LOGS_DIR, metadata::Metadata, observability::monitoring::HISTORY_DIR};

/// The interval between two sweeps.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// How long a log must have been of no use before it is removed. Until then a Store that comes back goes
/// on with it instead of reading the source again.
const ORPHAN_RETENTION: Duration = Duration::from_secs(3_600);

/// The directory of a node's change logs, with one subdirectory per project.
pub(crate) fn logs_dir(data_dir: &Path) -> PathBuf {
    data_dir.join("store")
}

/// Removes change logs and other files that this node no longer needs.
#[derive(Clone)]
pub(crate) struct OrphanFileCleaner {
    pub(crate) metadata: Metadata,
    pub(crate) host: Arc<ComponentHost>,
    pub(crate) data_dir: PathBuf,
}

impl OrphanFileCleaner {
    /// Sweeps until cancelled.
    pub(crate) async fn run(self, cancel: CancellationToken) {
        if let Err(error) =
            std::fs::remove_dir_all(logs_dir(&self.data_dir).join(oms_actors::HISTORY_SPILL_DIR))
        {
            tracing::debug!("no histories of an earlier process are removed: {error}");
        }
        let mut useless: BTreeMap<PathBuf, Instant> = BTreeMap::new();
        loop {
            tokio::select! {
                () = cancel.cancelled() => return,
                () = tokio::time::sleep(SWEEP_INTERVAL) => {}
            }
            self.sweep(&mut useless, Instant::now()).await;
        }
    }

    /// One look; `useless` holds since when each directory is of no use.
    async fn sweep(&self, useless: &mut BTreeMap<PathBuf, Instant>, now: Instant) {
        // Listed first: the state then has whatever they were written for.
        let files: Vec<PathBuf> = [LOGS_DIR, HISTORY_DIR]
            .into_iter()
            .flat_map(|dir| std::fs::read_dir(self.data_dir.join(dir)))
            .flatten()
            .flatten()
            .map(|entry| entry.path())
            .collect();
        // A stale copy of the state could lack a project that has just come here.
        let Ok(state) = self.metadata.latest().await else {
            return;
        };
        for file in files.iter().filter(|file| belongs_to_deleted_owner(&state, file)) {
            if let Err(error) = std::fs::remove_file(file) {
                tracing::debug!("{} is not removed yet: {error}", file.display());
            }
        }
        let me = self.metadata.node_id();
        let found: Vec<PathBuf> = project_directories(&logs_dir(&self.data_dir))
            .into_iter()
            .filter(|(project, _)| !is_running(&self.host, project) && is_orphaned(&state, me, project))
            .map(|(_, folder)| folder)
            .collect();
        useless.retain(|folder, _| found.contains(folder));
        for folder in found {
            let since = *useless.entry(folder.clone()).or_insert(now);
            if now.duration_since(since) < ORPHAN_RETENTION {
                continue;
            }
            let shown = folder.display();
            match Store::discard(&folder).await {
                Ok(()) => tracing::info!("removed the change log {shown}: its Store is elsewhere for good"),
                Err(failure) => tracing::warn!("the change log {shown} is not removed yet: {failure}"),
            }
            useless.remove(&folder);
        }
    }
}

/// The directories that are named by a project.
fn project_directories(logs: &Path) -> Vec<(ProjectId, PathBuf)> {
    let Ok(entries) = std::fs::read_dir(logs) else {
        return Vec::new();
    };
    let projects = entries.flatten().filter_map(|entry| {
        let project = entry.file_name().to_str()?.parse().ok()?;
        Some((project, entry.path()))
    });
    projects.collect()
}

/// Whether a file is named by a project that was deleted, or by a node that was removed.
fn belongs_to_deleted_owner(state: &MetaState, file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let of = name.split('.').next().unwrap_or_default();
    match of.strip_prefix("node-").and_then(|id| id.parse().ok()) {
        Some(id) => state
            .node(id)
            .is_none_or(|node| node.state() == NodeState::Removed),
        None => of.parse::<ProjectId>().is_ok() && state.project(of).is_none(),
    }
}

fn is_running(host: &ComponentHost, project: &ProjectId) -> bool {
    let store = ComponentId::new(project.clone(), ComponentKind::Store);
    host.list().iter().any(|(id, _)| *id == store)
}

/// Whether nobody will ask this node for the project's log: there is no such project, or its Store runs
/// on another node and has reached the source there, or was removed there.
fn is_orphaned(state: &MetaState, me: u64, project: &ProjectId) -> bool {
    let Some(record) = state.project(project.as_str()) else {
        return true;
    };
    record
        .components
        .iter()
        .find(|c| c.kind == ComponentKind::Store.as_str())
        .is_some_and(|store| {
            // An emergency cut-over needs the log of the node that has captured last.
            let is_latest = store.facts.as_ref().is_some_and(|f| f.captured_on == me);
            store.node != me && (store.removed || (store.state() == ComponentState::Running && !is_latest))
        })
}

#[cfg(test)]
mod tests {
    use oms_proto::{
        meta::{ComponentRecord, ProjectRecord, State},
        v1::Project,
    };
    use prost::Message as _;

    use super::*;

    fn state(store: Option<ComponentRecord>) -> MetaState {
        let project = ProjectRecord {
            public: Some(Project {
                id: "p_1".into(),
                ..Default::default()
            }),
            components: store.into_iter().collect(),
            ..Default::default()
        };
        let state = State {
            projects: vec![project],
            ..Default::default()
        };
        MetaState::restore(&state.encode_to_vec()).unwrap()
    }

    fn store(node: u64, state: ComponentState, removed: bool) -> Option<ComponentRecord> {
        Some(ComponentRecord {
            kind: "store".into(),
            node,
            state: state as i32,
            removed,
            ..Default::default()
        })
    }

    #[test]
    fn only_logs_that_nobody_will_ask_for_are_useless() {
        let is_useless = |store, project: &str| is_orphaned(&state(store), 1, &project.parse().unwrap());
        assert!(is_useless(None, "p_2"), "no such project");
        assert!(!is_useless(None, "p_1"), "its Store may come");
        assert!(
            !is_useless(store(1, ComponentState::Stopped, false), "p_1"),
            "it is ours"
        );
        assert!(
            !is_useless(store(2, ComponentState::Assigned, false), "p_1"),
            "the other may fail"
        );
        assert!(
            !is_useless(store(2, ComponentState::Failed, false), "p_1"),
            "the other may fail"
        );
        assert!(is_useless(store(2, ComponentState::Running, false), "p_1"));
        assert!(is_useless(store(2, ComponentState::Stopped, true), "p_1"));
    }

    #[test]
    fn files_go_with_their_project_or_node() {
        let gone = [
            "p_1.store.log",
            "p_2.store.log.1",
            "p_2.tables",
            "node-7.series",
            "README",
        ]
        .map(|name| belongs_to_deleted_owner(&state(None), Path::new(name)));
        assert_eq!(gone, [false, true, true, true, false]);
    }

    #[test]
    fn folders_are_projects() {
        let data = tempfile::tempdir().unwrap();
        assert!(project_directories(&logs_dir(data.path())).is_empty());
        for name in ["p_1", "p_1.discarded"] {
            std::fs::create_dir_all(logs_dir(data.path()).join(name)).unwrap();
        }
        let found: Vec<_> = project_directories(&logs_dir(data.path()))
            .into_iter()
            .map(|f| f.1)
            .collect();
        assert_eq!(found, [logs_dir(data.path()).join("p_1")]);
    }
}
