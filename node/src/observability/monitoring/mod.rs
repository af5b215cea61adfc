//! Metrics, history and diagnosis (`node/docs/design/monitoring.md`).

mod diagnosis;
mod history;
mod influxdb;
mod metrics;
mod ring;
mod sampler;
mod table_history;

use std::path::Path;

use oms_core::{Failure, codes};
use oms_proto::v1::NodeLoad;
use parking_lot::Mutex;
use prometheus::{IntCounterVec, Opts};

pub use self::metrics::{MetricDescription, metric_descriptions};
pub(crate) use self::{
    diagnosis::{DiagnosisInput, ProgressInterval, diagnose},
    history::{HISTORY_DIR, HistoryFiles, merge_history},
    influxdb::InfluxDb,
    metrics::metrics,
    sampler::MetricsSampler,
};
use crate::cluster::load::LoadMeter;

/// This node's own measurements, and its stored history of all nodes and components.
pub(crate) struct NodeMonitor {
    /// Calls of the API by method and result.
    pub(crate) calls: IntCounterVec,
    pub(crate) history: HistoryFiles,
    meter: Mutex<(LoadMeter, NodeLoad)>,
}

impl NodeMonitor {
    pub(crate) fn new(data_dir: &Path) -> Result<Self, Failure> {
        let (name, labels, help) = metrics::API_CALLS;
        let calls = IntCounterVec::new(Opts::new(format!("omsnode_{name}"), help), labels);
        let mut meter = LoadMeter::default();
        let load = meter.read(data_dir);
        Ok(Self {
            calls: calls.map_err(|e| Failure::new(codes::api::INTERNAL, e.to_string()))?,
            history: HistoryFiles::new(data_dir),
            meter: Mutex::new((meter, load)),
        })
    }

    /// The machine as of the last sample.
    pub(crate) fn load(&self) -> NodeLoad {
        self.meter.lock().1
    }

    fn measure(&self, data_dir: &Path) {
        let mut meter = self.meter.lock();
        meter.1 = meter.0.read(data_dir);
    }
}
