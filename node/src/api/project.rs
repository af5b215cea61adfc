//! The gRPC project service. Lifecycle calls are handled here, the others in the submodules.

mod admission;
mod assess;
mod changes;
mod conflicts;
pub(super) mod convergence;
pub(crate) mod copy_check;
mod create;
mod ddl;
mod failed_change;
mod group;
mod handover;
mod migration;
mod partial_verification;
mod preview;
mod recopy;
mod repair_scope;
mod results;
mod second_direction;
mod setting;
mod several;
mod switchover;
mod tables;
mod take_action;
mod topic_deletion;
mod topic_differences;
mod watch;

use std::pin::Pin;

use futures::Stream;
use oms_actors::SwitchoverDatabases;
use oms_core::{Failure, codes};
use oms_meta::{MetaCommand, MetaState};
use oms_plan::{Operation, RouteRefusal, effective_spec, route_obstacle, spec_of, summary};
use oms_proto::v1::{AssessProjectRequest, Assessment};
use oms_proto::{
    meta::{ChangeProject, DecideObject, DeleteProject, ProjectChange, ProjectRecord, TuneProject},
    v1::{
        AddObjectsRequest, BatchProjectsRequest, BatchProjectsResponse, CaughtUpProgress, CopyProjectRequest,
        CreateProjectRequest, DdlStatement, DecideDdlRequest, DecideObjectChangeRequest, DecideObjectRequest,
        DecideSwitchoverRequest, DeleteProjectResponse, DeleteTemplateRequest, DeleteTemplateResponse,
        Difference, FailedChange, GetProjectRequest, Handover, LabelProjectRequest, ListConflictsRequest,
        ListConflictsResponse, ListDdlRequest, ListDdlResponse, ListDifferencesRequest, ListLabelsRequest,
        ListLabelsResponse, ListObjectsRequest, ListObjectsResponse, ListPrecheckItemsResponse,
        ListProjectsRequest, ListProjectsResponse, ListTemplatesRequest, ListTemplatesResponse,
        ListVerifiedTablesResponse, Migration, ObjectState, PreviewItem, PreviewProjectRequest, Project,
        ProjectRequest, ProjectSnapshot, ProjectSnapshots, ProjectSpec, PutTemplateRequest,
        RecopyTablesRequest, RecopyTablesResponse, ReleaseProjectRequest, RemoveObjectsRequest,
        ResumeProjectRequest, SchemaObject, SetProjectRequest, SetProjectResponse, StartSwitchoverRequest,
        SwitchoverPlan, Template, TuneProjectRequest, ValidateProjectRequest, ValidateProjectResponse,
        VerifyProjectRequest, VerifyScope, VerifyTablesRequest, WriterSessions,
        project_service_server::ProjectService,
    },
};
use tonic::{Request, Response, Status};

pub(crate) use self::admission::admits;
pub(crate) use self::group::{GroupApi, advance_groups};
use super::{Backend, status};

type Streaming<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// How often a change is checked and proposed when its project or group changes concurrently.
const MAX_CONFLICT_ATTEMPTS: u32 = 10;

/// The project service.
#[derive(Clone)]
pub(crate) struct ProjectApi(pub(crate) Backend);

pub(super) fn unknown(name: &str) -> Failure {
    Failure::new(
        codes::api::NOT_FOUND,
        format!("project {name:?} does not exist; `omsnode project list` shows all"),
    )
}

/// A project's record by name or id.
pub(super) fn find<'s>(state: &'s MetaState, name: &str) -> Result<&'s ProjectRecord, Failure> {
    state.project(name).ok_or_else(|| unknown(name))
}

fn public(record: &ProjectRecord) -> Result<Project, Failure> {
    record
        .public
        .clone()
        .map(switchover::positions::readable)
        .ok_or_else(|| Failure::new(codes::api::INTERNAL, "the project's record is empty"))
}

/// Why the project's route does not support this.
fn obstacle(state: &MetaState, record: &ProjectRecord, operation: Operation) -> Option<RouteRefusal> {
    let [source, destination] =
        [&record.source_id, &record.destination_id].map(|id| create::capabilities(state, id));
    route_obstacle(operation, &spec_of(record), (&source, &destination))
}

