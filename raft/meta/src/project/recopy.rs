//! Commands that recopy or repair tables within their project. The design is in `node/docs/design/recopy.md`.
//!
//! One command puts the needed steps back and raises their components' epochs, so no earlier owner can report, and none can
//! commit once the destination is claimed again. Full import reports the position up to which the emptied tables are left
//! out of the log. Only its first report counts, because rows may have been copied since. A recopy that interrupts another
//! takes over that one's tables, so none stays half copied. A recopy of all tables forgets everything that refers to the old
//! log.

use oms_proto::{
    Feature,
    meta::{
        ComponentRecord, Desired, ProjectRecord, QualifiedName, Recopy, ReportRecopy, SnapshotPosition,
        StartRecopy,
    },
    v1::{ComponentState, InterventionKind, Project, ProjectState, Step, StepKind, StepState},
};
use oms_types::{ComponentKind, codes};

use super::{
    changes::{copied_addition, is_open},
    copy_refusal::CopyRefusal,
    steps::is_passed,
    stops,
    table_states::takes_table_requests,
    verification,
};
use crate::{
    capabilities_of, component_of, not_streaming,
    project::{bump, resume},
    replay::OldRule,
    state::{CommandResult, MetaState, project_name, refuse},
    switchover::{forward_stopped, under_way},
};

fn state_of(project: &Project, kind: StepKind) -> Option<StepState> {
    project
        .steps
        .iter()
        .find(|step| step.kind() == kind)
        .map(Step::state)
}

/// The project's recopy, as long as it has steps left before incremental synchronization.
pub(crate) fn unfinished(record: &ProjectRecord) -> Option<&Recopy> {
    let project = record.public.as_ref()?;
    let copying = [StepKind::FullTransfer, StepKind::IndexTransfer];
    let open = copying
        .into_iter()
        .filter_map(|kind| state_of(project, kind))
        .any(|state| !is_passed(state));
    record.recopy.as_ref().filter(|_| open)
}

/// Combines a requested recopy with the unfinished part of the previous one.
pub fn combined_recopy(record: &ProjectRecord, wanted: &Recopy) -> Recopy {
    let imported = record.public.as_ref().is_some_and(|project| {
        let done = |kind| state_of(project, kind).is_none_or(is_passed);
        done(StepKind::FullTransfer) && done(StepKind::IndexTransfer)
    });
    let earlier = unfinished(record);

    // After its preparation a recopy of all tables resumes from its chunk checkpoints, as a first import does.
    if wanted.all || earlier.is_some_and(|earlier| earlier.all && !earlier.prepared) {
        return Recopy {
            all: true,
            capture_only: wanted.capture_only,
            from_server_start: wanted.from_server_start,
            resend: wanted.resend,
            prepared: wanted.capture_only,
            ..Default::default()
        };
    }

    let union_of = |tables: fn(&Recopy) -> &[QualifiedName]| {
        let mut all = [tables(wanted), earlier.map(tables).unwrap_or_default()].concat();
        all.sort_by(|left, right| (&left.database, &left.table).cmp(&(&right.database, &right.table)));
        all.dedup();
        all
    };
    let emptied = union_of(|recopy| &recopy.emptied);
    let mut repaired = union_of(|recopy| &recopy.repaired);
    repaired.retain(|table| !emptied.contains(table));
    Recopy {
        emptied,
        repaired,
        partial: earlier.map_or(imported, |earlier| earlier.partial),
        ..Default::default()
    }
}

/// Whether a DML filter keeps some changes from the destination.
pub(crate) fn filters_dml(project: &Project) -> bool {
    project.spec.as_ref().is_some_and(|spec| {
        let mut tables = spec.databases.iter().flat_map(|database| &database.tables);
        spec.incremental
            .is_some_and(|incremental| incremental.dml.is_some())
            || tables.any(|table| table.dml.is_some())
    })
}

/// Whether the user has loaded the destination from a backup.
fn was_loaded(project: &Project) -> bool {
    project.spec.as_ref().is_some_and(|spec| {
        !spec.start_position.is_empty()
            || spec
                .incremental
                .is_some_and(|incremental| incremental.start_at != 0)
    })
}

