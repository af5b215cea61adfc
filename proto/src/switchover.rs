//! Methods on switchover messages that several crates use.

use crate::v1::{
    ClientSessions, SwitchStep, SwitchStepKind, SwitchStepState, Switchover, SwitchoverItem, SwitchoverState,
    TrafficState, WriterSessions,
};

impl SwitchoverItem {
    /// Whether the item is open and left to the user. An open item without an error or a statement is one that omsnode
    /// will do.
    pub fn needs_user(&self) -> bool {
        self.completed_at_ms == 0 && !self.automatic && !(self.error.is_empty() && self.statement.is_empty())
    }

    /// Whether traffic must not be held until the user has completed the item.
    pub fn holds_up_traffic(&self) -> bool {
        self.blocks_traffic && self.automatic
    }
}

impl std::fmt::Display for ClientSessions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let plural = if self.count == 1 { "" } else { "s" };
        write!(f, "{} session{plural} of {}", self.count, self.user)?;

        if !self.host.is_empty() {
            write!(f, " from {}", self.host)?;
        }
        match self.oldest_seconds {
            0 => Ok(()),
            seconds => write!(f, ", open for {seconds} s or more"),
        }
    }
}

impl WriterSessions {
    /// The clients that could write after a switchover, unless their users are accepted.
    pub fn unaccepted<'s>(&'s self, accepted: &'s [String]) -> impl Iterator<Item = &'s ClientSessions> {
        let clients = self.clients.iter();
        clients.filter(move |client| !self.is_read_only && !accepted.contains(&client.user))
    }
}

impl Switchover {
    /// The first sub-step that is neither done nor skipped.
    pub fn current_step(&self) -> Option<&SwitchStep> {
        let is_over =
            |step: &SwitchStep| matches!(step.state(), SwitchStepState::Done | SwitchStepState::Skipped);
        self.steps.iter().find(|step| !is_over(step))
    }

    /// Whether it is prepared, and waits for the user while applications write.
    pub fn is_prepared_and_waiting(&self) -> bool {
        let is_prepared = self
            .steps
            .iter()
            .any(|step| step.kind() == SwitchStepKind::Prepared && step.state() == SwitchStepState::Done);
        let waits = self.current_step().is_some_and(|step| {
            step.kind() == SwitchStepKind::WritesStopped && step.state() == SwitchStepState::NeedsUser
        });

        self.state() == SwitchoverState::Running && is_prepared && waits && !self.is_in_write_stop()
    }

    /// Whether it ends with a reverse project.
    pub fn has_reverse(&self) -> bool {
        self.steps
            .iter()
            .any(|step| step.kind() == SwitchStepKind::WayBack && step.state() != SwitchStepState::Skipped)
    }

    /// Whether applications may write to the destination: it has all rows and objects, and the position from which reverse
    /// replication begins is durable. The reverse project need not run yet.
    pub fn is_destination_ready(&self) -> bool {
        let has_objects = self
            .steps
            .iter()
            .any(|step| step.kind() == SwitchStepKind::Objects && step.state() == SwitchStepState::Done);
        let loses_no_write = !self.reverse_from.is_empty() || !self.has_reverse();

        match self.state() {
            SwitchoverState::Done => true,
            SwitchoverState::Running => has_objects && loses_no_write,
            _ => false,
        }
    }

    /// Whether it keeps applications from writing at both ends.
    pub fn is_in_write_stop(&self) -> bool {
        match self.state() {
            SwitchoverState::Cancelling => true,
            SwitchoverState::Running => self.has_begun_write_stop() && !self.is_destination_ready(),
            _ => false,
        }
    }

    fn has_begun_write_stop(&self) -> bool {
        let is_confirmed_early = self.confirmed_at_ms != 0 && !self.set_read_only;
        let is_past_question = self.current_step().is_none_or(|step| match step.kind() {
            SwitchStepKind::Precheck | SwitchStepKind::Prepared => false,
            SwitchStepKind::WritesStopped => step.state() == SwitchStepState::Running,
            _ => true,
        });

        is_confirmed_early
            || is_past_question
            || self.source_writes.is_some()
            || self.traffic() == TrafficState::Held
    }

    /// The time at which the node cancels it, while that is possible.
    pub fn deadline_ms(&self) -> Option<i64> {
        let can_cancel = self.state() == SwitchoverState::Running && !self.forward_stopped && !self.emergency;
        let is_timed = self.max_write_stop_ms != 0 && self.write_stop_began_at_ms != 0;

        (can_cancel && is_timed).then(|| {
            self.write_stop_began_at_ms
                .saturating_add_unsigned(self.max_write_stop_ms.saturating_sub(self.reserved_ms))
        })
    }
}
