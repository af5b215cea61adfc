//! Checks whether commands on a project would be accepted, without changing the state.

use std::{collections::BTreeMap, sync::Arc};

use oms_proto::meta::{Command, ProjectRecord, command::Body};

use crate::{MetaState, VERSION};

impl MetaState {
    /// Whether these commands on the project of this id would all be accepted now, one after the other.
    ///
    /// The commands are applied to a copy that has only this project, without its results, and the projects that are
    /// tied to it. The cost therefore does not grow with the cluster, and an overlap with an unrelated project is not
    /// seen.
    pub fn accepts(&self, id: &str, commands: Vec<Body>) -> bool {
        let Some((record, project)) = self
            .projects
            .get(id)
            .and_then(|record| Some((record, record.public.as_ref()?)))
        else {
            return false;
        };

        let is_tied = |other: &ProjectRecord| {
            other.public.as_ref().is_some_and(|tied| {
                tied.parent == id
                    || tied.reverse_of == id
                    || tied.id == project.reverse_of
                    || tied.id == project.parent
            })
        };
        let tied = self.projects.iter().filter(|(_, other)| is_tied(other));
        let mut projects: BTreeMap<_, _> = tied.map(|(id, other)| (id.clone(), other.clone())).collect();
        let selects = commands
            .iter()
            .any(|body| matches!(body, Body::AddObjects(_) | Body::RemoveObjects(_)));
        projects.insert(id.to_owned(), Arc::new(without_results(record, selects)));

        let ends = [&record.source_id, &record.destination_id].into_iter();
        let mut copy = Self {
            data_sources: ends
                .filter_map(|id| Some((id.clone(), self.data_sources.get(id)?.clone())))
                .collect(),
            projects,
            groups: self.groups.clone(),
            nodes: self.nodes.clone(),
            ..Default::default()
        };

        commands.into_iter().all(|body| {
            let command = Command {
                version: VERSION,
                now_ms: project.updated_at_ms,
                user: String::new(),
                body: Some(body),
            };
            copy.apply(&command).refusal.is_none()
        })
    }
}

/// A copy of the record with only the fields that the checks of commands read. The lists of objects and tables may have
/// megabytes.
fn without_results(record: &ProjectRecord, with_selection: bool) -> ProjectRecord {
    ProjectRecord {
        public: record.public.clone(),
        source_id: record.source_id.clone(),
        destination_id: record.destination_id.clone(),
        components: record.components.clone(),
        selection: if with_selection {
            record.selection.clone()
        } else {
            Vec::new()
        },
        verify_run: record.verify_run,
        settle: record.settle,
        destination: record.destination.clone(),
        keeps_log: record.keeps_log,
        stops: record.stops.clone(),
        recopy: record.recopy.clone(),
        table_requests: record.table_requests.clone(),
        taken_table_request: record.taken_table_request,
        source_has_all_rows: record.source_has_all_rows,
        copied_by_parent: record.copied_by_parent,
        ..Default::default()
    }
}
