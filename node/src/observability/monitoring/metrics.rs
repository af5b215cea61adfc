//! Collects the node's metrics and renders them in Prometheus's text format for `/metrics`.

use std::collections::BTreeMap;

use oms_actors::RunState;
use oms_meta::MetaState;
use oms_proto::v1::{AlertState, HealthState, NodeState, Project, ProjectState};
use prometheus::{CounterVec, GaugeVec, Opts, Registry, TextEncoder};

use crate::{agent::observer::step_progress, api::Backend, observability::health};

/// A metric's name without the prefix `omsnode_`, its labels and its help. Those that end in `_total` are counters.
pub type MetricDescription = (&'static str, &'static [&'static str], &'static str);

/// Every metric that a node serves.
pub fn metric_descriptions() -> impl Iterator<Item = MetricDescription> {
    METRICS.iter().copied().chain([API_CALLS])
}

/// Counted as calls arrive, unlike the others, which are read at each scrape.
pub(super) const API_CALLS: MetricDescription = (
    "api_calls_total",
    &["method", "result"],
    "Calls of the API, by result: ok or an error code.",
);

const METRICS: &[MetricDescription] = &[
    ("build_info", &["version", "cluster", "node"], "Always 1."),
    (
        "project_state",
        &["project", "state"],
        "1 for the state that the project is in, else 0. The same on all nodes.",
    ),
    (
        "project_health",
        &["project", "state"],
        "1 for the project's health, else 0. Every node with a lease reports all projects.",
    ),
    (
        "project_lag_seconds",
        &["project"],
        "How far the destination is behind the source, also while the project is paused or failed. Every node reports all projects.",
    ),
    (
        "project_writes_stopped_seconds",
        &["project"],
        "For how long a switchover has had writes stopped; 0 while they are not. The same on all nodes.",
    ),
    (
        "project_error",
        &["project", "code"],
        "1 while the project shows this error. The same on all nodes.",
    ),
    (
        "project_stale_topics",
        &["project"],
        "Tables whose topics may hold other rows than the source, such as after a cascade that it does not log. The same on all nodes.",
    ),
    (
        "verification_expired",
        &["project"],
        "1 while the last verification has expired and no new one has finished. The same on all nodes.",
    ),
    (
        "verification_differences",
        &["project"],
        "Rows that differ and tables that failed in the last verification. The same on all nodes.",
    ),
    (
        "old_database_written_tables",
        &["project"],
        "Tables that others have written at the old database since the switchover, or since the alert was cleared. The same on all nodes.",
    ),
    (
        "old_database_unwatched",
        &["project"],
        "1 while the watch of the old database fails, or has a gap that was not cleared. The same on all nodes.",
    ),
    (
        "component_failovers_total",
        COMPONENT,
        "Times that a component went to another node after a failure. The same on all nodes.",
    ),
    (
        "component_rows_total",
        COMPONENT,
        "Rows that a component on this node has moved or compared; of a Store, log records.",
    ),
    (
        "component_bytes_total",
        COMPONENT,
        "Bytes of the rows or log records that a component on this node has handled.",
    ),
    (
        "component_errors_total",
        &["project", "component", "code"],
        "Errors that ended a run of a component on this node.",
    ),
    (
        "component_retrying",
        COMPONENT,
        "1 while a component on this node tries again after an error.",
    ),
    (
        "component_lag_seconds",
        COMPONENT,
        "How far a component on this node is behind the source.",
    ),
    (
        "conflicts_total",
        &["project", "database", "table", "decided_by"],
        "Conflicts that a link or anti-entropy has decided. Reported by the node that runs anti-entropy.",
    ),
    (
        "anti_entropy_pending_keys",
        &["project"],
        "Keys whose rows anti-entropy on this node has not yet found equal at all sites.",
    ),
    (
        "anti_entropy_pending_scans",
        &["project"],
        "Tables that anti-entropy on this node is scanning, or has yet to scan.",
    ),
    (
        "change_log_bytes",
        &["project"],
        "Size of a change log on this node.",
    ),
    (
        "source_retention_headroom_seconds",
        &["project"],
        "For how long the source keeps what a Store on this node has not read yet.",
    ),
    (
        "source_retention_used_ratio",
        &["project"],
        "Share of the source's log retention, by time or by bytes, that a Store on this node still needs.",
    ),
    (
        "source_retained_bytes",
        &["project"],
        "Log that the source keeps for a replication slot.",
    ),
    (
        "source_retained_limit_bytes",
        &["project"],
        "Retained log beyond which the source invalidates the replication slot.",
    ),
    (
        "alerts_firing",
        &["event"],
        "Alerts that fire. The same on all nodes.",
    ),
    ("nodes", &[], "Nodes of the cluster."),
    ("raft_voters", &[], "Nodes with a vote."),
    ("raft_has_leader", &[], "1 while this node knows a leader."),
    ("raft_is_leader", &[], "1 while this node leads."),
    ("raft_term", &[], "The term of consensus."),
    (
        "raft_applied_index",
        &[],
        "The last entry of the metadata's log that this node has applied.",
    ),
    (
        "raft_applied_bytes_total",
        &[],
        "Bytes of the metadata commands that this node has applied since it started.",
    ),
    ("host_cpu_ratio", &[], "Share of the machine's processors in use."),
    ("host_memory_ratio", &[], "Share of the machine's memory in use."),
    (
        "host_disk_free_bytes",
        &[],
        "Free room on the disk of the data directory.",
    ),
    (
        "host_disk_size_bytes",
        &[],
        "Size of the disk of the data directory.",
    ),
    ("resident_memory_bytes", &[], "Resident memory of the node."),
];
const COMPONENT: &[&str] = &["project", "component"];

/// Values by metric and labels.
#[derive(Default)]
struct MetricValues(BTreeMap<&'static str, Vec<(Vec<String>, f64)>>);

impl MetricValues {
    fn put(&mut self, name: &'static str, labels: &[&str], value: f64) {
        self.0
            .entry(name)
            .or_default()
            .push((labels.iter().map(|label| (*label).to_owned()).collect(), value));
    }
}

/// The metrics of this node, and of the projects in `state`.
pub(crate) async fn metrics(backend: &Backend, state: &MetaState) -> Result<String, prometheus::Error> {
    let mut values = MetricValues::default();
    of_node(backend, state, &mut values);
    of_projects(state, &mut values);
    if !backend.is_isolated() {
        of_health(backend, state, &mut values).await;
    }
    of_components(backend, state, &mut values).await;
    let registry = Registry::new();
    registry.register(Box::new(backend.monitor.calls.clone()))?;
    for (name, labels, help) in METRICS {
        let (options, all) = (
            Opts::new(format!("omsnode_{name}"), *help),
            values.0.remove(name).unwrap_or_default(),
        );
        if name.ends_with("_total") {
            let metric = CounterVec::new(options, labels)?;
            all.iter().try_for_each(|(labels, value)| {
                metric
                    .get_metric_with_label_values(labels)
                    .map(|m| m.inc_by(*value))
            })?;
            registry.register(Box::new(metric))?;
        } else {
            let metric = GaugeVec::new(options, labels)?;
            all.iter().try_for_each(|(labels, value)| {
                metric.get_metric_with_label_values(labels).map(|m| m.add(*value))
            })?;
            registry.register(Box::new(metric))?;
        }
    }
    debug_assert!(values.0.is_empty(), "not declared: {:?}", values.0.keys());
    TextEncoder::new().encode_to_string(&registry.gather())
}

fn of_node(backend: &Backend, state: &MetaState, values: &mut MetricValues) {
    let (raft, load) = (backend.consensus(), backend.monitor.load());
    values.put(
        "build_info",
        &[
            env!("CARGO_PKG_VERSION"),
            &backend.cluster_id,
            &raft.node_id.to_string(),
        ],
        1.0,
    );
    for (name, value) in [
        (
            "nodes",
            state
                .nodes()
                .filter(|node| node.state() != NodeState::Removed)
                .count() as f64,
        ),
        ("raft_voters", raft.voters.len() as f64),
        ("raft_has_leader", raft.status.leader.is_some().into()),
        (
            "raft_is_leader",
            (raft.status.leader == Some(raft.node_id)).into(),
        ),
        ("raft_term", raft.status.term as f64),
        ("raft_applied_index", raft.status.applied as f64),
        ("raft_applied_bytes_total", raft.applied_bytes as f64),
        ("host_cpu_ratio", f64::from(load.cpu_percent) / 100.0),
        ("host_memory_ratio", f64::from(load.memory_percent) / 100.0),
        ("host_disk_free_bytes", load.disk_free_bytes as f64),
        ("host_disk_size_bytes", load.disk_total_bytes as f64),
        ("resident_memory_bytes", load.resident_bytes as f64),
    ] {
        values.put(name, &[], value);
    }
    let firing = state.alerts().filter(|alert| alert.state() == AlertState::Firing);
    for alert in firing.filter(|alert| alert.project.is_empty() || state.project(&alert.project).is_some()) {
        values.put("alerts_firing", &[&alert.event], 1.0);
    }
}

fn of_projects(state: &MetaState, values: &mut MetricValues) {
    for (record, project) in state
        .projects()
        .filter_map(|record| Some((record, record.public.as_ref()?)))
    {
        let name = project.spec.as_ref().map_or("", |spec| &spec.name);
        for known in ProjectState::NAMES {
            values.put(
                "project_state",
                &[name, known],
                (*known == project.state().name()).into(),
            );
        }
        if let Some(error) = &project.error {
            values.put("project_error", &[name, &error.code], 1.0);
        }
        if project.verification_expiry.is_some() {
            values.put("verification_expired", &[name], 1.0);
        }
        if let Some(found) = project.verification {
            values.put(
                "verification_differences",
                &[name],
                (found.source_only + found.destination_only + found.mismatched + found.failed_tables) as f64,
            );
        }
        values.put("project_stale_topics", &[name], project.stale_topics.len() as f64);
        let watch = project.switchovers.last().and_then(|s| s.source_watch.as_ref());
        let written = watch.map_or(0, |watch| watch.written.len());
        values.put("old_database_written_tables", &[name], written as f64);
        let is_unwatched = watch.is_some_and(|watch| watch.gap.is_some() || watch.failure.is_some());
        values.put("old_database_unwatched", &[name], is_unwatched.into());
        for component in &record.components {
            values.put(
                "component_failovers_total",
                &[name, &component.kind],
                component.failovers as f64,
            );
        }
    }
}

async fn of_health(backend: &Backend, state: &MetaState, values: &mut MetricValues) {
    let mut projects: Vec<Project> = state
        .projects()
        .filter_map(|record| record.public.clone())
        .collect();
    health::attach(backend, state, &mut projects).await;
    let now_ms = backend.metadata.now_ms();
    for project in &projects {
        let Some((spec, health)) = project.spec.as_ref().zip(project.health.as_ref()) else {
            continue;
        };
        let name = spec.name.as_str();
        for known in HealthState::NAMES {
            values.put(
                "project_health",
                &[name, known],
                (*known == health.state().name()).into(),
            );
        }
        if let Some(ms) = health.lag_ms {
            values.put("project_lag_seconds", &[name], ms as f64 / 1e3);
        }
        let stopped_ms = match health.writes_stopped_at_ms {
            0 => 0,
            at_ms => now_ms.saturating_sub(at_ms).max(1),
        };
        values.put("project_writes_stopped_seconds", &[name], stopped_ms as f64 / 1e3);
    }
}

async fn of_components(backend: &Backend, state: &MetaState, values: &mut MetricValues) {
    for (id, epoch) in backend.host.list() {
        let project = id.project().as_str();
        // A former owner would count beside the present one.
        let is_ours = state
            .component(project, id.kind())
            .is_some_and(|record| record.epoch == epoch.0);
        let spec = state
            .project(project)
            .and_then(|record| record.public.as_ref()?.spec.as_ref());
        let Some((spec, seen)) = spec.filter(|_| is_ours).zip(backend.host.observe(&id).await) else {
            continue;
        };
        let (labels, p) = ([spec.name.as_str(), id.kind().as_str()], step_progress(&seen));
        values.put("component_rows_total", &labels, p.rows as f64);
        values.put("component_bytes_total", &labels, p.bytes as f64);
        for (code, count) in &seen.errors {
            values.put(
                "component_errors_total",
                &[labels[0], labels[1], code],
                *count as f64,
            );
        }
        for conflicts in p.anti_entropy.iter().flat_map(|progress| &progress.conflicts) {
            let (project, decided_by) = match conflicts.link.as_str() {
                "" => (labels[0], "anti-entropy"),
                link => (link, "link"),
            };
            values.put(
                "conflicts_total",
                &[project, &conflicts.database, &conflicts.table, decided_by],
                conflicts.count as f64,
            );
        }
        if seen.state != RunState::Running {
            continue;
        }
        if let Some(progress) = &p.anti_entropy {
            values.put(
                "anti_entropy_pending_keys",
                &[&spec.name],
                progress.pending_keys as f64,
            );
            values.put(
                "anti_entropy_pending_scans",
                &[&spec.name],
                progress.pending_scans as f64,
            );
        }
        values.put("component_retrying", &labels, p.retrying.is_some().into());
        if let Some(ms) = p.lag_ms {
            values.put("component_lag_seconds", &labels, ms as f64 / 1e3);
        }
        for (name, value, unit) in [
            ("change_log_bytes", p.change_log_bytes, 1.0),
            ("source_retention_headroom_seconds", p.kept_ms, 1e3),
            (
                "source_retention_used_ratio",
                health::retention_used_percent(&p, 0),
                100.0,
            ),
            ("source_retained_bytes", p.retained_bytes, 1.0),
            ("source_retained_limit_bytes", p.retained_limit_bytes, 1.0),
        ] {
            value
                .into_iter()
                .for_each(|value| values.put(name, &[&spec.name], value as f64 / unit));
        }
    }
}
