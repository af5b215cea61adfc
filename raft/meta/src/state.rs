//! The replicated metadata state: command dispatch, read access and snapshots.
//!
//! Every node applies the same log, and rebuilds its state from a snapshot and that log at each start. The result of a
//! command therefore depends only on the state and the command, which carries its own time. A command above the cluster's
//! feature level is refused even by a node that knows it, so that old and new nodes agree. Where a release has changed what
//! a command does, `OldRule` keeps the earlier result for the entries of earlier levels.

use std::{collections::BTreeMap, sync::Arc};

use oms_proto::{
    Feature,
    meta::{
        Command, ComponentRecord, DataSourceRecord, GroupRecord, NodeRecord, ProjectRecord, Refusal, Reply,
        State, TokenRecord, command::Body,
    },
    v1::Template,
};
use oms_types::{ComponentKind, ErrorCode, codes};
use prost::Message as _;
use thiserror::Error;

use crate::{
    VERSION,
    cluster::node::is_removed,
    group::group_id,
    level::{BASE, FEATURE_LEVEL, level_of},
    operations::AdministrativeState,
};

/// The error for a snapshot that cannot be restored.
#[derive(Debug, Error)]
pub enum StateError {
    /// Not a protobuf message of this kind.
    #[error("the snapshot of the metadata cannot be decoded: {0}")]
    Decode(#[from] prost::DecodeError),
    /// Written by a newer version.
    #[error("the snapshot of the metadata has version {found}, this binary knows up to {known}")]
    Version {
        /// Version in the snapshot.
        found: u32,
        /// Highest known version.
        known: u32,
    },
}

/// The code and the message with which a command is refused.
pub(crate) type CommandError = (ErrorCode, String);

/// The result of applying a command, before it is encoded as a reply: a number, such as a new version or epoch, or a refusal.
pub(crate) type CommandResult = Result<u64, CommandError>;

pub(crate) fn refuse(code: ErrorCode, message: impl Into<String>) -> CommandResult {
    Err((code, message.into()))
}

/// The cluster's replicated metadata.
///
/// Cloning copies one pointer per data source and project: records are shared until one of the clones changes them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MetaState {
    pub(crate) data_sources: BTreeMap<String, Arc<DataSourceRecord>>,
    pub(crate) projects: BTreeMap<String, Arc<ProjectRecord>>,
    pub(crate) groups: BTreeMap<String, Arc<GroupRecord>>,
    pub(crate) nodes: Arc<BTreeMap<u64, NodeRecord>>,
    pub(crate) tokens: Arc<BTreeMap<String, TokenRecord>>,
    pub(crate) last_node_id: u64,
    pub(crate) preferred_regions: Arc<[String]>,
    pub(crate) templates: Arc<BTreeMap<String, Template>>,
    pub(crate) operations: AdministrativeState,
}

impl MetaState {
    /// Applies an encoded command and returns the encoded [`Reply`].
    pub fn apply_bytes(&mut self, bytes: &[u8]) -> Vec<u8> {
        let reply = match Command::decode(bytes) {
            Ok(command) => self.apply(&command),
            Err(error) => refused(
                codes::api::INTERNAL,
                format!("the command cannot be decoded: {error}"),
            ),
        };
        reply.encode_to_vec()
    }

    /// Applies a command.
    pub fn apply(&mut self, command: &Command) -> Reply {
        match self.try_apply(command) {
            Ok(object_version) => Reply {
                version: VERSION,
                refusal: None,
                object_version,
            },
            Err((code, message)) => refused(code, message),
        }
    }

