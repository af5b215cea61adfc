//! Computes the alert conditions that currently hold for nodes, projects and components.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{ComponentKind, ErrorCode};
use oms_meta::{AlertThresholds, ClusterView, Liveness, MetaState, Parameter};
use oms_proto::{
    meta::{ComponentRecord, Desired, ProjectRecord},
    v1::{
        Alert, AlertLevel, Component, ComponentState, NodeLoad, NodeState, Project, ProjectState, StepKind,
        StepProgress, StepState, TableState, TicketKind,
    },
};

/// Log that a source may keep for a paused project without an alert.
const PAUSED_LOG_BYTES: u64 = 1 << 30;

/// A problem that raises an alert if it persists.
pub(super) struct AlertCondition {
    /// The event, `/`, and the id of what it is about.
    pub(super) key: String,
    pub(super) alert: Alert,
    /// For how long it must last.
    pub(super) after_ms: u64,
    /// When it began, if that is known.
    pub(super) since_ms: Option<i64>,
}

/// The conditions found in one evaluation, and the subjects that could not be observed.
#[derive(Default)]
pub(super) struct AlertConditions {
    pub(super) found: Vec<AlertCondition>,
    /// Ids of what could not be seen: its alerts neither fire nor resolve.
    pub(super) unseen: BTreeSet<String>,
}

/// What an alert is about.
struct Subject<'a> {
    id: String,
    name: String,
    project: &'a str,
    level: AlertLevel,
}

impl AlertConditions {
    /// `components`: those that run, as their nodes show them.
    pub(super) fn of(state: &MetaState, view: &ClusterView, components: &[Component], now_ms: i64) -> Self {
        let mut all = Self::default();
        all.of_nodes(state, view, now_ms);
        for (record, project) in state
            .projects()
            .filter_map(|record| Some((record, record.public.as_ref()?)))
        {
            let Some(spec) = project
                .spec
                .as_ref()
                .filter(|_| project.state() != ProjectState::Released)
            else {
                continue;
            };
            let level = Some(spec.alert_level())
                .filter(|level| *level != AlertLevel::Unspecified)
                .unwrap_or(AlertLevel::Low);
            let Some(thresholds) = state.alert_thresholds(level) else {
                continue;
            };
            let subject = Subject {
                id: project.id.clone(),
                name: spec.name.clone(),
                project: &project.id,
                level,
            };
            all.of_project(&subject, project, spec.publishes(), thresholds);
            all.of_old_database(&subject, project, thresholds);
            for component in record
                .components
                .iter()
                .filter(|c| matches!(c.state(), ComponentState::Running | ComponentState::Assigned))
            {
                let subject = Subject {
                    id: format!("{}.{}", subject.id, component.kind),
                    name: format!("{}.{}", subject.name, component.kind),
                    ..subject
                };
                match components
                    .iter()
                    .find(|shown| shown.id == subject.id)
                    .and_then(|shown| shown.progress.as_ref())
                {
                    Some(progress) => {
                        all.of_component(state, (&subject, thresholds), (record, component), progress)
                    }
                    None => drop(all.unseen.insert(subject.id)),
                }
            }
        }
        all
    }

    fn add(
        &mut self,
        event: &str,
        subject: &Subject<'_>,
        (after_ms, since_ms): (u64, Option<i64>),
        message: String,
    ) {
        let alert = Alert {
            event: event.to_owned(),
            level: subject.level as i32,
            subject: subject.name.clone(),
            project: subject.project.to_owned(),
            message,
            ..Alert::default()
        };
        self.found.push(AlertCondition {
            key: format!("{event}/{}", subject.id),
            alert,
            after_ms,
            since_ms,
        });
    }

