//! Dispatches OMS API actions, and implements those for projects, data sources and labels.

use oms_proto::v1::{
    BatchOperation, BatchProjectsRequest, CreateLabelRequest, CreateProjectRequest, DataSource,
    DeleteDataSourceRequest, GetDataSourceRequest, ListDataSourcesRequest, ListLabelsRequest,
    ListProjectsRequest, ProjectRequest, ProjectState, ReleaseProjectRequest, ResumeProjectRequest,
};
use serde_json::{Value, json};
use tonic::Status;

use super::{
    api::LocalApiClient,
    components, data_sources,
    fields::{ActionReply, RequestFields, invalid},
    results, spec, views,
};

pub(super) async fn act(
    api: &LocalApiClient,
    action: &str,
    r: RequestFields<'_>,
) -> Result<ActionReply, Status> {
    let id = || r.required("id");
    let named = || id().map(|project| ProjectRequest { project });
    let mut projects = api.projects();
    let data = match action {
        "CreateProject" => {
            let destination = api
                .data_sources()
                .get_data_source(GetDataSourceRequest {
                    name: r.required("sinkEndpointId")?,
                })
                .await?;
            let spec = Some(spec::from_request(r, destination.get_ref())?);
            projects
                .create_project(CreateProjectRequest { spec })
                .await?
                .into_inner()
                .id
                .into()
        }
        "StartProject" => projects.start_project(named()?).await.map(nothing)?,
        "StopProject" => projects.pause_project(named()?).await.map(nothing)?,
        "ResumeProject" => resume(api, id()?).await?,
        "ReleaseProject" => projects
            .release_project(ReleaseProjectRequest {
                project: id()?,
                force: false,
            })
            .await
            .map(nothing)?,
        "DeleteProject" => projects.delete_project(named()?).await.map(nothing)?,
        "ListProjects" => return list_projects(api, r).await,
        "DescribeProject" => views::project_in_full(&api.snapshot(&id()?).await?, &data_sources(api).await?),
        "DescribeProjectSteps" => views::steps(&api.snapshot(&id()?).await?),
        "DescribeProjectProgress" => views::progress(&api.snapshot(&id()?).await?),
        "DescribeProjectStepMetric" => components::step_metric(api, r).await?,
        "DescribeProjectComponents" => components::describe(api, &id()?).await?,
        "ListProjectFullVerifyResult" => return results::tables(api, r).await,
        "ListFullVerifyInconsistenciesResult" => return results::differences(api, r, false).await,
        "ListFullVerifyCorrectionsResult" => return results::differences(api, r, true).await,
        "StartProjectsByLabel" => by_label(api, &id()?, BatchOperation::Start, ProjectState::Init).await?,
        "StopProjectsByLabel" => by_label(api, &id()?, BatchOperation::Pause, ProjectState::Running).await?,
        "CreateMySqlDataSource" | "CreateMysqlDataSource" | "CreateMySQLDataSource" => {
            Box::pin(data_sources::mysql(api, r)).await?
        }
        "CreateMySQLMasterSlaveDataSource" => Box::pin(data_sources::mysql_with_standby(api, r)).await?,
        "CreateOceanBaseDataSource" => Box::pin(data_sources::oceanbase(api, r)).await?,
        "CreateKafkaDataSource" => Box::pin(data_sources::kafka(api, r)).await?,
        "CreateTiDBDataSource" => Box::pin(data_sources::tidb(api, r)).await?,
        "DeleteDataSource" => api
            .data_sources()
            .delete_data_source(DeleteDataSourceRequest { name: id()? })
            .await
            .map(nothing)?,
        "ListDataSource" => return list_data_sources(api, r).await,
        "CreateLabel" => {
            let name = r.required("name")?;
            api.operations()
                .create_label(CreateLabelRequest { name: name.clone() })
                .await?;
            views::label_id(&name).into()
        }
        "ListAllLabels" => projects
            .list_labels(ListLabelsRequest {})
            .await?
            .into_inner()
            .labels
            .iter()
            .map(|label| views::label(&label.name))
            .collect(),
        "UpdateStore" | "UpdateFullImport" | "UpdateIncrSync" | "UpdateFullVerification" => {
            components::update(api, action, r).await?
        }
        _ => {
            return Err(invalid(format!(
                "{action:?} is no action; the guide \"OMS's HTTP API\" lists them"
            )));
        }
    };
    Ok(data.into())
}