/// Refuses what must not be done to one link of a group.
fn refuse_link(state: &MetaState, record: &ProjectRecord) -> Result<(), Failure> {
    state
        .link_refusal(record)
        .map_or(Ok(()), |(code, words)| Err(Failure::new(code, words)))
}

fn refuse_unsupported(
    state: &MetaState,
    record: &ProjectRecord,
    operation: Operation,
) -> Result<(), Failure> {
    obstacle(state, record, operation).map_or(Ok(()), |refusal| {
        Err(Failure::new(codes::api::WRONG_STATE, refusal.to_string()))
    })
}

impl ProjectApi {
    async fn get(&self, name: &str) -> Result<Project, Failure> {
        let state = self.0.visible().await?;
        self.with_health(&state, find(&state, name)?).await
    }

    /// A project as the API shows it.
    async fn with_health(&self, state: &MetaState, record: &ProjectRecord) -> Result<Project, Failure> {
        let mut projects = vec![public(record)?];
        Box::pin(crate::observability::health::attach(
            &self.0,
            state,
            &mut projects,
        ))
        .await;
        Ok(projects.pop().unwrap_or_default())
    }

    async fn change(&self, name: &str, change: ChangeProject) -> Result<Response<Project>, Status> {
        let work = async {
            let id = self.get(name).await?.id;
            self.0
                .metadata
                .propose(MetaCommand::ChangeProject(ChangeProject {
                    id: id.clone(),
                    ..change
                }))
                .await?;
            self.get(&id).await
        };
        work.await.map(Response::new).map_err(status)
    }

    /// The present position of a project's source.
    async fn end_of_log(&self, name: &str) -> Result<String, Failure> {
        let state = self.0.visible().await?;
        let source = self
            .0
            .data_source(&state, &find(&state, name)?.source_id)?
            .reader()?;
        Ok(source.current_position().await?.encode())
    }

    async fn change_without_options(
        &self,
        name: &str,
        change: ProjectChange,
    ) -> Result<Response<Project>, Status> {
        self.change(
            name,
            ChangeProject {
                change: change as i32,
                ..Default::default()
            },
        )
        .await
    }
}

#[tonic::async_trait]
impl ProjectService for ProjectApi {
    async fn validate_project(
        &self,
        request: Request<ValidateProjectRequest>,
    ) -> Result<Response<ValidateProjectResponse>, Status> {
        let r = request.into_inner();
        let validated = Box::pin(self.validate(&r.spec.unwrap_or_default(), r.offline)).await;
        validated.map(Response::new).map_err(status)
    }

    async fn create_project(
        &self,
        request: Request<CreateProjectRequest>,
    ) -> Result<Response<Project>, Status> {
        let spec = request.into_inner().spec.unwrap_or_default();
        Box::pin(self.create(spec))
            .await
            .map(Response::new)
            .map_err(status)
    }

    type PreviewProjectStream = Streaming<PreviewItem>;

    async fn preview_project(
        &self,
        request: Request<PreviewProjectRequest>,
    ) -> Result<Response<Self::PreviewProjectStream>, Status> {
        let spec = request.into_inner().spec.unwrap_or_default();
        self.preview(spec).await.map(Response::new).map_err(status)
    }

    async fn assess_project(
        &self,
        request: Request<AssessProjectRequest>,
    ) -> Result<Response<Assessment>, Status> {
        let assessed = Box::pin(self.assessment(request.into_inner())).await;
        assessed.map(Response::new).map_err(status)
    }

    async fn get_project(&self, request: Request<GetProjectRequest>) -> Result<Response<Project>, Status> {
        self.get(&request.into_inner().project)
            .await
            .map(Response::new)
            .map_err(status)
    }

