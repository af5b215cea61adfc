//! Validates a spec and creates a project from it.

use std::collections::{BTreeMap, BTreeSet};

use oms_actors::{precheck_items, refuse_cycles, shared_topics_item, used_topics_item};
use oms_connector::DataSource;
use oms_core::{Capabilities, CatalogObject, ComponentKind, Failure, LoopPrevention, TableName, codes};
use oms_meta::{MetaCommand, MetaState, has_step, switched_over};
use oms_plan::{
    ResolvedObjects, ReverseProjectRequest, ReverseStart, add_message_section, check_against, check_ends,
    check_link_ends, check_spec, databases, disallowed_reverse_keys, effective_spec,
    options::{schema::choose_conversions, values::keeps_references},
    published, published_to_rocketmq, resolve, reverse_record, table_name,
};
use oms_proto::{
    meta::{CreateProject, ProjectRecord, SelectedObject},
    v1::{Project, ProjectSpec, StepKind, ValidateProjectResponse},
};
use oms_transform::CompiledTransform;
use oms_types::ProjectId;

use super::{ProjectApi, find, second_direction::check_detection};
use crate::{CONNECTORS, security::access::Principal};

/// From this average number of rows per table, indexes are built after the rows.
const LARGE_ROWS: u64 = 50_000;

impl ProjectApi {
    pub(super) async fn validate(
        &self,
        spec: &ProjectSpec,
        offline: bool,
    ) -> Result<ValidateProjectResponse, Failure> {
        let state = self.0.visible().await?;
        let CompletedSpec { spec, reverse } = self.completed(&state, spec.clone(), offline).await?;
        let spec = &spec;
        check_spec(spec, &capabilities(&state, &spec.source))?;
        let (source, destination) = self.ends(&state, spec)?;
        if offline {
            return Ok(ValidateProjectResponse {
                effective_spec: Some(effective_spec(spec, source.capabilities())),
                ..Default::default()
            });
        }
        let mut spec = spec.clone();
        let (selecting, source) = ResolvedSelection::complete(&mut spec, source, &state).await?;
        let (spec, selection) = (&spec, selecting.resolved.selected);
        check_transforms(spec, &source, &selection).await?;
        oms_plan::options::conflicts::check_rule_tables(spec, &selection)?;
        let wanted = reverse.unwrap_or_else(|| ProjectRecord {
            public: Some(Project {
                spec: Some(spec.clone()),
                ..Default::default()
            }),
            source_id: source.record.id.clone(),
            destination_id: destination.record.id.clone(),
            selection: selection.clone(),
            ..Default::default()
        });
        self.refuse_cycle(&wanted).await?;
        let views = selection.iter().filter(|o| o.view).count() as u64;
        let now_us = self.0.metadata.now_ms().saturating_mul(1_000);
        let mut items = precheck_items(spec, &source, &destination, &selection, now_us).await?;
        let queue = &destination.record.id;
        items.extend(shared_topics_item(&state, spec, queue, &selection, ""));
        let used_topics = Box::pin(used_topics_item(
            &state,
            spec,
            &destination,
            &selection,
            "",
            &items,
        ))
        .await?;
        items.extend(used_topics);
        let forward = state.project(&spec.reverse_of).and_then(|r| r.public.as_ref());
        let running = forward.filter(|project| switched_over(project).is_none());
        if let Some(forward_spec) = running.and_then(|project| project.spec.as_ref()) {
            let specs = [forward_spec, spec];
            let checking = oms_actors::two_way_auto_increment(&source, &destination, &selection, specs);
            items.extend(Box::pin(checking).await);
        }
        let present: BTreeSet<String> = selection
            .iter()
            .filter_map(|o| Some(o.source.as_ref()?.database.clone()))
            .collect();
        let present = Vec::from_iter(present);
        Ok(ValidateProjectResponse {
            items,
            databases: databases(spec, &present).len() as u64,
            tables: selection.len() as u64 - views,
            views,
            effective_spec: Some(effective_spec(spec, source.capabilities())),
        })
    }

