//! Reads a project's place among replicating sites from the metadata.

use std::{path::PathBuf, sync::Arc};

use async_trait::async_trait;
use oms_bidirectional::{CaptureStart, LinkRole, LinkTopology, Membership, SiteState, site_id};
use oms_connector::{DataSource, SourceOptions};
use oms_core::{ComponentKind, Failure, LoopFilter, Position, ProjectId, RecordReader, codes};
use oms_meta::{MetaState, sites_in};
use oms_plan::{
    captured_tables, facts,
    options::conflicts::{conflict_rules, reversed_conflicts},
    position, server_id, spec_of,
};
use oms_proto::{
    Feature,
    meta::{Desired, GroupRecord, ProjectRecord},
    v1::{ComponentState, SiteState::Joining},
};

use super::destination_log::DestinationSite;
use crate::{ComponentLog, Metadata, definitions::SiteCatalog, project_ends::selection_changes};

/// The directory, beside a node's change logs, for histories that outgrow memory. Nothing in it outlasts the process.
pub const HISTORY_SPILL_DIR: &str = ".history";

/// The topology of a project, which may gain and lose its reverse project while it runs.
pub(crate) struct ProjectTopology {
    pub(crate) metadata: Metadata,
    pub(crate) project: ProjectId,
    pub(crate) destination: DataSource,
    /// The records of [`oms_core::site_component`] at the source.
    pub(crate) source_records: Arc<dyn RecordReader>,
    pub(crate) logs_dir: PathBuf,
    /// The space that histories leave free there.
    pub(crate) reserve_bytes: u64,
}

/// Names the tables that a project captures, and the kind of their history. A link starts again when that changes.
fn scope_of(record: &ProjectRecord, is_by_column: bool) -> String {
    let kind = if is_by_column { "/columns" } else { "" };
    format!("{}/{}{kind}", id_of(record), selection_changes(record).len())
}

/// Whether a project without rules decides crossing updates by column. Its opposite project `peer` must do the same.
fn is_by_column(state: &MetaState, own: &ProjectRecord, peer: &ProjectRecord) -> bool {
    let mut specs = [own, peer]
        .into_iter()
        .filter_map(|record| record.public.as_ref()?.spec.as_ref());
    state.supports(Feature::SafeDefaults)
        && specs.all(|spec| spec.conflicts.is_none() && !spec.whole_row_conflicts)
}

fn id_of(record: &ProjectRecord) -> &str {
    record.public.as_ref().map_or("", |project| &project.id)
}

fn topology_changed() -> Failure {
    Failure::new(codes::dst::TRANSIENT, "the project's topology has changed")
}

/// Whether a site is joining the project's group.
fn is_joining(state: &MetaState, project: &ProjectRecord, site: &String) -> bool {
    state
        .group_of(project)
        .is_some_and(|group| sites_in(group, Joining).contains(site))
}

/// The role of a group's link, which depends on whether its destination is joining.
fn role_in(group: &GroupRecord, link: &ProjectRecord) -> LinkRole {
    let Some(join) = &group.join else {
        return LinkRole::Deciding;
    };

    if !join.sites.contains(&link.destination_id) {
        LinkRole::Deciding
    } else if join.donor == link.source_id {
        LinkRole::Donor
    } else {
        LinkRole::Following
    }
}