    fn of_nodes(&mut self, state: &MetaState, view: &ClusterView, now_ms: i64) {
        let ms = |seconds: Parameter| state.parameter(seconds) * 1_000;
        let node = |id: u64| Subject {
            id: format!("node {id}"),
            name: format!("node {id}"),
            project: "",
            level: AlertLevel::High,
        };
        for record in state
            .nodes()
            .filter(|record| record.state() != NodeState::Removed)
        {
            let (subject, address) = (node(record.id), &record.address);
            match (
                view.liveness(record.id),
                view.nodes.get(&record.id).and_then(|seen| seen.load),
            ) {
                (Liveness::Lost { .. }, _) => self.add(
                    "oms_host_down",
                    &subject,
                    (ms(Parameter::NodeDownSeconds), None),
                    format!("The node at {address} is down."),
                ),
                (Liveness::Alive, Some(load)) => {
                    let over = over_limits(state, load);
                    if !over.is_empty() {
                        self.add(
                            "oms_host_threshold",
                            &subject,
                            (ms(Parameter::NodeLoadSeconds), None),
                            format!("The node at {address} uses {over}."),
                        );
                    }
                }
                (Liveness::Alive, None) => {}
                (Liveness::Unknown, _) => drop(self.unseen.insert(subject.id)),
            }
        }
        let from_ms = now_ms.saturating_sub_unsigned(ms(Parameter::FailoverSeconds));
        for ticket in state
            .tickets()
            .rev()
            .filter(|ticket| ticket.kind() == TicketKind::Failover && ticket.created_at_ms > from_ms)
        {
            let level = state
                .project(&ticket.project)
                .and_then(|record| record.public.as_ref()?.spec.as_ref())
                .map(|spec| spec.alert_level());
            let Some((first, last)) = ticket
                .steps
                .first()
                .zip(ticket.steps.last())
                .filter(|_| level.is_some_and(|level| level != AlertLevel::Ignore))
            else {
                continue;
            };
            let subject = Subject {
                id: format!("failover of {}", last.component),
                name: ticket.subject.clone(),
                project: &ticket.project,
                level: AlertLevel::Medium,
            };
            self.add(
                "oms_host_down_migrate_resource",
                &subject,
                (0, None),
                format!("It has failed over (ticket {}): {}.", ticket.id, first.name),
            );
        }
    }

    fn of_tables(&mut self, subject: &Subject<'_>, project: &Project) {
        if matches!(project.state(), ProjectState::Releasing | ProjectState::Released) {
            return;
        }
        let in_state = |state: TableState| -> Vec<String> {
            let tables = project
                .table_states
                .iter()
                .filter(|status| status.state() == state);
            let causes = tables.filter_map(|status| status.table.as_ref().zip(status.error.as_ref()));
            causes
                .map(|(name, error)| format!("{}.{} ({})", name.database, name.table, error.code))
                .collect()
        };
        let new = project
            .new_tables
            .iter()
            .map(|name| format!("{}.{}", name.database, name.table));
        let conditions = [
            (
                "oms_table_parked",
                "Tables are parked and not replicated",
                in_state(TableState::Parked),
                "`omsnode project show` has the causes",
            ),
            (
                "oms_table_incomplete",
                "Changes of these tables were skipped",
                in_state(TableState::Incomplete),
                "`omsnode project skipped-changes` has their keys",
            ),
            (
                "oms_table_not_replicated",
                "New tables are not replicated",
                new.collect(),
                "`omsnode project objects add` adds them",
            ),
        ];
        for (event, what, tables, advice) in conditions {
            if !tables.is_empty() {
                let message = format!("{what}: {}. {advice}.", oms_core::listed(&tables));
                self.add(event, subject, (0, None), message);
            }
        }
    }

    /// What the watch of a switchover has found. Lost writes are urgent at any level of the project.
    fn of_old_database(&mut self, subject: &Subject<'_>, project: &Project, thresholds: AlertThresholds) {
        let Some(watch) = project.switchovers.last().and_then(|s| s.source_watch.as_ref()) else {
            return;
        };
        let tables: Vec<String> = watch
            .written
            .iter()
            .map(|written| written.table.clone())
            .collect();
        if !tables.is_empty() {
            let urgent = Subject {
                id: subject.id.clone(),
                name: subject.name.clone(),
                project: subject.project,
                level: AlertLevel::High,
            };
            let message = format!(
                "Others have written the old database after the switchover, and that is not replicated: {}. Stop the writer, and run `omsnode project switchover clear`.",
                oms_core::listed(&tables)
            );
            self.add("oms_old_database_written", &urgent, (0, None), message);
        }
        let (error, timing) = match (&watch.gap, &watch.failure) {
            (Some(gap), _) => (gap, (0, None)),
            (None, Some(failure)) => (failure, (thresholds.failed_ms, Some(failure.failed_at_ms))),
            (None, None) => return,
        };
        let message = format!(
            "Writes at the old database may go unseen after {}. `omsnode project show` has the details.",
            titled(&error.code)
        );
        self.add("oms_old_database_unwatched", subject, timing, message);
    }

