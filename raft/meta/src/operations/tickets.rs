//! Tickets: progress records of long-running actions and their steps. They only mirror the state and control nothing,
//! so a ticket can never block its action.

use std::sync::Arc;

use oms_proto::{
    meta::{AssignComponent, ComponentRecord, Desired, ProjectChange, ProjectRecord, command::Body},
    v1::{ComponentState, NodeState, ProjectState, Ticket, TicketKind, TicketState, TicketStep},
};
use oms_types::codes;

use super::{Parameter, shortened};
use crate::{
    component::is_live,
    replay::OldRule,
    state::{CommandResult, MetaState, project_id, project_name, refuse},
};

const MAX_TICKETS: usize = 1_000;

fn is_open(state: TicketState) -> bool {
    matches!(state, TicketState::Running | TicketState::Failed)
}

fn done(name: String) -> TicketStep {
    TicketStep {
        name,
        state: TicketState::Succeeded as i32,
        ..TicketStep::default()
    }
}

fn waiting(name: String, project: &ProjectRecord, kind: &str) -> TicketStep {
    TicketStep {
        name,
        state: TicketState::Running as i32,
        component: format!("{}.{kind}", project_id(project)),
        error: String::new(),
    }
}

fn is_wanted(component: &ComponentRecord) -> bool {
    component.desired() == Desired::Run && is_live(component)
}

impl MetaState {
    /// Tickets, the oldest first.
    pub fn tickets(&self) -> impl DoubleEndedIterator<Item = &Ticket> {
        self.operations.tickets.iter().map(Arc::as_ref)
    }

    /// After a command that was carried out: advances the open tickets, and opens that of the command.
    pub(crate) fn follow_tickets(&mut self, now: i64, user: &str, body: &Body) {
        if let Some(ticket) = self.ticket_of(body).filter(|_| !self.replays(OldRule::NoTickets)) {
            self.open_ticket(Ticket {
                user: user.to_owned(),
                created_at_ms: now,
                state: TicketState::Running as i32,
                ..ticket
            });
        }
        let open = self.tickets().filter(|ticket| is_open(ticket.state()));
        let advanced: Vec<Ticket> = open
            .filter_map(|ticket| Some(self.advanced(now, ticket)).filter(|next| next != ticket))
            .collect();
        advanced
            .into_iter()
            .for_each(|ticket| self.replace_ticket(ticket));
    }

    /// The ticket that an applied command opens, if any.
    fn ticket_of(&self, body: &Body) -> Option<Ticket> {
        match body {
            Body::AssignComponent(command)
                if command.raise_epoch
                    && (command.by_user || command.failover)
                    && command.desired() != Desired::Remove =>
            {
                Some(move_ticket(self.projects.get(&command.project)?, command))
            }
            Body::ChangeNode(command) if command.state() == NodeState::Draining => {
                Some(self.drain_ticket(command.id))
            }
            Body::ChangeProject(command) if command.change() == ProjectChange::Release => {
                Some(release_ticket(self.projects.get(&command.id)?))
            }
            Body::SetProject(command) => {
                Some(update_ticket(self.projects.get(&command.id)?, &command.restart))
            }
            _ => None,
        }
    }

    fn drain_ticket(&self, node: u64) -> Ticket {
        let mut steps = vec![done("cordon the node".to_owned())];
        for project in self.projects() {
            for component in &project.components {
                if component.node == node && is_wanted(component) {
                    let description = format!("move {}.{} away", project_id(project), component.kind);
                    steps.push(waiting(description, project, &component.kind));
                }
            }
        }

        Ticket {
            kind: TicketKind::Drain as i32,
            subject: format!("node {node}"),
            node,
            steps,
            ..Ticket::default()
        }
    }

    fn open_ticket(&mut self, ticket: Ticket) {
        // A release that is forced, or a drain that is asked for again, has its ticket.
        let repeats = matches!(ticket.kind(), TicketKind::Release | TicketKind::Drain);
        if repeats
            && self.tickets().any(|open| {
                is_open(open.state())
                    && (open.kind, &open.project, open.node) == (ticket.kind, &ticket.project, ticket.node)
            })
        {
            return;
        }

        let id = self.operations.last_ticket_id.saturating_add(1);
        let kept_from = self.kept_from(ticket.created_at_ms, Parameter::TicketDays);
        self.operations.last_ticket_id = id;

        let tickets = Arc::make_mut(&mut self.operations.tickets);
        let mut count = tickets.len();
        tickets.retain(|old| {
            let is_dropped = count >= MAX_TICKETS || !is_open(old.state()) && old.finished_at_ms < kept_from;
            count -= usize::from(is_dropped);
            !is_dropped
        });
        tickets.push(Arc::new(Ticket { id, ..ticket }));
    }

    fn replace_ticket(&mut self, ticket: Ticket) {
        if let Some(slot) = Arc::make_mut(&mut self.operations.tickets)
            .iter_mut()
            .find(|known| known.id == ticket.id)
        {
            *slot = Arc::new(ticket);
        }
    }