impl MetaState {
    /// Whether a project without full import may get that step, to replace logged rows that cannot be decoded.
    fn may_add_import(&self, project: &Project, wanted: &Recopy) -> bool {
        let undecodable = codes::schema::DEFINITION_UNKNOWN.as_str();
        !self.replays(OldRule::NoLateImport)
            && project
                .error
                .as_ref()
                .is_some_and(|error| error.code == undecodable)
            && (wanted.resend || self.reverses_full_copy(project))
    }

    /// Whether this is a reverse project whose source got all rows of its destination, so that emptying a table there loses none.
    fn reverses_full_copy(&self, project: &Project) -> bool {
        let forward = self
            .projects
            .get(&project.reverse_of)
            .and_then(|record| record.public.as_ref());
        let Some(forward) = forward else {
            return self
                .projects
                .get(&project.id)
                .is_some_and(|record| record.source_has_all_rows);
        };
        forward_stopped(forward)
            && !filters_dml(project)
            && !filters_dml(forward)
            && (state_of(forward, StepKind::FullTransfer).is_some()
                || was_loaded(forward)
                || self.reverses_full_copy(forward))
    }

    /// Keeps [`Self::reverses_full_copy`] true for the reverse projects of one that is deleted.
    pub(crate) fn note_full_copy(&mut self, forward: &str) {
        if self.replays(OldRule::NoTableStates) {
            return;
        }
        let all = self.projects.values().filter_map(|record| record.public.as_ref());
        let reverse = all.filter(|project| project.reverse_of == forward && self.reverses_full_copy(project));
        for id in reverse.map(|project| project.id.clone()).collect::<Vec<_>>() {
            if let Some(record) = self.project_mut(&id) {
                record.source_has_all_rows = true;
            }
        }
    }

    fn is_to_queue(&self, record: &ProjectRecord) -> bool {
        let destination = self.data_source(&record.destination_id);
        destination.is_some_and(|destination| capabilities_of(destination).messages)
    }

    /// Why the project cannot begin such a recopy now, with the way out. The tables of `wanted` do not matter.
    pub fn recopy_obstacle(&self, record: &ProjectRecord, wanted: &Recopy) -> Option<CopyRefusal> {
        self.copy_obstacle(
            record,
            wanted,
            self.may_add_import(record.public.as_ref()?, wanted),
            false,
        )
        // Import and incremental synchronization would write the same table.
        .or_else(|| {
            not_streaming(record.public.as_ref()?)
                .filter(|_| !wanted.all)
                .map(CopyRefusal::NotStreaming)
        })
    }

    /// The obstacle to a copy that incremental synchronization does, which needs no step `full`.
    pub fn table_copy_obstacle(&self, record: &ProjectRecord) -> Option<CopyRefusal> {
        let project = record.public.as_ref()?;
        let is_queue = self.is_to_queue(record);
        let wanted = Recopy {
            resend: is_queue,
            ..Default::default()
        };
        self.copy_obstacle(
            record,
            &wanted,
            is_queue || was_loaded(project) || self.reverses_full_copy(project),
            copied_addition(record).is_some(),
        )
        .or_else(|| {
            // Full import leaves such tables out.
            let waits = self.supports(Feature::TablePipeline)
                && state_of(project, StepKind::TransferIncrLogPull).is_some_and(is_passed);
            (!takes_table_requests(record) && !waits).then_some(CopyRefusal::NotSynchronizing)
        })
    }