    fn of_project(
        &mut self,
        subject: &Subject<'_>,
        project: &Project,
        publishes: bool,
        thresholds: AlertThresholds,
    ) {
        if project.state() == ProjectState::Failed {
            let (event, error) = (
                if publishes {
                    "oms_sync_failed"
                } else {
                    "oms_migration_failed"
                },
                project.error.clone().unwrap_or_default(),
            );
            // Its text may hold a row's key, and channels are outside.
            let message = format!(
                "The project has failed with {}. `omsnode project show` has the details.",
                titled(&error.code)
            );
            self.add(
                event,
                subject,
                (
                    thresholds.failed_ms,
                    Some(error.failed_at_ms).filter(|at| *at > 0),
                ),
                message,
            );
        }
        self.of_tables(subject, project);
        if let Some(found) = project.verification.filter(|found| !found.consistent) {
            let message = format!(
                "Verification {} found differences: rows only at the source {}, only at the destination {}, different {}; tables that failed {}.",
                found.run, found.source_only, found.destination_only, found.mismatched, found.failed_tables
            );
            self.add("oms_verification_differences", subject, (0, None), message);
        } else if project.verification.is_none()
            && project
                .steps
                .iter()
                .any(|step| step.kind() == StepKind::FullVerifier && step.state() == StepState::Running)
        {
            // A run that has not ended clears nothing.
            self.unseen
                .insert(format!("oms_verification_differences/{}", subject.id));
        }
    }

    fn of_component(
        &mut self,
        state: &MetaState,
        (subject, thresholds): (&Subject<'_>, AlertThresholds),
        (record, component): (&ProjectRecord, &ComponentRecord),
        p: &StepProgress,
    ) {
        let Some(project) = &record.public else { return };
        if let Some(error) = &p.retrying {
            self.add(
                "oms_component_retrying",
                subject,
                (thresholds.failed_ms, None),
                format!("It keeps retrying after {}.", titled(&error.code)),
            );
        }
        if component.desired() != Desired::Run && component.state() == ComponentState::Running {
            let message = format!(
                "The project is {}, and this component has not stopped on node {}.",
                project.state().name(),
                component.node
            );
            self.add(
                "oms_sync_status_inconsistent",
                subject,
                (thresholds.failed_ms, None),
                message,
            );
        }
        if component.kind == ComponentKind::IncrSync.as_str()
            && project
                .steps
                .iter()
                .any(|step| step.state() == StepState::Monitoring)
        {
            let event = if project.spec.as_ref().is_some_and(|spec| spec.publishes()) {
                "oms_sync_delay"
            } else {
                "oms_migration_delay"
            };
            match p.lag_ms {
                Some(lag_ms) if lag_ms > thresholds.delay_ms => {
                    self.add(
                        event,
                        subject,
                        (0, None),
                        format!(
                            "It is {} s behind the source. `omsnode project diagnose` says why.",
                            lag_ms / 1_000
                        ),
                    );
                }
                Some(_) => {}
                None => drop(self.unseen.insert(format!("{event}/{}", subject.id))),
            }
        }
        // The shares of the time, and of the bytes, for which the source keeps its log.
        let behind_ms = p.lag_ms.unwrap_or_default();
        let shares = [
            p.kept_ms.map(|kept| (behind_ms, behind_ms.saturating_add(kept))),
            p.retained_bytes.zip(p.retained_limit_bytes),
        ];
        let used = shares
            .into_iter()
            .flatten()
            .map(|(used, all)| used.saturating_mul(100).checked_div(all).unwrap_or(100))
            .max();
        if let Some(percent) = used.filter(|percent| *percent >= state.parameter(Parameter::LogUsedPercent)) {
            let message = format!(
                "{percent} % of the source's log retention is used by changes that are still needed. Raise the retention, or let the project catch up."
            );
            self.add(
                "oms_source_log_expiring",
                &Subject {
                    id: subject.id.clone(),
                    name: subject.name.clone(),
                    project: subject.project,
                    level: AlertLevel::High,
                },
                (0, None),
                message,
            );
        }
    }

    /// Adds the failed and paused projects for which their source keeps log. `retained` has the bytes by project id, if known.
    pub(super) fn of_retained_logs(&mut self, state: &MetaState, retained: &BTreeMap<String, Option<u64>>) {
        const EVENT: &str = "oms_source_log_retained";
        for project in state.projects().filter_map(|record| record.public.as_ref()) {
            let Some((spec, bytes)) = project.spec.as_ref().zip(retained.get(&project.id)) else {
                continue;
            };
            let level = match spec.alert_level() {
                AlertLevel::Unspecified => AlertLevel::Low,
                level => level,
            };
            let Some(thresholds) = state.alert_thresholds(level) else {
                continue;
            };
            let Some(bytes) = *bytes else {
                self.unseen.insert(format!("{EVENT}/{}", project.id));
                continue;
            };
            let timing = if bytes >= PAUSED_LOG_BYTES {
                (0, None)
            } else if bytes > 0 && project.state() == ProjectState::Failed {
                let failed_at_ms = project.error.as_ref().map(|error| error.failed_at_ms);
                (thresholds.failed_ms, failed_at_ms.filter(|at| *at > 0))
            } else {
                continue;
            };
            // A full disk stops the application, whatever the project's level.
            let subject = Subject {
                id: project.id.clone(),
                name: spec.name.clone(),
                project: &project.id,
                level: AlertLevel::High,
            };
            let message = format!(
                "The source keeps {} MiB of WAL for the project, which is {}, and that grows until its disk is full. Resume or release the project.",
                bytes.div_ceil(1 << 20),
                project.state().name()
            );
            self.add(EVENT, &subject, timing, message);
        }
    }

    /// Whether it cannot be told if the condition of this key holds.
    pub(super) fn is_unseen(&self, key: &str) -> bool {
        self.unseen.contains(key)
            || key
                .split_once('/')
                .is_some_and(|(_, id)| self.unseen.contains(id))
    }
}

fn titled(code: &str) -> String {
    ErrorCode::find(code).map_or_else(|| code.to_owned(), |known| format!("{code} ({})", known.title()))
}

/// The resources of which it uses more than the parameters allow, in words.
fn over_limits(state: &MetaState, load: NodeLoad) -> String {
    let disk = load
        .disk_total_bytes
        .saturating_sub(load.disk_free_bytes)
        .saturating_mul(100)
        .checked_div(load.disk_total_bytes);
    let all = [
        (load.cpu_percent.into(), Parameter::CpuPercent, "processors"),
        (load.memory_percent.into(), Parameter::MemoryPercent, "memory"),
        (disk.unwrap_or_default(), Parameter::DiskPercent, "disk"),
    ];
    let over = all
        .into_iter()
        .filter(|(used, limit, _)| *used >= state.parameter(*limit));
    over.map(|(used, _, what)| format!("{used} % of its {what}"))
        .collect::<Vec<_>>()
        .join(" and ")
}

#[cfg(test)]
mod tests {
    use oms_meta::NodeView;
    use oms_proto::{
        meta::{NodeRecord, State},
        v1::{ErrorInfo, KafkaOptions, ProjectSpec, Step},
    };
    use prost::Message as _;