    async fn get_effective_spec(
        &self,
        request: Request<ProjectRequest>,
    ) -> Result<Response<ProjectSpec>, Status> {
        let state = self.0.visible().await.map_err(status)?;
        let record = find(&state, &request.into_inner().project).map_err(status)?;
        let source = create::capabilities(&state, &record.source_id);
        Ok(Response::new(effective_spec(&spec_of(record), &source)))
    }

    async fn list_projects(
        &self,
        request: Request<ListProjectsRequest>,
    ) -> Result<Response<ListProjectsResponse>, Status> {
        let listed = self.listed(&request.into_inner()).await;
        listed.map(Response::new).map_err(status)
    }

    async fn start_project(&self, request: Request<ProjectRequest>) -> Result<Response<Project>, Status> {
        self.change_without_options(&request.into_inner().project, ProjectChange::Start)
            .await
    }

    async fn pause_project(&self, request: Request<ProjectRequest>) -> Result<Response<Project>, Status> {
        self.change_without_options(&request.into_inner().project, ProjectChange::Pause)
            .await
    }

    async fn resume_project(
        &self,
        request: Request<ResumeProjectRequest>,
    ) -> Result<Response<Project>, Status> {
        let r = request.into_inner();
        let mut change = ChangeProject {
            change: ProjectChange::Resume as i32,
            skip_transaction: r.skip_transaction,
            ddl_applied: r.ddl_applied,
            accept_destination: r.accept_destination,
            ..Default::default()
        };
        if r.skip_transaction != 0 {
            let state = self.0.visible().await.map_err(status)?;
            let record = find(&state, &r.project).map_err(status)?;
            refuse_unsupported(&state, record, Operation::SkipTransaction).map_err(status)?;
        }
        if r.accept_destination
            && Box::pin(self.accept_taken_name(&r.project))
                .await
                .map_err(status)?
        {
            change.accept_destination = false;
        }
        if r.safe_mode {
            change.safe_mode_until = self.end_of_log(&r.project).await.map_err(status)?;
        }
        self.change(&r.project, change).await
    }

    async fn take_action(
        &self,
        request: Request<oms_proto::v1::TakeActionRequest>,
    ) -> Result<Response<Project>, Status> {
        self.take(request.into_inner()).await
    }

    async fn release_project(
        &self,
        request: Request<ReleaseProjectRequest>,
    ) -> Result<Response<Project>, Status> {
        let r = request.into_inner();
        let change = ChangeProject {
            change: ProjectChange::Release as i32,
            force: r.force,
            ..Default::default()
        };
        self.change(&r.project, change).await
    }

    async fn delete_project(
        &self,
        request: Request<ProjectRequest>,
    ) -> Result<Response<DeleteProjectResponse>, Status> {
        let found = self.get(&request.into_inner().project).await.map_err(status)?;
        let body = MetaCommand::DeleteProject(DeleteProject { id: found.id });
        self.0.metadata.propose(body).await.map_err(status)?;
        Ok(Response::new(DeleteProjectResponse {}))
    }

    async fn label_project(
        &self,
        request: Request<LabelProjectRequest>,
    ) -> Result<Response<Project>, Status> {
        let r = request.into_inner();
        let change = ChangeProject {
            change: ProjectChange::Label as i32,
            add_labels: r.add,
            remove_labels: r.remove,
            ..Default::default()
        };
        self.change(&r.project, change).await
    }

    async fn list_tables(
        &self,
        request: Request<ProjectRequest>,
    ) -> Result<Response<oms_proto::v1::ListTablesResponse>, Status> {
        let state = self.0.visible().await.map_err(status)?;
        let record = find(&state, &request.into_inner().project).map_err(status)?;
        let tables = tables::listed(&record.selection);
        Ok(Response::new(oms_proto::v1::ListTablesResponse { tables }))
    }

    async fn list_conflicts(
        &self,
        request: Request<ListConflictsRequest>,
    ) -> Result<Response<ListConflictsResponse>, Status> {
        let listed = self.conflicts(request.into_inner()).await;
        listed.map(Response::new).map_err(status)
    }

