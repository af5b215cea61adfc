//! Feature levels: the level that every node must support before a command may be proposed.
//!
//! A command's level decides whether a stored log entry is accepted, so it must never change for a command that a release
//! has written. Where several options of a command need a feature, the first in its list decides.

use oms_proto::{
    Feature,
    meta::{
        AssignComponent, ChangeProject, ComponentFacts, DataSourceRecord, DecideSwitchover, ProjectRecord,
        ReportComponent, ReportSwitchover, StartSwitchover, UpsertObjects, change_operations::Change,
        command::Body, report_switchover::Outcome as ReportOutcome,
    },
    v1::{Connection, ObjectKind, ProjectSpec, StepKind, SwitchoverDecision, SwitchoverItem, TableSelection},
};
use oms_types::ComponentKind;

use crate::{
    MetaCommand, capabilities_of,
    switchover::{clears_alert, times_write_stop},
};

/// The highest feature level that this binary supports. Rises when a command, or a field that changes what a command
/// does, is added.
///
/// Every node puts it into what it registers. `node/docs/design/upgrades.md` lists what each level brings.
pub const FEATURE_LEVEL: u32 = 12;

/// The lowest level of a cluster in which this binary runs components or changes specs. Their code has no paths for lower ones.
pub const MIN_RUNNING_LEVEL: u32 = 11;

const BASE: u32 = Feature::Base.level();

/// Whether a project chooses rows, columns or changes of its tables, and does not move all of them as they are.
pub fn chooses_rows_or_columns(spec: &ProjectSpec) -> bool {
    let is_filtered = |table: &TableSelection| {
        !table.filter.is_empty()
            || !table.columns.is_empty()
            || !table.omit_columns.is_empty()
            || !table.rename_columns.is_empty()
            || !table.add_columns.is_empty()
            || table.dml.is_some()
    };
    spec.incremental
        .is_some_and(|incremental| incremental.dml.is_some())
        || spec
            .databases
            .iter()
            .flat_map(|database| &database.tables)
            .any(is_filtered)
}

/// The feature level that a spec needs: an older node would ignore its newest options. `spec.proto` has the level of
/// each; here are the combinations that came later than their parts.
fn of_spec(spec: &ProjectSpec) -> u32 {
    let replicates_ddl = spec.replicates_ddl();
    let combined = if replicates_ddl && spec.merge_tables {
        Feature::DdlWithMergedTables.level()
    } else if replicates_ddl && chooses_rows_or_columns(spec) {
        Feature::DdlWithFilters.level()
    } else if replicates_ddl && spec.kafka.is_some() {
        Feature::DdlToKafka.level()
    } else {
        BASE
    };
    spec.feature_level().max(combined)
}

fn of_project(record: Option<&ProjectRecord>) -> u32 {
    let Some(record) = record else { return BASE };
    let project = record.public.as_ref();
    let needs = [
        (Feature::TableStates, record.copied_by_parent),
        (Feature::TablePipeline, record.changes_only),
        // An older node would read a log of its own.
        (Feature::SharedLog, !record.log_project.is_empty()),
        // An older node would not know where the log of a reverse project begins, nor which writes are those of the other project.
        (Feature::ReverseProjects, !record.log_start.is_empty()),
        (
            Feature::ReverseProjects,
            project.is_some_and(|project| !project.reverse_of.is_empty()),
        ),
    ];
    let needed = needs.into_iter().filter(|(_, is_used)| *is_used);
    let spec = project.and_then(|project| project.spec.as_ref());
    let of_spec = spec.map_or(BASE, of_spec);
    needed
        .map(|(feature, _)| feature.level())
        .max()
        .unwrap_or(BASE)
        .max(of_spec)
}

/// The feature level that a data source needs: an older node would lack its connector, or forget its capabilities or
/// settings.
fn of_data_source(record: Option<&DataSourceRecord>) -> u32 {
    let Some(record) = record else { return BASE };
    let recorded = record
        .capabilities
        .as_ref()
        .map_or(BASE, |_| Feature::StoredCapabilities.level());
    let connection = record
        .public
        .as_ref()
        .and_then(|public| public.connection.as_ref());
    let certified = connection
        .filter(|connection| !connection.tls_cert_pem.is_empty() && !capabilities_of(record).messages)
        .map_or(BASE, |_| Feature::DatabaseCertificates.level());
    capabilities_of(record)
        .feature_level
        .max(certified)
        .max(recorded)
        .max(connection.map_or(BASE, Connection::feature_level))
}