fn nothing<T>(_: T) -> Value {
    Value::Null
}

/// Resuming accepts the rows of a destination that is not empty, and nobody can be asked about that here.
async fn resume(api: &LocalApiClient, project: String) -> Result<Value, Status> {
    let found = api.project(&project).await?;
    if let Some(error) = found
        .error
        .filter(|error| error.code == oms_core::codes::import::DESTINATION_NOT_EMPTY.as_str())
    {
        return Err(invalid(format!(
            "{}; `omsnode project resume` asks whether to go on",
            error.message
        )));
    }
    api.projects()
        .resume_project(ResumeProjectRequest {
            project,
            ..ResumeProjectRequest::default()
        })
        .await
        .map(nothing)
}

async fn data_sources(api: &LocalApiClient) -> Result<Vec<DataSource>, Status> {
    Ok(api
        .data_sources()
        .list_data_sources(ListDataSourcesRequest::default())
        .await?
        .into_inner()
        .data_sources)
}

async fn list_projects(api: &LocalApiClient, r: RequestFields<'_>) -> Result<ActionReply, Status> {
    let request = ListProjectsRequest {
        with_sub_projects: r.flag("visibleSubProject")?,
        ..ListProjectsRequest::default()
    };
    let (mut all, ends) = (
        api.projects().list_projects(request).await?.into_inner().projects,
        data_sources(api).await?,
    );
    let (key, labels) = (r.text("searchKey"), r.texts("labelIds"));
    all.retain(|project| {
        let view = views::project(project, &ends);
        let has = |choices: &str, field: &str| r.allows(choices, view[field].as_str().unwrap_or_default());
        let spec = project.spec.clone().unwrap_or_default();
        (spec.name.contains(&key) || project.id == key)
            && (labels.is_empty()
                || spec
                    .labels
                    .iter()
                    .any(|label| labels.contains(&views::label_id(label))))
            && has("type", "type")
            && has("status", "status")
            && has("sourceEndpointTypes", "sourceEndpointType")
            && has("sinkEndpointTypes", "sinkEndpointType")
    });
    r.sort(&mut all, |project| (project.created_at_ms, project.updated_at_ms));
    ActionReply::page(r, &all, |project| views::project(project, &ends))
}

async fn by_label(
    api: &LocalApiClient,
    label: &str,
    operation: BatchOperation,
    state: ProjectState,
) -> Result<Value, Status> {
    let request = BatchProjectsRequest {
        operation: operation as i32,
        labels: vec![views::label_name(label)?],
        state: state as i32,
        ..BatchProjectsRequest::default()
    };
    let results = api.projects().batch_projects(request).await?.into_inner().results;
    let ids = |done: bool| {
        results
            .iter()
            .filter(|result| result.done == done)
            .map(|result| &result.id)
            .collect::<Vec<_>>()
    };
    Ok(json!({ "total": results.len(), "succeedProjectIds": ids(true), "failedProjectIds": ids(false) }))
}

async fn list_data_sources(api: &LocalApiClient, r: RequestFields<'_>) -> Result<ActionReply, Status> {
    let (mut all, key) = (data_sources(api).await?, r.text("searchKey"));
    all.retain(|source| {
        (source.name.contains(&key) || source.id == key) && r.allows("types", &views::endpoint_type(source))
    });
    r.sort(&mut all, |source| (source.created_at_ms, source.updated_at_ms));
    ActionReply::page(r, &all, views::data_source)
}