    fn try_apply(&mut self, command: &Command) -> CommandResult {
        if command.version > VERSION {
            return refuse(
                codes::cluster::UNSUPPORTED_FORMAT,
                format!("command version {} is not known to this node", command.version),
            );
        }
        let Some(body) = &command.body else {
            return refuse(codes::api::INTERNAL, "the command is empty or of an unknown kind");
        };

        let level = self.feature_level();
        let needed = level_of(body);
        if needed > level {
            return refuse(
                codes::cluster::FEATURE_LEVEL,
                format!("this needs feature level {needed}; all nodes together have {level}"),
            );
        }
        let unnamed = self.without_former_defaults(body);
        let body = unnamed.as_ref().unwrap_or(body);
        self.protect_links(body)?;

        let object_version = self.dispatch(command.now_ms, body)?;

        self.follow_tickets(command.now_ms, &command.user, body);
        // The command may have raised the cluster's level above `level`.
        self.migrate(level);
        Ok(object_version)
    }

    fn dispatch(&mut self, now: i64, body: &Body) -> CommandResult {
        match body {
            Body::CreateDataSource(command) => self.create_data_source(now, command),
            Body::UpdateDataSource(command) => self.update_data_source(now, command),
            Body::DeleteDataSource(command) => self.delete_data_source(&command.id),
            Body::CreateProject(command) => self.create_project(now, command),
            Body::ChangeProject(command) => self.change_project(now, command),
            Body::DeleteProject(command) => self.delete_project(now, &command.id),
            Body::TuneProject(command) => self.tune_project(now, command),
            Body::AddObjects(command) => self.add_objects(now, command),
            Body::RemoveObjects(command) => self.remove_objects(now, command),
            Body::DecideObjectChange(command) => self.decide_object_change(now, command),
            Body::JoinObjects(command) => self.join_objects(now, command),
            Body::SetProject(command) => self.set_project(now, command),
            Body::PutTemplate(command) => self.put_template(now, command.template.as_ref()),
            Body::DeleteTemplate(command) => self.delete_template(&command.name),
            Body::StepTransition(command) => self.step_transition(now, command),
            Body::AssignComponent(command) => self.assign_component(now, command),
            Body::ReportComponent(command) => self.report_component(now, command),
            Body::RequestShards(command) => self.request_shards(command),
            Body::AssignShards(command) => self.assign_shards(command),
            Body::UpsertObjects(command) => self.upsert_objects(now, command),
            Body::DecideObject(command) => self.decide_object(now, command),
            Body::DecideDdl(command) => self.decide_ddl(now, command),
            Body::SetFollowedTables(command) => self.set_followed_tables(now, command),
            Body::SetPrecheckItems(command) => self.set_precheck_items(now, command),
            Body::SetVerifiedTables(command) => self.set_verified_tables(now, command),
            Body::FreezeComponent(command) => self.freeze_component(now, command),
            Body::RaiseEpochs(command) => self.raise_epochs(now, command),
            Body::StartSwitchover(command) => self.start_switchover(now, command),
            Body::DecideSwitchover(command) => self.decide_switchover(now, command),
            Body::AdvanceSwitchover(command) => self.advance_switchover(now, command),
            Body::ReportSwitchover(command) => self.report_switchover(now, command),
            Body::KeepObjects(command) => self.keep_objects(command),
            Body::StartRecopy(command) => self.start_recopy(now, command),
            Body::RequestTableCopy(command) => self.request_table_copy(now, command),
            Body::ReportTableStates(command) => self.report_table_states(now, command),
            Body::ReportNewTables(command) => self.report_new_tables(now, command),
            Body::ReportStaleTopics(command) => self.report_stale_topics(now, command),
            Body::ReportPrograms(command) => self.report_programs(now, command),
            Body::SetSiteRepair(command) => self.set_site_repair(now, command),
            Body::ReportRecopy(command) => self.report_recopy(now, command),
            Body::ReportBlocker(command) => self.report_blocker(now, command),
            Body::PutGroup(command) => self.put_group(now, command),
            Body::ChangeGroup(command) => self.change_group(now, command),
            Body::AdvanceGroup(command) => self.advance_group(now, command),
            Body::RegisterNode(command) => self.register_node(now, command.node.as_ref()),
            Body::AdmitNode(command) => self.admit_node(now, command),
            Body::ChangeNode(command) => self.change_node(command),
            Body::RemoveNode(command) => self.remove_node(command.id),
            Body::CreateToken(command) => self.create_token(now, command),
            Body::RevokeToken(command) => self.revoke_token(now, &command.id),
            Body::SetPreferredRegions(command) => self.set_preferred_regions(&command.regions),
            Body::ChangeOperations(command) => self.change_operations(now, command),
        }
    }

