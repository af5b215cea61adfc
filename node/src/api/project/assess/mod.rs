//! Runs the migration assessment for a spec or a project.

mod page;
mod query_log;

use std::{collections::BTreeSet, time::Duration};

use oms_actors::assess;
use oms_connector::{AccountRole, DataSource, GrantRequest};
use oms_core::{Failure, codes};
use oms_meta::{MetaState, has_step};
use oms_plan::{check_spec, spec_of};
use oms_proto::{
    meta::ProjectRecord,
    v1::{AssessProjectRequest, Assessment, Project, ProjectSpec, StepKind, Steps},
};

use super::{
    ProjectApi,
    create::{CompletedSpec, ResolvedSelection, capabilities, check_transforms, new_id},
    find, public,
};
use crate::CONNECTORS;

impl ProjectApi {
    pub(super) async fn assessment(&self, mut request: AssessProjectRequest) -> Result<Assessment, Failure> {
        query_log::read_into(&mut request).await?;
        let state = self.0.visible().await?;
        let (record, lag_ms) = match (request.spec.take(), request.project.is_empty()) {
            (Some(spec), true) => (Box::pin(self.unstored_record(&state, spec)).await?, 0),
            (None, false) => {
                let record = find(&state, &request.project)?;
                let project = public(record)?;
                let applied = self.0.observer.applied(&project).await;
                (record.clone(), applied.map_or(0, |(_, lag)| lag))
            }
            _ => {
                let message = "give either `spec` or `project`";
                return Err(Failure::new(codes::api::INVALID_ARGUMENT, message));
            }
        };
        let lag = Duration::from_millis(lag_ms);
        let mut report = Box::pin(assess(&*self.0.wiring, &state, &record, &request, lag)).await?;
        let source = self.0.data_source(&state, &record.source_id)?;
        let destination = self.0.data_source(&state, &record.destination_id)?;
        report.source_grants = grants(&source, AccountRole::Source, &record);
        report.destination_grants = grants(&destination, AccountRole::Destination, &record);
        if request.with_html {
            report.html = Some(page::render(&report));
        }
        Ok(report)
    }

    /// The record that a project of this spec would have.
    async fn unstored_record(&self, state: &MetaState, spec: ProjectSpec) -> Result<ProjectRecord, Failure> {
        let CompletedSpec { mut spec, reverse } = self.completed(state, spec, false).await?;
        check_spec(&spec, &capabilities(state, &spec.source))?;
        let (source, destination) = self.ends(state, &spec)?;
        if let Some(record) = reverse {
            return Ok(record);
        }
        let (selecting, source) = ResolvedSelection::complete(&mut spec, source, state).await?;
        let selection = selecting.resolved.selected;
        check_transforms(&spec, &source, &selection).await?;
        Ok(ProjectRecord {
            public: Some(Project {
                id: new_id()?.to_string(),
                spec: Some(spec),
                ..Default::default()
            }),
            source_id: source.record.id,
            destination_id: destination.record.id,
            selection,
            ..Default::default()
        })
    }
}

/// Empty for a kind that grants no privileges by statements.
fn grants(end: &DataSource, role: AccountRole, record: &ProjectRecord) -> Vec<String> {
    let spec = spec_of(record);
    let connection = end.record.connection.clone().unwrap_or_default();
    let names = record.selection.iter().filter_map(|object| match role {
        AccountRole::Source => object.source.as_ref(),
        AccountRole::Destination | AccountRole::Site => object.destination.as_ref(),
    });
    let databases: BTreeSet<String> = names.map(|name| name.database.clone()).collect();
    let incremental = has_step(&spec, StepKind::IncrTransfer);
    let request = GrantRequest {
        role,
        // Without OceanBase's tenant.
        account: connection.user.split('@').next().unwrap_or_default().to_owned(),
        databases: databases.into_iter().collect(),
        steps: Steps {
            schema: has_step(&spec, StepKind::StructTransfer),
            full: has_step(&spec, StepKind::FullTransfer),
            incremental,
            verification: has_step(&spec, StepKind::FullVerifier),
        },
        replicates_ddl: spec.replicates_ddl() || spec.follows_columns(),
        switches_over: incremental,
        sets_read_only: false,
        moves_accounts: false,
    };
    CONNECTORS.grants(connection.kind(), &request).unwrap_or_default()
}