    async fn restore_conflict(
        &self,
        request: Request<oms_proto::v1::RestoreConflictRequest>,
    ) -> Result<Response<oms_proto::v1::RowConflict>, Status> {
        let restored = self.restore_losing_row(request.into_inner()).await;
        restored.map(Response::new).map_err(status)
    }

    async fn reassign_orphans(
        &self,
        request: Request<oms_proto::v1::ReassignOrphansRequest>,
    ) -> Result<Response<oms_proto::v1::ReassignOrphansResponse>, Status> {
        let reassigned = self.reassign_to_winners(request.into_inner()).await;
        reassigned.map(Response::new).map_err(status)
    }

    async fn list_ddl(&self, request: Request<ListDdlRequest>) -> Result<Response<ListDdlResponse>, Status> {
        let listed = self.ddl_statements(request.into_inner()).await;
        listed.map(Response::new).map_err(status)
    }

    async fn decide_ddl(&self, request: Request<DecideDdlRequest>) -> Result<Response<DdlStatement>, Status> {
        let decided = self.decided_ddl(request.into_inner()).await;
        decided.map(Response::new).map_err(status)
    }

    async fn tune_project(&self, request: Request<TuneProjectRequest>) -> Result<Response<Project>, Status> {
        let r = request.into_inner();
        let work = async {
            let id = self.get(&r.project).await?.id;
            let body = MetaCommand::TuneProject(TuneProject {
                id: id.clone(),
                full: r.full,
            });
            self.0.metadata.propose(body).await?;
            self.get(&id).await
        };
        work.await.map(Response::new).map_err(status)
    }

    async fn add_objects(&self, request: Request<AddObjectsRequest>) -> Result<Response<Project>, Status> {
        let added = Box::pin(ProjectApi::add_objects(self, request.into_inner())).await;
        added.map(Response::new).map_err(status)
    }

    async fn remove_objects(
        &self,
        request: Request<RemoveObjectsRequest>,
    ) -> Result<Response<Project>, Status> {
        let removed = ProjectApi::remove_objects(self, request.into_inner()).await;
        removed.map(Response::new).map_err(status)
    }

    async fn decide_object_change(
        &self,
        request: Request<DecideObjectChangeRequest>,
    ) -> Result<Response<Project>, Status> {
        let decided = self.decide_change(request.into_inner()).await;
        decided.map(Response::new).map_err(status)
    }

    async fn recopy_tables(
        &self,
        request: Request<RecopyTablesRequest>,
    ) -> Result<Response<RecopyTablesResponse>, Status> {
        let begun = self.recopy(request.into_inner()).await;
        begun.map(Response::new).map_err(status)
    }

    async fn get_failed_change(
        &self,
        request: Request<ProjectRequest>,
    ) -> Result<Response<FailedChange>, Status> {
        let found = self.failed_change(&request.into_inner().project).await;
        found.map(Response::new).map_err(status)
    }

    async fn list_skipped_changes(
        &self,
        request: Request<ProjectRequest>,
    ) -> Result<Response<oms_proto::v1::ListSkippedChangesResponse>, Status> {
        let found = self.skipped_changes(&request.into_inner().project).await;
        found.map(Response::new).map_err(status)
    }

    async fn set_project(
        &self,
        request: Request<SetProjectRequest>,
    ) -> Result<Response<SetProjectResponse>, Status> {
        let set = Box::pin(self.set(request.into_inner())).await;
        set.map(Response::new).map_err(status)
    }

    async fn describe_settings(
        &self,
        request: Request<oms_proto::v1::DescribeSettingsRequest>,
    ) -> Result<Response<oms_proto::v1::DescribeSettingsResponse>, Status> {
        let described = Box::pin(self.describe_keys(request.into_inner())).await;
        described.map(Response::new).map_err(status)
    }

    async fn copy_project(&self, request: Request<CopyProjectRequest>) -> Result<Response<Project>, Status> {
        let copied = Box::pin(self.copy(request.into_inner())).await;
        copied.map(Response::new).map_err(status)
    }

