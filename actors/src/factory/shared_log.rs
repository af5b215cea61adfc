//! Looks up shared change logs and their readers in the metadata.

use oms_core::{ComponentKind, Position};
use oms_meta::MetaState;
use oms_plan::{
    facts,
    options::incremental::{retention, start_at_us},
};
use oms_proto::meta::ProjectRecord;
use oms_types::ProjectId;

use crate::{LiveOption, Metadata, change_log::other_nodes::log_consumer, components::store::LogReaders};

/// Whether a project's start lies in the log that it reads with others; `None` while it has no start.
fn shares(project: &ProjectRecord) -> Option<bool> {
    let store = facts(project, ComponentKind::Store)?;
    (!store.store_start.is_empty()).then_some(store.shares_log)
}

/// The project whose change log this one reads, if that is not its own.
pub(super) fn read_by(project: &ProjectRecord) -> Option<ProjectId> {
    if shares(project) != Some(true) {
        return None;
    }
    project.log_project.parse().ok()
}

/// The projects that read a project's log, or may come to.
pub(super) fn sharing<'s>(
    state: &'s MetaState,
    log: &'s ProjectId,
) -> impl Iterator<Item = &'s ProjectRecord> {
    let readers = state.log_readers(log.as_str());
    readers.filter(|record| shares(record) != Some(false))
}

/// Whether a project was created after its shared log had started, which then has not kept its tables from the beginning.
pub(super) fn is_latecomer(state: &MetaState, project: &ProjectRecord) -> bool {
    let log = state
        .project(&project.log_project)
        .and_then(|log| log.public.as_ref());
    let started_at_ms = log.map_or(0, |log| log.started_at_ms);
    let created_at_ms = project.public.as_ref().map_or(0, |public| public.created_at_ms);
    started_at_ms != 0 && created_at_ms > started_at_ms
}

/// As [`shares`], asked when it is wanted.
pub(super) fn decided(metadata: Metadata, project: &ProjectId) -> LiveOption<Option<bool>> {
    let project = project.to_string();
    LiveOption::new(move || shares(metadata.state().ok()?.project(&project)?))
}

/// The earliest time from which on a reader of the log wants changes; `None`: none from before it started.
pub(super) fn earliest(metadata: &Metadata, log: &ProjectId) -> Option<i64> {
    let state = metadata.state().ok()?;
    let specs = state
        .log_readers(log.as_str())
        .filter_map(|r| r.public.as_ref()?.spec.as_ref());
    specs.filter_map(start_at_us).min()
}

/// The readers of a project's log, and what each needs of it: what follows the changes that it noted as applied, or its
/// start. Those with a log of their own are none.
pub(super) fn readers(metadata: Metadata, log: &ProjectId) -> LiveOption<LogReaders> {
    let (log, last) = (log.clone(), parking_lot::Mutex::new(LogReaders::default()));
    LiveOption::new(move || {
        // A state that cannot be read says nothing: nobody is forgotten for it.
        let Ok(state) = metadata.state() else {
            return last.lock().clone();
        };
        let mut readers = LogReaders::default();
        for record in sharing(&state, &log) {
            let Some(public) = &record.public else { continue };
            let Ok(id) = public.id.parse::<ProjectId>() else {
                continue;
            };
            let applied = facts(record, ComponentKind::IncrSync).unwrap_or_default().applied;
            let start = facts(record, ComponentKind::Store)
                .unwrap_or_default()
                .store_start;
            let needed = if applied.is_empty() { start } else { applied };
            let position = Position::decode(&needed)
                .ok()
                .filter(|_| shares(record) == Some(true));
            readers.needs.insert(log_consumer(&log, &id), position);
            readers.retention = readers
                .retention
                .max(public.spec.as_ref().map(retention).unwrap_or_default());
        }
        readers.clone_into(&mut last.lock());
        readers
    })
}
