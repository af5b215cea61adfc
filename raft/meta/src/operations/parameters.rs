//! Declares and stores the cluster parameters.

use std::sync::Arc;

use oms_proto::{
    did_you_mean,
    v1::{self, AlertLevel, ParameterValue},
};
use oms_types::codes;

use crate::{
    SchedulePolicy,
    state::{CommandResult, MetaState, refuse},
};

macro_rules! parameters {
    ($($variant:ident = $name:literal, $default:literal, $least:literal..=$most:literal, $description:literal;)*) => {
        /// A numeric cluster-wide setting that may change at any time.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Parameter {
            $(#[doc = $description] $variant,)*
        }

        /// In the order of [`Parameter`]: name, default, least and most, description.
        const PARAMETERS: &[(&str, u64, (u64, u64), &str)] = &[$(($name, $default, ($least, $most), $description),)*];
    };
}

parameters! {
    UnreachableSeconds = "ha.unreachable_seconds", 5, 1..=86_400, "A component that cannot reach a database for so long is moved to another node.";
    CrashMoves = "ha.crash_moves", 2, 0..=16, "Nodes that a crashing component is moved to before its project fails.";
    ResidenceSeconds = "ha.residence_seconds", 60, 1..=31_536_000, "A component stays so long on its node before it is moved to balance the load.";
    Imbalance = "ha.imbalance", 2, 2..=10_000, "A node with so many components more than another gives one away.";
    CpuPercent = "node.cpu_percent", 85, 1..=100, "A node that uses so much of its processors is taken last, and raises an alert.";
    MemoryPercent = "node.memory_percent", 85, 1..=100, "The same for its memory.";
    DiskPercent = "node.disk_percent", 90, 1..=100, "The same for the disk of its data directory.";
    ComponentsPerNode = "quota.components_per_node", 0, 0..=100_000, "Components of a node that has no quota of its own. 0: no limit.";
    ProjectsPerUser = "quota.projects_per_user", 0, 0..=100_000, "Projects that one user may own. 0: no limit.";
    HighDelay = "alerts.high.delay_seconds", 30, 1..=86_400, "Lag that raises an alert in a project of the level high.";
    HighFailed = "alerts.high.failed_seconds", 30, 1..=86_400, "For how long such a project has failed, or keeps retrying, before that raises an alert.";
    HighRepeat = "alerts.high.repeat_minutes", 3, 1..=600, "An alert of this level is not sent again for so long.";
    MediumDelay = "alerts.medium.delay_seconds", 300, 1..=86_400, "As for high.";
    MediumFailed = "alerts.medium.failed_seconds", 300, 1..=86_400, "As for high.";
    MediumRepeat = "alerts.medium.repeat_minutes", 3, 1..=600, "As for high.";
    LowDelay = "alerts.low.delay_seconds", 900, 1..=86_400, "As for high.";
    LowFailed = "alerts.low.failed_seconds", 900, 1..=86_400, "As for high.";
    LowRepeat = "alerts.low.repeat_minutes", 3, 1..=600, "As for high.";
    NodeDownSeconds = "alerts.node_down_seconds", 30, 1..=86_400, "For how long a node is down before that raises an alert.";
    NodeLoadSeconds = "alerts.node_load_seconds", 300, 1..=86_400, "For how long a node is over a limit before that raises an alert.";
    FailoverSeconds = "alerts.failover_seconds", 300, 10..=86_400, "For how long the alert about a failover fires.";
    LogUsedPercent = "alerts.log_used_percent", 50, 1..=100, "Share of the source's log retention that capture may fall behind before that raises an alert.";
    AlertDays = "retention.alert_days", 90, 1..=1_095, "For how long resolved alerts are kept; at most 2,000.";
    TicketDays = "retention.ticket_days", 90, 1..=1_095, "For how long ended tickets are kept; at most 1,000 in all.";
    AuditDays = "retention.audit_days", 365, 1..=1_095, "For how long audit entries are kept; at most 10,000.";
    LoginAttempts = "login.attempts", 5, 1..=100, "So many wrong passwords in a row lock a user's password.";
    LockSeconds = "login.lock_seconds", 300, 1..=86_400, "For how long it is locked.";
    SessionHours = "login.session_hours", 12, 1..=720, "For how long a login is valid.";
}