    async fn batch_projects(
        &self,
        request: Request<BatchProjectsRequest>,
    ) -> Result<Response<BatchProjectsResponse>, Status> {
        let done = self.batch(request.into_inner()).await;
        done.map(Response::new).map_err(status)
    }

    async fn list_labels(
        &self,
        _: Request<ListLabelsRequest>,
    ) -> Result<Response<ListLabelsResponse>, Status> {
        self.labels().await.map(Response::new).map_err(status)
    }

    async fn put_template(&self, request: Request<PutTemplateRequest>) -> Result<Response<Template>, Status> {
        let put = ProjectApi::put_template(self, request.into_inner()).await;
        put.map(Response::new).map_err(status)
    }

    async fn list_templates(
        &self,
        _: Request<ListTemplatesRequest>,
    ) -> Result<Response<ListTemplatesResponse>, Status> {
        let state = self.0.visible().await.map_err(status)?;
        let templates = state.templates().cloned().collect();
        Ok(Response::new(ListTemplatesResponse { templates }))
    }

    async fn delete_template(
        &self,
        request: Request<DeleteTemplateRequest>,
    ) -> Result<Response<DeleteTemplateResponse>, Status> {
        let deleted = ProjectApi::delete_template(self, request.into_inner().name).await;
        deleted
            .map(|()| Response::new(DeleteTemplateResponse {}))
            .map_err(status)
    }

    type WatchProjectStream = Streaming<ProjectSnapshot>;

    async fn watch_project(
        &self,
        request: Request<ProjectRequest>,
    ) -> Result<Response<Self::WatchProjectStream>, Status> {
        self.watch(&request.into_inner().project)
            .await
            .map(Response::new)
            .map_err(status)
    }

    type WatchProjectsStream = Streaming<ProjectSnapshots>;

    async fn watch_projects(
        &self,
        request: Request<ListProjectsRequest>,
    ) -> Result<Response<Self::WatchProjectsStream>, Status> {
        self.watch_all(request).map(Response::new).map_err(status)
    }

    async fn start_switchover(
        &self,
        request: Request<StartSwitchoverRequest>,
    ) -> Result<Response<SwitchoverPlan>, Status> {
        let begun = Box::pin(self.begin_switchover(request.into_inner())).await;
        begun.map(Response::new).map_err(status)
    }

    async fn decide_switchover(
        &self,
        request: Request<DecideSwitchoverRequest>,
    ) -> Result<Response<Project>, Status> {
        let decided = self.decided_switchover(request.into_inner()).await;
        decided.map(Response::new).map_err(status)
    }

    async fn get_migration(&self, request: Request<ProjectRequest>) -> Result<Response<Migration>, Status> {
        let found = Box::pin(self.migration(&request.into_inner().project)).await;
        found.map(Response::new).map_err(status)
    }

    async fn list_writer_sessions(
        &self,
        request: Request<ProjectRequest>,
    ) -> Result<Response<WriterSessions>, Status> {
        let listing = async {
            let state = self.0.visible().await?;
            let record = find(&state, &request.into_inner().project)?;
            let ends = SwitchoverDatabases::of(&*self.0.wiring, &state, record)?;
            Box::pin(ends.writer_sessions()).await
        };
        listing.await.map(Response::new).map_err(status)
    }

    async fn hand_over(&self, request: Request<ProjectRequest>) -> Result<Response<Handover>, Status> {
        let handover = Box::pin(self.handover(&request.into_inner().project)).await;
        handover.map(Response::new).map_err(status)
    }

    type WaitCaughtUpStream = Streaming<CaughtUpProgress>;

    async fn wait_caught_up(
        &self,
        request: Request<ProjectRequest>,
    ) -> Result<Response<Self::WaitCaughtUpStream>, Status> {
        self.caught_up(&request.into_inner().project)
            .await
            .map(Response::new)
            .map_err(status)
    }

    async fn list_precheck_items(
        &self,
        request: Request<ProjectRequest>,
    ) -> Result<Response<ListPrecheckItemsResponse>, Status> {
        let state = self.0.visible().await.map_err(status)?;
        let record = find(&state, &request.into_inner().project).map_err(status)?;
        Ok(Response::new(ListPrecheckItemsResponse {
            items: record.precheck_items.clone(),
        }))
    }

