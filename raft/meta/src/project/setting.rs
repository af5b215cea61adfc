//! Changes the options of an existing project: which options may change in which state, and with what effect.

use oms_proto::{
    meta::SetProject,
    v1::{Project, ProjectSpec, ProjectState},
};
use oms_types::{ComponentKind, codes};

use super::changes::restart_component;
use crate::{
    capabilities_of, check_full, check_incremental,
    component::is_live,
    project::bump,
    replay::OldRule,
    state::{CommandResult, MetaState, refuse},
};

/// When an option of a project may change, and what the change does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingEffect {
    /// At any time: running components adopt it within a second.
    AtOnce,
    /// At any time: what begins later begins with it.
    Later,
    /// At any time: this component restarts where it stands.
    Restarts(ComponentKind),
    /// While the project is not started, paused or failed: what begins afterwards works with it.
    AtRest,
    /// Only before the project is started.
    BeforeStart,
}

const RESTARTS_SYNC: SettingEffect = SettingEffect::Restarts(ComponentKind::IncrSync);

/// Every option that may change, by the path of its field in the spec.
pub const SETTINGS: &[(&str, SettingEffect)] = &[
    ("name", SettingEffect::AtOnce),
    ("alert_level", SettingEffect::AtOnce),
    ("full.max_rows_per_second", SettingEffect::AtOnce),
    ("full.max_bytes_per_second", SettingEffect::AtOnce),
    ("full.max_replica_lag_seconds", SettingEffect::AtOnce),
    ("full.concurrency", SettingEffect::AtOnce),
    ("full.workers", SettingEffect::AtOnce),
    ("full.chunk_rows", SettingEffect::AtRest),
    ("full.max_conflicts", SettingEffect::AtRest),
    ("full.lock_keyless_tables", SettingEffect::AtRest),
    ("full.direct_load", SettingEffect::AtRest),
    ("full.on_existing_rows", SettingEffect::BeforeStart),
    (
        "incremental.lanes",
        SettingEffect::Restarts(ComponentKind::IncrSync),
    ),
    (
        "incremental.concurrency",
        SettingEffect::Restarts(ComponentKind::IncrSync),
    ),
    (
        "incremental.commit_order",
        SettingEffect::Restarts(ComponentKind::IncrSync),
    ),
    (
        "incremental.scan_keyless_tables",
        SettingEffect::Restarts(ComponentKind::IncrSync),
    ),
    (
        "incremental.caught_up_seconds",
        SettingEffect::Restarts(ComponentKind::IncrSync),
    ),
    (
        "incremental.retention_hours",
        SettingEffect::Restarts(ComponentKind::Store),
    ),
    (
        "incremental.on_table_error",
        SettingEffect::Restarts(ComponentKind::IncrSync),
    ),
    (
        "incremental.on_bad_value",
        SettingEffect::Restarts(ComponentKind::IncrSync),
    ),
    (
        "incremental.rebuild",
        SettingEffect::Restarts(ComponentKind::IncrSync),
    ),
    (
        "incremental.max_rebuild_mib",
        SettingEffect::Restarts(ComponentKind::IncrSync),
    ),
    ("incremental.ddl", SettingEffect::AtRest),
    ("incremental.partial_rows", SettingEffect::AtRest),
    ("incremental.set_replica_identity", SettingEffect::AtRest),
    ("incremental.lost_changes", SettingEffect::AtOnce),
    ("verify.concurrency", SettingEffect::Later),
    ("verify.max_differences", SettingEffect::Later),
    ("verify.recheck_rounds", SettingEffect::Later),
    ("verify.again_after_seconds", SettingEffect::AtOnce),
    ("verify.only_on_request", SettingEffect::AtOnce),
    ("verify.max_rows_per_second", SettingEffect::Later),
    ("verify.max_bytes_per_second", SettingEffect::Later),
    (
        "conflicts.winner",
        SettingEffect::Restarts(ComponentKind::IncrSync),
    ),
    (
        "conflicts.column",
        SettingEffect::Restarts(ComponentKind::IncrSync),
    ),
    ("conflicts.ties", SettingEffect::Restarts(ComponentKind::IncrSync)),
    ("conflicts.granularity", RESTARTS_SYNC),
    (
        "conflicts.tables",
        SettingEffect::Restarts(ComponentKind::IncrSync),
    ),
    (
        "conflicts.unreported_columns",
        SettingEffect::Restarts(ComponentKind::IncrSync),
    ),
    ("one_writer_per_row", SettingEffect::AtOnce),
    ("whole_row_conflicts", SettingEffect::AtOnce),
    ("precheck.skip", SettingEffect::AtRest),
    ("overwrite_production", SettingEffect::AtRest),
    ("schema.omit_foreign_keys", SettingEffect::BeforeStart),
    ("schema.omit_views", SettingEffect::BeforeStart),
    ("schema.charsets", SettingEffect::AtRest),
    ("schema.collations", SettingEffect::AtRest),
    ("values.rules", SettingEffect::Restarts(ComponentKind::IncrSync)),
    ("values.large_objects", SettingEffect::AtRest),
    ("kafka.oversized", RESTARTS_SYNC),
    ("kafka.split_bytes", RESTARTS_SYNC),
    ("kafka.replace_invalid_values", RESTARTS_SYNC),
    ("kafka.heartbeat_seconds", RESTARTS_SYNC),
    ("kafka.split_key_change", RESTARTS_SYNC),
    ("kafka.existing_topics_only", RESTARTS_SYNC),
    ("kafka.oversized_topic", RESTARTS_SYNC),
    ("kafka.compression", RESTARTS_SYNC),
    ("kafka.tombstones", RESTARTS_SYNC),
    ("kafka.debezium.send_truncates", RESTARTS_SYNC),
    ("kafka.debezium.keep_nulls", RESTARTS_SYNC),
    ("kafka.partitions", RESTARTS_SYNC),
    ("kafka.replication", RESTARTS_SYNC),
    ("kafka.topic_config", RESTARTS_SYNC),
    ("kafka.topic", SettingEffect::AtRest),
    ("kafka.topics", SettingEffect::AtRest),
    ("kafka.registry", SettingEffect::AtRest),
    ("rocketmq.oversized", RESTARTS_SYNC),
    ("rocketmq.split_bytes", RESTARTS_SYNC),
    ("rocketmq.replace_invalid_values", RESTARTS_SYNC),
    ("rocketmq.heartbeat_seconds", RESTARTS_SYNC),
    ("rocketmq.split_key_change", RESTARTS_SYNC),
    ("rocketmq.existing_topics_only", RESTARTS_SYNC),
    ("rocketmq.queues", RESTARTS_SYNC),
    ("rocketmq.producer_group", RESTARTS_SYNC),
    ("rocketmq.send_timeout_ms", RESTARTS_SYNC),
    ("rocketmq.topic", SettingEffect::AtRest),
    ("rocketmq.topics", SettingEffect::AtRest),
    ("hbase.receiver_port", SettingEffect::AtRest),
    ("hbase.drop_cell_tags", SettingEffect::AtRest),
    ("hbase.create_table", SettingEffect::BeforeStart),
];

