//! Rejects a change of a data source's capture method while positions of that method are in use.

use oms_proto::{
    meta::ProjectRecord,
    v1::{CaptureMethod, ConflictOptions, DataSource, ProjectState},
};
use oms_types::codes;

use crate::{
    state::{CommandResult, MetaState, project_name, refuse},
    switchover::{forward_stopped, under_way},
};

/// Whether a project has read the changes of a data source, or writes to it so that another one can.
fn depends_on_capture(record: &ProjectRecord, id: &str) -> bool {
    let Some(project) = record.public.as_ref() else {
        return false;
    };
    let is_read_back = under_way(project).is_some()
        || forward_stopped(project)
        || project.spec.as_ref().is_some_and(|spec| spec.is_bidirectional());
    project.state() != ProjectState::Released
        && (record.source_id == id || (record.destination_id == id && is_read_back))
}

fn needs_transactions(record: &ProjectRecord) -> bool {
    let rules = record
        .public
        .as_ref()
        .and_then(|project| project.spec.as_ref()?.conflicts.as_ref());
    rules.is_some_and(ConflictOptions::needs_transactions)
}

impl MetaState {
    /// Refuses an update that would change how a project captures.
    pub(crate) fn check_capture(&self, old: &DataSource, new: &DataSource) -> CommandResult {
        let has = |source: &DataSource, method| {
            source
                .connection
                .as_ref()
                .is_some_and(|connection| connection.capture() == method)
        };
        let has_other_positions = has(old, CaptureMethod::Binlog) != has(new, CaptureMethod::Binlog);
        let loses_transactions = has(old, CaptureMethod::Redo) && !has(new, CaptureMethod::Redo);

        let readers = self.projects().filter(|record| {
            (has_other_positions || loses_transactions && needs_transactions(record))
                && depends_on_capture(record, &old.id)
        });
        let readers: Vec<String> = readers
            .map(|record| format!("{:?}", project_name(record)))
            .collect();
        if readers.is_empty() {
            return Ok(0);
        }
        refuse(
            codes::api::IN_USE,
            format!(
                "capture: project {} depends on how {:?} captures; release it first, or create another data source",
                readers.join(", "),
                old.name
            ),
        )
    }
}