    fn copy_obstacle(
        &self,
        record: &ProjectRecord,
        wanted: &Recopy,
        needs_no_import: bool,
        is_beside_addition: bool,
    ) -> Option<CopyRefusal> {
        use ProjectState as State;

        let project = record.public.as_ref()?;
        let is_queue = self.is_to_queue(record);
        let is_done = |kind| state_of(project, kind).is_none_or(is_passed);
        let is_restarting_capture = record.recopy.as_ref().is_some_and(|recopy| recopy.capture_only)
            && !is_done(StepKind::TransferIncrLogPull);

        Some(if !project.parent.is_empty() || record.keeps_log {
            CopyRefusal::NotStandalone
        } else if let Some(change) = project
            .changes
            .last()
            .filter(|change| is_open(change) && !is_beside_addition)
        {
            CopyRefusal::ObjectsChanging(change.number, change.state())
        } else if !is_beside_addition
            && ![State::Running, State::Suspend, State::Failed, State::Finished].contains(&project.state())
        {
            CopyRefusal::State(project.state())
        } else if is_queue && !wanted.capture_only && !wanted.resend {
            CopyRefusal::Queue
        } else if wanted.resend && !is_queue {
            CopyRefusal::NoQueue
        } else if is_restarting_capture && !wanted.all {
            CopyRefusal::CaptureRestarting
        } else if state_of(project, StepKind::FullTransfer).is_none()
            && !wanted.capture_only
            && !needs_no_import
        {
            CopyRefusal::NoImport
        } else if !state_of(project, StepKind::TransferPrecheck).is_none_or(is_passed) {
            CopyRefusal::NotPrechecked
        } else if forward_stopped(project) {
            CopyRefusal::SwitchedOver
        } else if under_way(project).is_some() {
            CopyRefusal::SwitchingOver
        } else if wanted.capture_only && super::destination::failed_as_ended(project) {
            // The Store would claim without a look at the fence.
            CopyRefusal::MayHaveEnded
        } else if wanted.capture_only {
            if project.state() != State::Failed || state_of(project, StepKind::IncrTransfer).is_none() {
                CopyRefusal::NotFailed
            } else if !is_done(StepKind::FullTransfer) {
                CopyRefusal::ImportUnfinished
            } else {
                return None;
            }
        } else {
            let other = project_name(self.opposite_project(project)?);
            CopyRefusal::TwoWay(other.to_owned())
        })
    }

    pub(crate) fn start_recopy(&mut self, now: i64, command: &StartRecopy) -> CommandResult {
        let record = self.existing_project(&command.project)?;
        if let Some(obstacle) = self.recopy_obstacle(record, &command.recopy.clone().unwrap_or_default()) {
            return refuse(codes::api::WRONG_STATE, obstacle.to_string());
        }
        let Some(wanted) = command
            .recopy
            .as_ref()
            .filter(|recopy| recopy.all || !recopy.emptied.is_empty() || !recopy.repaired.is_empty())
        else {
            return refuse(codes::api::INVALID_ARGUMENT, "name the tables");
        };

        let is_queue = self.is_to_queue(record);
        let keeps_accepted_rows = self.supports(Feature::KeptAcceptedRows);
        let recopy = combined_recopy(record, wanted);
        let Some(record) = self.project_mut(&command.project) else {
            return refuse(codes::api::INTERNAL, "the project is gone");
        };

        rewind(record, &recopy);
        if recopy.all {
            forget_log(record);
            // A restart of capture empties no table.
            record.existing_rows_accepted &= recopy.capture_only && keeps_accepted_rows;
        }

        if let Some(project) = record.public.as_mut() {
            if !recopy.capture_only {
                add_import(project);
            }
            note(project, wanted, now);
        }
        if is_queue && (recopy.capture_only || recopy.resend) {
            super::stale_topics::add_all(
                record,
                "capture began again, and earlier changes may have no message",
                now,
            );
        }

        // A shared log stays in the old history for its other readers.
        let left_log =
            (recopy.capture_only || recopy.resend).then(|| std::mem::take(&mut record.log_project));
        record.recopy = Some(recopy);
        let version = bump(record, now);
        if let Some(log) = left_log {
            self.leave_log(now, &log);
        }
        version
    }

    pub(crate) fn report_recopy(&mut self, now: i64, command: &ReportRecopy) -> CommandResult {
        let record = self.owned_project(&command.project, ComponentKind::FullImport, command.epoch)?;
        // The first report counts: rows may have been copied since.
        let Some(recopy) = record.recopy.as_mut().filter(|recopy| !recopy.prepared) else {
            return Ok(0);
        };
        recopy.prepared = true;
        if !command.position.is_empty() {
            for table in &recopy.emptied {
                join_at(&mut record.joined, table, &command.position);
            }
        }
        bump(record, now)
    }
}

/// Inserts full import before incremental synchronization, if the project lacks it.
fn add_import(project: &mut Project) {
    if state_of(project, StepKind::FullTransfer).is_none()
        && let Some(index) = project
            .steps
            .iter()
            .position(|step| step.kind() == StepKind::IncrTransfer)
    {
        let step = Step {
            kind: StepKind::FullTransfer as i32,
            state: StepState::Init as i32,
            ..Default::default()
        };
        project.steps.insert(index, step);
    }
}

