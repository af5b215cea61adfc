//! Checks that a node's memory, descriptors and metadata stay flat over a long run.

use std::{fmt, fs, io, path::Path};

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use oms_proto::v1::LabelProjectRequest;
use oms_testbed::{Deployment, OmsNode};

const MIB: u64 = 1 << 20;
/// Each measure's name, its unit, and the growth that counts as noise.
const MEASURES: [(&str, u64, u64); 3] = [
    ("MiB of memory", MIB, 6 * MIB),
    ("descriptors", 1, 4),
    ("MiB of metadata", MIB, 2 * MIB),
];
/// Calls before the first fault: more than the audit log keeps, so that it grows no further.
pub(super) const FIRST_CALLS: usize = 11_000;
/// Calls after each fault, so that Raft takes a snapshot every fifty faults or sooner.
pub(super) const CALLS_PER_FAULT: usize = 100;
const CALLERS: usize = 50;

/// Makes calls that change the metadata and leave it as large as it is.
///
/// The faults alone would not reach Raft's first snapshot in an hour, so its log would grow for the whole run.
pub(super) async fn age_metadata(deployment: &Deployment, asked: u8, calls: usize) -> anyhow::Result<()> {
    let projects = deployment.cluster.node(asked).projects().await?;
    let call = async |number: usize| {
        let request = LabelProjectRequest {
            project: deployment.project.name.clone(),
            add: vec![format!("of-{}", number % 2)],
            remove: vec![format!("of-{}", (number + 1) % 2)],
        };
        let label = async || Ok(projects.clone().label_project(request.clone()).await?);
        deployment.cluster.wait("a label", label).await.map(drop)
    };

    stream::iter(0..calls)
        .map(Ok)
        .try_for_each_concurrent(CALLERS, call)
        .await
}

/// Samples of one process, in the order of [`MEASURES`].
#[derive(Debug, Clone, Default)]
pub struct Footprint(Vec<[u64; 3]>);

impl Footprint {
    pub(super) fn sample(&mut self, node: &OmsNode) -> anyhow::Result<()> {
        let pid = node.pid().context("the node is not running")?;
        let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
        let kib: u64 = line
            .and_then(|line| line.trim().strip_suffix(" kB"))
            .context("no RssAnon")?
            .parse()?;
        let descriptors = fs::read_dir(format!("/proc/{pid}/fd"))?.count();
        let metadata = folder_bytes(&node.data().join("meta"))?;

        self.0.push([kib << 10, descriptors as u64, metadata]);
        Ok(())
    }

    /// Fails if a measure has grown from the second quarter of the run to the last. The first is for warming up.
    pub(super) fn ensure_flat(&self) -> anyhow::Result<()> {
        for (measure, (name, _, noise)) in MEASURES.into_iter().enumerate() {
            let [_, early, _, late] = self.medians(measure);
            ensure!(late <= early + noise, "the {name} have grown: {self}");
        }
        Ok(())
    }

    fn medians(&self, measure: usize) -> [u64; 4] {
        std::array::from_fn(|quarter| {
            let samples = &self.0[self.0.len() * quarter / 4..self.0.len() * (quarter + 1) / 4];
            let mut values: Vec<u64> = samples.iter().map(|sample| sample[measure]).collect();
            values.sort_unstable();
            values.get(values.len() / 2).copied().unwrap_or_default()
        })
    }
}

impl fmt::Display for Footprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "medians of the four quarters at the node that was never killed"
        )?;
        for (measure, (name, unit, _)) in MEASURES.into_iter().enumerate() {
            let values = self
                .medians(measure)
                .map(|value| format!("{:.1}", value as f64 / unit as f64));
            write!(f, "; {} {name}", values.join(", "))?;
        }
        Ok(())
    }
}

fn folder_bytes(folder: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        // The node may have removed it since.
        let Ok(metadata) = entry.metadata() else { continue };
        bytes += match metadata.is_dir() {
            true => folder_bytes(&entry.path())?,
            false => metadata.len(),
        };
    }
    Ok(bytes)
}
