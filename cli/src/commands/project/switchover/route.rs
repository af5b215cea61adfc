//! Tries the route of the applications' traffic before any is held, and looks who is connected to the source.

use oms_proto::v1::{ErrorInfo, ProjectRequest, WriterSessions};
use oms_types::{ErrorCode, codes};

use super::{
    direction::Direction,
    traffic::{CHECK_MARKER, TrafficCommand},
};
use crate::{client::Context, error::CliError};

/// Clients that a message names.
const MAX_NAMED_CLIENTS: usize = 10;

/// The way on which a switchover moves traffic.
pub(super) struct Route<'a> {
    pub(super) project: &'a str,
    pub(super) direction: &'a Direction,
    pub(super) command: &'a TrafficCommand,
    pub(super) accepted_sessions: &'a [String],
    pub(super) sets_read_only: bool,
}

impl Route<'_> {
    /// Changes nothing.
    ///
    /// # Errors
    /// `OMS-SWITCH-0018` if the command could not move the traffic, and `OMS-SWITCH-0019` if the source hides its sessions.
    pub(super) async fn check(&self, context: &Context) -> Result<(), CliError> {
        self.check_command(context).await?;

        let sessions = self.sessions(context).await?;
        if !sessions.hidden.is_empty() && !sessions.is_read_only && !self.sets_read_only {
            return Err(self.refusal(codes::switchover::WRITER_SESSIONS, &sessions.hidden));
        }
        match self.clients(&sessions) {
            Some(clients) => context.out.warning(&self.direction.names.apply(&format!(
                "these must be gone from the source once traffic is held, and old ones will not close by themselves: {clients}"
            ))),
            None => Ok(()),
        }
    }

    /// For traffic that an earlier command has held: somebody may have sent it to the source since. A source that cannot be asked
    /// does not keep it held, because the node has asked before the point of no return.
    ///
    /// # Errors
    /// `OMS-SWITCH-0019`.
    pub(super) async fn refuse_writers(&self, context: &Context) -> Result<(), CliError> {
        let sessions = self.sessions(context).await.unwrap_or_default();

        match self.clients(&sessions) {
            Some(clients) => Err(self.refusal(codes::switchover::WRITER_SESSIONS, &clients)),
            None => Ok(()),
        }
    }

    async fn check_command(&self, context: &Context) -> Result<(), CliError> {
        if self.command.knows_check() {
            return self
                .command
                .check(self.direction.in_first_direction(), &context.out)
                .await;
        }

        let from = &self.direction.from.address.protocol;
        let to = &self.direction.to.address.protocol;
        if from != to {
            let message = format!(
                "clients of the {from} protocol cannot be sent to a server of the {to} protocol. If the traffic command also \
                 changes their driver, give its script the action `check` and the line `# {CHECK_MARKER}`"
            );
            return Err(self.refusal(codes::switchover::TRAFFIC_COMMAND_FAILED, &message));
        }
        context.out.warning(&format!(
            "the traffic command and its addresses are not tried beforehand, because it lacks the line `# {CHECK_MARKER}`"
        ))
    }

    async fn sessions(&self, context: &Context) -> Result<WriterSessions, CliError> {
        let request = ProjectRequest {
            project: self.project.to_owned(),
        };
        let listed = context.projects().await?.list_writer_sessions(request).await;

        Ok(listed.map_err(context.failed())?.into_inner())
    }

    /// Names the clients that are not accepted, if there are any.
    fn clients(&self, sessions: &WriterSessions) -> Option<String> {
        let mut clients: Vec<String> = sessions
            .unaccepted(self.accepted_sessions)
            .map(ToString::to_string)
            .collect();
        if clients.len() > MAX_NAMED_CLIENTS {
            let more = clients.split_off(MAX_NAMED_CLIENTS).len();
            clients.push(format!("and {more} more"));
        }

        (!clients.is_empty()).then(|| clients.join("; "))
    }

    fn refusal(&self, code: ErrorCode, message: &str) -> CliError {
        CliError::Api(ErrorInfo {
            code: code.as_str().to_owned(),
            message: self.direction.names.apply(message),
            ..ErrorInfo::default()
        })
    }
}