    use super::*;

    /// The events of a project at this level, whose only component shows this progress.
    fn events(
        level: AlertLevel,
        publishes: bool,
        change: impl Fn(&mut Project, &mut ComponentRecord, &mut StepProgress),
    ) -> Vec<String> {
        let spec = ProjectSpec {
            alert_level: level as i32,
            kafka: publishes.then(KafkaOptions::default),
            ..Default::default()
        };
        let steps = vec![Step {
            kind: StepKind::IncrTransfer as i32,
            state: StepState::Monitoring as i32,
            ..Default::default()
        }];
        let mut project = Project {
            id: "p_1".into(),
            spec: Some(spec),
            state: ProjectState::Running as i32,
            steps,
            ..Default::default()
        };
        let mut component = ComponentRecord {
            kind: "incr-sync".into(),
            desired: Desired::Run as i32,
            state: ComponentState::Running as i32,
            ..Default::default()
        };
        let mut progress = StepProgress {
            lag_ms: Some(0),
            ..Default::default()
        };
        change(&mut project, &mut component, &mut progress);
        let projects = vec![ProjectRecord {
            public: Some(project),
            components: vec![component],
            ..Default::default()
        }];
        let state = MetaState::restore(
            &State {
                projects,
                ..Default::default()
            }
            .encode_to_vec(),
        )
        .unwrap();
        assert!(
            level == AlertLevel::Ignore
                || AlertConditions::of(&state, &ClusterView::default(), &[], 0)
                    .is_unseen("oms_migration_delay/p_1.incr-sync")
        );
        let shown = [Component {
            id: "p_1.incr-sync".into(),
            progress: Some(progress),
            ..Default::default()
        }];
        AlertConditions::of(&state, &ClusterView::default(), &shown, 0)
            .found
            .into_iter()
            .map(|c| c.alert.event)
            .collect()
    }

