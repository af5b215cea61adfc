//! The checkpoint of the anti-entropy component, which is kept at the first site.

use std::collections::{BTreeMap, BTreeSet};

use oms_converge::Checkpoint;
use oms_core::{Failure, RecordReader, RecordWriter, TableName};
use serde::{Deserialize, Serialize};

use super::plan::{AntiEntropyPlan, PlannedTable};
use crate::components::definitions::{compressed_parts, joined};

const RECORD_LIST: &str = "checkpoint";

/// The sites, links and tables that a checkpoint's numbers and positions refer to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct CheckpointScope {
    /// Their names, which barriers have.
    sites: Vec<String>,
    /// Each link's id and the start of its capture.
    links: Vec<(String, String)>,
    /// Each table's names, counters and deciding column.
    tables: Vec<(Vec<TableName>, Vec<String>, Option<String>)>,
    /// The server restarts that have been seen.
    restarts: u64,
}

impl CheckpointScope {
    pub(super) fn from_plan(plan: &AntiEntropyPlan, tables: &[PlannedTable], restarts: u64) -> Self {
        let links = plan.links.iter();
        let tables = tables.iter();
        Self {
            sites: plan.sites.iter().map(|site| site.name.clone()).collect(),
            links: links
                .map(|link| (link.project.to_string(), link.capture_start.clone()))
                .collect(),
            tables: tables
                .map(|t| (t.names.clone(), t.counters.clone(), t.column.clone()))
                .collect(),
            restarts,
        }
    }
}

/// The state from which a run resumes. Losing it, or going back to an earlier one, costs time and no correctness.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ComponentCheckpoint {
    pub(super) scope: CheckpointScope,
    pub(super) engine: Checkpoint,
    /// Tables that may differ in ways that no tracked key names.
    pub(super) required_scans: BTreeSet<u32>,
    pub(super) routine_scans: BTreeSet<u32>,
    /// Tables that a scan found equal, where old differences are kept.
    pub(super) equal_tables: BTreeSet<u32>,
    /// These scans complete one of all tables.
    pub(super) is_full_scan: bool,
    /// By link: the number of its first conflict record that is not counted yet.
    pub(super) conflict_cursors: BTreeMap<String, u64>,
}

impl ComponentCheckpoint {
    pub(super) async fn load(reader: &dyn RecordReader) -> Result<Self, Failure> {
        match joined::<Self>(reader, RECORD_LIST, 0).await {
            Ok(found) => Ok(found.unwrap_or_default()),
            Err(failure) if failure.is_transient() => Err(failure),
            Err(failure) => {
                tracing::warn!(
                    "the checkpoint of anti-entropy cannot be read, so all tables are scanned: {failure}"
                );
                Ok(Self::default())
            }
        }
    }

    pub(super) async fn save(&self, writer: &dyn RecordWriter) -> Result<(), Failure> {
        writer.put(&compressed_parts(RECORD_LIST, self)?).await
    }

    /// Keeps what holds in this scope, and returns the barrier from which the logs are read. An engine's checkpoint without a
    /// barrier has all tables scanned.
    pub(super) fn adapt(&mut self, scope: CheckpointScope) -> Option<Vec<u8>> {
        let has_same_logs = (&self.scope.sites, &self.scope.links) == (&scope.sites, &scope.links);
        let from = self.engine.barrier.clone().filter(|_| has_same_logs);
        if !has_same_logs || self.scope.tables != scope.tables {
            self.engine = Checkpoint::default();
            self.required_scans.clear();
            self.routine_scans.clear();
            self.equal_tables.clear();
        } else if self.scope.restarts != scope.restarts {
            self.engine.barrier = None;
        }
        self.is_full_scan |= self.engine.barrier.is_none();
        self.scope = scope;
        from
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_scope_has_all_tables_scanned() {
        let scope = CheckpointScope {
            sites: vec!["a".into(), "b".into()],
            ..CheckpointScope::default()
        };
        let adapted = |change: fn(&mut CheckpointScope)| {
            let mut saved = ComponentCheckpoint {
                scope: scope.clone(),
                engine: Checkpoint::at(Some(vec![1])),
                ..ComponentCheckpoint::default()
            };
            let mut new = scope.clone();
            change(&mut new);
            (
                saved.adapt(new).is_some(),
                saved.engine.barrier.is_none(),
                saved.is_full_scan,
            )
        };
        assert_eq!(adapted(|_| {}), (true, false, false));
        assert_eq!(adapted(|s| s.restarts += 1), (true, true, true));
        assert_eq!(adapted(|s| s.tables.push(Default::default())), (true, true, true));
        assert_eq!(adapted(|s| s.sites.reverse()), (false, true, true));
        assert_eq!(adapted(|s| s.links.push(Default::default())), (false, true, true));
    }
}
