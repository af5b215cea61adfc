//! The replicated metadata state: command dispatch, read access and snapshots.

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
    level::{FEATURE_LEVEL, level_of},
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

/// The result of applying a command, before it is encoded as a reply: a number, or a refusal's code and message.
pub(crate) type CommandResult = Result<u64, (ErrorCode, String)>;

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
    /// Carries out an encoded command and gives the encoded [`Reply`].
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

    /// Carries out a command.
    pub fn apply(&mut self, command: &Command) -> Reply {
        if command.version > VERSION {
            return refused(
                codes::cluster::UNSUPPORTED_FORMAT,
                format!("command version {} is not known to this node", command.version),
            );
        }
        let (now, level) = (command.now_ms, self.feature_level());
        if let Some(body) = &command.body {
            let needed = level_of(body);
            if needed > level {
                return refused(
                    codes::cluster::FEATURE_LEVEL,
                    format!("this needs feature level {needed}; all nodes together have {level}"),
                );
            }
            if let Err((code, message)) = self.protect_links(body) {
                return refused(code, message);
            }
        }
        let outcome = match &command.body {
            None => refuse(codes::api::INTERNAL, "the command is empty or of an unknown kind"),
            Some(Body::CreateDataSource(c)) => self.create_data_source(now, c),
            Some(Body::UpdateDataSource(c)) => self.update_data_source(now, c),
            Some(Body::DeleteDataSource(c)) => self.delete_data_source(&c.id),
            Some(Body::CreateProject(c)) => self.create_project(now, c),
            Some(Body::ChangeProject(c)) => self.change_project(now, c),
            Some(Body::DeleteProject(c)) => self.delete_project(now, &c.id),
            Some(Body::TuneProject(c)) => self.tune_project(now, c),
            Some(Body::AddObjects(c)) => self.add_objects(now, c),
            Some(Body::RemoveObjects(c)) => self.remove_objects(now, c),
            Some(Body::DecideObjectChange(c)) => self.decide_object_change(now, c),
            Some(Body::JoinObjects(c)) => self.join_objects(now, c),
            Some(Body::SetProject(c)) => self.set_project(now, c),
            Some(Body::PutTemplate(c)) => self.put_template(now, c.template.as_ref()),
            Some(Body::DeleteTemplate(c)) => self.delete_template(&c.name),
            Some(Body::StepTransition(c)) => self.step_transition(now, c),
            Some(Body::AssignComponent(c)) => self.assign_component(now, c),
            Some(Body::ReportComponent(c)) => self.report_component(now, c),
            Some(Body::RequestShards(c)) => self.request_shards(c),
            Some(Body::AssignShards(c)) => self.assign_shards(c),
            Some(Body::UpsertObjects(c)) => self.upsert_objects(now, c),
            Some(Body::DecideObject(c)) => self.decide_object(now, c),
            Some(Body::DecideDdl(c)) => self.decide_ddl(now, c),
            Some(Body::SetFollowedTables(c)) => self.set_followed_tables(now, c),
            Some(Body::SetPrecheckItems(c)) => self.set_precheck_items(now, c),
            Some(Body::SetVerifiedTables(c)) => self.set_verified_tables(now, c),
            Some(Body::FreezeComponent(c)) => self.freeze_component(now, c),
            Some(Body::RaiseEpochs(c)) => self.raise_epochs(now, c),
            Some(Body::StartSwitchover(c)) => self.start_switchover(now, c),
            Some(Body::DecideSwitchover(c)) => self.decide_switchover(now, c),
            Some(Body::AdvanceSwitchover(c)) => self.advance_switchover(now, c),
            Some(Body::ReportSwitchover(c)) => self.report_switchover(now, c),
            Some(Body::KeepObjects(c)) => self.keep_objects(c),
            Some(Body::StartRecopy(c)) => self.start_recopy(now, c),
            Some(Body::RequestTableCopy(c)) => self.request_table_copy(now, c),
            Some(Body::ReportTableStates(c)) => self.report_table_states(now, c),
            Some(Body::ReportNewTables(c)) => self.report_new_tables(now, c),
            Some(Body::ReportStaleTopics(c)) => self.report_stale_topics(now, c),
            Some(Body::ReportPrograms(c)) => self.report_programs(now, c),
            Some(Body::SetSiteRepair(c)) => self.set_site_repair(now, c),
            Some(Body::ReportRecopy(c)) => self.report_recopy(now, c),
            Some(Body::ReportBlocker(c)) => self.report_blocker(now, c),
            Some(Body::PutGroup(c)) => self.put_group(now, c),
            Some(Body::ChangeGroup(c)) => self.change_group(now, c),
            Some(Body::AdvanceGroup(c)) => self.advance_group(now, c),
            Some(Body::RegisterNode(c)) => self.register_node(now, c.node.as_ref()),
            Some(Body::AdmitNode(c)) => self.admit_node(now, c),
            Some(Body::ChangeNode(c)) => self.change_node(c),
            Some(Body::RemoveNode(c)) => self.remove_node(c.id),
            Some(Body::CreateToken(c)) => self.create_token(now, c),
            Some(Body::RevokeToken(c)) => self.revoke_token(now, &c.id),
            Some(Body::SetPreferredRegions(c)) => self.set_preferred_regions(&c.regions),
            Some(Body::ChangeOperations(c)) => self.change_operations(now, c),
        };
        if let (Ok(_), Some(body)) = (&outcome, &command.body) {
            self.follow_tickets(now, &command.user, body);
            self.migrate(level);
        }
        match outcome {
            Ok(object_version) => Reply {
                version: VERSION,
                refusal: None,
                object_version,
            },
            Err((code, message)) => refused(code, message),
        }
    }

    /// The whole state as bytes.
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
        let id_of = |r: &DataSourceRecord| r.public.as_ref().map(|p| p.id.clone()).unwrap_or_default();
        let token_id = |r: &TokenRecord| r.public.as_ref().map(|p| p.id.clone()).unwrap_or_default();
        let nodes: BTreeMap<u64, NodeRecord> = state.nodes.into_iter().map(|n| (n.id, n)).collect();
        // Snapshots from before ids were counted know the nodes alone.
        let highest = nodes.keys().next_back().copied().unwrap_or_default();
        Ok(Self {
            data_sources: state
                .data_sources
                .into_iter()
                .map(|r| (id_of(&r), Arc::new(r)))
                .collect(),
            projects: state
                .projects
                .into_iter()
                .map(|r| (project_id(&r).to_owned(), Arc::new(r)))
                .collect(),
            groups: state
                .groups
                .into_iter()
                .map(|r| (group_id(&r).to_owned(), Arc::new(r)))
                .collect(),
            nodes: Arc::new(nodes),
            tokens: Arc::new(state.tokens.into_iter().map(|t| (token_id(&t), t)).collect()),
            last_node_id: state.last_node_id.max(highest),
            preferred_regions: state.preferred_regions.into(),
            templates: Arc::new(state.templates.into_iter().map(|t| (t.name.clone(), t)).collect()),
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
            .or_else(|| self.data_sources().find(|r| named(r, name_or_id)))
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
            .or_else(|| self.projects().find(|r| project_name(r) == name_or_id))
    }

    /// The record of a project by id, for changing it; readers of older copies keep what they have.
    pub(crate) fn project_mut(&mut self, id: &str) -> Option<&mut ProjectRecord> {
        self.projects.get_mut(id).map(Arc::make_mut)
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
    /// Without nodes, what this binary can do: the one that makes a cluster is alone.
    pub fn feature_level(&self) -> u32 {
        self.nodes()
            .filter(|n| !is_removed(n))
            .map(|n| n.feature_level.max(Feature::Base.level()))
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
            .find(|c| c.kind == kind.as_str())
    }
}

fn named(record: &DataSourceRecord, name: &str) -> bool {
    record.public.as_ref().is_some_and(|p| p.name == name)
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
    record.public.as_ref().map_or("", |p| p.id.as_str())
}

pub(crate) fn project_name(record: &ProjectRecord) -> &str {
    record
        .public
        .as_ref()
        .and_then(|p| p.spec.as_ref())
        .map_or("", |s| s.name.as_str())
}
