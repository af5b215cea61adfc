//! What every node must be able to do before a command may be proposed.

use oms_proto::{
    meta::{
        DataSourceRecord, ProjectRecord, ReportSwitchover, UpsertObjects, command::Body,
        report_switchover::Outcome as Said,
    },
    v1::{
        DataSourceKind, DdlSynchronization, KafkaOptions, ObjectKind, OversizedMessages, ProjectSpec,
        StepKind, SwitchoverItem, TableSelection,
    },
};

use crate::MetaCommand;

/// What this binary can do. Rises when a command, or a field that changes what a command does, is added.
///
/// Every node puts it into what it registers. 1: projects on one node. 2: membership, tokens, frozen components, raised epochs.
/// 3: preferred regions of the leader, and standing for election when the leader asks; projects that are tuned;
/// commit order and presets of incremental synchronization. 4: objects that are added and removed, options that are set,
/// templates; following statements that define tables; filters of rows, choice and mapping of columns, choice of changes;
/// projects to Kafka and data sources of that kind;
/// what a conversion loses may stop a project, constraints may wait for the switchover, and objects are recorded with
/// their conversions and times. 5: reverse projects and switchovers; further options of projects to Kafka.
/// 6: projects to RocketMQ; rules for conflicts; dialects and further options of messages; connections between nodes under TLS; following
/// statements about tables of which rows or columns are chosen; a start time, shared change logs, comparing where changes are lost, verifying again and again, and projects to one
/// Kafka cluster that have tables of one name; switchovers that make the way back, and those of OceanBase; a bound for the lag of replicas.
/// 7: actions of foreign keys; locks of tables without a key; switchovers that move counters, programs and accounts.
pub const FEATURE_LEVEL: u32 = 7;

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

/// What a spec needs: an older node would pass over its newest words, and do something else than was asked for.
fn of_spec(spec: &ProjectSpec) -> u32 {
    let incremental = spec.incremental.unwrap_or_default();
    let follows = incremental.ddl() == DdlSynchronization::Follow;
    let chooses = chooses_rows_or_columns(spec);
    let schema = spec.schema.as_ref();
    let verify = spec.verify.unwrap_or_default();
    let needs = [
        (7, spec.full.is_some_and(|full| full.lock_keyless_tables)),
        (6, spec.rocketmq.is_some() || spec.conflicts.is_some()),
        (6, spec.kafka.as_ref().is_some_and(newest_messages)),
        (6, follows && chooses),
        (6, incremental.start_at != 0 || spec.share_log),
        (6, incremental.lost_changes != 0 || incremental.both_ways),
        (
            6,
            verify.again_after_seconds != 0 || verify.max_rows_per_second != 0,
        ),
        (6, spec.full.is_some_and(|full| full.max_replica_lag_seconds != 0)),
        (6, verify.max_bytes_per_second != 0),
        (5, !spec.reverse_of.is_empty()),
        (5, spec.kafka.is_some() && follows),
        (
            5,
            spec.kafka
                .as_ref()
                .is_some_and(|k| k.oversized != 0 || k.split_bytes != 0),
        ),
        (4, spec.kafka.is_some() || follows || chooses || spec.merge_tables),
        (
            4,
            schema.is_some_and(|o| o.lossy != 0 || o.foreign_keys != 0 || o.checks != 0),
        ),
        (3, incremental.commit_order != 0 || incremental.concurrency != 0),
    ];
    let needed = needs.into_iter().filter(|(_, is)| *is);
    needed.map(|(level, _)| level).max().unwrap_or(1)
}

/// Whether messages are chosen that came with level 6.
fn newest_messages(options: &KafkaOptions) -> bool {
    options.dialect != 0
        || options.tombstones != 0
        || options.encoding != 0
        || !options.registry.is_empty()
        || options.heartbeat_seconds != 0
        || options.shareplex_sequence
        || !options.shareplex_zone.is_empty()
        || options.oversized() == OversizedMessages::ClaimCheck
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

/// What a data source needs: an older node would look for a database there.
fn of_data_source(record: Option<&DataSourceRecord>) -> u32 {
    let connection = record
        .and_then(|r| r.public.as_ref())
        .and_then(|p| p.connection.as_ref());
    match connection.map(|c| c.kind()) {
        Some(DataSourceKind::Rocketmq) => 6,
        Some(DataSourceKind::Kafka) => 4,
        _ => 1,
    }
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
        Body::CreateDataSource(c) => of_data_source(c.record.as_ref()),
        Body::UpdateDataSource(c) => of_data_source(c.record.as_ref()),
        // An older node would pass over the assignment.
        Body::AssignComponent(a) if a.step() == StepKind::TransferAppSwitch => 5,
        Body::AssignComponent(a) if a.by_user || a.avoid_former || !a.waiting.is_empty() => 2,
        Body::ReportComponent(r) if r.facts.as_ref().is_some_and(|f| f.shares_log) => 6,
        Body::StartSwitchover(c) if c.moves_programs || c.move_accounts => 7,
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