    pub(super) async fn create(&self, spec: ProjectSpec) -> Result<Project, Failure> {
        let state = self.0.visible().await?;
        let CompletedSpec { mut spec, reverse } = self.completed(&state, spec, false).await?;
        check_spec(&spec, &capabilities(&state, &spec.source))?;
        if state.project(&spec.name).is_some() {
            return Err(Failure::new(
                codes::api::ALREADY_EXISTS,
                format!("project {:?} exists", spec.name),
            ));
        }
        let (source, destination) = self.ends(&state, &spec)?;
        let (selecting, source) = ResolvedSelection::complete(&mut spec, source, &state).await?;
        let selection = selecting.resolved.selected;
        check_transforms(&spec, &source, &selection).await?;
        oms_plan::options::conflicts::check_rule_tables(&spec, &selection)?;
        spec.source.clone_from(&source.record.name);
        spec.destination.clone_from(&destination.record.name);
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
        let (owner, department) = Principal::current()?.ownership();
        let record = ProjectRecord {
            log_project,
            public: Some(Project {
                owner,
                department,
                id: id.clone(),
                spec: Some(spec),
                reverse_of,
                ..Default::default()
            }),
            source_id: source.record.id,
            destination_id: destination.record.id,
            selection,
            verify_run: 1,
            log_start,
            ..Default::default()
        };
        self.refuse_cycle(&record).await?;
        self.0
            .metadata
            .propose(MetaCommand::CreateProject(CreateProject { record: Some(record) }))
            .await?;
        self.get(&id).await
    }

    /// Refuses tables that would close a cycle, also with projects that the caller does not see.
    pub(super) async fn refuse_cycle(&self, wanted: &ProjectRecord) -> Result<(), Failure> {
        let state = self.0.metadata.state()?;
        // The state machine refuses an overlap, with its own code.
        if state.overlap(wanted).is_none() {
            refuse_cycles(&*self.0.wiring, &state, &[wanted]).await?;
        }
        Ok(())
    }

    /// A spec's source and destination, each checked for its role.
    pub(super) fn ends(
        &self,
        state: &MetaState,
        spec: &ProjectSpec,
    ) -> Result<(DataSource, DataSource), Failure> {
        self.checked_ends(state, spec, false)
    }

    /// The checked source and destination of a link of a replication group.
    pub(super) fn link_ends(
        &self,
        state: &MetaState,
        spec: &ProjectSpec,
    ) -> Result<(DataSource, DataSource), Failure> {
        self.checked_ends(state, spec, true)
    }

    fn checked_ends(
        &self,
        state: &MetaState,
        spec: &ProjectSpec,
        is_link: bool,
    ) -> Result<(DataSource, DataSource), Failure> {
        let source = self
            .0
            .data_source(state, &spec.source)
            .map_err(|f| f.context("source"))?;
        let destination = self
            .0
            .data_source(state, &spec.destination)
            .map_err(|f| f.context("destination"))?;
        source.refresh();
        destination.refresh();
        source.as_source()?;
        let ends = (source.capabilities(), destination.capabilities());
        match is_link {
            true => check_link_ends(spec, ends)?,
            false => check_ends(spec, ends)?,
        }
        if !spec.publishes() {
            source.route_to(&destination)?;
        }
        if spec
            .incremental
            .is_some_and(|i| i.start_at > self.0.metadata.now_ms())
        {
            let message = "incremental.start_at: lies in the future; leave it out to take changes from the start of the project";
            return Err(Failure::new(codes::api::INVALID_ARGUMENT, message));
        }
        Ok((source.for_project(spec), destination.for_project(spec)))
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
    ) -> Result<CompletedSpec, Failure> {
        if !spec.reverse_of.is_empty() {
            // Obstacles to reverse replication are reported without asking a server.
            let mut reverse = self.reverse(state, spec.clone(), false)?;
            if !offline
                && self
                    .0
                    .data_source(state, &reverse.source_id)?
                    .as_source()?
                    .catalog()
                    .folds_names()
                    .await?
            {
                reverse = self.reverse(state, spec, true)?;
            }
            let spec = reverse.public.as_ref().and_then(|p| p.spec.clone());
            let spec = spec.unwrap_or_default();
            return Ok(CompletedSpec {
                spec,
                reverse: Some(reverse),
            });
        }
        let destination = capabilities(state, &spec.destination);
        add_message_section(&mut spec, &destination);
        Ok(CompletedSpec { spec, reverse: None })
    }

