//! Rejects a change of a data source's capture method while positions of that method are in use.

use oms_proto::{
    meta::ProjectRecord,
    v1::{CaptureMethod, DataSource, ProjectState},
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

impl MetaState {
    /// Refuses an update that would change how a project captures.
    pub(crate) fn check_capture(&self, old: &DataSource, new: &DataSource) -> CommandResult {
        // Without a method it polls.
        let reads_log = |d: &DataSource| {
            d.connection
                .as_ref()
                .is_some_and(|c| c.capture() == CaptureMethod::Binlog)
        };
        if reads_log(old) == reads_log(new) {
            return Ok(0);
        }
        let readers = self
            .projects()
            .filter(|record| depends_on_capture(record, &old.id));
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