/// Whether an older node would forget a part of what is recorded.
fn records_conversions(command: &UpsertObjects) -> bool {
    command.objects.iter().any(|object| {
        !object.conversions.is_empty()
            || object.at_switchover
            || object.started_at_ms != 0
            || object.ended_at_ms != 0
            || matches!(object.kind(), ObjectKind::Check | ObjectKind::Trigger)
    })
}

/// Whether a switchover reports on programs or accounts that it moves.
fn reports_programs(command: &ReportSwitchover) -> bool {
    let detailed = |item: &SwitchoverItem| {
        item.automatic || item.program.is_some() || !item.statement.is_empty() || !item.error.is_empty()
    };
    matches!(
        command.outcome,
        Some(ReportOutcome::ProgramsCreated(_) | ReportOutcome::ProgramsActivated(_))
    ) || !command.accounts.is_empty()
        || command.items.iter().any(detailed)
}

/// Whether a decision brings settings for the checks before the point of no return.
fn guards_cutover(command: &DecideSwitchover) -> bool {
    command.reserved_ms != 0
        || command
            .request
            .as_ref()
            .is_some_and(|request| !request.accepted_sessions.is_empty())
}

/// Whether a switchover reports on its comparison of the schemas.
fn reports_schemas(command: &ReportSwitchover) -> bool {
    matches!(command.outcome, Some(ReportOutcome::SchemaApplied(_)))
        || command.keys_changed
        || command.items.iter().any(|item| item.schema_difference)
}

/// The feature level that every node needs before a command may be proposed.
///
/// A node that does not know a command refuses it. So that all nodes do, the state machine refuses commands above
/// [`crate::MetaState::feature_level`] also where they are known.
pub fn level_of(body: &MetaCommand) -> u32 {
    match body {
        Body::CreateDataSource(command) => of_data_source(command.record.as_ref()),
        Body::UpdateDataSource(command) => of_data_source(command.record.as_ref()),
        Body::CreateProject(command) => of_project(command.record.as_ref()),
        Body::AddObjects(command) => {
            of_project(command.sub_project.as_ref()).max(Feature::ObjectChanges.level())
        }
        Body::PutTemplate(command) => command
            .template
            .as_ref()
            .and_then(|template| template.spec.as_ref())
            .map_or(BASE, of_spec)
            .max(Feature::Templates.level()),
        Body::SetProject(command) => command
            .spec
            .as_ref()
            .map_or(BASE, of_spec)
            .max(Feature::ProjectSettings.level()),

        Body::ChangeProject(command) => of_project_change(command).level(),
        Body::AssignComponent(command) => of_assignment(command).level(),
        Body::ReportComponent(command) => of_component_report(command).level(),

        Body::StartSwitchover(command) => of_switchover_start(command).level(),
        Body::DecideSwitchover(command) => of_switchover_decision(command).level(),
        Body::ReportSwitchover(command) => of_switchover_report(command).level(),
        Body::AdvanceSwitchover(_) => Feature::Switchover.level(),
        Body::KeepObjects(command) if command.continues => Feature::KeptObjectsInParts.level(),
        Body::KeepObjects(_) => Feature::EmergencySwitchover.level(),

        Body::StartRecopy(command)
            if command
                .recopy
                .as_ref()
                .is_some_and(|recopy| recopy.capture_only || recopy.resend) =>
        {
            Feature::CaptureRestart.level()
        }
        Body::StartRecopy(_) | Body::ReportRecopy(_) => Feature::Recopy.level(),
        Body::ReportStaleTopics(command) if command.stale.iter().any(|stale| stale.needs_new_topic) => {
            Feature::NewTopics.level()
        }
        Body::RequestTableCopy(command)
            if command
                .request
                .as_ref()
                .is_some_and(|request| request.deletes_topics) =>
        {
            Feature::NewTopics.level()
        }
        Body::ReportStaleTopics(_) => Feature::TableStates.level(),
        Body::RequestTableCopy(_) | Body::ReportTableStates(_) | Body::ReportNewTables(_) => {
            Feature::TableStates.level()
        }

        Body::ReportBlocker(command)
            if command
                .blocker
                .as_ref()
                .is_some_and(|blocker| blocker.statement != 0) =>
        {
            Feature::TablePipeline.level()
        }
        Body::ReportBlocker(command)
            if command.blocker.as_ref().is_some_and(|blocker| {
                blocker.keyless || !blocker.changed.is_empty() || !blocker.dropped.is_empty()
            }) =>
        {
            Feature::TableStates.level()
        }
        Body::ReportBlocker(_) => Feature::ResumeOptions.level(),

        Body::SetSiteRepair(_) => Feature::VersionVectors.level(),
        Body::ReportPrograms(_) => Feature::ReplicationGroups.level(),
        Body::PutGroup(_) | Body::ChangeGroup(_) | Body::AdvanceGroup(_) => {
            Feature::ReplicationGroups.level()
        }

        Body::ChangeOperations(command)
            if matches!(
                command.change,
                Some(Change::SilenceAlert(_) | Change::UpdateAlerts(_))
            ) =>
        {
            Feature::AlertUpdates.level()
        }
        Body::ChangeOperations(_) => Feature::Operations.level(),

        Body::AdmitNode(_)
        | Body::ChangeNode(_)
        | Body::RemoveNode(_)
        | Body::CreateToken(_)
        | Body::RevokeToken(_)
        | Body::RaiseEpochs(_) => Feature::Membership.level(),
        Body::FreezeComponent(_) => Feature::Placement.level(),
        Body::SetPreferredRegions(_) => Feature::LeadershipTransfer.level(),
        Body::RequestShards(_) | Body::AssignShards(_) => Feature::Shards.level(),

        Body::TuneProject(_) => Feature::Tuning.level(),
        Body::RemoveObjects(_) | Body::DecideObjectChange(_) | Body::JoinObjects(_) => {
            Feature::ObjectChanges.level()
        }
        Body::DeleteTemplate(_) => Feature::Templates.level(),
        Body::SetFollowedTables(command) if !command.forgotten.is_empty() => Feature::ForgottenTables.level(),
        Body::DecideDdl(_) | Body::SetFollowedTables(_) => Feature::DdlReplication.level(),
        Body::UpsertObjects(command) if records_conversions(command) => Feature::ObjectConversions.level(),

        Body::DeleteDataSource(_)
        | Body::DeleteProject(_)
        | Body::StepTransition(_)
        | Body::UpsertObjects(_)
        | Body::DecideObject(_)
        | Body::SetPrecheckItems(_)
        | Body::SetVerifiedTables(_)
        | Body::RegisterNode(_) => BASE,
    }
}