    /// The project that a spec with `reverse_of` asks for.
    fn reverse(
        &self,
        state: &MetaState,
        asked: ProjectSpec,
        lower_case: bool,
    ) -> Result<ProjectRecord, Failure> {
        let forward = find(state, &asked.reverse_of)?;
        super::refuse_link(state, forward)?;
        let kinds = (
            &capabilities(state, &forward.source_id),
            &capabilities(state, &forward.destination_id),
        );
        let mut problems = disallowed_reverse_keys(&asked);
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
        if noted && kinds.1.loop_prevention == LoopPrevention::Journal && !has_begun(forward) {
            let message = "full import is not recorded in the journal of the destination: create the reverse project when the step `incremental` of its project runs";
            problems.push(message.to_owned());
        }
        let start = match forward.public.as_ref().and_then(switched_over) {
            None => ReverseStart::Now,
            Some(switchover) => ReverseStart::after(switchover).map_err(|f| f.context("reverse_of"))?,
        };
        let is_bidirectional = matches!(start, ReverseStart::Now);
        let random = uuid::Uuid::now_v7().simple().to_string();
        let wanted = ReverseProjectRequest {
            name: asked.name,
            labels: asked.labels,
            own: random
                .get(random.len() - REVERSE_SUFFIX_CHARACTERS..)
                .unwrap_or_default()
                .to_owned(),
            incremental: asked.incremental,
            precheck: asked.precheck,
            start,
            lower_case,
            follows_ddl: false,
            outlasts_errors: false,
            present_tables: None,
        };
        match reverse_record(forward, kinds, wanted) {
            Ok(mut record) if problems.is_empty() => {
                // Use ids: the data sources may have been renamed.
                if let Some(spec) = record.public.as_mut().and_then(|p| p.spec.as_mut()) {
                    if asked.alert_level != 0 {
                        spec.alert_level = asked.alert_level;
                    }
                    spec.source.clone_from(&record.source_id);
                    spec.destination.clone_from(&record.destination_id);
                    spec.one_writer_per_row = asked.one_writer_per_row;
                    spec.whole_row_conflicts = asked.whole_row_conflicts;
                }
                if is_bidirectional {
                    check_detection(state, [forward, &record]).map_err(|failure| {
                        failure.context(format_args!("reverse_of: {:?}", asked.reverse_of))
                    })?;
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

/// The capabilities of the data source with this name or id; none if it does not exist.
pub(super) fn capabilities(state: &MetaState, id: &str) -> Capabilities {
    let connection = state
        .data_source(id)
        .and_then(|d| d.public.as_ref()?.connection.as_ref());
    let descriptor = connection.and_then(|c| CONNECTORS.descriptor_of(c).ok());
    descriptor.map_or(Capabilities::NONE, |d| d.capabilities)
}

pub(super) fn new_id() -> Result<ProjectId, Failure> {
    let random = uuid::Uuid::now_v7().simple().to_string();
    ProjectId::from_suffix(&random).map_err(|e| Failure::new(codes::api::INTERNAL, e.to_string()))
}

/// Characters of a reverse project's id that are its own.
const REVERSE_SUFFIX_CHARACTERS: usize = 7;

/// A spec with everything that its data sources or its forward project imply filled in.
pub(super) struct CompletedSpec {
    pub(super) spec: ProjectSpec,
    /// For a reverse project: its id, whose reverse project it is, and where it begins.
    pub(super) reverse: Option<ProjectRecord>,
}

/// Compiles the filters and projections of the selected tables against their current schemas.
pub(super) async fn check_transforms(
    spec: &ProjectSpec,
    source: &DataSource,
    selection: &[SelectedObject],
) -> Result<BTreeMap<TableName, CompiledTransform>, Failure> {
    let tables = selection.iter().filter(|o| !o.view);
    let tables = tables.filter_map(|o| {
        Some((
            table_name(o.source.as_ref()?),
            table_name(o.destination.as_ref()?),
        ))
    });
    if let Some(options) = &spec.kafka {
        oms_plan::check_topic_collisions(&published(options, tables)?)?;
    } else if let Some(options) = &spec.rocketmq {
        published_to_rocketmq(options, tables)?;
    }
    check_against(spec, selection, &*source.reader()?).await
}

/// Adds the selected tables' columns that refer to large objects to `values.large_objects`, if the project defines its columns.
pub(super) async fn name_large_objects(
    spec: &mut ProjectSpec,
    source: &DataSource,
    selection: &[SelectedObject],
) -> Result<(), Failure> {
    let defines_columns = spec.publishes() || has_step(spec, StepKind::StructTransfer);
    if keeps_references(spec) || !defines_columns {
        return Ok(());
    }
    let tables: Vec<TableName> = selection
        .iter()
        .filter(|o| !o.view)
        .filter_map(|o| o.source.as_ref().map(table_name))
        .collect();
    let columns = source.as_source()?.large_object_columns(&tables).await?;
    spec.add_large_objects(&columns);
    Ok(())
}

/// A spec's object selection, resolved against the source's catalog.
pub(super) struct ResolvedSelection {
    pub(super) resolved: ResolvedObjects,
    /// All objects of the databases that the spec names.
    pub(super) existing: BTreeMap<String, Vec<CatalogObject>>,
}

impl ResolvedSelection {
    /// Asks the source what there is and resolves the selection.
    pub(super) async fn resolve(spec: &ProjectSpec, source: &DataSource) -> Result<Self, Failure> {
        let present = match oms_plan::NewTables::of(spec)?.has_database_patterns() {
            true => source.user_databases().await?,
            false => Vec::new(),
        };
        let mut wanted = databases(spec, &present);
        let existing = source.as_source()?.catalog().objects(&wanted).await?;
        match resolve(spec, &existing) {
            Ok(resolved) => Ok(Self { resolved, existing }),
            Err(failure) if failure.code() == codes::src::TABLE_MISSING => {
                wanted.retain(|name| !existing.contains_key(name));
                let hint = crate::api::catalog::suggest_databases(source, &wanted).await;
                Err(Failure::new(
                    failure.code(),
                    format!("{}{hint}", failure.detail()),
                ))
            }
            Err(failure) => Err(failure),
        }
    }

    /// Resolves the selection, makes the choices that the spec leaves open, and gives the source as the project sees it then.
    pub(super) async fn complete(
        spec: &mut ProjectSpec,
        source: DataSource,
        state: &MetaState,
    ) -> Result<(Self, DataSource), Failure> {
        let selection = Self::resolve(spec, &source).await?;
        selection.choose_index_step(spec);
        // The choice is stored, because a column's type must not depend on its later values.
        if spec.values.as_ref().is_none_or(|v| v.large_objects.is_empty()) {
            Box::pin(name_large_objects(spec, &source, &selection.resolved.selected)).await?;
        }
        let source = source.for_project(spec);
        choose_conversions(spec, state.feature_level());
        Ok((selection, source))
    }

    /// Postpones indexes where the spec leaves that open and tables are large. For small ones a statement more costs more than it saves.
    pub(super) fn choose_index_step(&self, spec: &mut ProjectSpec) {
        if spec
            .schema
            .as_ref()
            .is_some_and(|schema| schema.indexes_with_tables)
        {
            return;
        }
        let copies = has_step(spec, StepKind::StructTransfer) && has_step(spec, StepKind::FullTransfer);
        let selected = self.resolved.selected.iter().filter(|o| !o.view);
        let selected: BTreeSet<TableName> = selected
            .filter_map(|o| o.source.as_ref().map(table_name))
            .collect();
        let tables = self
            .existing
            .values()
            .flatten()
            .filter(|o| selected.contains(&o.name));
        let rows = tables.fold(0u64, |sum, table| sum.saturating_add(table.estimated_rows));
        if copies && !spec.publishes() && rows / (selected.len() as u64).max(1) >= LARGE_ROWS {
            spec.schema.get_or_insert_default().postpone_indexes = true;
        }
    }
}
