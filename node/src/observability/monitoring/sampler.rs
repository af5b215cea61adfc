//! Samples every node and component every ten seconds. Every node does this, so history survives the loss of any one.

use std::{collections::BTreeMap, io, path::PathBuf, time::Duration};

use futures::future::join_all;
use oms_core::ComponentId;
use oms_meta::MetaState;
use oms_proto::{
    meta::NodeRecord,
    peer::{ComponentTables, ObserveRequest, ObserveResponse},
    v1::{Component, ComponentState, NodeLoad, NodeState, StepProgress},
};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::{
    InfluxDb,
    history::{COMPONENT_SERIES, KINDS, NODE_SERIES},
    influxdb::line,
    ring::Sample,
};
use crate::{
    api::{Backend, MAX_MESSAGE},
    cluster::peer::observe,
};

const SAMPLE_INTERVAL_MS: i64 = 10_000;
/// How long another node may take to show its components.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);

/// Periodically samples nodes and components, and writes the samples to the history files and to InfluxDB.
pub(crate) struct MetricsSampler {
    backend: Backend,
    data_dir: PathBuf,
    influxdb: Option<InfluxDb>,
    /// The write to InfluxDB that may be under way.
    exporting: Option<JoinHandle<()>>,
    /// The last sample, by component: its time, the epoch and the progress.
    last: BTreeMap<String, (i64, u64, StepProgress)>,
    last_tables: Vec<ComponentTables>,
    has_failed: bool,
}

/// The samples of one sampling cycle, ready to be written.
#[derive(Default)]
struct CycleSamples {
    samples: Vec<(String, Sample)>,
    tables: Vec<ComponentTables>,
    lines: String,
}

impl MetricsSampler {
    pub(crate) fn new(backend: Backend, data_dir: PathBuf, influxdb: Option<InfluxDb>) -> Self {
        Self {
            backend,
            data_dir,
            influxdb,
            exporting: None,
            last: BTreeMap::new(),
            last_tables: Vec::new(),
            has_failed: false,
        }
    }

    pub(crate) async fn run(mut self, cancel: CancellationToken) {
        let sampling = async {
            loop {
                // In the middle of a step, so that each has one sample.
                let wait_ms = SAMPLE_INTERVAL_MS
                    - (self.backend.metadata.now_ms() + SAMPLE_INTERVAL_MS / 2)
                        .rem_euclid(SAMPLE_INTERVAL_MS);
                tokio::time::sleep(Duration::from_millis(wait_ms.unsigned_abs() + 1)).await;
                self.backend.monitor.measure(&self.data_dir);
                if let Ok(state) = self.backend.metadata.state() {
                    self.sample(&state).await;
                }
            }
        };
        cancel.run_until_cancelled(Box::pin(sampling)).await;
    }

    async fn observe_node(&self, node: &NodeRecord) -> Option<(u64, ObserveResponse)> {
        let request = ObserveRequest {
            components: Vec::new(),
            with_tables: true,
        };
        if node.id == self.backend.metadata.node_id() {
            return Some((node.id, observe(&self.backend, &request).await));
        }
        let mut client = self
            .backend
            .peers
            .client(&node.address)
            .ok()?
            .max_decoding_message_size(MAX_MESSAGE);
        Some((
            node.id,
            tokio::time::timeout(PEER_TIMEOUT, client.observe(request))
                .await
                .ok()?
                .ok()?
                .into_inner(),
        ))
    }

