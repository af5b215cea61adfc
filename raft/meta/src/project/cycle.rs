//! Detects replication loops: projects that would replicate a table's changes back to that table.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use oms_proto::{
    meta::{ProjectRecord, QualifiedName},
    v1::{ProjectState, StepKind},
};
use oms_types::{ErrorCode, ProjectId, codes};

use super::{
    changes::quoted,
    overlap::{address, folded},
};
use crate::{
    capabilities_of, has_step,
    replay::OldRule,
    state::{MetaState, project_name},
    switchover::forward_stopped,
};

/// The replication of one table.
struct ReplicationEdge<'a> {
    project: &'a ProjectRecord,
    source: &'a QualifiedName,
    destination: &'a QualifiedName,
}

/// The tables whose changes a project replicates to a database, now or when it is started or resumed.
fn edges(record: &ProjectRecord) -> impl Iterator<Item = ReplicationEdge<'_>> {
    let replicates = record.public.as_ref().is_some_and(|project| {
        let ended = matches!(project.state(), ProjectState::Releasing | ProjectState::Released);
        let spec = project.spec.as_ref();
        !ended
            && !forward_stopped(project)
            && spec.is_some_and(|spec| !spec.publishes() && has_step(spec, StepKind::IncrTransfer))
    });
    let tables = record
        .selection
        .iter()
        .filter(move |object| replicates && !object.view && !object.gone);
    tables.filter_map(move |table| {
        Some(ReplicationEdge {
            project: record,
            source: table.source.as_ref()?,
            destination: table.destination.as_ref()?,
        })
    })
}

/// The id of a project; of a sub-project that of its parent.
fn main_id(record: &ProjectRecord) -> &str {
    match &record.public {
        Some(project) if project.parent.is_empty() => &project.id,
        Some(project) => &project.parent,
        None => "",
    }
}

impl MetaState {
    /// The data sources whose servers decide whether `wanted` is part of a cycle, going by table names alone.
    pub fn cycle_candidates<'a>(&'a self, wanted: &'a ProjectRecord) -> BTreeSet<&'a str> {
        let mut readers: BTreeMap<_, Vec<ReplicationEdge<'_>>> = BTreeMap::new();
        for edge in self.projects().flat_map(edges) {
            readers.entry(folded(edge.source)).or_default().push(edge);
        }
        let mut found = BTreeSet::new();
        let mut open: Vec<ReplicationEdge<'_>> = edges(wanted).collect();
        while let Some(edge) = open.pop() {
            found.extend([
                edge.project.source_id.as_str(),
                edge.project.destination_id.as_str(),
            ]);
            open.extend(readers.remove(&folded(edge.destination)).unwrap_or_default());
        }
        found
    }

    /// The refusal for a project whose changes would come back to one of its tables.
    ///
    /// `identities` has the identities that servers report, by data source id. Others are distinguished by their address.
    pub fn cycle(
        &self,
        wanted: &ProjectRecord,
        identities: &BTreeMap<&str, String>,
    ) -> Option<(ErrorCode, String)> {
        edges(wanted).next()?;
        let servers = self.servers(identities);
        let table = |data_source: &str, name: &QualifiedName| (servers.get(data_source), folded(name));

        // Changes can come back only if some project writes to the source's server.
        let source = servers.get(wanted.source_id.as_str());
        self.projects().chain([wanted]).find(|project| {
            servers.get(project.destination_id.as_str()) == source && edges(project).next().is_some()
        })?;

        let mut readers: BTreeMap<_, Vec<ReplicationEdge<'_>>> = BTreeMap::new();
        for edge in self.projects().chain([wanted]).flat_map(edges) {
            readers
                .entry(table(&edge.project.source_id, edge.source))
                .or_default()
                .push(edge);
        }
        for first in edges(wanted) {
            let origin = table(&wanted.source_id, first.source);
            let mut seen = BTreeSet::new();
            let mut open = VecDeque::from([(&first, vec![project_name(wanted)])]);
            while let Some((edge, path)) = open.pop_front() {
                let written = table(&edge.project.destination_id, edge.destination);
                if written == origin {
                    return Some(refusal(first.source, &path));
                }
                let next = readers.get(&written).into_iter().flatten();
                if seen.insert((written, main_id(edge.project))) {
                    for next in next.filter(|next| self.forwards(next.project, edge.project)) {
                        open.push_back((next, [path.as_slice(), &[project_name(next.project)]].concat()));
                    }
                }
            }
        }
        None
    }

    /// Why a project must not get these tables: another writes them, or their changes would come back.
    pub(crate) fn overlap_or_cycle(&self, wanted: &ProjectRecord) -> Option<(ErrorCode, String)> {
        match self.overlap(wanted) {
            None if !self.replays(OldRule::CyclesAllowed) => self.cycle(wanted, &BTreeMap::new()),
            overlap => overlap,
        }
    }

    /// Whether `reader` replicates what `writer` has written: loop prevention leaves out the writes of its own topology.
    fn forwards(&self, reader: &ProjectRecord, writer: &ProjectRecord) -> bool {
        if main_id(reader) == main_id(writer) {
            // Polling sees no markers.
            return self
                .data_source(&reader.source_id)
                .is_some_and(|source| capabilities_of(source).net_changes);
        }
        match [reader, writer].map(|project| main_id(project).parse::<ProjectId>()) {
            [Ok(reader), Ok(writer)] => reader.family() != writer.family(),
            _ => true,
        }
    }

    /// Maps each data source to the first one that has the same server.
    fn servers(&self, identities: &BTreeMap<&str, String>) -> BTreeMap<&str, &str> {
        let mut all: Vec<_> = self
            .data_sources()
            .filter_map(|record| record.public.as_ref())
            .collect();
        // Identified ones first, so that the others join them by address.
        all.sort_by_key(|data_source| !identities.contains_key(data_source.id.as_str()));

        let mut by_identity = BTreeMap::new();
        let mut by_address = BTreeMap::new();
        let mut servers = BTreeMap::new();
        for data_source in all {
            let mut server = data_source.id.as_str();
            if let Some(identity) = identities.get(server) {
                server = *by_identity.entry(identity).or_insert(server);
            }
            if let Some(connection) = &data_source.connection {
                // The databases of one PostgreSQL server have schemas of the same names.
                server = *by_address
                    .entry((address(connection), &connection.database))
                    .or_insert(server);
            }
            servers.insert(data_source.id.as_str(), server);
        }
        servers
    }
}

fn refusal(table: &QualifiedName, path: &[&str]) -> (ErrorCode, String) {
    let table = quoted(&table.database, &table.table);
    let projects: Vec<String> = path.iter().map(|name| format!("{name:?}")).collect();
    let advice = match path {
        [_] => "its source and destination are the same server".to_owned(),
        [_, other] => format!(
            "to replicate in both directions, use a replication group (`omsnode group apply`), or create a project with `reverse_of: {other}`"
        ),
        _ => "to replicate between all of these databases, use a replication group (`omsnode group apply`)"
            .to_owned(),
    };
    let detail = format!(
        "changes of {table} would come back to it through project {}; {advice}",
        projects.join(", then ")
    );
    (codes::api::REPLICATION_CYCLE, detail)
}