    fn advanced(&self, now: i64, ticket: &Ticket) -> Ticket {
        let mut next = ticket.clone();
        for step in next.steps.iter_mut().filter(|step| is_open(step.state())) {
            let found = step.component.rsplit_once('.').and_then(|(project, kind)| {
                let project = self.projects.get(project)?;
                Some((
                    project,
                    project
                        .components
                        .iter()
                        .find(|component| component.kind == kind)?,
                ))
            });
            let (state, error) = match found {
                Some((project, component)) => self.step_state(ticket, project, component),
                None => (TicketState::Canceled, None),
            };
            (step.state, step.error) = (state as i32, shortened(&error.unwrap_or_default()));
        }
        let first = [
            TicketState::Failed,
            TicketState::Running,
            TicketState::Skipped,
            TicketState::Canceled,
        ]
        .into_iter()
        .find(|state| next.steps.iter().any(|step| step.state() == *state));
        next.set_state(first.unwrap_or(TicketState::Succeeded));
        if !is_open(next.state()) {
            next.finished_at_ms = now;
        }
        next
    }

    fn step_state(
        &self,
        ticket: &Ticket,
        project: &ProjectRecord,
        component: &ComponentRecord,
    ) -> (TicketState, Option<String>) {
        use TicketState as State;
        let error = component
            .error
            .as_ref()
            .map(|error| format!("{} {}", error.code, error.message));
        let is_draining = self
            .node(ticket.node)
            .is_some_and(|node| node.state() == NodeState::Draining);
        let is_releasing = project.public.as_ref().is_some_and(|project| {
            matches!(project.state(), ProjectState::Releasing | ProjectState::Released)
        });
        match ticket.kind() {
            TicketKind::Release if component.removed => (State::Succeeded, None),
            // Until then its error is that of its last run.
            TicketKind::Release if component.desired() == Desired::Remove && error.is_some() => {
                (State::Failed, error)
            }
            TicketKind::Release => (State::Running, None),
            TicketKind::Drain if component.node != ticket.node || !is_wanted(component) => {
                (State::Succeeded, None)
            }
            TicketKind::Drain if !is_draining => (State::Canceled, None),
            TicketKind::Drain if !component.waiting.is_empty() => {
                (State::Failed, Some(component.waiting.clone()))
            }
            TicketKind::Drain => (State::Running, None),
            _ if is_releasing || ticket.node != 0 && component.node != ticket.node => (State::Canceled, None),
            _ => match component.state() {
                ComponentState::Running | ComponentState::Completed => (State::Succeeded, None),
                ComponentState::Failed => (State::Failed, error),
                ComponentState::Stopped => (State::Canceled, None),
                ComponentState::Assigned | ComponentState::Unspecified => (State::Running, None),
            },
        }
    }

    pub(super) fn skip_ticket(&mut self, now: i64, id: u64) -> CommandResult {
        let Some(mut ticket) = self
            .tickets()
            .find(|ticket| ticket.id == id && ticket.state() == TicketState::Failed)
            .cloned()
        else {
            return refuse(codes::api::WRONG_STATE, format!("ticket {id} has no failed step"));
        };
        for step in ticket
            .steps
            .iter_mut()
            .filter(|step| step.state() == TicketState::Failed)
        {
            step.set_state(TicketState::Skipped);
        }
        self.replace_ticket(self.advanced(now, &ticket));
        Ok(id)
    }
}

fn project_ticket(kind: TicketKind, project: &ProjectRecord, steps: Vec<TicketStep>) -> Ticket {
    Ticket {
        kind: kind as i32,
        subject: project_name(project).to_owned(),
        project: project_id(project).to_owned(),
        steps,
        ..Ticket::default()
    }
}

fn move_ticket(project: &ProjectRecord, command: &AssignComponent) -> Ticket {
    let kind = if command.failover {
        TicketKind::Failover
    } else {
        TicketKind::Move
    };
    let steps = vec![
        done(format!(
            "assign it to node {}: {}",
            command.node,
            shortened(&command.because)
        )),
        waiting(
            format!("start it on node {}", command.node),
            project,
            &command.kind,
        ),
    ];

    let ticket = project_ticket(kind, project, steps);
    Ticket {
        subject: format!("{}.{}", ticket.subject, command.kind),
        node: command.node,
        ..ticket
    }
}

fn release_ticket(project: &ProjectRecord) -> Ticket {
    let steps = project
        .components
        .iter()
        .filter(|component| component.epoch > 0)
        .map(|component| {
            waiting(
                format!("remove what {} keeps", component.kind),
                project,
                &component.kind,
            )
        });
    project_ticket(TicketKind::Release, project, steps.collect())
}

fn update_ticket(project: &ProjectRecord, restarted_kinds: &[String]) -> Ticket {
    let mut steps = vec![done("store the options".to_owned())];
    for component in &project.components {
        if restarted_kinds.contains(&component.kind) && is_wanted(component) {
            steps.push(waiting(
                format!("restart {}", component.kind),
                project,
                &component.kind,
            ));
        }
    }
    project_ticket(TicketKind::Update, project, steps)
}
