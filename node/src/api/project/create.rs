//! Validation and creation.

use std::collections::BTreeMap;

use oms_core::{ComponentKind, Failure, TableName, codes};
use oms_meta::{MetaCommand, MetaState, switched_over};
use oms_mysql::{
    catalog::{Catalog, Object},
    connection::{ServerInfo, Side, connect},
};
use oms_proto::{
    meta::{CreateProject, DataSourceRecord, ProjectRecord, QualifiedName, SelectedObject},
    v1::{
        DataSourceKind, KafkaOptions, PartialRows, Project, ProjectSpec, RocketmqOptions,
        ValidateProjectResponse,
    },
};
use oms_transform::Shape;
use oms_types::ProjectId;

use super::{Projects, ends::check_ends, find};
use crate::{
    behaviors::{precheck_items, shared_topics, text_decoder},
    connectors::Connector,
    reverse::{ReverseStart, WantedReverse, folds_names, reverse_record},
    selection::{Resolved, check_against, check_spec, databases, published, published_to_rocketmq, resolve},
};

impl Projects {
    pub(super) async fn validate(
        &self,
        spec: &ProjectSpec,
        offline: bool,
    ) -> Result<ValidateProjectResponse, Failure> {
        let state = self.0.metadata.latest().await?;
        let spec = &self.completed(&state, spec.clone(), offline).await?.spec;
        check_spec(spec)?;
        let (source, destination) = self.ends(&state, spec)?;
        if offline {
            return Ok(ValidateProjectResponse::default());
        }
        let selection = Selecting::of(spec, &source).await?.resolved.selected;
        check_choice(spec, &source, &selection).await?;
        let views = selection.iter().filter(|o| o.view).count() as u64;
        let now_us = self.0.metadata.now_ms().saturating_mul(1_000);
        let mut items = precheck_items(spec, &source, &destination, &selection, now_us).await;
        let queue = &destination.data_source.id;
        items.extend(shared_topics(&state, spec, queue, &selection, ""));
        Ok(ValidateProjectResponse {
            items,
            databases: databases(spec).len() as u64,
            tables: selection.len() as u64 - views,
            views,
        })
    }

    pub(super) async fn create(&self, spec: ProjectSpec) -> Result<Project, Failure> {
        let state = self.0.metadata.latest().await?;
        let Completed { mut spec, reverse } = self.completed(&state, spec, false).await?;
        check_spec(&spec)?;
        if state.project(&spec.name).is_some() {
            return Err(Failure::new(
                codes::api::ALREADY_EXISTS,
                format!("project {:?} exists", spec.name),
            ));
        }
        let (source, destination) = self.ends(&state, &spec)?;
        let selection = Selecting::of(&spec, &source).await?.resolved.selected;
        check_choice(&spec, &source, &selection).await?;
        spec.source.clone_from(&source.data_source.name);
        spec.destination.clone_from(&destination.data_source.name);
        let (id, reverse_of, log_start) = match reverse {
            Some(reverse) => {
                let project = reverse.public.unwrap_or_default();
                (project.id, project.reverse_of, reverse.log_start)
            }
            None => (new_id()?.to_string(), String::new(), String::new()),
        };
        // Counts if no log is kept of the source yet.
        let log_project = if spec.share_log {
            new_id()?.to_string()
        } else {
            String::new()
        };
        let record = ProjectRecord {
            log_project,
            public: Some(Project {
                id: id.clone(),
                spec: Some(spec),
                reverse_of,
                ..Default::default()
            }),
            source_id: source.data_source.id,
            destination_id: destination.data_source.id,
            selection,
            verify_run: 1,
            log_start,
            ..Default::default()
        };
        self.0
            .metadata
            .propose(MetaCommand::CreateProject(CreateProject { record: Some(record) }))
            .await?;
        self.get(&id).await
    }

