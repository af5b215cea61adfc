//! `omsnode ticket`: lists, shows, retries and skips tickets, the records of long-running actions.

use clap::Subcommand;
use oms_proto::v1::{ListTicketsRequest, Ticket, TicketKind, TicketRequest};

use crate::{client::Context, confirm::confirm, error::CliError, exit::Exit, output::TimeFormatter};

#[derive(Subcommand, Debug)]
pub(crate) enum TicketCommand {
    /// List the tickets that run or have failed, the newest first
    #[command(visible_alias = "ls")]
    List {
        /// Also those that have ended
        #[arg(long)]
        all: bool,
    },
    /// Show a ticket's steps
    Show {
        /// The ticket
        id: u64,
    },
    /// Try the failed steps again, by resuming the project if it has failed
    Retry {
        /// The ticket
        id: u64,
    },
    /// Give up the failed steps; a release is forced
    Skip {
        /// The ticket
        id: u64,
    },
}

fn show(ticket: &Ticket, context: &Context) -> Result<(), CliError> {
    if !context.out.is_json() {
        context.out.line(&format!(
            "ticket {}: {} of {}, {}",
            ticket.id,
            ticket.kind().name(),
            ticket.subject,
            ticket.state().name()
        ))?;
    }
    let rows = ticket.steps.iter().map(|step| {
        [
            step.name.clone(),
            step.state().name().to_owned(),
            step.error.clone(),
        ]
    });
    context
        .out
        .list(ticket, ["STEP", "STATE", "ERROR"], rows, "it has no steps")
}

pub(crate) async fn run(command: TicketCommand, context: &Context) -> Result<Exit, CliError> {
    let mut client = context.operations().await?;
    let ticket = match command {
        TicketCommand::List { all } => {
            let (list, human) = (
                client
                    .list_tickets(ListTicketsRequest { all })
                    .await
                    .map_err(context.failed())?
                    .into_inner(),
                TimeFormatter::now(),
            );
            let rows = list.tickets.iter().map(|t| {
                [
                    t.id.to_string(),
                    t.kind().name().to_owned(),
                    t.subject.clone(),
                    t.state().name().to_owned(),
                    t.user.clone(),
                    human.ago(t.created_at_ms),
                    human.span(t.created_at_ms, t.finished_at_ms),
                ]
            });
            context.out.list(
                &list,
                ["ID>", "KIND", "SUBJECT", "STATE", "USER", "CREATED", "TOOK"],
                rows,
                if all {
                    "there are no tickets"
                } else {
                    "no ticket is open; --all shows those that have ended"
                },
            )?;
            return Ok(Exit::Ok);
        }
        TicketCommand::Show { id } => client.get_ticket(TicketRequest { id }).await,
        TicketCommand::Retry { id } => client.retry_ticket(TicketRequest { id }).await,
        TicketCommand::Skip { id } => {
            let ticket = client
                .get_ticket(TicketRequest { id })
                .await
                .map_err(context.failed())?
                .into_inner();
            if ticket.kind() == TicketKind::Release {
                confirm(
                    context,
                    &format!(
                        "What cannot be removed of project {} stays at its databases for good",
                        ticket.subject
                    ),
                    &ticket.subject,
                )
                .await?;
            }
            client.skip_ticket(TicketRequest { id }).await
        }
    };
    show(ticket.map_err(context.failed())?.get_ref(), context)?;
    Ok(Exit::Ok)
}