    async fn sample(&mut self, state: &MetaState) {
        let at_ms = self.backend.metadata.now_ms();
        let answers = join_all(
            state
                .nodes()
                .filter(|node| node.state() != NodeState::Removed)
                .map(|node| self.observe_node(node)),
        )
        .await;
        let (mut round, last) = (CycleSamples::default(), std::mem::take(&mut self.last));
        for (node, answer) in answers.into_iter().flatten() {
            // Each node exports its own.
            let exports = self.influxdb.is_some() && node == self.backend.metadata.node_id();
            if let Some(sample) = answer.load.map(of_node) {
                round.lines.extend(exports.then(|| {
                    line(
                        "omsnode_node",
                        &[("node", &node.to_string())],
                        NODE_SERIES,
                        &sample,
                        at_ms,
                    )
                }));
                round.samples.push((format!("node-{node}"), sample));
            }
            for Component {
                id,
                project,
                kind,
                epoch,
                progress,
                ..
            } in answer.components
            {
                let Some(progress) =
                    progress.filter(|_| assigned(state, &id, epoch) == Some(ComponentState::Running))
                else {
                    continue;
                };
                let before = last
                    .get(&id)
                    .filter(|(then, was, _)| *was == epoch && *then < at_ms);
                let sample = of_component(
                    &progress,
                    before.map(|(then, _, before)| ((at_ms - then) as f64 / 1e3, before)),
                );
                let name = state
                    .project(&project)
                    .and_then(|record| record.public.as_ref()?.spec.as_ref())
                    .map_or("", |spec| &spec.name);
                round.lines.extend(exports.then(|| {
                    line(
                        "omsnode_component",
                        &[("component", &kind), ("project", name)],
                        COMPONENT_SERIES,
                        &sample,
                        at_ms,
                    )
                }));
                round.samples.push((id.clone(), sample));
                self.last.insert(id, (at_ms, epoch, progress));
            }
            round.tables.extend(
                answer
                    .tables
                    .into_iter()
                    .filter(|reading| assigned(state, &reading.component, reading.epoch).is_some()),
            );
        }
        let counted = std::mem::replace(&mut self.last_tables, round.tables.clone());
        round.tables.retain(|reading| !counted.contains(reading));
        self.write(round, at_ms).await;
    }

    async fn write(&mut self, round: CycleSamples, at_ms: i64) {
        let CycleSamples {
            samples,
            tables,
            lines,
        } = round;
        if let Some(influxdb) = self
            .influxdb
            .clone()
            .filter(|_| self.exporting.as_ref().is_none_or(JoinHandle::is_finished))
        {
            self.exporting = Some(tokio::spawn(influxdb.write(lines)));
        }
        let monitor = self.backend.monitor.clone();
        let writing = tokio::task::spawn_blocking(move || {
            samples
                .iter()
                .try_for_each(|(of, sample)| monitor.history.record(of, at_ms, sample))?;
            tables.into_iter().try_for_each(|reading| {
                let project = reading.component.split('.').next().unwrap_or_default().to_owned();
                monitor.history.count(&project, reading, at_ms)
            })
        });
        let written = writing.await.unwrap_or_else(|error| Err(io::Error::other(error)));
        if let Err(error) = &written {
            self.last_tables.clear();
            if !self.has_failed {
                tracing::warn!("history is not written: {error}");
            }
        }
        self.has_failed = written.is_err();
    }
}

/// The state of a component with series, unless this epoch is a former owner's.
fn assigned(state: &MetaState, id: &str, epoch: u64) -> Option<ComponentState> {
    let id = id
        .parse::<ComponentId>()
        .ok()
        .filter(|id| KINDS.contains(&id.kind()))?;
    state
        .component(id.project().as_str(), id.kind())
        .filter(|record| record.epoch == epoch)
        .map(|record| record.state())
}

fn of_node(load: NodeLoad) -> Sample {
    [
        Some(load.cpu_percent.into()),
        Some(load.memory_percent.into()),
        Some(load.resident_bytes as f64),
        Some(load.disk_free_bytes as f64),
        None,
        None,
    ]
}

/// `before`: the progress so many seconds ago.
fn of_component(now: &StepProgress, before: Option<(f64, &StepProgress)>) -> Sample {
    let risen = |of: fn(&StepProgress) -> u64| of(now).checked_sub(of(before?.1)).map(|rise| rise as f64);
    let rate = |of: fn(&StepProgress) -> u64| Some(risen(of)? / before?.0);
    let per_row = |of: fn(&StepProgress) -> u64| {
        Some(risen(of).filter(|_| of(now) > 0)? / risen(|p| p.rows).filter(|rows| *rows > 0.0)?)
    };
    [
        rate(|p| p.rows),
        rate(|p| p.bytes),
        now.lag_ms.map(|ms| ms as f64 / 1e3),
        per_row(|p| p.reading_ms),
        per_row(|p| p.writing_ms),
        now.change_log_bytes.map(|bytes| bytes as f64),
    ]
}