    /// Both ends of a spec, each able to play its part.
    pub(super) fn ends(
        &self,
        state: &MetaState,
        spec: &ProjectSpec,
    ) -> Result<(Connector, Connector), Failure> {
        let source = Connector::of(state, &self.0.vault, &spec.source).map_err(|f| f.context("source"))?;
        let destination =
            Connector::of(state, &self.0.vault, &spec.destination).map_err(|f| f.context("destination"))?;
        source.source(0, PartialRows::Refuse)?;
        if spec.rocketmq.is_some() && destination.kind() != DataSourceKind::Rocketmq {
            return Err(Failure::new(
                codes::api::INVALID_ARGUMENT,
                format!("rocketmq: {:?} is not rocketmq", destination.data_source.name),
            ));
        }
        if destination.kind() == DataSourceKind::Kafka {
            destination.kafka()?;
        } else if spec.kafka.is_some() {
            return Err(Failure::new(
                codes::api::INVALID_ARGUMENT,
                format!("kafka: {:?} is not kafka", destination.data_source.name),
            ));
        } else if destination.kind() != DataSourceKind::Rocketmq {
            destination.sink()?;
        }
        check_ends(spec, (source.kind(), destination.kind()))?;
        if spec.share_log && source.kind() == DataSourceKind::Oceanbase {
            let words = "share_log: an OceanBase source has no log that projects could read together; each compares its own tables";
            return Err(Failure::new(codes::api::INVALID_ARGUMENT, words));
        }
        let start_at = spec.incremental.map_or(0, |i| i.start_at);
        if start_at > self.0.metadata.now_ms() {
            let words = "incremental.start_at: lies in the future; leave it out to take changes from the start of the project";
            return Err(Failure::new(codes::api::INVALID_ARGUMENT, words));
        }
        if start_at != 0 && source.kind() == DataSourceKind::Oceanbase {
            let words = "incremental.start_at: an OceanBase source has no log that could be searched by time; it is compared with \
                         what it was like when the project began";
            return Err(Failure::new(codes::api::INVALID_ARGUMENT, words));
        }
        // A round gives its changes table by table: a row that passes to a table that is given earlier would be deleted
        // where it has just been written.
        if spec.merge_tables && source.kind() == DataSourceKind::Oceanbase {
            let words = "merge_tables: tables of an OceanBase source cannot be merged into one";
            return Err(Failure::new(codes::api::INVALID_ARGUMENT, words));
        }
        Ok((source, destination))
    }

    /// The spec of a project to this destination: one to Kafka says how messages are written, if only that all is as
    /// usual, so that it is known by its spec. That of a reverse project has what follows from its project.
    ///
    /// # Errors
    /// `OMS-API-0001` names all at once that a reverse project cannot bring back.
    pub(super) async fn completed(
        &self,
        state: &MetaState,
        mut spec: ProjectSpec,
        offline: bool,
    ) -> Result<Completed, Failure> {
        if !spec.reverse_of.is_empty() {
            // What has no way back is said without asking a server.
            let mut reverse = self.reverse(state, spec.clone(), false)?;
            if !offline && folds_names(&Connector::of(state, &self.0.vault, &reverse.source_id)?).await? {
                reverse = self.reverse(state, spec, true)?;
            }
            let spec = reverse.public.as_ref().and_then(|p| p.spec.clone());
            let spec = spec.unwrap_or_default();
            return Ok(Completed {
                spec,
                reverse: Some(reverse),
            });
        }
        let kind = |d: &DataSourceRecord| Some(d.public.as_ref()?.connection.as_ref()?.kind());
        let destination = state.data_source(&spec.destination).and_then(kind);
        if destination == Some(DataSourceKind::Kafka) && spec.kafka.is_none() {
            spec.kafka = Some(KafkaOptions::default());
        }
        if destination == Some(DataSourceKind::Rocketmq) && spec.rocketmq.is_none() {
            spec.rocketmq = Some(RocketmqOptions::default());
        }
        Ok(Completed { spec, reverse: None })
    }

    /// The project that a spec with `reverse_of` asks for.
    fn reverse(
        &self,
        state: &MetaState,
        asked: ProjectSpec,
        lower_case: bool,
    ) -> Result<ProjectRecord, Failure> {
        let forward = find(state, &asked.reverse_of)?;
        let kind = |id: &str| {
            let connection = state.data_source(id)?.public.as_ref()?.connection.as_ref()?;
            Some(connection.kind())
        };
        let kinds = (
            kind(&forward.source_id).unwrap_or_default(),
            kind(&forward.destination_id).unwrap_or_default(),
        );
        let mut problems = named_besides(&asked);
        let has_begun = |r: &ProjectRecord| {
            let component = r
                .components
                .iter()
                .find(|c| c.kind == ComponentKind::IncrSync.as_str());
            let facts = component.and_then(|c| c.facts.as_ref());
            facts.is_some_and(|facts| !facts.applied.is_empty())
        };
        let spec = forward.public.as_ref().and_then(|p| p.spec.as_ref());
        let noted = spec.is_some_and(|s| s.incremental.unwrap_or_default().both_ways);
        if noted && kinds.1 == DataSourceKind::Oceanbase && !has_begun(forward) {
            let words = "full import is not noted at OceanBase: create the reverse project when the step `incremental` of its project runs";
            problems.push(words.to_owned());
        }
        let start = match forward.public.as_ref().and_then(switched_over) {
            None => ReverseStart::Now,
            Some(switchover) => ReverseStart::behind(switchover).map_err(|f| f.context("reverse_of"))?,
        };
        let random = uuid::Uuid::now_v7().simple().to_string();
        let wanted = WantedReverse {
            name: asked.name,
            labels: asked.labels,
            own: random.get(random.len() - OWN..).unwrap_or_default().to_owned(),
            incremental: asked.incremental,
            precheck: asked.precheck,
            start,
            lower_case,
        };
        match reverse_record(forward, kinds, wanted) {
            Ok(mut record) if problems.is_empty() => {
                // By their ids: data sources may have got other names since.
                if let Some(spec) = record.public.as_mut().and_then(|p| p.spec.as_mut()) {
                    spec.source.clone_from(&record.source_id);
                    spec.destination.clone_from(&record.destination_id);
                }
                Ok(record)
            }
            Ok(_) => Err(Failure::new(codes::api::INVALID_ARGUMENT, problems.join("; "))),
            Err(more) => {
                problems.extend(more);
                Err(Failure::new(codes::api::INVALID_ARGUMENT, problems.join("; "))
                    .context(format_args!("reverse_of: {:?}", asked.reverse_of)))
            }
        }
    }
}