    /// Encodes the whole state.
    pub fn snapshot(&self) -> Vec<u8> {
        State {
            version: VERSION,
            data_sources: self.data_sources().cloned().collect(),
            projects: self.projects().cloned().collect(),
            groups: self.groups().cloned().collect(),
            nodes: self.nodes().cloned().collect(),
            tokens: self.tokens().cloned().collect(),
            last_node_id: self.last_node_id,
            preferred_regions: self.preferred_regions.to_vec(),
            templates: self.templates().cloned().collect(),
            operations: self.operations.snapshot(),
        }
        .encode_to_vec()
    }

    /// Reads what [`MetaState::snapshot`] wrote.
    pub fn restore(bytes: &[u8]) -> Result<Self, StateError> {
        let state = State::decode(bytes)?;
        if state.version > VERSION {
            return Err(StateError::Version {
                found: state.version,
                known: VERSION,
            });
        }

        let data_source_id = |record: &DataSourceRecord| {
            record
                .public
                .as_ref()
                .map(|public| public.id.clone())
                .unwrap_or_default()
        };
        let token_id = |record: &TokenRecord| {
            record
                .public
                .as_ref()
                .map(|public| public.id.clone())
                .unwrap_or_default()
        };

        let nodes: BTreeMap<u64, NodeRecord> = state.nodes.into_iter().map(|node| (node.id, node)).collect();
        // Snapshots from before ids were counted know the nodes alone.
        let highest_node_id = nodes.keys().next_back().copied().unwrap_or_default();

        Ok(Self {
            data_sources: state
                .data_sources
                .into_iter()
                .map(|record| (data_source_id(&record), Arc::new(record)))
                .collect(),
            projects: state
                .projects
                .into_iter()
                .map(|record| (project_id(&record).to_owned(), Arc::new(record)))
                .collect(),
            groups: state
                .groups
                .into_iter()
                .map(|record| (group_id(&record).to_owned(), Arc::new(record)))
                .collect(),
            nodes: Arc::new(nodes),
            tokens: Arc::new(
                state
                    .tokens
                    .into_iter()
                    .map(|token| (token_id(&token), token))
                    .collect(),
            ),
            last_node_id: state.last_node_id.max(highest_node_id),
            preferred_regions: state.preferred_regions.into(),
            templates: Arc::new(
                state
                    .templates
                    .into_iter()
                    .map(|template| (template.name.clone(), template))
                    .collect(),
            ),
            operations: AdministrativeState::restore(state.operations.unwrap_or_default()),
        })
    }

    /// Data sources by id.
    pub fn data_sources(&self) -> impl Iterator<Item = &DataSourceRecord> {
        self.data_sources.values().map(Arc::as_ref)
    }

    /// A data source by name or id.
    pub fn data_source(&self, name_or_id: &str) -> Option<&DataSourceRecord> {
        self.data_sources
            .get(name_or_id)
            .map(Arc::as_ref)
            .or_else(|| self.data_sources().find(|record| has_name(record, name_or_id)))
    }

    /// Projects by id.
    pub fn projects(&self) -> impl Iterator<Item = &ProjectRecord> {
        self.projects.values().map(Arc::as_ref)
    }

    /// A project's record for a holder that outlives this state. It is copied only if it is not this state's own.
    pub fn shared_project(&self, record: &ProjectRecord) -> Arc<ProjectRecord> {
        match self.projects.get(project_id(record)) {
            Some(own) if std::ptr::eq(own.as_ref(), record) => own.clone(),
            _ => Arc::new(record.clone()),
        }
    }

