//! The gRPC operations service: the audit log, tickets and cluster parameters.

use oms_core::{Failure, codes};
use oms_meta::{MetaCommand, MetaState, VisibilityScope, operation};
use oms_proto::{
    meta::{ChangeProject, ProjectChange, change_operations::Change},
    v1::{
        CreateLabelRequest, CreateLabelResponse, ErrorExplanation, GetErrorExplanationRequest,
        ListAuditEntriesRequest, ListAuditEntriesResponse, ListParametersRequest, ListParametersResponse,
        ListTicketsRequest, ListTicketsResponse, ProjectState, Role, SetParametersRequest, Ticket,
        TicketKind, TicketRequest, TicketState, operations_service_server::OperationsService,
    },
};
use tonic::{Request, Response, Status};

use super::{Backend, answer};
use crate::security::access::Principal;

/// The operations service.
pub(crate) struct OperationsApi(pub(crate) Backend);

/// Whether a caller who sees `state` sees an alert or a ticket about this project; without one it is about a node.
pub(super) fn can_see(caller: &Principal, state: &MetaState, project: &str) -> bool {
    match caller.scope() {
        VisibilityScope::All => true,
        VisibilityScope::Department(_) if project.is_empty() => true,
        _ => !project.is_empty() && state.project(project).is_some(),
    }
}

impl OperationsApi {
    async fn tickets(&self, wanted: impl Fn(&Ticket) -> bool) -> Result<Vec<Ticket>, Failure> {
        let (caller, state) = (Principal::current()?, self.0.visible().await?);
        Ok(state
            .tickets()
            .rev()
            .filter(|ticket| wanted(ticket) && can_see(&caller, &state, &ticket.project))
            .cloned()
            .collect())
    }

    async fn ticket(&self, id: u64) -> Result<Ticket, Failure> {
        let found = self.tickets(|ticket| ticket.id == id).await?.pop();
        found.ok_or_else(|| {
            Failure::new(
                codes::api::NOT_FOUND,
                format!("ticket {id} does not exist; `omsnode ticket list --all` shows all"),
            )
        })
    }

    /// Retries or skips the failed steps of a ticket.
    async fn decide(&self, id: u64, skip: bool) -> Result<Ticket, Failure> {
        let ticket = self.ticket(id).await?;
        let wrong = |message: String| Failure::new(codes::api::WRONG_STATE, message);
        let failed = ticket
            .steps
            .iter()
            .find(|step| step.state() == TicketState::Failed);
        let failed = failed.ok_or_else(|| {
            wrong(format!(
                "ticket {id} has no failed step: it is {}",
                ticket.state().name()
            ))
        })?;
        let change = |change: ProjectChange| {
            MetaCommand::ChangeProject(ChangeProject {
                id: ticket.project.clone(),
                change: change as i32,
                force: skip,
                ..ChangeProject::default()
            })
        };
        let state = self.0.visible().await?;
        let project = state
            .project(&ticket.project)
            .and_then(|record| record.public.as_ref());
        if skip {
            if ticket.kind() == TicketKind::Release {
                self.0.metadata.propose(change(ProjectChange::Release)).await?;
            }
            // A forced release may have ended the ticket already.
            if let Err(failure) = self.0.metadata.propose(operation(Change::SkipTicket(id))).await
                && (ticket.kind() != TicketKind::Release || failure.code() != codes::api::WRONG_STATE)
            {
                return Err(failure);
            }
        } else if project.is_some_and(|project| project.state() == ProjectState::Failed) {
            // Resuming accepts rows that the destination has, which the user must be asked about.
            if failed
                .error
                .starts_with(codes::import::DESTINATION_NOT_EMPTY.as_str())
            {
                return Err(wrong(format!(
                    "{}; `omsnode project resume` asks whether to go on",
                    failed.error
                )));
            }
            self.0.metadata.propose(change(ProjectChange::Resume)).await?;
        }
        self.ticket(id).await
    }

    async fn parameters(&self) -> Result<ListParametersResponse, Failure> {
        Ok(ListParametersResponse {
            parameters: self.0.metadata.latest().await?.parameters(),
        })
    }

    async fn set(&self, request: SetParametersRequest) -> Result<ListParametersResponse, Failure> {
        let protects = |name: &str| name.starts_with("login.") || name == "retention.audit_days";
        if let Some(value) = request.values.iter().find(|value| protects(&value.name))
            && Principal::current()?.user.role() != Role::Root
        {
            return Err(Failure::new(
                codes::api::PERMISSION_DENIED,
                format!("only root sets {}", value.name),
            ));
        }
        self.0
            .metadata
            .propose(operation(Change::SetParameters(request)))
            .await?;
        self.parameters().await
    }

    async fn audit(&self, r: ListAuditEntriesRequest) -> Result<ListAuditEntriesResponse, Failure> {
        let (scope, state) = (Principal::current()?.scope(), self.0.metadata.latest().await?);
        let seen = state
            .audit()
            .rev()
            .filter(|entry| scope.covers(&entry.user, &entry.department));
        let wanted =
            seen.filter(|entry| entry.at_ms >= r.from_ms && (r.user.is_empty() || entry.user == r.user));
        Ok(ListAuditEntriesResponse {
            entries: wanted
                .take(if r.limit == 0 { 100 } else { r.limit as usize })
                .cloned()
                .collect(),
        })
    }
}

#[tonic::async_trait]
impl OperationsService for OperationsApi {
    async fn list_audit_entries(
        &self,
        request: Request<ListAuditEntriesRequest>,
    ) -> Result<Response<ListAuditEntriesResponse>, Status> {
        answer(self.audit(request.into_inner()).await)
    }

    async fn list_tickets(
        &self,
        request: Request<ListTicketsRequest>,
    ) -> Result<Response<ListTicketsResponse>, Status> {
        let all = request.get_ref().all;
        let tickets = self
            .tickets(|ticket| all || matches!(ticket.state(), TicketState::Running | TicketState::Failed))
            .await;
        answer(tickets.map(|tickets| ListTicketsResponse { tickets }))
    }

    async fn get_ticket(&self, request: Request<TicketRequest>) -> Result<Response<Ticket>, Status> {
        answer(self.ticket(request.get_ref().id).await)
    }

    async fn retry_ticket(&self, request: Request<TicketRequest>) -> Result<Response<Ticket>, Status> {
        answer(self.decide(request.get_ref().id, false).await)
    }

    async fn skip_ticket(&self, request: Request<TicketRequest>) -> Result<Response<Ticket>, Status> {
        answer(self.decide(request.get_ref().id, true).await)
    }

    async fn list_parameters(
        &self,
        _: Request<ListParametersRequest>,
    ) -> Result<Response<ListParametersResponse>, Status> {
        answer(self.parameters().await)
    }

    async fn set_parameters(
        &self,
        request: Request<SetParametersRequest>,
    ) -> Result<Response<ListParametersResponse>, Status> {
        answer(self.set(request.into_inner()).await)
    }

    async fn get_error_explanation(
        &self,
        request: Request<GetErrorExplanationRequest>,
    ) -> Result<Response<ErrorExplanation>, Status> {
        answer(crate::failure_report::explain(request.into_inner()))
    }

    async fn create_label(
        &self,
        request: Request<CreateLabelRequest>,
    ) -> Result<Response<CreateLabelResponse>, Status> {
        let created = self
            .0
            .metadata
            .propose(operation(Change::CreateLabel(request.into_inner().name)))
            .await;
        answer(created.map(|_| CreateLabelResponse {}))
    }
}