impl ProjectTopology {
    pub(super) fn record<'s>(&self, state: &'s MetaState) -> Result<&'s ProjectRecord, Failure> {
        state.project(self.project.as_str()).ok_or_else(topology_changed)
    }

    /// A project that selects the destination's tables by their names there; `None` if this link keeps no versions.
    fn peer<'s>(&self, state: &'s MetaState) -> Option<&'s ProjectRecord> {
        let own = self.record(state).ok()?;
        if state.group_of(own).is_some() {
            return Some(own);
        }

        let topology = state.topology(own)?;
        if state.anti_entropy_obstacle(&topology).is_some() {
            return None;
        }
        let opposite_id = topology.links.iter().find(|id| *id != self.project.as_str())?;
        let opposite = state.project(opposite_id)?;

        // Once the opposite project has a Store, its precheck has shown that the destination's log can be read.
        state.component(id_of(opposite), ComponentKind::Store)?;
        Some(opposite)
    }

    /// The present [`DestinationSite::scope`]; `None` if this link keeps no versions.
    pub(super) fn scope(&self) -> Result<Option<String>, Failure> {
        let state = self.metadata.state()?;
        let Some(peer) = self.peer(&state) else {
            return Ok(None);
        };
        Ok(Some(scope_of(
            peer,
            is_by_column(&state, self.record(&state)?, peer),
        )))
    }

    /// The project's destination as a source of changes.
    pub(super) fn destination_site(
        &self,
        site_records: Arc<dyn RecordReader>,
        log: &Arc<ComponentLog>,
    ) -> Result<DestinationSite, Failure> {
        let state = self.metadata.state()?;
        let own = self.record(&state)?;
        let peer = self.peer(&state).ok_or_else(topology_changed)?;

        let connector = self.destination.as_source()?;
        let capabilities = self.destination.capabilities();
        let server = connector.source(SourceOptions {
            reader_id: server_id(&format!("{}/history", self.project)),
            project: Some(self.project.clone()),
            tables: captured_tables(peer),
            selection_changes: selection_changes(peer),
            replicates_ddl: spec_of(peer).replicates_ddl(),
            wants_transactions: true,
            wants_ddl: capabilities.prefers_transactions,
            loop_filter: Some(LoopFilter::of(&self.project).with_notes()),
            spill_dir: Some(self.logs_dir.clone()),
            ..SourceOptions::default()
        })?;

        let rules = spec_of(own)
            .conflicts
            .map(|options| conflict_rules(&reversed_conflicts(&options, &own.selection)));
        let is_by_column = is_by_column(&state, own, peer);
        Ok(DestinationSite {
            id: site_id(&own.destination_id),
            catalog: SiteCatalog {
                schema: connector.schema_reader(server.clone()),
                server,
                selection: captured_tables(peer),
            },
            state: site_records,
            rules,
            is_by_column,
            is_delayed: capabilities.as_of_reads || capabilities.net_changes,
            follows_ddl: state.group_of(own).is_some(),
            scope: scope_of(peer, is_by_column),
            log: log.clone(),
        })
    }

    /// [`oms_bidirectional::Versioning::capture`], and its cause. `has_applied`: the checkpoint is past the project's start.
    pub(super) fn capture(&self, has_applied: bool) -> Result<(String, CaptureStart), Failure> {
        let state = self.metadata.state()?;
        let own = self.record(&state)?;
        let project = own.public.as_ref().ok_or_else(topology_changed)?;

        let began = facts(own, ComponentKind::Store).unwrap_or_default().store_start;
        let start = position(Some(&began))?;
        let safe_until = position(Some(&project.safe_mode_until))?;
        let is_unused_reverse = !project.reverse_of.is_empty() && !has_applied;

        let cause = if is_joining(&state, own, &own.destination_id) {
            CaptureStart::NewDestination
        } else if safe_until > start {
            CaptureStart::Unversioned
        } else {
            match &own.recopy {
                // A promoted replica is read from GTIDs alone, and a restored server from the start of a file.
                Some(recopy) if recopy.from_server_start => match start {
                    Some(Position::Binlog(at)) if at.proof.is_none() => CaptureStart::Promotion,
                    _ => CaptureStart::Restore,
                },
                None if is_joining(&state, own, &own.source_id) || is_unused_reverse => {
                    CaptureStart::NewSource
                }
                _ => CaptureStart::Unversioned,
            }
        };

        let peer = self.peer(&state).map_or("", id_of);
        Ok((format!("{began} {} {peer}", project.safe_mode_until), cause))
    }
}

#[async_trait]
impl LinkTopology for ProjectTopology {
    fn membership(&self) -> Result<Membership, Failure> {
        let state = self.metadata.state()?;
        let own = self.record(&state)?;

        if let Some(group) = state.group_of(own) {
            let sites = group.public.iter().flat_map(|group| &group.sites);
            return Ok(Membership {
                sites: sites.map(|site| site_id(&site.data_source)).collect(),
                role: role_in(group, own),
            });
        }

        let sites = match state.topology(own) {
            Some(topology) => topology.sites,
            // The opposite project is gone, and this one is about to stop keeping versions.
            None => vec![own.source_id.clone(), own.destination_id.clone()],
        };
        Ok(Membership {
            sites: sites.iter().map(|id| site_id(id)).collect(),
            role: LinkRole::Deciding,
        })
    }

    fn is_awaited(&self) -> bool {
        let Ok(state) = self.metadata.state() else {
            return true;
        };
        [ComponentKind::FullVerification, ComponentKind::Switchover]
            .into_iter()
            .filter_map(|kind| state.component(self.project.as_str(), kind))
            .any(|component| {
                component.desired() == Desired::Run && component.state() == ComponentState::Running
            })
    }

    async fn source_state(&self) -> Result<SiteState, Failure> {
        SiteState::read(&*self.source_records).await
    }
}