/// The first feature that a command uses, if any.
fn first_used(features: &[(Feature, bool)]) -> Option<Feature> {
    let used = features.iter().find(|(_, is_used)| *is_used);
    used.map(|(feature, _)| *feature)
}

fn of_project_change(command: &ChangeProject) -> Feature {
    let has_resume_option =
        !command.safe_mode_until.is_empty() || command.skip_transaction != 0 || command.ddl_applied;
    let features = [
        (Feature::PartialVerification, !command.verify_tables.is_empty()),
        (Feature::DestinationTracking, command.accept_destination),
        (Feature::ResumeOptions, has_resume_option),
    ];
    first_used(&features).unwrap_or(Feature::Base)
}

fn of_assignment(command: &AssignComponent) -> Feature {
    let features = [
        (
            Feature::AntiEntropy,
            command.kind == ComponentKind::AntiEntropy.as_str(),
        ),
        // An older node would pass over the assignment.
        (Feature::Switchover, command.step() == StepKind::TransferAppSwitch),
        (
            Feature::Placement,
            command.by_user || command.avoid_former || !command.waiting.is_empty(),
        ),
    ];
    first_used(&features).unwrap_or(Feature::Base)
}

fn of_component_report(command: &ReportComponent) -> Feature {
    let no_facts = ComponentFacts::default();
    let facts = command.facts.as_ref().unwrap_or(&no_facts);
    let has_lasting_orphans = facts.orphans.iter().any(|orphans| orphans.first_conflict != 0);
    let has_conflicts = facts.discarded_writes.is_some() || facts.orphans.is_some();

    let features = [
        (Feature::EmergencySwitchover, facts.captured_on != 0),
        (Feature::DestinationTracking, command.destination.is_some()),
        (
            Feature::AntiEntropy,
            command.kind == ComponentKind::AntiEntropy.as_str(),
        ),
        (
            Feature::VerificationExpiry,
            !facts.verification_expired.is_empty(),
        ),
        (Feature::LastingOrphans, has_lasting_orphans),
        (Feature::ConflictAlerts, has_conflicts),
        (Feature::SharedLog, facts.shares_log),
        (Feature::ObjectChanges, !facts.settled.is_empty()),
    ];
    first_used(&features).unwrap_or(Feature::Base)
}