/// When the alerts of one level fire and are sent again, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AlertThresholds {
    /// Lag.
    pub delay_ms: u64,
    /// The length of a failure.
    pub failed_ms: u64,
    /// The interval between messages about one alert.
    pub repeat_ms: u64,
}

impl MetaState {
    /// A parameter's value.
    pub fn parameter(&self, parameter: Parameter) -> u64 {
        let known = PARAMETERS.get(parameter as usize);
        known.map_or(0, |(name, default, ..)| {
            *self.operations.parameters.get(*name).unwrap_or(default)
        })
    }

    /// All parameters, as the API shows them.
    pub fn parameters(&self) -> Vec<v1::Parameter> {
        let all = PARAMETERS
            .iter()
            .map(|(name, default, (least, most), description)| v1::Parameter {
                name: (*name).to_owned(),
                value: *self.operations.parameters.get(*name).unwrap_or(default),
                default_value: *default,
                least: *least,
                most: *most,
                description: (*description).to_owned(),
            });
        all.collect()
    }

    /// The thresholds of a level; `None` for the one without alerts.
    pub fn alert_thresholds(&self, level: AlertLevel) -> Option<AlertThresholds> {
        use Parameter as State;
        let (delay, failed, repeat) = match level {
            AlertLevel::High => (State::HighDelay, State::HighFailed, State::HighRepeat),
            AlertLevel::Medium => (State::MediumDelay, State::MediumFailed, State::MediumRepeat),
            AlertLevel::Low | AlertLevel::Unspecified => {
                (State::LowDelay, State::LowFailed, State::LowRepeat)
            }
            AlertLevel::Ignore => return None,
        };
        Some(AlertThresholds {
            delay_ms: self.parameter(delay).saturating_mul(1_000),
            failed_ms: self.parameter(failed).saturating_mul(1_000),
            repeat_ms: self.parameter(repeat).saturating_mul(60_000),
        })
    }

    /// The scheduling policy that the parameters define.
    pub fn schedule_policy(&self) -> SchedulePolicy {
        let small = |parameter| u32::try_from(self.parameter(parameter)).unwrap_or(u32::MAX);
        SchedulePolicy {
            residence_ms: i64::from(small(Parameter::ResidenceSeconds)) * 1_000,
            imbalance: small(Parameter::Imbalance) as usize,
            trouble_ms: u64::from(small(Parameter::UnreachableSeconds)) * 1_000,
            crash_moves: small(Parameter::CrashMoves) as usize,
            cpu_percent: small(Parameter::CpuPercent),
            memory_percent: small(Parameter::MemoryPercent),
            disk_percent: self.parameter(Parameter::DiskPercent),
            ..SchedulePolicy::default()
        }
    }

    /// How many components a node with this quota of its own may run; 0: any number.
    pub fn quota(&self, own: u32) -> u32 {
        match own {
            0 => u32::try_from(self.parameter(Parameter::ComponentsPerNode)).unwrap_or(u32::MAX),
            own => own,
        }
    }

    pub(super) fn set_parameters(&mut self, values: &[ParameterValue]) -> CommandResult {
        let mut next = self.clone();
        let mut problems = Vec::new();
        let set = Arc::make_mut(&mut next.operations.parameters);
        for ParameterValue { name, value } in values {
            match (PARAMETERS.iter().find(|known| known.0 == name), value) {
                (None, _) => problems.push(format!(
                    "{name:?} is no parameter{}",
                    did_you_mean(name, PARAMETERS.iter().map(|known| known.0))
                )),
                (Some(_), None) => {
                    set.remove(name);
                }
                (Some((_, _, (least, most), _)), Some(value)) if (least..=most).contains(&value) => {
                    set.insert(name.clone(), *value);
                }
                (Some((_, _, (least, most), _)), Some(value)) => {
                    problems.push(format!("{name}: {value} is not between {least} and {most}"))
                }
            }
        }

        let levels =
            [AlertLevel::High, AlertLevel::Medium, AlertLevel::Low].map(|level| next.alert_thresholds(level));
        if !levels.iter().flatten().is_sorted_by(|higher, lower| {
            higher.delay_ms <= lower.delay_ms && higher.failed_ms <= lower.failed_ms
        }) {
            problems
                .push("a higher alert level must not have a longer threshold than a lower one".to_owned());
        }

        if !problems.is_empty() {
            return refuse(codes::api::INVALID_ARGUMENT, problems.join("; "));
        }
        *self = next;
        Ok(0)
    }
}