    async fn list_objects(
        &self,
        request: Request<ListObjectsRequest>,
    ) -> Result<Response<ListObjectsResponse>, Status> {
        let r = request.into_inner();
        let state = self.0.visible().await.map_err(status)?;
        let record = find(&state, &r.project).map_err(status)?;
        let objects = record
            .objects
            .iter()
            .filter(|o| r.states.is_empty() || r.states.contains(&o.state))
            .filter(|o| o.at_switchover || !r.at_switchover)
            .map(|o| if r.with_statements { o.clone() } else { brief(o) })
            .collect();
        let summary = Some(summary(&record.objects));
        Ok(Response::new(ListObjectsResponse { objects, summary }))
    }

    async fn decide_object(
        &self,
        request: Request<DecideObjectRequest>,
    ) -> Result<Response<ListObjectsResponse>, Status> {
        let mut r = request.into_inner();
        let work = async {
            r.project = self.get(&r.project).await?.id;
            let id = r.project.clone();
            self.0
                .metadata
                .propose(MetaCommand::DecideObject(DecideObject { request: Some(r) }))
                .await?;
            let state = self.0.visible().await?;
            let open = [
                ObjectState::Failed,
                ObjectState::NotObtained,
                ObjectState::NotSupported,
            ];
            let record = find(&state, &id)?;
            Ok(record
                .objects
                .iter()
                .filter(|o| open.contains(&o.state()) && !o.at_switchover)
                .map(brief)
                .collect::<Vec<_>>())
        };
        let objects = work.await.map_err(status)?;
        Ok(Response::new(ListObjectsResponse {
            objects,
            summary: None,
        }))
    }

    async fn verify_project(
        &self,
        request: Request<VerifyProjectRequest>,
    ) -> Result<Response<Project>, Status> {
        let r = request.into_inner();
        let scope = if r.scope() == VerifyScope::Unspecified {
            VerifyScope::All
        } else {
            r.scope()
        };
        let change = ChangeProject {
            change: ProjectChange::Verify as i32,
            verify_scope: scope as i32,
            ..Default::default()
        };
        self.change(&r.project, change).await
    }

    async fn verify_tables(
        &self,
        request: Request<VerifyTablesRequest>,
    ) -> Result<Response<Project>, Status> {
        let request = request.into_inner();
        let state = self.0.visible().await.map_err(status)?;
        let record = find(&state, &request.project).map_err(status)?;

        let change = ChangeProject {
            change: ProjectChange::Verify as i32,
            verify_tables: partial_verification::compared_tables(record, &request.tables).map_err(status)?,
            ..Default::default()
        };
        self.change(&request.project, change).await
    }

    async fn skip_verification(&self, request: Request<ProjectRequest>) -> Result<Response<Project>, Status> {
        self.change_without_options(&request.into_inner().project, ProjectChange::SkipVerification)
            .await
    }

    async fn list_verified_tables(
        &self,
        request: Request<ProjectRequest>,
    ) -> Result<Response<ListVerifiedTablesResponse>, Status> {
        let state = self.0.visible().await.map_err(status)?;
        let record = find(&state, &request.into_inner().project).map_err(status)?;
        let run = record
            .verify_run
            .max(u32::from(!record.verified_tables.is_empty()));
        Ok(Response::new(ListVerifiedTablesResponse {
            run,
            tables: record.verified_tables.clone(),
        }))
    }

    type ListDifferencesStream = Streaming<Difference>;

    async fn list_differences(
        &self,
        request: Request<ListDifferencesRequest>,
    ) -> Result<Response<Self::ListDifferencesStream>, Status> {
        self.differences(request.into_inner())
            .await
            .map(Response::new)
            .map_err(status)
    }
}

/// An object without its long texts.
fn brief(object: &SchemaObject) -> SchemaObject {
    SchemaObject {
        source_definition: String::new(),
        statements: Vec::new(),
        ..object.clone()
    }
}