fn of_switchover_start(command: &StartSwitchover) -> Feature {
    let features = [
        (Feature::GuardedCutover, command.continues_verification),
        (Feature::WriteStopDeadline, command.max_write_stop_ms != 0),
        (Feature::EmergencySwitchover, command.emergency),
        (Feature::LateWrites, command.watches_source),
        (Feature::SwitchoverSchemas, command.compares_schemas),
        (
            Feature::SwitchoverRoutines,
            command.moves_programs || command.move_accounts,
        ),
        (
            Feature::SwitchoverPreparation,
            command.prepares || command.ask_before_stop,
        ),
        (Feature::SwitchoverReverse, command.way_back.is_some()),
    ];
    first_used(&features).unwrap_or(Feature::Switchover)
}

fn of_switchover_decision(command: &DecideSwitchover) -> Feature {
    let request = command.request.as_ref();
    let decision = request.map(|request| request.decision());

    let features = [
        (Feature::GuardedCutover, guards_cutover(command)),
        (Feature::WriteStopDeadline, request.is_some_and(times_write_stop)),
        (
            Feature::Reverification,
            decision == Some(SwitchoverDecision::Prepare),
        ),
        (Feature::LateWrites, decision.is_some_and(clears_alert)),
        (
            Feature::SwitchoverSchemas,
            decision == Some(SwitchoverDecision::Defer),
        ),
    ];
    first_used(&features).unwrap_or(Feature::Switchover)
}

fn of_switchover_report(command: &ReportSwitchover) -> Feature {
    let blocks_traffic = command.items.iter().any(|item| item.blocks_traffic);
    let has_creation_mark = command.items.iter().any(|item| !item.creation_mark.is_empty());
    let is_captured = matches!(command.outcome, Some(ReportOutcome::Captured(_)));
    let is_note_or_watch = matches!(
        command.outcome,
        Some(ReportOutcome::Note(_) | ReportOutcome::Watched(_))
    );
    let is_preparation = matches!(
        command.outcome,
        Some(ReportOutcome::ChangeVerification(_) | ReportOutcome::Prepared(_))
    );

    let features = [
        (Feature::GuardedCutover, blocks_traffic),
        (Feature::EmergencySwitchover, is_captured),
        (Feature::LateWrites, is_note_or_watch),
        (Feature::EarlyObjects, has_creation_mark),
        (Feature::SwitchoverSchemas, reports_schemas(command)),
        (Feature::SwitchoverPreparation, is_preparation),
        (Feature::SwitchoverRoutines, reports_programs(command)),
    ];
    first_used(&features).unwrap_or(Feature::Switchover)
}

#[cfg(test)]
mod tests {
    use oms_proto::meta::Command;
    use prost::Message as _;

    use super::*;

    #[test]
    fn commands_need_the_levels_that_the_contract_states() {
        let set = prost_types::FileDescriptorSet::decode(oms_proto::DESCRIPTORS).unwrap();
        let file = set
            .file
            .iter()
            .find(|f| f.name() == "oms/meta/v1/meta.proto")
            .unwrap();
        let locations = &file.source_code_info.as_ref().unwrap().location;
        let command = &file.message_type[0];
        assert_eq!(command.name(), "Command");
        for (i, field) in (0_i32..)
            .zip(&command.field)
            .filter(|(_, f)| f.oneof_index.is_some())
        {
            // An empty message under the field's number is the command with nothing set.
            let mut encoded: Vec<u8> = Vec::new();
            prost::encoding::message::encode(field.number().unsigned_abs(), &(), &mut encoded);
            let body = Command::decode(encoded.as_slice()).unwrap().body.unwrap();
            // The path of `message_type[0].field[i]`.
            let location = locations.iter().find(|l| l.path == [4, 0, 2, i]).unwrap();
            let needed = format!("Feature level {}.", level_of(&body));
            assert_eq!(location.trailing_comments().trim(), needed, "{}", field.name());
        }
    }
}
