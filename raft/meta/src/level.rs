//! What every node must be able to do before a command may be proposed.

use oms_proto::{
    meta::{
        DataSourceRecord, ProjectRecord, ReportSwitchover, UpsertObjects, command::Body,
        report_switchover::Outcome as Said,
    },
    v1::{ObjectKind, ProjectSpec, StepKind, SwitchoverItem, TableSelection},
};

use crate::{MetaCommand, RECORDS_CAPABILITIES, capabilities_of};

/// What this binary can do. Rises when a command, or a field that changes what a command does, is added.
///
/// Every node puts it into what it registers. `node/docs/design/upgrades.md` lists what each level brings.
pub const FEATURE_LEVEL: u32 = 8;

/// Whether a project chooses rows, columns or changes of its tables, and does not move all of them as they are.
pub fn chooses_rows_or_columns(spec: &ProjectSpec) -> bool {
    let shapes = |t: &TableSelection| {
        !t.filter.is_empty()
            || !t.columns.is_empty()
            || !t.omit_columns.is_empty()
            || !t.rename_columns.is_empty()
            || !t.add_columns.is_empty()
            || t.dml.is_some()
    };
    spec.incremental.is_some_and(|i| i.dml.is_some())
        || spec.databases.iter().flat_map(|d| &d.tables).any(shapes)
}

/// What a spec needs: an older node would ignore its newest options. `spec.proto` has the level of each; here are the
/// combinations that came later than their parts.
fn of_spec(spec: &ProjectSpec) -> u32 {
    let replicates_ddl = spec.replicates_ddl();
    let combined = if replicates_ddl && chooses_rows_or_columns(spec) {
        6
    } else if replicates_ddl && spec.kafka.is_some() {
        5
    } else {
        1
    };
    spec.feature_level().max(combined)
}

fn of_project(record: Option<&ProjectRecord>) -> u32 {
    let Some(record) = record else { return 1 };
    let project = record.public.as_ref();
    let needs = [
        // An older node would read a log of its own.
        (6, !record.log_project.is_empty()),
        // An older node would not know where the log of a way back begins, nor which writes are those of the other project.
        (5, !record.log_start.is_empty()),
        (5, project.is_some_and(|p| !p.reverse_of.is_empty())),
    ];
    let needed = needs.into_iter().filter(|(_, is)| *is);
    let spec = project.and_then(|p| p.spec.as_ref());
    let of_spec = spec.map_or(1, of_spec);
    needed.map(|(level, _)| level).max().unwrap_or(1).max(of_spec)
}

/// What a data source needs: an older node would lack its connector, or forget its capabilities.
fn of_data_source(record: Option<&DataSourceRecord>) -> u32 {
    let Some(record) = record else { return 1 };
    let recorded = record.capabilities.as_ref().map_or(1, |_| RECORDS_CAPABILITIES);
    let connection = record.public.as_ref().and_then(|p| p.connection.as_ref());
    let kafka = connection
        .and_then(|c| c.level_7_kafka_setting())
        .map_or(1, |_| 7);
    let replicas = connection.filter(|c| c.names_replicas()).map_or(1, |_| 7);
    let capture = connection.filter(|c| c.capture != 0).map_or(1, |_| 7);
    capabilities_of(record)
        .feature_level
        .max(capture)
        .max(recorded)
        .max(kafka)
        .max(replicas)
}

/// Whether an older node would forget a part of what is recorded.
fn records_conversions(c: &UpsertObjects) -> bool {
    c.objects.iter().any(|o| {
        !o.conversions.is_empty()
            || o.at_switchover
            || o.started_at_ms != 0
            || o.ended_at_ms != 0
            || matches!(o.kind(), ObjectKind::Check | ObjectKind::Trigger)
    })
}

/// Whether a switchover reports on programs or accounts that it moves.
fn reports_programs(c: &ReportSwitchover) -> bool {
    let detailed = |i: &SwitchoverItem| {
        i.automatic || i.program.is_some() || !i.statement.is_empty() || !i.error.is_empty()
    };
    matches!(
        c.outcome,
        Some(Said::ProgramsCreated(_) | Said::ProgramsActivated(_))
    ) || !c.accounts.is_empty()
        || c.items.iter().any(detailed)
}

