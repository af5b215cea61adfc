//! Detects write conflicts: no database table may be written by two projects or be replicated onto itself.

use oms_proto::{
    meta::{ProjectRecord, QualifiedName},
    v1::{Connection, ProjectSpec, ProjectState},
};
use oms_types::{ErrorCode, codes};

use crate::{
    state::{MetaState, project_name},
    switchover::forward_stopped,
};

/// The most names in a message.
const MAX_NAMES: usize = 5;

impl MetaState {
    /// Why a project must not be created or get further tables: it would write a table onto itself, or one that another
    /// project writes.
    ///
    /// Names are compared without regard to letter case, because many servers do so. Servers are the same when the data
    /// source is the same or their addresses are.
    pub fn overlap(&self, wanted: &ProjectRecord) -> Option<(ErrorCode, String)> {
        self.overlap_with_itself(wanted)
            .or_else(|| self.overlap_with_others(wanted))
    }

    fn overlap_with_itself(&self, wanted: &ProjectRecord) -> Option<(ErrorCode, String)> {
        if self.same_server(&wanted.source_id, &wanted.destination_id) {
            let onto_itself: Vec<_> = wanted
                .selection
                .iter()
                .filter_map(|object| Some((object.source.as_ref()?, object.destination.as_ref()?)))
                .filter(|(source, destination)| folded(source) == folded(destination))
                .map(|(source, _)| source)
                .collect();
            if !onto_itself.is_empty() {
                return Some((
                    codes::api::INVALID_ARGUMENT,
                    format!(
                        "source and destination are the same server, and {} would be written onto itself",
                        name_list(&onto_itself)
                    ),
                ));
            }
        }
        None
    }

    fn overlap_with_others(&self, wanted: &ProjectRecord) -> Option<(ErrorCode, String)> {
        // Messages overwrite nothing. The precheck tests whether consumers could confuse those of two projects.
        let publishes = wanted
            .public
            .as_ref()
            .and_then(|project| project.spec.as_ref())
            .is_some_and(ProjectSpec::publishes);
        if publishes {
            return None;
        }

        let released = |record: &ProjectRecord| {
            record
                .public
                .as_ref()
                .is_some_and(|project| project.state() == ProjectState::Released)
        };
        // A project that has switched over writes nothing any more.
        let ended = |record: &ProjectRecord| record.public.as_ref().is_some_and(forward_stopped);
        let id = |record: &ProjectRecord| record.public.as_ref().map(|project| project.id.clone());
        let own = id(wanted);
        let others = self
            .projects()
            .filter(|record| !released(record) && !ended(record));
        // The links of a group all write its tables.
        let group = wanted
            .public
            .as_ref()
            .map_or("", |project| project.group.as_str());
        let is_sibling = |record: &ProjectRecord| {
            !group.is_empty()
                && record
                    .public
                    .as_ref()
                    .is_some_and(|project| project.group == group)
        };

        for other in others.filter(|record| id(record) != own && !is_sibling(record)) {
            if !self.same_server(&other.destination_id, &wanted.destination_id) {
                continue;
            }
            let taken: std::collections::BTreeSet<_> = other
                .selection
                .iter()
                .filter(|object| !object.gone)
                .filter_map(|object| object.destination.as_ref())
                .map(folded)
                .collect();
            let shared: Vec<_> = wanted
                .selection
                .iter()
                .filter_map(|object| object.destination.as_ref())
                .filter(|table| taken.contains(&folded(table)))
                .collect();
            if !shared.is_empty() {
                return Some((
                    codes::api::OVERLAPPING_OBJECTS,
                    format!("project {:?} writes {}", project_name(other), name_list(&shared)),
                ));
            }
        }
        None
    }

    /// Whether a project that is not released, nor being released, reads or writes at a data source's address.
    pub fn is_server_in_use(&self, data_source: &str) -> bool {
        let is_released = |record: &ProjectRecord| {
            record.public.as_ref().is_some_and(|project| {
                matches!(project.state(), ProjectState::Releasing | ProjectState::Released)
            })
        };
        self.projects()
            .filter(|record| !is_released(record))
            .flat_map(|record| [&record.source_id, &record.destination_id])
            .any(|end| self.same_server(end, data_source))
    }

    fn same_server(&self, one: &str, other: &str) -> bool {
        let address = |id: &str| {
            let record = self.data_sources.get(id)?;
            Some(address(record.public.as_ref()?.connection.as_ref()?))
        };
        one == other || address(one).is_some_and(|known| Some(known) == address(other))
    }
}

/// Host, port and, of OceanBase's `user@tenant#cluster`, the part after the user.
pub(crate) fn address(connection: &Connection) -> (String, u32, &str) {
    let tenant = connection.user.split_once('@').map_or("", |(_, tenant)| tenant);
    (
        connection.host.trim().to_ascii_lowercase(),
        connection.port,
        tenant,
    )
}

pub(crate) fn folded(name: &QualifiedName) -> (String, String) {
    (name.database.to_lowercase(), name.table.to_lowercase())
}

fn name_list(names: &[&QualifiedName]) -> String {
    let shown: Vec<_> = names
        .iter()
        .take(MAX_NAMES)
        .map(|table| format!("`{}`.`{}`", table.database, table.table))
        .collect();
    match names.len().saturating_sub(MAX_NAMES) {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