    /// A project by name or id.
    pub fn project(&self, name_or_id: &str) -> Option<&ProjectRecord> {
        self.projects
            .get(name_or_id)
            .map(Arc::as_ref)
            .or_else(|| self.projects().find(|record| project_name(record) == name_or_id))
    }

    /// The record of a project by id, for changing it; readers of older copies keep what they have.
    pub(crate) fn project_mut(&mut self, id: &str) -> Option<&mut ProjectRecord> {
        self.projects.get_mut(id).map(Arc::make_mut)
    }

    /// A project by id, or the refusal of a command that names an unknown one.
    pub(crate) fn existing_project(&self, id: &str) -> Result<&Arc<ProjectRecord>, CommandError> {
        self.projects.get(id).ok_or_else(|| unknown_project(id))
    }

    /// As [`Self::existing_project`], for changing it.
    pub(crate) fn existing_project_mut(&mut self, id: &str) -> Result<&mut ProjectRecord, CommandError> {
        self.project_mut(id).ok_or_else(|| unknown_project(id))
    }

    /// Nodes by id, removed ones too: their records stay as tombstones.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeRecord> {
        self.nodes.values()
    }

    /// A node by id, also a removed one.
    pub fn node(&self, id: u64) -> Option<&NodeRecord> {
        self.nodes.get(&id)
    }

    /// The highest id that a node ever had.
    pub fn last_node_id(&self) -> u64 {
        self.last_node_id
    }

    /// Tokens by id, for about a day also expired ones.
    pub fn tokens(&self) -> impl Iterator<Item = &TokenRecord> {
        self.tokens.values()
    }

    /// A token by id.
    pub fn token(&self, id: &str) -> Option<&TokenRecord> {
        self.tokens.get(id)
    }

    /// Templates by name.
    pub fn templates(&self) -> impl Iterator<Item = &Template> {
        self.templates.values()
    }

    /// The leader's preferred regions, the best first. Empty: anywhere.
    pub fn preferred_regions(&self) -> &[String] {
        &self.preferred_regions
    }

    /// The feature level that every node supports: commands above it must not be proposed, and are refused.
    ///
    /// Without nodes it is this binary's level, because the node that founds a cluster is alone.
    pub fn feature_level(&self) -> u32 {
        self.nodes()
            .filter(|node| !is_removed(node))
            .map(|node| node.feature_level.max(BASE))
            .min()
            .unwrap_or(FEATURE_LEVEL)
    }

    /// Whether all nodes of the cluster support a feature.
    pub fn supports(&self, feature: Feature) -> bool {
        self.feature_level() >= feature.level()
    }

    /// A component of a project.
    pub fn component(&self, project_id: &str, kind: ComponentKind) -> Option<&ComponentRecord> {
        self.projects
            .get(project_id)?
            .as_ref()
            .components
            .iter()
            .find(|component| component.kind == kind.as_str())
    }
}

fn has_name(record: &DataSourceRecord, name: &str) -> bool {
    record.public.as_ref().is_some_and(|public| public.name == name)
}

fn unknown_project(id: &str) -> CommandError {
    (codes::api::NOT_FOUND, format!("project {id} does not exist"))
}

fn refused(code: ErrorCode, message: String) -> Reply {
    Reply {
        version: VERSION,
        refusal: Some(Refusal {
            code: code.as_str().to_owned(),
            message,
        }),
        object_version: 0,
    }
}

pub(crate) fn project_id(record: &ProjectRecord) -> &str {
    record.public.as_ref().map_or("", |project| project.id.as_str())
}

pub(crate) fn project_name(record: &ProjectRecord) -> &str {
    record
        .public
        .as_ref()
        .and_then(|project| project.spec.as_ref())
        .map_or("", |spec| spec.name.as_str())
}