/// The feature level that every node needs before a command may be proposed.
///
/// A node that does not know a command refuses it. So that all nodes do, the state machine refuses commands above
/// [`crate::MetaState::feature_level`] also where they are known.
pub fn level_of(body: &MetaCommand) -> u32 {
    match body {
        Body::CreateProject(c) => of_project(c.record.as_ref()),
        Body::AddObjects(c) => of_project(c.sub_project.as_ref()).max(4),
        Body::PutTemplate(c) => c
            .template
            .as_ref()
            .and_then(|t| t.spec.as_ref())
            .map_or(1, of_spec)
            .max(4),
        Body::SetProject(c) => c.spec.as_ref().map_or(1, of_spec).max(4),
        Body::ReportComponent(r) if r.destination.is_some() => crate::TRACKS_DESTINATION,
        Body::ChangeProject(c) if c.accept_destination => crate::TRACKS_DESTINATION,
        Body::CreateDataSource(c) => of_data_source(c.record.as_ref()),
        Body::UpdateDataSource(c) => of_data_source(c.record.as_ref()),
        // An older node would pass over the assignment.
        Body::AssignComponent(a) if a.step() == StepKind::TransferAppSwitch => 5,
        Body::AssignComponent(a) if a.by_user || a.avoid_former || !a.waiting.is_empty() => 2,
        Body::ReportComponent(r)
            if r.facts
                .as_ref()
                .is_some_and(|f| !f.verification_expired.is_empty()) =>
        {
            crate::expiry::VERIFICATIONS_EXPIRE
        }
        Body::ReportComponent(r) if r.facts.as_ref().is_some_and(|f| f.shares_log) => 6,
        Body::ChangeProject(c)
            if !c.safe_mode_until.is_empty() || c.skip_transaction != 0 || c.ddl_applied =>
        {
            7
        }
        Body::StartRecopy(c) if c.recopy.as_ref().is_some_and(|r| r.capture_only || r.resend) => 8,
        Body::StartRecopy(_) | Body::ReportRecopy(_) | Body::ReportBlocker(_) | Body::ChangeOperations(_) => {
            7
        }
        Body::StartSwitchover(c)
            if c.moves_programs || c.move_accounts || c.prepares || c.ask_before_stop =>
        {
            7
        }
        Body::ReportSwitchover(ReportSwitchover {
            outcome: Some(Said::ChangeVerification(_) | Said::Prepared(_)),
            ..
        }) => 7,
        Body::ReportSwitchover(c) if reports_programs(c) => 7,
        Body::StartSwitchover(c) if c.way_back.is_some() => 6,
        Body::ReportComponent(r) if r.facts.as_ref().is_some_and(|f| !f.settled.is_empty()) => 4,
        Body::UpsertObjects(c) if records_conversions(c) => 4,
        Body::DeleteDataSource(_)
        | Body::ChangeProject(_)
        | Body::DeleteProject(_)
        | Body::StepTransition(_)
        | Body::AssignComponent(_)
        | Body::ReportComponent(_)
        | Body::UpsertObjects(_)
        | Body::DecideObject(_)
        | Body::SetPrecheckItems(_)
        | Body::SetVerifiedTables(_)
        | Body::RegisterNode(_) => 1,
        Body::AdmitNode(_)
        | Body::ChangeNode(_)
        | Body::RemoveNode(_)
        | Body::CreateToken(_)
        | Body::RevokeToken(_)
        | Body::FreezeComponent(_)
        | Body::RaiseEpochs(_) => 2,
        Body::SetPreferredRegions(_) | Body::TuneProject(_) => 3,
        Body::RemoveObjects(_)
        | Body::DecideObjectChange(_)
        | Body::JoinObjects(_)
        | Body::DeleteTemplate(_)
        | Body::DecideDdl(_)
        | Body::SetFollowedTables(_) => 4,
        Body::StartSwitchover(_)
        | Body::DecideSwitchover(_)
        | Body::AdvanceSwitchover(_)
        | Body::ReportSwitchover(_) => 5,
    }
}
