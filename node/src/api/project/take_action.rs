//! Executes an offered action by making its API calls.

use oms_core::{Failure, TableName, codes};
use oms_proto::v1::{
    AddObjectsRequest, DatabaseSelection, DdlDecision, DecideDdlRequest, DecideObjectChangeRequest,
    DecideObjectRequest, DecideSwitchoverRequest, GetProjectRequest, ObjectName, Project, ProjectRequest,
    RecopyMode, RecopyTablesRequest, ReleaseProjectRequest, RemoveObjectsRequest, ResumeProjectRequest,
    SetProjectRequest, Setting, TableSelection, TakeActionRequest, VerifyProjectRequest,
    project_service_server::ProjectService,
};
use tonic::{Request, Response, Status};

use super::{ProjectApi, find};
use crate::{
    api::status,
    observability::actions::{Call, OfferedAction, ResumeChoice, offers},
};

impl ProjectApi {
    pub(super) async fn take(&self, request: TakeActionRequest) -> Result<Response<Project>, Status> {
        let OfferedAction { action, calls } = self.chosen_offer(&request).await.map_err(status)?;
        for call in calls {
            self.make_call(action.project.clone(), call).await?;
        }
        tracing::info!(project = %action.project, action = %action.id, "action taken");
        let project = action.project;
        self.get_project(Request::new(GetProjectRequest { project }))
            .await
    }

    async fn chosen_offer(&self, request: &TakeActionRequest) -> Result<OfferedAction, Failure> {
        let state = self.0.visible().await?;
        find(&state, &request.project)?;
        let offered = offers(&state, &request.project);
        let ids: Vec<String> = offered.iter().map(|offer| offer.action.id.clone()).collect();
        let Some(offer) = offered
            .into_iter()
            .find(|offer| offer.action.id == request.action)
        else {
            let message = match ids.is_empty() {
                true => format!("project {:?} has no action now", request.project),
                false => format!("project {:?} now has: {}", request.project, ids.join(", ")),
            };
            return Err(Failure::new(codes::api::ACTION_NOT_OFFERED, message));
        };
        if offer.action.destroys_data && !request.accept_data_loss {
            let consequence = offer.action.consequence.unwrap_or_default();
            return Err(Failure::new(codes::api::DATA_LOSS_NOT_ACCEPTED, consequence.en));
        }
        Ok(offer)
    }

    async fn make_call(&self, project: String, call: Call) -> Result<(), Status> {
        match call {
            Call::Start => self
                .start_project(Request::new(ProjectRequest { project }))
                .await
                .map(drop),
            Call::Resume(resumption) => {
                let request = ResumeProjectRequest {
                    project,
                    safe_mode: resumption == ResumeChoice::SafeMode,
                    skip_transaction: match resumption {
                        ResumeChoice::SkipTransaction(number) => number,
                        _ => 0,
                    },
                    ddl_applied: resumption == ResumeChoice::DdlApplied,
                    accept_destination: resumption == ResumeChoice::AcceptDestination,
                };
                self.resume_project(Request::new(request)).await.map(drop)
            }
            Call::Release { force } => {
                let request = ReleaseProjectRequest { project, force };
                self.release_project(Request::new(request)).await.map(drop)
            }
            Call::Recopy(mode, tables) => {
                let request = RecopyTablesRequest {
                    project,
                    mode: mode as i32,
                    tables: object_names(tables),
                    ..RecopyTablesRequest::default()
                };
                self.recopy_tables(Request::new(request)).await.map(drop)
            }
            Call::ReplaceTopics(tables) => {
                let request = RecopyTablesRequest {
                    project,
                    mode: RecopyMode::Rebuild as i32,
                    tables: object_names(tables),
                    dry_run: false,
                    delete_topics: true,
                };
                self.recopy_tables(Request::new(request)).await.map(drop)
            }
            Call::AddTables(tables) => {
                let databases = by_database(tables);
                let request = AddObjectsRequest { project, databases };
                ProjectService::add_objects(self, Request::new(request))
                    .await
                    .map(drop)
            }
            Call::RemoveTables(tables) => {
                let objects = object_names(tables);
                let request = RemoveObjectsRequest { project, objects };
                ProjectService::remove_objects(self, Request::new(request))
                    .await
                    .map(drop)
            }
            Call::FollowDdl => {
                let request = one_setting(project, "incremental.ddl", "follow".to_owned());
                self.set_project(Request::new(request)).await.map(drop)
            }
            Call::Set(key, value) => {
                let request = one_setting(project, &key, value);
                self.set_project(Request::new(request)).await.map(drop)
            }
            Call::SkipPrechecks(keys) => {
                let request = one_setting(project, "precheck.skip", keys.join(","));
                self.set_project(Request::new(request)).await.map(drop)
            }
            Call::DecideObjects(decision) => {
                let request = DecideObjectRequest {
                    project,
                    decision: decision as i32,
                    ..Default::default()
                };
                self.decide_object(Request::new(request)).await.map(drop)
            }
            Call::SkipDdl(number) => {
                let request = DecideDdlRequest {
                    project,
                    number,
                    decision: DdlDecision::Skip as i32,
                    statements: Vec::new(),
                };
                self.decide_ddl(Request::new(request)).await.map(drop)
            }
            Call::DecideAddition(decision) => {
                let decision = decision as i32;
                let request = DecideObjectChangeRequest { project, decision };
                self.decide_object_change(Request::new(request)).await.map(drop)
            }
            Call::Verify => {
                let request = VerifyProjectRequest {
                    project,
                    ..Default::default()
                };
                self.verify_project(Request::new(request)).await.map(drop)
            }
            Call::DecideSwitchover(request) => {
                let request = DecideSwitchoverRequest { project, ..request };
                self.decide_switchover(Request::new(request)).await.map(drop)
            }
        }
    }
}

fn one_setting(project: String, key: &str, value: String) -> SetProjectRequest {
    let key = key.to_owned();
    SetProjectRequest {
        project,
        settings: vec![Setting { key, value }],
        ..Default::default()
    }
}

fn object_names(tables: Vec<TableName>) -> Vec<ObjectName> {
    let named = |TableName { database, table }: TableName| ObjectName { database, table };
    tables.into_iter().map(named).collect()
}

fn by_database(tables: Vec<TableName>) -> Vec<DatabaseSelection> {
    let mut databases: Vec<DatabaseSelection> = Vec::new();
    for TableName { database, table } in tables {
        let table = TableSelection {
            name: table,
            ..Default::default()
        };
        match databases.iter_mut().find(|known| known.name == database) {
            Some(known) => known.tables.push(table),
            None => databases.push(DatabaseSelection {
                name: database,
                tables: vec![table],
                ..Default::default()
            }),
        }
    }
    databases
}