    #[test]
    fn projects_raise_their_events_by_level() {
        use AlertLevel::{High, Ignore, Unspecified};
        let late = |_: &mut Project, _: &mut ComponentRecord, p: &mut StepProgress| p.lag_ms = Some(31_000);
        let failed = |p: &mut Project, _: &mut ComponentRecord, _: &mut StepProgress| {
            p.set_state(ProjectState::Failed)
        };
        assert!(
            events(High, false, |_, _, _| ()).is_empty()
                && events(Unspecified, false, late).is_empty()
                && events(Ignore, false, failed).is_empty()
        );
        assert_eq!(
            [events(High, false, late), events(High, true, late)].concat(),
            ["oms_migration_delay", "oms_sync_delay"]
        );
        assert_eq!(
            [events(High, false, failed), events(High, true, failed)].concat(),
            ["oms_migration_failed", "oms_sync_failed"]
        );
        assert_eq!(
            events(High, true, |_, c, _| c.set_desired(Desired::Stop)),
            ["oms_sync_status_inconsistent"]
        );
        assert_eq!(
            events(High, true, |_, _, p| p.retrying = Some(ErrorInfo::default())),
            ["oms_component_retrying"]
        );
        assert!(
            events(High, true, |_, _, p| (p.lag_ms, p.kept_ms) =
                (Some(4_000), Some(6_000)))
            .is_empty()
        );
        assert_eq!(
            events(High, true, |_, _, p| (p.lag_ms, p.kept_ms) =
                (Some(6_000), Some(4_000))),
            ["oms_source_log_expiring"]
        );
        assert_eq!(
            events(High, true, |_, _, p| (p.retained_bytes, p.retained_limit_bytes) =
                (Some(6), Some(10))),
            ["oms_source_log_expiring"]
        );
    }

    #[test]
    fn log_that_is_kept_for_a_stopped_project_raises_an_alert() {
        let conditions = |state: ProjectState, bytes: Option<u64>| {
            let projects = vec![ProjectRecord {
                public: Some(Project {
                    id: "p_1".into(),
                    spec: Some(ProjectSpec::default()),
                    state: state as i32,
                    ..Default::default()
                }),
                ..Default::default()
            }];
            let stored = State {
                projects,
                ..Default::default()
            };
            let state = MetaState::restore(&stored.encode_to_vec()).unwrap();
            let mut all = AlertConditions::default();
            all.of_retained_logs(&state, &BTreeMap::from([("p_1".to_owned(), bytes)]));
            all
        };
        let delay = |state, bytes| conditions(state, Some(bytes)).found.first().map(|c| c.after_ms);
        assert_eq!(delay(ProjectState::Failed, 1), Some(900_000));
        assert_eq!(delay(ProjectState::Failed, 0), None);
        assert_eq!(delay(ProjectState::Suspend, 1), None);
        assert_eq!(delay(ProjectState::Suspend, PAUSED_LOG_BYTES), Some(0));
        assert!(conditions(ProjectState::Failed, None).is_unseen("oms_source_log_retained/p_1"));
    }

    #[test]
    fn a_node_that_the_leader_has_not_heard_yet_is_neither_down_nor_well() {
        let nodes = (1..=4)
            .map(|id| NodeRecord {
                id,
                ..Default::default()
            })
            .collect();
        let state = MetaState::restore(
            &State {
                nodes,
                ..Default::default()
            }
            .encode_to_vec(),
        )
        .unwrap();
        let seen = |liveness, memory_percent| NodeView {
            liveness,
            load: Some(NodeLoad {
                memory_percent,
                ..Default::default()
            }),
            troubles: Vec::new(),
        };
        let nodes = [
            (1, seen(Liveness::Alive, 84)),
            (2, seen(Liveness::Alive, 85)),
            (3, seen(Liveness::Lost { for_ms: 1 }, 99)),
        ]
        .into();
        let all = AlertConditions::of(&state, &ClusterView { me: 1, nodes }, &[], 0);
        assert_eq!(
            all.found.iter().map(|c| c.key.as_str()).collect::<Vec<_>>(),
            ["oms_host_threshold/node 2", "oms_host_down/node 3"]
        );
        assert!(all.is_unseen("oms_host_down/node 4") && !all.is_unseen("oms_host_down/node 1"));
    }
}
