//! Records the status of the triggers and stored routines at the destination of a replication group's link.

use oms_proto::meta::ReportPrograms;
use oms_types::ComponentKind;

use crate::{MetaState, project::bump, state::CommandResult};

/// How many names of programs a report keeps, of each list.
pub const LISTED_PROGRAMS: usize = 100;

impl MetaState {
    pub(crate) fn report_programs(&mut self, now: i64, command: &ReportPrograms) -> CommandResult {
        let record = self.owned_project(&command.project, ComponentKind::IncrSync, command.epoch)?;
        let programs = record.programs.get_or_insert_default();
        if !command.unguarded.is_empty() {
            programs.unguarded = command.unguarded.iter().take(LISTED_PROGRAMS).cloned().collect();
            programs.unguarded_at_ms = now;
        }
        programs.differing = command.differing.iter().take(LISTED_PROGRAMS).cloned().collect();
        bump(record, now)
    }
}