/// Records the position after which a table's changes are applied.
fn join_at(joined: &mut Vec<SnapshotPosition>, table: &QualifiedName, position: &str) {
    joined.retain(|joined| joined.table.as_ref() != Some(table));
    joined.push(SnapshotPosition {
        table: Some(table.clone()),
        position: position.to_owned(),
    });
}

/// Lets each table that was copied again in a snapshot be synchronized from that snapshot on.
pub(crate) fn note_snapshots(record: &mut ProjectRecord, snapshots: &[SnapshotPosition]) {
    let Some(recopy) = &record.recopy else { return };
    for snapshot in snapshots {
        let is_joined = |table: &&QualifiedName| {
            recopy.emptied.contains(table)
                || record
                    .joined
                    .iter()
                    .any(|joined| joined.table.as_ref() == Some(*table))
        };
        if let Some(table) = snapshot.table.as_ref().filter(is_joined) {
            join_at(&mut record.joined, table, &snapshot.position);
        }
    }
}

/// Resumes the project at the first step that the recopy repeats.
fn rewind(record: &mut ProjectRecord, recopy: &Recopy) {
    if let Some(project) = record.public.as_mut() {
        // Resuming after this error would accept the rows of all tables.
        project.error = None;
        project.safe_mode_until.clear();
    }
    resume(record);
    verification::reset(record);
    record.verified_tables.clear();
    stops::forget_blocker(record);

    if recopy.capture_only {
        // The import's positions are of the old log.
        let is_import =
            |component: &&mut ComponentRecord| component.kind == ComponentKind::FullImport.as_str();
        if let Some(facts) = record
            .components
            .iter_mut()
            .find(is_import)
            .and_then(|component| component.facts.as_mut())
        {
            facts.safe_until.clear();
            facts.snapshots.clear();
        }
    }

    reset_steps(record, recopy);
}

/// Puts the steps that the recopy repeats back to INIT, and stops their components under higher epochs.
fn reset_steps(record: &mut ProjectRecord, recopy: &Recopy) {
    let creates_tables = recopy.all && !recopy.capture_only || !recopy.emptied.is_empty();
    let is_repeated = |kind: StepKind| match kind {
        StepKind::StructTransfer | StepKind::IndexTransfer => creates_tables,
        StepKind::TransferIncrLogPull => recopy.all,
        StepKind::FullTransfer => !recopy.capture_only,
        StepKind::IncrTransfer => true,
        _ => false,
    };

    let steps = record.public.iter_mut().flat_map(|project| &mut project.steps);
    for step in steps.filter(|step| is_repeated(step.kind())) {
        *step = Step {
            kind: step.kind,
            state: StepState::Init as i32,
            ..Default::default()
        };

        let kind = component_of(step.kind()).map(ComponentKind::as_str);
        for component in record
            .components
            .iter_mut()
            .filter(|component| Some(component.kind.as_str()) == kind)
        {
            component.set_state(ComponentState::Stopped);
            component.set_desired(Desired::Stop);
            component.epoch = component.epoch.saturating_add(1);
            component.error = None;
            if recopy.all {
                component.facts = None;
            } else if let Some(facts) = &mut component.facts {
                facts.caught_up = false;
            }
        }
    }
}

/// Forgets all that refers to positions of the log so far.
fn forget_log(record: &mut ProjectRecord) {
    record.joined.clear();
    record.log_start.clear();
    super::destination::reset(record);
    record.ddl_decisions.clear();
    record.stops = None;
    // The import copies them now.
    record
        .table_requests
        .iter_mut()
        .for_each(|request| request.added.clear());
}

/// Records the recopy among the project's interventions.
fn note(project: &mut Project, wanted: &Recopy, now: i64) {
    if wanted.from_server_start {
        let description = "all that were not applied when the source went back in time".to_owned();
        stops::note(project, InterventionKind::TransactionSkipped, description, now);
    } else if wanted.capture_only {
        let description = "all that were not applied when capture was restarted".to_owned();
        stops::note(project, InterventionKind::TransactionSkipped, description, now);
    } else if wanted.all {
        stops::note(project, InterventionKind::Recopy, "all tables".to_owned(), now);
    }
    stops::note_tables(project, InterventionKind::Recopy, &wanted.emptied, now);
    stops::note_tables(project, InterventionKind::Repair, &wanted.repaired, now);
}