fn new_id() -> Result<ProjectId, Failure> {
    let random = uuid::Uuid::now_v7().simple().to_string();
    ProjectId::from_suffix(&random).map_err(|e| Failure::new(codes::api::INTERNAL, e.to_string()))
}

/// Characters of a reverse project's id that are its own.
const OWN: usize = 7;

/// A spec with everything that follows from what it names.
pub(super) struct Completed {
    pub(super) spec: ProjectSpec,
    /// Of a reverse project: its id, whose reverse project it is, and where it begins.
    pub(super) reverse: Option<ProjectRecord>,
}

/// What a reverse project's spec must leave to its project, and does not.
fn named_besides(asked: &ProjectSpec) -> Vec<String> {
    let named = [
        ("source", !asked.source.is_empty()),
        ("destination", !asked.destination.is_empty()),
        ("steps", asked.steps.is_some()),
        ("databases", !asked.databases.is_empty()),
        ("rules", asked.rules.is_some()),
        ("schema", asked.schema.is_some()),
        ("full", asked.full.is_some()),
        ("verify", asked.verify.is_some()),
        ("conflicts", asked.conflicts.is_some()),
        ("merge_tables", asked.merge_tables),
        ("kafka", asked.kafka.is_some()),
        ("rocketmq", asked.rocketmq.is_some()),
    ];
    let words = |(field, _)| format!("{field}: follows from `reverse_of`, and is not named beside it");
    named.into_iter().filter(|(_, is)| *is).map(words).collect()
}

/// What is chosen of the selected tables, checked against them as they are.
pub(super) async fn check_choice(
    spec: &ProjectSpec,
    source: &Connector,
    selection: &[SelectedObject],
) -> Result<BTreeMap<TableName, Shape>, Failure> {
    let reads = source.source(0, PartialRows::Refuse)?;
    if let Some(options) = &spec.kafka {
        let name = |n: &QualifiedName| TableName::new(&n.database, &n.table);
        let tables = selection
            .iter()
            .filter(|o| !o.view)
            .filter_map(|o| Some((name(o.source.as_ref()?), name(o.destination.as_ref()?))));
        published(options, tables)?;
    } else if let Some(options) = &spec.rocketmq {
        let name = |n: &QualifiedName| TableName::new(&n.database, &n.table);
        let tables = selection
            .iter()
            .filter(|o| !o.view)
            .filter_map(|o| Some((name(o.source.as_ref()?), name(o.destination.as_ref()?))));
        published_to_rocketmq(options, tables)?;
    }
    check_against(&*reads, spec, selection, &text_decoder()).await
}

/// What a spec selects among what the source has.
pub(super) struct Selecting {
    pub(super) resolved: Resolved,
    /// All objects of the databases that the spec names.
    pub(super) existing: BTreeMap<String, Vec<Object>>,
}

impl Selecting {
    /// Asks the source what there is and resolves the selection.
    pub(super) async fn of(spec: &ProjectSpec, source: &Connector) -> Result<Self, Failure> {
        let mut conn = connect(&source.endpoint, Side::Source).await?;
        let info = ServerInfo::probe(&mut conn, Side::Source).await?;
        let mut catalog = Catalog::new(&mut conn, info.flavor, Side::Source);
        let there = catalog.databases().await?;
        let mut existing: BTreeMap<String, Vec<Object>> = BTreeMap::new();
        for wanted in databases(spec) {
            if there.iter().any(|d| d.name == wanted) {
                let objects = catalog.objects(&wanted).await?;
                existing.insert(wanted, objects);
            }
        }
        let resolved = resolve(spec, &existing)?;
        Ok(Self { resolved, existing })
    }
}