impl SettingEffect {
    /// Whether the option may change in this state of its project.
    pub fn allows(self, state: ProjectState) -> bool {
        use ProjectState as State;
        match state {
            State::Init => true,
            State::Suspend | State::Failed => self != Self::BeforeStart,
            State::Running | State::Finished => {
                matches!(self, Self::AtOnce | Self::Later | Self::Restarts(_))
            }
            // Objects join with the options that they were added with.
            State::RunningModifying | State::RunningMerging => false,
            State::Releasing | State::Released | State::Unspecified => false,
        }
    }
}

/// The spec without what may change.
fn fixed(spec: &ProjectSpec) -> ProjectSpec {
    ProjectSpec {
        source: spec.source.clone(),
        destination: spec.destination.clone(),
        databases: spec.databases.clone(),
        rules: spec.rules.clone(),
        labels: spec.labels.clone(),
        steps: spec.steps,
        ..Default::default()
    }
}

impl MetaState {
    /// Why `incremental.ddl` of a project that has started cannot become that of the spec.
    fn obstacle_to_ddl_setting(&self, id: &str, spec: &ProjectSpec) -> Option<&'static str> {
        let record = self.projects.get(id)?;
        let project = record.public.as_ref()?;
        let source = self.data_source(&record.source_id).map(capabilities_of);
        if !spec.replicates_ddl() {
            Some("DDL replication cannot be turned off after the start")
        } else if source.is_some_and(|source| source.net_changes) {
            Some("what is captured of this source is fixed at the start; create the project again")
        } else if self.opposite_project(project).is_some() || !project.reverse_of.is_empty() {
            Some("DDL is replicated in one direction only; release the reverse project first")
        } else {
            None
        }
    }

    pub(crate) fn set_project(&mut self, now: i64, command: &SetProject) -> CommandResult {
        let Some(spec) = &command.spec else {
            return refuse(codes::api::INVALID_ARGUMENT, "the spec is missing");
        };
        let is_name_taken = self
            .project(&spec.name)
            .and_then(|record| record.public.as_ref())
            .is_some_and(|project| project.id != command.id);
        self.check_not_a_log(&command.id)?;
        self.check_not_a_group_name(&spec.name)?;

        let obstacle = self.obstacle_to_ddl_setting(&command.id, spec);
        let follows_late = !self.replays(OldRule::UncheckedDdlSetting);
        let record = self.existing_project_mut(&command.id)?;
        let Some((project, old)) = record
            .public
            .as_mut()
            .and_then(|project| project.spec.clone().map(|spec| (project, spec)))
        else {
            return refuse(codes::api::INTERNAL, "the project's record is empty");
        };

        if project.version != command.expected_version {
            return refuse(
                codes::api::CONFLICT,
                format!(
                    "the project has version {}, not {}",
                    project.version, command.expected_version
                ),
            );
        }
        if let Err(problem) = check_spec_change(project, &old, spec) {
            return refuse(codes::api::WRONG_STATE, problem);
        }
        if is_name_taken {
            return refuse(
                codes::api::ALREADY_EXISTS,
                format!("project {:?} exists", spec.name),
            );
        }

        let problems = [
            spec.full.as_ref().map(check_full),
            spec.incremental.as_ref().map(check_incremental),
        ];
        for problem in problems.into_iter().flatten() {
            if let Err(problem) = problem {
                return refuse(codes::api::INVALID_ARGUMENT, problem);
            }
        }

        if follows_late
            && old.replicates_ddl() != spec.replicates_ddl()
            && project.state() != ProjectState::Init
        {
            if let Some(obstacle) = obstacle {
                return refuse(codes::api::WRONG_STATE, format!("incremental.ddl: {obstacle}"));
            }
            record.stops.get_or_insert_default().follows_late = true;
        }

        project.spec = Some(spec.clone());
        for component in &mut record.components {
            if command.restart.contains(&component.kind) && is_live(component) {
                restart_component(component, now);
            }
        }
        bump(record, now)
    }
}

/// Checks that only options differ between the specs, and that the project may change options now.
fn check_spec_change(project: &Project, old: &ProjectSpec, new: &ProjectSpec) -> Result<(), String> {
    if !project.parent.is_empty() {
        return Err(format!(
            "it moves objects that were added to project {}",
            project.parent
        ));
    }
    if fixed(old) != fixed(new) {
        return Err("source, destination, steps, labels and objects are not options".to_owned());
    }
    if !SettingEffect::AtOnce.allows(project.state()) {
        return Err(format!(
            "the project is {}; options do not change then",
            project.state().name()
        ));
    }
    if !(1..=128).contains(&new.name.chars().count()) {
        return Err("name: 1 to 128 characters".to_owned());
    }
    Ok(())
}
